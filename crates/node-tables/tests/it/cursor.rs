//! `event_cursor`: it has the event of the last operand and the sum of all increments.

use node_tables::merge::merge as merge_bytes;
use node_tables::merge::{ApplyError, CursorOperand, MergeError};
use node_tables::{ColumnFamily, StoredEventCursor};
use snapshot_format::ValueError;

use crate::common::{self, bad_operand, bad_row, event, refused, trailing};

const FAMILY: ColumnFamily = ColumnFamily::EventCursor;

fn at(by: u8, next_event_index: u64) -> StoredEventCursor {
    StoredEventCursor::V1 {
        event_id: event(by),
        next_event_index,
    }
}

fn step(by: u8, increment: u64) -> CursorOperand {
    CursorOperand {
        event_id: event(by),
        increment,
    }
}

fn merge(
    existing: Option<StoredEventCursor>,
    operands: &[CursorOperand],
) -> Result<StoredEventCursor, MergeError> {
    common::merge(FAMILY, existing, operands)
}

#[test]
fn event_cursor_advances_by_the_sum_of_the_increments_in_its_merge_operands() {
    assert_eq!(merge(None, &[step(1, 5)]), Ok(at(1, 5)));
    let steps = [step(2, 1), step(3, 10)];
    assert_eq!(merge(Some(at(1, 5)), &steps), Ok(at(3, 16)));
    assert_eq!(merge(Some(at(1, 5)), &[step(1, 0)]), Ok(at(1, 5)));
}

#[test]
fn advancing_the_event_cursor_fails_if_the_event_index_would_overflow() {
    let (last, step) = (at(1, u64::MAX), step(1, 1));
    assert_eq!(merge(Some(at(1, u64::MAX - 1)), &[step]), Ok(last));
    let field = "next_event_index";
    assert_eq!(
        merge(Some(last), &[step]),
        refused(ApplyError::Overflow { field })
    );
}

#[test]
fn event_cursor_merge_operator_rejects_a_malformed_row_or_operand() {
    let good = step(1, 5).encode();
    let long = [&good[..], &[0]].concat();
    assert_eq!(
        merge_bytes(FAMILY, None, [&long[..]]),
        bad_operand(0, trailing(49, 1))
    );
    assert_eq!(
        merge_bytes(FAMILY, Some(&[1]), [&good[..]]),
        bad_row(ValueError::UnknownVariant { got: 1 })
    );
    assert_eq!(merge(None, &[]), Err(MergeError::Nothing));
}

#[test]
fn event_cursor_row_encodes_to_known_bytes() {
    let expected = [
        &[0, 0x20],
        &[7; 32][..],
        &[7, 0, 0, 0, 0, 0, 0, 0],
        &[1, 2, 0, 0, 0, 0, 0, 0],
    ];
    let cursor = at(7, 0x0201);
    assert_eq!(cursor.encode(), expected.concat());
    assert_eq!(StoredEventCursor::decode(&expected.concat()), Ok(cursor));
    assert_eq!(
        (cursor.event_id(), cursor.next_event_index()),
        (event(7), 0x0201)
    );
}
