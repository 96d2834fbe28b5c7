//! `per_object_blob_info`: every change in every state of a row, and every error.

use node_tables::ColumnFamily;
use node_tables::merge::merge as merge_bytes;
use node_tables::merge::{ApplyError, ChangeInfo, ChangeType, MergeError, PerObjectOperand};
use snapshot_format::{Epoch, PerObjectBlobInfo, PerObjectBlobInfoV1, ValueError};

use crate::common::{
    self, DELETE, DELETE_CERTIFIED, LATER_CHANGES, bad_operand, bad_row, blob, event, refused,
    too_short, trailing, with,
};

const FAMILY: ColumnFamily = ColumnFamily::PerObjectBlobInfo;

fn registered() -> PerObjectBlobInfoV1 {
    PerObjectBlobInfoV1 {
        blob_id: blob(1),
        registered_epoch: Epoch(2),
        certified_epoch: None,
        end_epoch: Epoch(10),
        deletable: true,
        event: event(1),
        deleted: false,
    }
}

fn certified() -> PerObjectBlobInfoV1 {
    with!(registered(), certified_epoch = Some(Epoch(3)))
}

fn operand(change_type: ChangeType) -> PerObjectOperand {
    let change_info = ChangeInfo {
        blob_id: blob(1),
        deletable: true,
        epoch: Epoch(4),
        end_epoch: Epoch(20),
        status_event: event(2),
    };
    PerObjectOperand {
        change_type,
        change_info,
    }
}

fn merge(
    row: Option<PerObjectBlobInfoV1>,
    operands: &[PerObjectOperand],
) -> Result<PerObjectBlobInfoV1, MergeError> {
    let row = row.map(PerObjectBlobInfo::V1);
    let PerObjectBlobInfo::V1(row) = common::merge(FAMILY, row, operands)?;
    Ok(row)
}

#[test]
fn registering_a_blob_object_creates_its_row_in_the_per_object_table() {
    for deletable in [false, true] {
        let mut operand = operand(ChangeType::Register);
        operand.change_info.deletable = deletable;
        let expected = PerObjectBlobInfoV1 {
            blob_id: blob(1),
            registered_epoch: Epoch(4),
            certified_epoch: None,
            end_epoch: Epoch(20),
            deletable,
            event: event(2),
            deleted: false,
        };
        assert_eq!(merge(None, &[operand]), Ok(expected));
    }
}

#[test]
fn merge_operator_rejects_any_update_of_an_unregistered_blob_object() {
    for change in LATER_CHANGES {
        let error = ApplyError::NotRegistered { change };
        assert_eq!(merge(None, &[operand(change)]), refused(error));
    }
}

#[test]
fn merge_operator_records_that_a_blob_object_was_certified_extended_or_deleted() {
    for (row, change, expected) in [
        (
            registered(),
            ChangeType::Certify,
            with!(registered(), certified_epoch = Some(Epoch(4))),
        ),
        (
            certified(),
            ChangeType::Extend,
            with!(certified(), end_epoch = Epoch(20)),
        ),
        (registered(), DELETE, with!(registered(), deleted = true)),
        (
            certified(),
            DELETE_CERTIFIED,
            with!(certified(), deleted = true),
        ),
    ] {
        let expected = with!(expected, event = event(2));
        let merged = merge(Some(row), &[operand(change)]);
        assert_eq!(merged, Ok(expected), "{change:?}");
    }
}

#[test]
fn extending_a_blob_object_sets_the_new_end_epoch_even_if_it_is_before_the_old_one() {
    let mut extend = operand(ChangeType::Extend);
    extend.change_info.end_epoch = Epoch(5);
    let row = merge(Some(certified()), &[extend]).expect("a certified object can be extended");
    assert_eq!(row.end_epoch, Epoch(5));
}

#[test]
fn merge_operator_rejects_an_invalid_state_transition_of_a_blob_object() {
    use ChangeType::{Certify, Extend, Register};
    let certified_epoch = Epoch(3);
    let mismatch = |expected, got| ApplyError::WasCertifiedMismatch { expected, got };
    for (row, change, error) in [
        (registered(), Register, ApplyError::AlreadyRegistered),
        (certified(), Register, ApplyError::AlreadyRegistered),
        (
            certified(),
            Certify,
            ApplyError::AlreadyCertified { certified_epoch },
        ),
        (
            registered(),
            Extend,
            ApplyError::NotCertified { change: Extend },
        ),
        (registered(), DELETE_CERTIFIED, mismatch(false, true)),
        (certified(), DELETE, mismatch(true, false)),
    ] {
        let merged = merge(Some(row), &[operand(change)]);
        assert_eq!(merged, refused(error), "{change:?}");
    }
}

#[test]
fn merge_operator_rejects_any_update_of_a_deleted_blob_object() {
    for row in [registered(), certified()] {
        let deleted = with!(row, deleted = true);
        for change in [ChangeType::Register].into_iter().chain(LATER_CHANGES) {
            let error = ApplyError::Deleted { change };
            assert_eq!(merge(Some(deleted), &[operand(change)]), refused(error));
        }
    }
}

#[test]
fn merge_operator_rejects_an_object_update_with_the_wrong_blob_id_or_deletable_flag() {
    let (expected, got) = (blob(1), blob(9));
    let other_blob = ApplyError::BlobIdMismatch { expected, got };
    let (expected, got) = (true, false);
    let permanent = ApplyError::DeletableMismatch { expected, got };
    for change in [ChangeType::Certify, DELETE] {
        let mut operands = [operand(change); 2];
        operands[0].change_info.blob_id = blob(9);
        operands[1].change_info.deletable = false;
        for (operand, error) in operands.into_iter().zip([&other_blob, &permanent]) {
            let merged = merge(Some(registered()), &[operand]);
            assert_eq!(merged, refused(error.clone()));
        }
    }
}

#[test]
fn merge_operator_can_register_certify_extend_and_delete_a_blob_object_in_one_call() {
    use ChangeType::{Certify, Extend, Register};
    let life = [Register, Certify, Extend, DELETE_CERTIFIED].map(operand);
    let expected = with!(
        certified(),
        registered_epoch = Epoch(4),
        certified_epoch = Some(Epoch(4)),
        end_epoch = Epoch(20),
        event = event(2),
        deleted = true
    );
    assert_eq!(merge(None, &life), Ok(expected));
}

#[test]
fn merge_operator_error_includes_the_index_of_the_operand_that_failed() {
    let twice = [
        ChangeType::Register,
        ChangeType::Certify,
        ChangeType::Certify,
    ]
    .map(operand);
    let certified_epoch = Epoch(4);
    let source = ApplyError::AlreadyCertified { certified_epoch };
    assert_eq!(
        merge(None, &twice),
        Err(MergeError::Apply { index: 2, source })
    );
}

#[test]
fn merge_operator_for_blob_objects_rejects_a_malformed_row_or_operand() {
    let register = operand(ChangeType::Register).encode();
    let cut = &register[..82];
    let error = too_short("status_event", 75, 8, 7);
    assert_eq!(
        merge_bytes(FAMILY, None, [&register[..], cut]),
        bad_operand(1, error.clone())
    );
    assert_eq!(
        merge_bytes(FAMILY, None, [cut, &register]),
        bad_operand(0, error)
    );

    let row = PerObjectBlobInfo::V1(registered()).encode();
    let unknown = [&[127], &row[1..]].concat();
    let long = [&row[..], &[0]].concat();
    for (row, error) in [
        (unknown, ValueError::UnknownVariant { got: 127 }),
        (long, trailing(85, 1)),
    ] {
        let merged = merge_bytes(FAMILY, Some(&row), [&register[..]]);
        assert_eq!(merged, bad_row(error));
    }
}

#[test]
fn merge_operator_leaves_a_row_unchanged_if_there_are_no_operands() {
    assert_eq!(merge(Some(certified()), &[]), Ok(certified()));
    assert_eq!(merge(None, &[]), Err(MergeError::Nothing));
}
