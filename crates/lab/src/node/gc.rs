//! Garbage collection (`docs/tables.md`, "Garbage collection").
//!
//! Phase 1 deletes expired rows at an epoch boundary, and phase 2 later deletes blob data. Both
//! also change *aggregate rows*, the rows of `aggregate_blob_info`, which count a blob's objects.
//!
//! Phase 1 decides which rows a snapshot has, so its result depends on the tables and the epoch
//! alone, and a second run changes nothing. `ReferenceNode` decides when each phase runs.

use std::collections::HashSet;

use anyhow::Result;
use node_tables::merge::BlobInfoOperand;
use node_tables::{BlobInfo, BlobInfoV1, BlobInfoV2, ColumnFamily, ValidBlobInfoV2};
use rocksdb::WriteBatch;
use snapshot_format::{
    BlobId, Epoch, ObjectId, PerObjectBlobInfo, PerObjectPooledBlobInfo, PerTable, Record,
    StoragePoolInfo, Table,
};

use crate::node::point::Point;
use crate::node::tables::{Tables, fixed};

/// The number of entries at which a batch is written. The writes for one row are never split
/// between batches.
const BATCH_ENTRIES: usize = 2000;

/// The number of rows that phase 1 deleted from each table.
pub type Collected = PerTable<u64>;

/// Phase 1 for `epoch`: deletes the rows that have ended, pools first, and updates the aggregate
/// rows of their blobs.
///
/// A row's deletion and the update of its aggregate row are in one batch, so a crash neither loses
/// nor repeats an update. `watch` is called between the tables, so that a test can stop there.
pub fn phase_one(
    tables: &Tables,
    epoch: Epoch,
    watch: &dyn Fn(Point) -> Result<()>,
) -> Result<Collected> {
    let mut live_pools = HashSet::new();
    let mut collect = |table: Table| {
        let mut batch = WriteBatch::default();
        let mut deleted = 0;
        tables.scan(table.into(), |key, value| {
            let record = Record::decode(table, value)?;
            if has_ended(&record, epoch, &live_pools) {
                batch.delete_cf(&tables.family(table.name())?, key);
                if let Some((blob_id, operand)) = aggregate_operand(&record) {
                    tables.merge_aggregate(&mut batch, &blob_id, &operand)?;
                }
                deleted += 1;
            } else if table == Table::StoragePoolInfo {
                live_pools.insert(ObjectId::new(fixed(key)?));
            }
            tables.write_if_full(BATCH_ENTRIES, &mut batch)
        })?;
        tables.write_unless_empty(batch)?;
        anyhow::Ok(deleted)
    };

    let storage_pool_info = collect(Table::StoragePoolInfo)?;
    watch(Point::PoolsCollected)?;
    let per_object_blob_info = collect(Table::PerObjectBlobInfo)?;
    watch(Point::ObjectsCollected)?;
    let per_object_pooled_blob_info = collect(Table::PerObjectPooledBlobInfo)?;
    Ok(Collected {
        per_object_blob_info,
        per_object_pooled_blob_info,
        storage_pool_info,
    })
}

/// Whether a row has expired by `epoch`. `pools` are the storage pools that are still live.
fn has_ended(record: &Record, epoch: Epoch, pools: &HashSet<ObjectId>) -> bool {
    match record {
        Record::StoragePoolInfo(StoragePoolInfo::V1(pool)) => pool.end_epoch <= epoch,
        Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(object)) => {
            object.deleted || object.end_epoch <= epoch
        }
        Record::PerObjectPooledBlobInfo(PerObjectPooledBlobInfo::V1(object)) => {
            !pools.contains(&object.storage_pool_id)
        }
    }
}

/// The merge operand that updates a blob's aggregate row when an object's row is removed. An object
/// that is marked as deleted needs none, because its deletion already updated the aggregate row.
fn aggregate_operand(record: &Record) -> Option<(BlobId, BlobInfoOperand)> {
    match record {
        Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(object)) if !object.deleted => {
            let was_certified = object.certified_epoch.is_some();
            let operand = if object.deletable {
                BlobInfoOperand::DeletableExpired { was_certified }
            } else {
                BlobInfoOperand::PermanentExpired { was_certified }
            };
            Some((object.blob_id, operand))
        }
        Record::PerObjectPooledBlobInfo(PerObjectPooledBlobInfo::V1(object)) => {
            let operand = BlobInfoOperand::PoolExpired {
                storage_pool_id: object.storage_pool_id,
                was_certified: object.certified_epoch.is_some(),
            };
            Some((object.blob_id, operand))
        }
        _ => None,
    }
}

/// Phase 2: deletes the data of each blob that is invalid or has no objects, and returns the number
/// of these blobs. It also deletes the aggregate rows of valid blobs without objects. Phase 2 never
/// changes the three tables of a snapshot.
pub fn phase_two(tables: &Tables) -> Result<u64> {
    let mut batch = WriteBatch::default();
    let mut deleted = 0;
    tables.aggregates(|blob_id, info| {
        let is_invalid = info.is_invalid();
        if is_invalid || counts_nothing(&info) {
            tables.delete_blob(&mut batch, &blob_id)?;
            deleted += 1;
        }
        // The row of an invalid blob stays, so that the blob is not fetched again.
        if !is_invalid && counts_nothing(&info) {
            let table = tables.family(ColumnFamily::AggregateBlobInfo.name())?;
            batch.delete_cf(&table, blob_id);
        }
        tables.write_if_full(BATCH_ENTRIES, &mut batch)
    })?;
    tables.write_unless_empty(batch)?;
    Ok(deleted)
}

/// Whether an aggregate row counts no object. This is false for an invalid blob: its row has no
/// counts, so the blob may still have objects.
pub(crate) fn counts_nothing(info: &BlobInfo) -> bool {
    let row: ValidBlobInfoV2 = match info {
        BlobInfo::V1(BlobInfoV1::Valid(row)) => (*row).into(),
        BlobInfo::V2(BlobInfoV2::Valid(row)) => *row,
        _ => return false,
    };
    row.permanent_total.is_none()
        && row.count_deletable_total == 0
        && row.count_pooled_refs_total == 0
}
