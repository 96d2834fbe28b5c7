//! A sample of a database's blobs, which shows whether a snapshot belongs to the same network.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use node_tables::{BlobInfo, BlobInfoV2, ColumnFamily};
use snapshot_format::{BlobId, CommonFields, Epoch, SectionId, Table};

use super::previous::Previous;
use crate::objects::prefix;
use crate::restore::report::RestoreWarning;
use crate::restore::state::METADATA;

/// The number of rows that are read from each table. Keys are hashes, so the first rows are as good
/// as any.
const ROWS: usize = 4000;

/// As [`ROWS`], for the metadata of blobs, whose values are large.
const METADATA_ROWS: usize = 200;

/// The least number of blobs that allows a conclusion.
const FEWEST: usize = 20;

/// Some blobs of a database whose tables are replaced, ordered by ID.
#[derive(Debug, Default)]
pub(in crate::restore) struct BlobSample(Vec<SampledBlob>);

#[derive(Debug)]
struct SampledBlob {
    id: BlobId,
    /// Whether the blob should still exist in the snapshot's epoch.
    is_due: bool,
    is_found: AtomicBool,
}

impl BlobSample {
    /// Samples the blobs of `database` for a snapshot of `epoch`. Unreadable rows are skipped.
    pub(in crate::restore) fn of(database: &Previous, epoch: Epoch) -> Self {
        let mut sampled: Vec<_> = first_rows(database, Table::PerObjectBlobInfo.into())
            .filter_map(|(_, row)| owned_blob(&row, epoch))
            .collect();
        let pooled = first_rows(database, Table::PerObjectPooledBlobInfo.into());
        sampled.extend(pooled.filter_map(|(_, row)| pooled_blob(database, &row, epoch)));

        if sampled.len() < FEWEST {
            // The tables of objects may be the corrupt ones. These rows are the second choice,
            // because they lack the end epochs of some objects.
            let aggregate = first_rows(database, ColumnFamily::AggregateBlobInfo);
            sampled.extend(aggregate.filter_map(|(key, row)| aggregate_blob(&key, &row, epoch)));
        }
        if sampled.len() < FEWEST {
            // All blob info tables may be corrupt. The metadata does not say when a blob ends.
            let stored = database.rows(METADATA).take(METADATA_ROWS);
            let ids = stored.filter_map(|(key, _)| (*key).try_into().ok());
            sampled.extend(ids.map(|id| (BlobId::new(id), false)));
        }

        // A blob is due if any of its objects is.
        let mut blobs = BTreeMap::new();
        for (id, is_due) in sampled {
            *blobs.entry(id).or_default() |= is_due;
        }
        let blob = |(id, is_due)| SampledBlob {
            id,
            is_due,
            is_found: AtomicBool::new(false),
        };
        Self(blobs.into_iter().map(blob).collect())
    }

    /// Notes that the snapshot has an object of the blob.
    #[inline]
    pub(in crate::restore) fn mark_found(&self, blob_id: &BlobId) {
        // Comparing integers is faster than comparing 32 bytes, and almost always decides.
        let order = |blob: &SampledBlob| {
            let by_prefix = prefix(&blob.id).cmp(&prefix(blob_id));
            by_prefix.then_with(|| blob.id.cmp(blob_id))
        };
        if let Ok(index) = self.0.binary_search_by(order) {
            self.0[index].is_found.store(true, Ordering::Relaxed);
        }
    }

    /// Called after the snapshot was read. Warns if it has fewer than 5% of the blobs.
    pub(in crate::restore) fn warning(&self) -> Option<RestoreWarning> {
        let due = || self.0.iter().filter(|blob| blob.is_due);
        let is_found = |blob: &SampledBlob| blob.is_found.load(Ordering::Relaxed);

        if due().count() >= FEWEST {
            let known = due().count() as u64;
            let found = due().filter(|blob| is_found(blob)).count() as u64;
            return (found * 20 < known).then_some(RestoreWarning::OtherBlobs { known, found });
        }

        // Too few blobs should still exist, so their absence is only a weak sign.
        let has_none = self.0.len() >= FEWEST && !self.0.iter().any(is_found);
        has_none.then_some(RestoreWarning::ExpiredBlobs)
    }
}

fn first_rows(
    database: &Previous,
    family: ColumnFamily,
) -> impl Iterator<Item = (Box<[u8]>, Box<[u8]>)> {
    database.rows(family.name()).take(ROWS)
}

/// The blob of a row of `per_object_blob_info`, and whether it should still exist in `epoch`.
fn owned_blob(row: &[u8], epoch: Epoch) -> Option<(BlobId, bool)> {
    let row = common_fields(Table::PerObjectBlobInfo, row)?;
    if row.deleted == Some(true) {
        return None;
    }
    Some((row.blob_id?, row.end_epoch? > epoch))
}

/// As [`owned_blob`], for a row of `per_object_pooled_blob_info`.
fn pooled_blob(database: &Previous, row: &[u8], epoch: Epoch) -> Option<(BlobId, bool)> {
    let row = common_fields(Table::PerObjectPooledBlobInfo, row)?;
    let pools = Table::StoragePoolInfo;
    let pool = database.get(pools.name(), row.storage_pool_id?.as_bytes())?;
    let pool = common_fields(pools, &pool)?;
    Some((row.blob_id?, pool.end_epoch? > epoch))
}

/// A corrupt row is left out of the sample, since a restore replaces it anyway.
fn common_fields(table: Table, row: &[u8]) -> Option<CommonFields> {
    CommonFields::read(SectionId::Table(table), row).ok()
}

/// As [`owned_blob`], for a row of `aggregate_blob_info`.
fn aggregate_blob(key: &[u8], row: &[u8], epoch: Epoch) -> Option<(BlobId, bool)> {
    let id = BlobId::new(key.try_into().ok()?);
    let row = BlobInfo::decode(row).ok()?;
    let has_objects = row.is_registered_at(Epoch(0));
    if !has_objects {
        return None;
    }

    let is_due = match row {
        // This version has no end epoch for deletable or pooled objects, which `is_registered_at`
        // would therefore count in every epoch.
        BlobInfo::V2(BlobInfoV2::Valid(row)) => row
            .permanent_total
            .is_some_and(|total| total.end_epoch > epoch),
        row => row.is_registered_at(epoch),
    };
    Some((id, is_due))
}
