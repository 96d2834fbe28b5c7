//! A sample of a database's blobs, which shows whether a snapshot belongs to the same network.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use node_tables::{BlobInfo, BlobInfoV2, ColumnFamily};
use snapshot_format::{
    BlobId, Epoch, PerObjectBlobInfo, PerObjectPooledBlobInfo, StoragePoolInfo, Table,
};

use super::previous::Previous;
use super::report::RestoreWarning;

/// The number of rows that are read from each table. Keys are hashes, so the first rows are as good as any.
const ROWS: usize = 4000;

/// The least number of blobs that allows a conclusion.
const FEWEST: usize = 20;

/// Some blobs of a database whose tables are replaced, ordered by ID.
#[derive(Debug, Default)]
pub(super) struct BlobSample(Vec<SampledBlob>);

#[derive(Debug)]
struct SampledBlob {
    id: BlobId,
    /// Whether the blob should still exist in the snapshot's epoch.
    is_due: bool,
    is_found: AtomicBool,
}

impl BlobSample {
    /// Samples the blobs of `database` for a snapshot of `epoch`. Unreadable rows are skipped.
    pub(super) fn of(database: &Previous, epoch: Epoch) -> Self {
        let rows = |table: Table| database.rows(table.name()).take(ROWS);
        let owned = rows(Table::PerObjectBlobInfo).filter_map(|(_, row)| {
            let PerObjectBlobInfo::V1(row) = PerObjectBlobInfo::decode(&row).ok()?;
            (!row.deleted).then_some((row.blob_id, row.end_epoch > epoch))
        });
        let pooled = rows(Table::PerObjectPooledBlobInfo).filter_map(|(_, row)| {
            let PerObjectPooledBlobInfo::V1(row) = PerObjectPooledBlobInfo::decode(&row).ok()?;
            let pool = database.get(
                Table::StoragePoolInfo.name(),
                row.storage_pool_id.as_bytes(),
            );
            let StoragePoolInfo::V1(pool) = StoragePoolInfo::decode(&pool?).ok()?;
            Some((row.blob_id, pool.end_epoch > epoch))
        });
        let mut sampled: Vec<(BlobId, bool)> = owned.chain(pooled).collect();
        if sampled.len() < FEWEST {
            // The tables of objects may be the corrupt ones. These rows have fewer end epochs.
            let rows = database.rows(ColumnFamily::AggregateBlobInfo.name());
            sampled.extend(rows.take(ROWS).filter_map(|(key, row)| {
                let row = BlobInfo::decode(&row).ok()?;
                let is_due = match row {
                    BlobInfo::V2(BlobInfoV2::Valid(row)) => {
                        row.permanent_total.is_some_and(|it| it.end_epoch > epoch)
                    }
                    row => row.is_registered_at(epoch),
                };
                let id = BlobId::new(<[u8; 32]>::try_from(&*key).ok()?);
                row.is_registered_at(Epoch(0)).then_some((id, is_due))
            }));
        }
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
    pub(super) fn mark_found(&self, blob_id: &BlobId) {
        // Comparing integers is faster than comparing 32 bytes, and almost always decides.
        let start = |id: &BlobId| {
            id.as_bytes()
                .first_chunk()
                .map(|it| u64::from_be_bytes(*it))
        };
        let order = |blob: &SampledBlob| {
            (start(&blob.id).cmp(&start(blob_id))).then_with(|| blob.id.cmp(blob_id))
        };
        if let Ok(index) = self.0.binary_search_by(order) {
            self.0[index].is_found.store(true, Ordering::Relaxed);
        }
    }

    /// Called after the snapshot was read. Warns if it has fewer than 5% of the blobs.
    pub(super) fn warning(&self) -> Option<RestoreWarning> {
        let count = |only_due: bool| {
            let blobs = self.0.iter().filter(|blob| blob.is_due || !only_due);
            let found = blobs
                .clone()
                .filter(|it| it.is_found.load(Ordering::Relaxed));
            let (known, found) = (blobs.count(), found.count() as u64);
            (known >= FEWEST).then_some((known as u64, found))
        };
        match count(true) {
            Some((known, found)) => {
                (found * 20 < known).then_some(RestoreWarning::OtherBlobs { known, found })
            }
            None => count(false)
                .filter(|(_, found)| *found == 0)
                .map(|_| RestoreWarning::ExpiredBlobs),
        }
    }
}
