//! The data of blobs on a node: metadata, and a pair of slivers in the storage of each shard.

use std::collections::BTreeSet;

use node_tables::merge::BlobInfoOperand;
use node_tables::{BlobInfo, ColumnFamily};
use rocksdb::{IteratorMode, WriteBatch};
use snapshot_format::{BlobId, Epoch};

use crate::node::error::NodeError;
use crate::node::families::{
    METADATA, PENDING_RECOVER_BLOBS, SNAPSHOT_PUBLICATION, of_shard, other_options,
};
use crate::node::tables::{Tables, fixed, value_error};
use crate::node::writes::Write;

/// The status of a shard as nodes store it. Other values do not occur here.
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
    pub(crate) fn create_shard(&mut self, shard: u16) -> Result<(), NodeError> {
        if !self.shards.insert(shard) {
            return Ok(());
        }
        for name in of_shard(shard) {
            let options = other_options(&name, self.tuning);
            self.database().create_cf(&name, &options)?;
        }
        self.set_shard_status(shard, ShardStatus::New)
    }

    pub(crate) fn remove_shard(&mut self, shard: u16) -> Result<(), NodeError> {
        self.shards.remove(&shard);
        let families = of_shard(shard);
        Ok(families
            .iter()
            .try_for_each(|name| self.database().drop_cf(name))?)
    }

    pub(crate) fn has_shard_status(
        &self,
        shard: u16,
        status: ShardStatus,
    ) -> Result<bool, NodeError> {
        let [_, _, family, ..] = of_shard(shard);
        let stored = self.get_other(&family, b"")?;
        Ok(stored.unwrap_or_else(|| vec![ShardStatus::New as u8]) == [status as u8])
    }

    pub(crate) fn set_shard_status(
        &self,
        shard: u16,
        status: ShardStatus,
    ) -> Result<(), NodeError> {
        let [_, _, family, ..] = of_shard(shard);
        self.put(&family, b"", &[status as u8])
    }

    /// Stores the metadata of a blob and notes it in the aggregate row, as for a client's request at any time.
    pub fn store_metadata(&self, blob_id: &BlobId) -> Result<(), NodeError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.family(METADATA)?, blob_id, blob_id);
        let mark = Write::aggregate(blob_id, &BlobInfoOperand::MarkMetadataStored(true));
        self.add(&mut batch, &mark)?;
        self.write(batch)
    }

    /// Whether each shard has storage that contains both slivers of a blob.
    pub(crate) fn has_slivers(&self, blob_id: &BlobId, shards: &[u16]) -> Result<bool, NodeError> {
        for &shard in shards {
            if !self.shards.contains(&shard) {
                return Ok(false);
            }
            for family in &of_shard(shard)[..2] {
                if self.get_other(family, blob_id.as_ref())?.is_none() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    pub(crate) fn store_blob(&self, blob_id: &BlobId, shards: &[u16]) -> Result<(), NodeError> {
        if self.get_other(METADATA, blob_id.as_ref())?.is_none() {
            self.store_metadata(blob_id)?;
        }
        let mut batch = WriteBatch::default();
        for &shard in shards {
            if !self.shards.contains(&shard) {
                return Err(NodeError::NoStorage { shard });
            }
            let sliver = [blob_id.as_bytes().as_slice(), &shard.to_le_bytes()].concat();
            for family in &of_shard(shard)[..2] {
                batch.put_cf(&self.family(family)?, blob_id, &sliver);
            }
        }
        self.write(batch)
    }

    /// Records that the slivers of a blob have yet to be fetched. Only the length of the value matches a real node.
    pub(crate) fn add_pending(&self, blob_id: &BlobId) -> Result<(), NodeError> {
        self.put(PENDING_RECOVER_BLOBS, blob_id.as_ref(), &[0; 13])
    }

    pub(crate) fn remove_pending(&self, blob_id: &BlobId) -> Result<(), NodeError> {
        // Most blobs are never pending, and a tombstone for each would only fill the log.
        if self
            .get_other(PENDING_RECOVER_BLOBS, blob_id.as_ref())?
            .is_some()
        {
            let family = self.family(PENDING_RECOVER_BLOBS)?;
            self.database().delete_cf(&family, blob_id)?;
        }
        Ok(())
    }

    /// Removes the pending blobs of an earlier process. Their events are replayed, or the node checks all blobs.
    pub(crate) fn drain_pending(&self) -> Result<(), NodeError> {
        let family = self.family(PENDING_RECOVER_BLOBS)?;
        for row in self.database().iterator_cf(&family, IteratorMode::Start) {
            self.database().delete_cf(&family, row?.0)?;
        }
        Ok(())
    }

    /// Records the publication of the snapshot of `epoch`, with a made-up blob ID.
    pub(crate) fn set_publication(&self, epoch: Epoch) -> Result<(), NodeError> {
        let value = [&[0], &epoch.0.to_le_bytes()[..], &[1; 32]].concat();
        self.put(SNAPSHOT_PUBLICATION, b"", &value)
    }

    /// The blobs of which the node has data, except in shards that have moved.
    pub(crate) fn stored(&self) -> Result<BTreeSet<BlobId>, NodeError> {
        let mut families = vec![METADATA.to_owned()];
        for &shard in &self.shards {
            if !self.has_shard_status(shard, ShardStatus::LockedToMove)? {
                families.extend(of_shard(shard).into_iter().take(2));
            }
        }
        let mut stored = BTreeSet::new();
        for name in families {
            let family = self.family(&name)?;
            for row in self.database().iterator_cf(&family, IteratorMode::Start) {
                stored.extend(fixed(&row?.0).map(BlobId::new));
            }
        }
        Ok(stored)
    }

    /// Adds the deletion of a blob's data to a batch. Shards that have moved keep their slivers.
    pub(crate) fn delete_blob(
        &self,
        batch: &mut WriteBatch,
        blob_id: &BlobId,
    ) -> Result<(), NodeError> {
        batch.delete_cf(&self.family(METADATA)?, blob_id);
        for &shard in &self.shards {
            if !self.has_shard_status(shard, ShardStatus::LockedToMove)? {
                for family in &of_shard(shard)[..2] {
                    batch.delete_cf(&self.family(family)?, blob_id);
                }
            }
        }
        Ok(())
    }

    /// Whether the aggregate row of a blob says that it is certified in `epoch`.
    pub(crate) fn is_certified(&self, blob_id: &BlobId, epoch: Epoch) -> Result<bool, NodeError> {
        let family = ColumnFamily::AggregateBlobInfo.name();
        let info = self.read(family, blob_id.as_ref(), BlobInfo::decode)?;
        Ok(info.is_some_and(|info| info.is_certified_at(epoch)))
    }

    /// Hands the aggregate row of each blob to `visit`, as [`scan`](Self::scan) does.
    pub(crate) fn aggregates(
        &self,
        mut visit: impl FnMut(BlobId, BlobInfo) -> Result<(), NodeError>,
    ) -> Result<(), NodeError> {
        let table = ColumnFamily::AggregateBlobInfo;
        self.scan(table, |key, value| {
            let wrong = |source| value_error(table.name(), key, source);
            let blob_id = BlobId::new(fixed(key).map_err(wrong)?);
            visit(blob_id, BlobInfo::decode(value).map_err(wrong)?)
        })
    }

    /// The blobs for whose aggregate rows `which` holds.
    pub(crate) fn blobs(
        &self,
        which: impl Fn(&BlobInfo) -> bool,
    ) -> Result<Vec<BlobId>, NodeError> {
        let mut blobs = Vec::new();
        self.aggregates(|blob_id, info| {
            if which(&info) {
                blobs.push(blob_id);
            }
            Ok(())
        })?;
        Ok(blobs)
    }
}
