//! The merge operator of `per_object_pooled_blob_info`, the blob objects in storage pools.
//!
//! An operand can only register or certify an object. To extend an object, a node extends its pool.
//! To delete an object, a node deletes its row.

use snapshot_format::{PerObjectPooledBlobInfo, PerObjectPooledBlobInfoV1};

use super::{ApplyError, ChangeType, PooledInfo, PooledOperand};

/// Applies `operand` to the row of an object, or creates the row.
///
/// # Errors
///
/// If the operand contradicts the row, or if there is no row and the operand is not a registration.
#[inline]
pub fn apply(
    existing: Option<PerObjectPooledBlobInfo>,
    operand: &PooledOperand,
) -> Result<PerObjectPooledBlobInfo, ApplyError> {
    let PooledOperand::V1 {
        change_type: change,
        change_info: info,
    } = *operand;
    match (existing, change) {
        (Some(PerObjectPooledBlobInfo::V1(row)), _) => update(row, change, &info),
        (None, ChangeType::Register) => Ok(create(&info)),
        (None, _) => Err(ApplyError::NotRegistered { change }),
    }
    .map(PerObjectPooledBlobInfo::V1)
}

fn create(info: &PooledInfo) -> PerObjectPooledBlobInfoV1 {
    PerObjectPooledBlobInfoV1 {
        blob_id: info.blob_id,
        registered_epoch: info.epoch,
        certified_epoch: None,
        storage_pool_id: info.storage_pool_id,
        event: info.status_event,
    }
}

fn update(
    mut row: PerObjectPooledBlobInfoV1,
    change: ChangeType,
    info: &PooledInfo,
) -> Result<PerObjectPooledBlobInfoV1, ApplyError> {
    if row.blob_id != info.blob_id {
        return Err(ApplyError::BlobIdMismatch {
            expected: row.blob_id,
            got: info.blob_id,
        });
    }
    match (change, row.certified_epoch) {
        (ChangeType::Certify, None) => {
            row.certified_epoch = Some(info.epoch);
            row.event = info.status_event;
            Ok(row)
        }
        (ChangeType::Certify, Some(certified_epoch)) => {
            Err(ApplyError::AlreadyCertified { certified_epoch })
        }
        (ChangeType::Register, _) => Err(ApplyError::AlreadyRegistered),
        (ChangeType::Extend | ChangeType::Delete { .. }, _) => {
            Err(ApplyError::NotForPooled { change })
        }
    }
}
