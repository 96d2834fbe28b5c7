//! The merge operator of `per_object_blob_info`, the blob objects that are not in a storage pool.

use snapshot_format::{PerObjectBlobInfo, PerObjectBlobInfoV1};

use super::{ApplyError, ChangeType, PerObjectOperand};

/// Applies `operand` to the row of an object, or creates the row.
///
/// # Errors
///
/// If the operand contradicts the row, or if there is no row and the operand is not a registration.
#[inline]
pub fn apply(
    existing: Option<PerObjectBlobInfo>,
    operand: &PerObjectOperand,
) -> Result<PerObjectBlobInfo, ApplyError> {
    let change = operand.change_type;
    match (existing, change) {
        (Some(PerObjectBlobInfo::V1(row)), _) => update(row, operand),
        (None, ChangeType::Register) => Ok(create(operand)),
        (None, _) => Err(ApplyError::NotRegistered { change }),
    }
    .map(PerObjectBlobInfo::V1)
}

fn create(operand: &PerObjectOperand) -> PerObjectBlobInfoV1 {
    let info = &operand.change_info;
    PerObjectBlobInfoV1 {
        blob_id: info.blob_id,
        registered_epoch: info.epoch,
        certified_epoch: None,
        end_epoch: info.end_epoch,
        deletable: info.deletable,
        event: info.status_event,
        deleted: false,
    }
}

fn update(
    mut row: PerObjectBlobInfoV1,
    operand: &PerObjectOperand,
) -> Result<PerObjectBlobInfoV1, ApplyError> {
    let change = operand.change_type;
    let info = &operand.change_info;
    if row.blob_id != info.blob_id {
        return Err(ApplyError::BlobIdMismatch {
            expected: row.blob_id,
            got: info.blob_id,
        });
    }
    if row.deletable != info.deletable {
        return Err(ApplyError::DeletableMismatch {
            expected: row.deletable,
            got: info.deletable,
        });
    }
    if row.deleted {
        return Err(ApplyError::Deleted { change });
    }

    row.event = info.status_event;
    match (change, row.certified_epoch) {
        (ChangeType::Register, _) => return Err(ApplyError::AlreadyRegistered),
        (ChangeType::Certify, Some(certified_epoch)) => {
            return Err(ApplyError::AlreadyCertified { certified_epoch });
        }
        (ChangeType::Certify, None) => row.certified_epoch = Some(info.epoch),
        (ChangeType::Extend, None) => return Err(ApplyError::NotCertified { change }),
        (ChangeType::Extend, Some(_)) => row.end_epoch = info.end_epoch,
        (ChangeType::Delete { was_certified }, certified_epoch) => {
            let is_certified = certified_epoch.is_some();
            if was_certified != is_certified {
                return Err(ApplyError::WasCertifiedMismatch {
                    expected: is_certified,
                    got: was_certified,
                });
            }
            row.deleted = true;
        }
    }
    Ok(row)
}
