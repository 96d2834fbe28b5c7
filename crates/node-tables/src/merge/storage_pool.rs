//! The merge operator of `storage_pool_info`.

use snapshot_format::{StoragePoolInfo, StoragePoolInfoV1};

use super::{ApplyError, StoragePoolOperand};

/// Applies `operand` to the row of a pool, or creates the row. An extension to an earlier epoch
/// changes nothing.
///
/// # Errors
///
/// If a pool is created twice, or extended before it is created.
#[inline]
pub fn apply(
    existing: Option<StoragePoolInfo>,
    operand: &StoragePoolOperand,
) -> Result<StoragePoolInfo, ApplyError> {
    match (existing, *operand) {
        (
            None,
            StoragePoolOperand::Create {
                start_epoch,
                end_epoch,
            },
        ) => Ok(StoragePoolInfo::V1(StoragePoolInfoV1 {
            start_epoch,
            end_epoch,
        })),
        (Some(StoragePoolInfo::V1(row)), StoragePoolOperand::Extend { end_epoch }) => {
            let end_epoch = row.end_epoch.max(end_epoch);
            Ok(StoragePoolInfo::V1(StoragePoolInfoV1 { end_epoch, ..row }))
        }
        (Some(_), StoragePoolOperand::Create { .. }) => Err(ApplyError::PoolExists),
        (None, StoragePoolOperand::Extend { .. }) => Err(ApplyError::NoPool),
    }
}
