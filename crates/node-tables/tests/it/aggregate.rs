//! `aggregate_blob_info`: operands that create a row, marks, and errors.
//!
//! The other test modules for this table also use the helpers of this file.

use std::num::NonZeroU32;

use node_tables::merge::merge as merge_bytes;
use node_tables::merge::{ApplyError, BlobInfoOperand, ChangeInfo, ChangeType, MergeError};
use node_tables::{
    BlobInfo, BlobInfoV1, BlobInfoV2, ColumnFamily, PermanentBlobInfo, ValidBlobInfoV1,
    ValidBlobInfoV2,
};
use snapshot_format::{Epoch, ValueError};

use crate::common::{
    self, DELETE_CERTIFIED, LATER_CHANGES, bad_operand, bad_row, blob, event, refused, too_short,
    trailing, with,
};

const FAMILY: ColumnFamily = ColumnFamily::AggregateBlobInfo;

pub(crate) const DELETABLE: bool = true;
pub(crate) const PERMANENT: bool = false;

pub(crate) fn v1(row: ValidBlobInfoV1) -> BlobInfo {
    BlobInfo::V1(BlobInfoV1::Valid(row))
}

pub(crate) fn v2(row: ValidBlobInfoV2) -> BlobInfo {
    BlobInfo::V2(BlobInfoV2::Valid(row))
}

/// A row's summary of `count` permanent objects, or `None` if `count` is 0.
pub(crate) fn permanent(count: u32, end_epoch: u32, event_number: u8) -> Option<PermanentBlobInfo> {
    let count = NonZeroU32::new(count)?;
    Some(PermanentBlobInfo {
        count,
        end_epoch: Epoch(end_epoch),
        event: event(event_number),
    })
}

/// An operand of epoch 5 about an object that ends at `end_epoch`.
pub(crate) fn change(
    change_type: ChangeType,
    deletable: bool,
    end_epoch: u32,
    event_number: u8,
) -> BlobInfoOperand {
    let change_info = ChangeInfo {
        blob_id: blob(1),
        deletable,
        epoch: Epoch(5),
        end_epoch: Epoch(end_epoch),
        status_event: event(event_number),
    };
    BlobInfoOperand::ChangeStatus {
        change_type,
        change_info,
    }
}

pub(crate) fn deletable_expired(was_certified: bool) -> BlobInfoOperand {
    BlobInfoOperand::DeletableExpired { was_certified }
}

pub(crate) fn permanent_expired(was_certified: bool) -> BlobInfoOperand {
    BlobInfoOperand::PermanentExpired { was_certified }
}

fn mark_invalid(epoch: u32, event_number: u8) -> BlobInfoOperand {
    BlobInfoOperand::MarkInvalid {
        epoch: Epoch(epoch),
        status_event: event(event_number),
    }
}

/// The V1 row and the V2 row of a blob that was marked invalid in epoch 5 by event 1.
pub(crate) fn invalid_rows() -> [BlobInfo; 2] {
    let (epoch, event) = (Epoch(5), event(1));
    [
        BlobInfo::V1(BlobInfoV1::Invalid { epoch, event }),
        BlobInfo::V2(BlobInfoV2::Invalid { epoch, event }),
    ]
}

pub(crate) fn merge(
    row: Option<BlobInfo>,
    operands: &[BlobInfoOperand],
) -> Result<BlobInfo, MergeError> {
    common::merge(FAMILY, row, operands)
}

/// A V1 row and a V2 row of a blob that is certified since epoch 4, with 3 deletable objects (2
/// certified) and 2 permanent ones (1 certified). The V2 row also has 2 pooled objects (1
/// certified).
pub(crate) fn rows() -> (ValidBlobInfoV1, ValidBlobInfoV2) {
    let v1 = ValidBlobInfoV1 {
        is_metadata_stored: true,
        count_deletable_total: 3,
        count_deletable_certified: 2,
        permanent_total: permanent(2, 20, 1),
        permanent_certified: permanent(1, 15, 2),
        initial_certified_epoch: Some(Epoch(4)),
        latest_seen_deletable_registered_end_epoch: Some(Epoch(12)),
        latest_seen_deletable_certified_end_epoch: Some(Epoch(11)),
    };
    let v2 = ValidBlobInfoV2 {
        is_metadata_stored: true,
        initial_certified_epoch: Some(Epoch(4)),
        count_deletable_total: 3,
        count_deletable_certified: 2,
        permanent_total: permanent(2, 20, 1),
        permanent_certified: permanent(1, 15, 2),
        count_pooled_refs_total: 2,
        count_pooled_refs_certified: 1,
    };
    (v1, v2)
}

/// Applies `operand` to both [`rows`], and checks the results. `expect` makes the expected change
/// to the V1 row. The V2 row must change likewise in the shared fields, and keep its pooled counts.
pub(crate) fn on_both(operand: BlobInfoOperand, expect: impl FnOnce(&mut ValidBlobInfoV1)) {
    let (mut v1_row, v2_row) = rows();
    let merged = [v1(v1_row), v2(v2_row)].map(|row| merge(Some(row), &[operand]));
    expect(&mut v1_row);
    let v2_row = with!(
        ValidBlobInfoV2::from(v1_row),
        count_pooled_refs_total = v2_row.count_pooled_refs_total,
        count_pooled_refs_certified = v2_row.count_pooled_refs_certified
    );
    assert_eq!(merged, [Ok(v1(v1_row)), Ok(v2(v2_row))], "{operand:?}");
}

/// Expects `operand` to change neither of the [`rows`].
pub(crate) fn changes_nothing(operand: BlobInfoOperand) {
    on_both(operand, |_| {});
}

#[test]
fn aggregate_row_is_created_when_the_first_object_of_a_blob_is_registered() {
    let none = ValidBlobInfoV1::default();
    let deletable = with!(
        none,
        count_deletable_total = 1,
        latest_seen_deletable_registered_end_epoch = Some(Epoch(9))
    );
    let permanent = with!(none, permanent_total = permanent(1, 9, 1));
    for (is_deletable, expected) in [(DELETABLE, deletable), (PERMANENT, permanent)] {
        let register = change(ChangeType::Register, is_deletable, 9, 1);
        assert_eq!(merge(None, &[register]), Ok(v1(expected)));
    }
}

#[test]
fn aggregate_row_is_created_when_an_unknown_blob_is_marked_as_invalid() {
    for stored in [false, true] {
        let expected = with!(ValidBlobInfoV1::default(), is_metadata_stored = stored);
        let mark = BlobInfoOperand::MarkMetadataStored(stored);
        assert_eq!(merge(None, &[mark]), Ok(v1(expected)));
    }
    assert_eq!(merge(None, &[mark_invalid(5, 1)]), Ok(invalid_rows()[0]));
}

#[test]
fn merge_operator_refuses_to_certify_extend_delete_or_expire_an_unregistered_blob() {
    let no_blob = |operand| refused(ApplyError::NoBlob { operand });
    for deletable in [DELETABLE, PERMANENT] {
        for change_type in LATER_CHANGES {
            let merged = merge(None, &[change(change_type, deletable, 9, 1)]);
            assert_eq!(merged, no_blob("ChangeStatus other than Register"));
        }
    }
    for was_certified in [false, true] {
        let merged = merge(None, &[deletable_expired(was_certified)]);
        assert_eq!(merged, no_blob("DeletableExpired"));
        let merged = merge(None, &[permanent_expired(was_certified)]);
        assert_eq!(merged, no_blob("PermanentExpired"));
    }
}

#[test]
fn marking_metadata_as_stored_changes_no_other_field_of_the_aggregate_row() {
    on_both(BlobInfoOperand::MarkMetadataStored(false), |row| {
        row.is_metadata_stored = false;
    });
    changes_nothing(BlobInfoOperand::MarkMetadataStored(true));
}

#[test]
fn aggregate_row_of_an_invalid_blob_ignores_later_merge_operands() {
    let (one, two) = rows();
    for (row, invalid) in [v1(one), v2(two)].into_iter().zip(invalid_rows()) {
        assert_eq!(merge(Some(row), &[mark_invalid(5, 1)]), Ok(invalid));
        for operand in [
            BlobInfoOperand::MarkMetadataStored(true),
            mark_invalid(6, 2),
            change(ChangeType::Register, DELETABLE, 9, 1),
            change(ChangeType::Register, PERMANENT, 9, 1),
            change(ChangeType::Certify, PERMANENT, 9, 1),
            change(DELETE_CERTIFIED, DELETABLE, 9, 1),
            deletable_expired(true),
            permanent_expired(true),
        ] {
            assert_eq!(merge(Some(invalid), &[operand]), Ok(invalid), "{operand:?}");
        }
    }
}

#[test]
fn aggregate_merge_operator_rejects_a_registration_that_overflows_the_object_count() {
    let none = ValidBlobInfoV1::default();
    let deletable = with!(none, count_deletable_total = u32::MAX);
    let permanent = with!(none, permanent_total = permanent(u32::MAX, 9, 1));
    for (is_deletable, full, field) in [
        (DELETABLE, deletable, "count_deletable_total"),
        (PERMANENT, permanent, "permanent_total.count"),
    ] {
        let register = change(ChangeType::Register, is_deletable, 9, 9);
        let overflow = refused(ApplyError::Overflow { field });
        assert_eq!(merge(Some(v1(full)), &[register]), overflow);
    }
}

#[test]
fn aggregate_merge_operator_rejects_a_malformed_row_or_operand() {
    let mark = BlobInfoOperand::MarkMetadataStored(true).encode();
    let value = v1(rows().0).encode();
    assert_eq!(
        merge_bytes(FAMILY, Some(&value), [&mark[..], &[127]]),
        bad_operand(1, ValueError::UnknownVariant { got: 127 })
    );
    let long = [&value[..], &[0]].concat();
    assert_eq!(
        merge_bytes(FAMILY, Some(&long), [&mark[..]]),
        bad_row(trailing(value.len(), 1))
    );
    // An invalid row ignores valid operands, but a damaged operand is an error there too.
    let [invalid, _] = invalid_rows();
    assert_eq!(
        merge_bytes(FAMILY, Some(&invalid.encode()), [&mark[..1]]),
        bad_operand(0, too_short("is_metadata_stored", 1, 1, 0))
    );
    assert_eq!(merge(None, &[]), Err(MergeError::Nothing));
}
