//! Stores and deletes a simulated node's blob data: each blob's metadata, and its primary and
//! secondary sliver in each shard. The values are short placeholders.
//!
//! A shard's *storage* is its set of column families. A blob's *aggregate row* is its row in
//! `aggregate_blob_info`.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use node_tables::merge::BlobInfoOperand;
use node_tables::{BlobInfo, ColumnFamily};
use rocksdb::{IteratorMode, WriteBatch};
use snapshot_format::{BlobId, Epoch};

use crate::node::families::{
    METADATA, PENDING_RECOVER_BLOBS, SNAPSHOT_PUBLICATION, of_shard, other_options, sliver_families,
};
use crate::node::tables::{Tables, fixed};

/// The status of a shard as nodes store it. The simulation needs only these values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShardStatus {
    /// Just created: its data has to be copied.
    New = 0,
    Active = 1,
    /// Another node owns the shard, so its data is frozen.
    LockedToMove = 4,
}

impl Tables {
    /// Creates storage for a shard, unless it exists.
    pub(crate) fn create_shard(&mut self, shard: u16) -> Result<()> {
        if !self.shards.insert(shard) {
            return Ok(());
        }
        for name in of_shard(shard) {
            let options = other_options(&name, self.tuning);
            self.database().create_cf(&name, &options)?;
        }
        self.set_shard_status(shard, ShardStatus::New)
    }

    pub(crate) fn remove_shard(&mut self, shard: u16) -> Result<()> {
        self.shards.remove(&shard);
        for name in of_shard(shard) {
            self.database().drop_cf(&name)?;
        }
        Ok(())
    }

    pub(crate) fn has_shard_status(&self, shard: u16, status: ShardStatus) -> Result<bool> {
        let [_, _, family, ..] = of_shard(shard);
        match self.get(&family, b"")? {
            Some(stored) => Ok(stored == [status as u8]),
            None => Ok(status == ShardStatus::New),
        }
    }

    pub(crate) fn set_shard_status(&self, shard: u16, status: ShardStatus) -> Result<()> {
        let [_, _, family, ..] = of_shard(shard);
        self.put(&family, b"", &[status as u8])
    }

    /// Stores the metadata of a blob and notes it in the aggregate row. A client can request this
    /// at any time, independently of events.
    pub fn store_metadata(&self, blob_id: &BlobId) -> Result<()> {
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.family(METADATA)?, blob_id, blob_id);
        let operand = BlobInfoOperand::MarkMetadataStored(true);
        self.merge_aggregate(&mut batch, blob_id, &operand)?;
        self.write(batch)
    }

    /// Whether each shard has storage that contains both slivers of a blob.
    pub(crate) fn has_slivers(&self, blob_id: &BlobId, shards: &[u16]) -> Result<bool> {
        for &shard in shards {
            if !self.shards.contains(&shard) {
                return Ok(false);
            }
            for family in &sliver_families(shard) {
                if self.get(family, blob_id.as_ref())?.is_none() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    pub(crate) fn store_blob(&self, blob_id: &BlobId, shards: &[u16]) -> Result<()> {
        if self.get(METADATA, blob_id.as_ref())?.is_none() {
            self.store_metadata(blob_id)?;
        }
        let mut batch = WriteBatch::default();
        for &shard in shards {
            // A real node panics here, and replays the event after each restart.
            ensure!(self.shards.contains(&shard), "no storage for shard {shard}");
            let sliver = [blob_id.as_bytes().as_slice(), &shard.to_le_bytes()].concat();
            for family in &sliver_families(shard) {
                batch.put_cf(&self.family(family)?, blob_id, &sliver);
            }
        }
        self.write(batch)
    }

    /// Records that the slivers of a blob have yet to be fetched. The value is a placeholder of
    /// the same length as a real node's value.
    pub(crate) fn add_pending(&self, blob_id: &BlobId) -> Result<()> {
        self.put(PENDING_RECOVER_BLOBS, blob_id.as_ref(), &[0; 13])
    }

    pub(crate) fn remove_pending(&self, blob_id: &BlobId) -> Result<()> {
        // Most blobs are never pending, and a tombstone for each would only fill the WAL.
        if self.get(PENDING_RECOVER_BLOBS, blob_id.as_ref())?.is_some() {
            let family = self.family(PENDING_RECOVER_BLOBS)?;
            self.database().delete_cf(&family, blob_id)?;
        }
        Ok(())
    }

    /// Forgets the fetches that were pending before a restart. The node finds these blobs again,
    /// because it either replays their events or checks all blobs.
    pub(crate) fn drain_pending(&self) -> Result<()> {
        let family = self.family(PENDING_RECOVER_BLOBS)?;
        for row in self.database().iterator_cf(&family, IteratorMode::Start) {
            let (key, _) = row?;
            self.database().delete_cf(&family, key)?;
        }
        Ok(())
    }

    /// Records the publication of the snapshot of `epoch`, with a made-up blob ID.
    pub(crate) fn set_publication(&self, epoch: Epoch) -> Result<()> {
        let blob_id = [1; 32];
        let value = [&[0], &epoch.0.to_le_bytes()[..], &blob_id].concat();
        self.put(SNAPSHOT_PUBLICATION, b"", &value)
    }

    /// The column families that hold blob data. Shards that now belong to another node are
    /// excluded, because their slivers are frozen.
    fn data_families(&self) -> Result<Vec<String>> {
        let mut families = vec![METADATA.to_owned()];
        for &shard in &self.shards {
            if !self.has_shard_status(shard, ShardStatus::LockedToMove)? {
                families.extend(sliver_families(shard));
            }
        }
        Ok(families)
    }

    /// The blobs of which the node has data.
    pub(crate) fn stored(&self) -> Result<BTreeSet<BlobId>> {
        let mut stored = BTreeSet::new();
        for name in self.data_families()? {
            let family = self.family(&name)?;
            for row in self.database().iterator_cf(&family, IteratorMode::Start) {
                let (key, _) = row?;
                if let Ok(bytes) = fixed(&key) {
                    stored.insert(BlobId::new(bytes));
                }
            }
        }
        Ok(stored)
    }

    /// Adds the deletion of a blob's data to a batch.
    pub(crate) fn delete_blob(&self, batch: &mut WriteBatch, blob_id: &BlobId) -> Result<()> {
        for name in self.data_families()? {
            batch.delete_cf(&self.family(&name)?, blob_id);
        }
        Ok(())
    }

    /// Whether the aggregate row of a blob says that it is certified in `epoch`.
    pub(crate) fn is_certified(&self, blob_id: &BlobId, epoch: Epoch) -> Result<bool> {
        let family = ColumnFamily::AggregateBlobInfo.name();
        let info = self.read(family, blob_id.as_ref(), BlobInfo::decode)?;
        Ok(info.is_some_and(|info| info.is_certified_at(epoch)))
    }

    /// Hands the aggregate row of each blob to `visit`, as [`scan`](Self::scan) does.
    pub(crate) fn aggregates(
        &self,
        mut visit: impl FnMut(BlobId, BlobInfo) -> Result<()>,
    ) -> Result<()> {
        self.scan(ColumnFamily::AggregateBlobInfo, |key, value| {
            visit(BlobId::new(fixed(key)?), BlobInfo::decode(value)?)
        })
    }

    /// The blobs whose aggregate rows satisfy `predicate`.
    pub(crate) fn blobs(&self, predicate: impl Fn(&BlobInfo) -> bool) -> Result<Vec<BlobId>> {
        let mut blobs = Vec::new();
        self.aggregates(|blob_id, info| {
            if predicate(&info) {
                blobs.push(blob_id);
            }
            Ok(())
        })?;
        Ok(blobs)
    }
}
