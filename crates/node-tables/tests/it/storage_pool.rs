//! `storage_pool_info`: a pool is created once, and its end epoch never falls.

use node_tables::ColumnFamily;
use node_tables::merge::merge as merge_bytes;
use node_tables::merge::{ApplyError, MergeError, StoragePoolOperand};
use snapshot_format::{Epoch, StoragePoolInfo, StoragePoolInfoV1, ValueError};

use crate::common::{self, bad_operand, bad_row, refused, too_short};

const FAMILY: ColumnFamily = ColumnFamily::StoragePoolInfo;

fn pool(start_epoch: u32, end_epoch: u32) -> StoragePoolInfoV1 {
    StoragePoolInfoV1 {
        start_epoch: Epoch(start_epoch),
        end_epoch: Epoch(end_epoch),
    }
}

fn create(start_epoch: u32, end_epoch: u32) -> StoragePoolOperand {
    StoragePoolOperand::Create {
        start_epoch: Epoch(start_epoch),
        end_epoch: Epoch(end_epoch),
    }
}

fn extend(end_epoch: u32) -> StoragePoolOperand {
    StoragePoolOperand::Extend {
        end_epoch: Epoch(end_epoch),
    }
}

fn merge(
    row: Option<StoragePoolInfoV1>,
    operands: &[StoragePoolOperand],
) -> Result<StoragePoolInfoV1, MergeError> {
    let row = row.map(StoragePoolInfo::V1);
    let StoragePoolInfo::V1(row) = common::merge(FAMILY, row, operands)?;
    Ok(row)
}

#[test]
fn storage_pool_end_epoch_never_decreases() {
    assert_eq!(merge(None, &[create(3, 9)]), Ok(pool(3, 9)));
    for (extended, expected) in [(12, 12), (9, 9), (4, 9)] {
        let merged = merge(Some(pool(3, 9)), &[extend(extended)]);
        assert_eq!(merged, Ok(pool(3, expected)));
    }
    let operands = [create(3, 9), extend(12), extend(10)];
    assert_eq!(merge(None, &operands), Ok(pool(3, 12)));
}

#[test]
fn merge_operator_refuses_to_create_an_existing_pool_or_to_extend_a_missing_one() {
    assert_eq!(merge(None, &[extend(12)]), refused(ApplyError::NoPool));
    let merged = merge(Some(pool(3, 9)), &[create(3, 9)]);
    assert_eq!(merged, refused(ApplyError::PoolExists));
    assert_eq!(merge(None, &[]), Err(MergeError::Nothing));
}

#[test]
fn merge_operator_for_storage_pools_rejects_a_malformed_row_or_operand() {
    assert_eq!(
        merge_bytes(FAMILY, None, [&[127, 0, 0, 0, 0][..]]),
        bad_operand(0, ValueError::UnknownVariant { got: 127 })
    );
    assert_eq!(
        merge_bytes(FAMILY, Some(&[0; 8]), [&extend(1).encode()[..]]),
        bad_row(too_short("end_epoch", 5, 4, 3))
    );
}
