//! `per_object_pooled_blob_info`: every change in every state of a row.

use node_tables::ColumnFamily;
use node_tables::merge::merge as merge_bytes;
use node_tables::merge::{ApplyError, ChangeType, MergeError, PooledInfo, PooledOperand};
use snapshot_format::{Epoch, PerObjectPooledBlobInfo, PerObjectPooledBlobInfoV1, ValueError};

use crate::common::{
    self, DELETE, DELETE_CERTIFIED, LATER_CHANGES, bad_operand, bad_row, blob, event, object,
    refused, too_short, with,
};

const FAMILY: ColumnFamily = ColumnFamily::PerObjectPooledBlobInfo;

fn registered() -> PerObjectPooledBlobInfoV1 {
    PerObjectPooledBlobInfoV1 {
        blob_id: blob(1),
        registered_epoch: Epoch(2),
        certified_epoch: None,
        storage_pool_id: object(5),
        event: event(1),
    }
}

fn certified() -> PerObjectPooledBlobInfoV1 {
    with!(registered(), certified_epoch = Some(Epoch(3)))
}

fn operand_of(change_type: ChangeType, blob_id: u8) -> PooledOperand {
    let change_info = PooledInfo {
        blob_id: blob(blob_id),
        epoch: Epoch(4),
        storage_pool_id: object(6),
        status_event: event(2),
    };
    PooledOperand::V1 {
        change_type,
        change_info,
    }
}

fn operand(change_type: ChangeType) -> PooledOperand {
    operand_of(change_type, 1)
}

fn merge(
    row: Option<PerObjectPooledBlobInfoV1>,
    operands: &[PooledOperand],
) -> Result<PerObjectPooledBlobInfoV1, MergeError> {
    let row = row.map(PerObjectPooledBlobInfo::V1);
    let PerObjectPooledBlobInfo::V1(row) = common::merge(FAMILY, row, operands)?;
    Ok(row)
}

#[test]
fn registering_a_pooled_blob_object_creates_its_row() {
    let expected = PerObjectPooledBlobInfoV1 {
        blob_id: blob(1),
        registered_epoch: Epoch(4),
        certified_epoch: None,
        storage_pool_id: object(6),
        event: event(2),
    };
    assert_eq!(merge(None, &[operand(ChangeType::Register)]), Ok(expected));
}

#[test]
fn merge_operator_rejects_any_update_of_an_unregistered_pooled_object() {
    for change in LATER_CHANGES {
        let error = ApplyError::NotRegistered { change };
        assert_eq!(merge(None, &[operand(change)]), refused(error));
    }
}

#[test]
fn certifying_a_pooled_blob_object_does_not_change_its_pool_id() {
    let expected = with!(
        registered(),
        certified_epoch = Some(Epoch(4)),
        event = event(2)
    );
    let merged = merge(Some(registered()), &[operand(ChangeType::Certify)]);
    assert_eq!(merged, Ok(expected));
}

#[test]
fn merge_operator_refuses_to_extend_delete_or_recertify_a_pooled_object() {
    for row in [registered(), certified()] {
        let merged = merge(Some(row), &[operand(ChangeType::Register)]);
        assert_eq!(merged, refused(ApplyError::AlreadyRegistered));
        for change in [ChangeType::Extend, DELETE, DELETE_CERTIFIED] {
            let error = ApplyError::NotForPooled { change };
            assert_eq!(merge(Some(row), &[operand(change)]), refused(error));
        }
    }
    let certified_epoch = Epoch(3);
    let merged = merge(Some(certified()), &[operand(ChangeType::Certify)]);
    assert_eq!(
        merged,
        refused(ApplyError::AlreadyCertified { certified_epoch })
    );
}

#[test]
fn merge_operator_rejects_an_update_of_a_pooled_object_with_the_wrong_blob_id() {
    let (expected, got) = (blob(1), blob(9));
    let error = ApplyError::BlobIdMismatch { expected, got };
    let certify = operand_of(ChangeType::Certify, 9);
    assert_eq!(merge(Some(registered()), &[certify]), refused(error));
}

#[test]
fn merge_operator_for_pooled_objects_rejects_a_malformed_row_or_operand() {
    let row = PerObjectPooledBlobInfo::V1(registered()).encode();
    let certify = operand(ChangeType::Certify).encode();
    let unknown = [&[127], &certify[1..]].concat();
    assert_eq!(
        merge_bytes(FAMILY, Some(&row), [&unknown[..]]),
        bad_operand(0, ValueError::UnknownVariant { got: 127 })
    );
    assert_eq!(
        merge_bytes(FAMILY, Some(&row[..110]), [&certify[..]]),
        bad_row(too_short("event", 103, 8, 7))
    );
    assert_eq!(merge(None, &[]), Err(MergeError::Nothing));
}
