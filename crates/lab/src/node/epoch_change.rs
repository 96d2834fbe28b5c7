//! How a node keeps its status, its shards and the data of blobs up to date, as nodes of release
//! 1.56 do.
//!
//! Other nodes supply the data of every valid blob. A node that owns a shard but has no storage for
//! it fails at the first blob that it must fetch, and fails again after each restart.

use anyhow::Result;
use node_tables::merge::ChangeType;
use node_tables::{COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, NodeStatus};
use rocksdb::WriteBatch;
use snapshot_format::{BlobId, Epoch};

use crate::event::{Event, EventKind, FIRST_EPOCH};
use crate::node::shards::ShardStatus;
use crate::node::{DeferredWork, ReferenceNode};

impl ReferenceNode {
    /// Continues the work that the previous process left unfinished, before any event is replayed.
    pub(crate) fn resume(&mut self) -> Result<()> {
        self.tables.drain_pending()?;
        let started = self.tables.collection(COLLECTION_STARTED_KEY)?;
        let completed = self.tables.collection(COLLECTION_COMPLETED_KEY)?;
        let latest = self.chain.reach(started.max(FIRST_EPOCH));
        if started != completed && latest == started {
            self.collect_garbage(started)?;
        }
        let mut status = self.tables.status()?;
        let shards = self.chain.shards(FIRST_EPOCH);
        // The first epoch has no `EpochChangeStart` and no blobs, so a new node creates its shards
        // here and is active at once.
        if self.next_event_index() == 0 && status == NodeStatus::Standby && !shards.is_empty() {
            for &shard in shards {
                self.tables.create_shard(shard)?;
                self.tables.set_shard_status(shard, ShardStatus::Active)?;
            }
            status = NodeStatus::Active;
            self.tables.set_status(status)?;
        }
        let mut needs_fill = is_recovering(status);
        for &shard in &self.tables.shards {
            needs_fill |= self.tables.has_shard_status(shard, ShardStatus::New)?;
        }
        if needs_fill {
            self.schedule(self.config.sync_delay, DeferredWork::Fill);
        }
        Ok(())
    }

    /// Whether the node is replaying past events, and defers fetching blobs and changing shards.
    pub(crate) fn is_catching_up(&self) -> Result<bool> {
        Ok(self.tables.status()? == NodeStatus::RecoveryCatchUp)
    }

    /// Finds out how far behind the node is, from the first event that contains its epoch.
    pub(crate) fn notice_lag(&mut self, event: &Event) -> Result<()> {
        if let (None, Some(epoch)) = (self.event_epoch, event.kind.epoch()) {
            self.event_epoch = Some(epoch);
            if epoch.0 + 1 < self.chain.epoch().0 && !self.is_catching_up()? {
                self.fall_behind()?;
            }
        }
        Ok(())
    }

    fn fall_behind(&mut self) -> Result<()> {
        self.tables.set_status(NodeStatus::RecoveryCatchUp)?;
        self.take_job(|_, job| *job == DeferredWork::Fill);
        self.cancel_syncs(None)
    }

    /// Updates the node's status and shards for `epoch`, which starts with `event`.
    pub(crate) fn change_epoch(&mut self, event: &Event, epoch: Epoch) -> Result<()> {
        self.event_epoch = Some(epoch);
        let catching_up = self.is_catching_up()?;
        if epoch < self.chain.reach(epoch) {
            if !catching_up {
                self.fall_behind()?;
            }
            return self.tables.complete(event);
        }
        self.cancel_syncs(Some(epoch))?;
        let now = self.chain.shards(epoch).to_vec();
        let before = self.chain.shards(Epoch(epoch.0 - 1)).to_vec();
        let gained = now.iter().filter(|shard| !before.contains(shard)).copied();
        let gained: Vec<u16> = gained.collect();
        let (is_member, was_member) = (!now.is_empty(), !before.is_empty());
        let status = match self.tables.status()? {
            _ if !is_member => NodeStatus::Standby,
            NodeStatus::RecoveryCatchUp if was_member => NodeStatus::RecoveryInProgress(epoch),
            NodeStatus::RecoveryInProgress(_) => NodeStatus::RecoveryInProgress(epoch),
            NodeStatus::Active => NodeStatus::Active,
            _ if !was_member => NodeStatus::RecoverMetadata,
            // A node that owned its shards before gets no storage for them now.
            other => other,
        };
        // A node that catches up changes its shards only if it is a member of the committee.
        if is_member || !catching_up {
            let lost_track = catching_up && was_member;
            for &shard in if lost_track { &now } else { &gained } {
                self.tables.create_shard(shard)?;
                if lost_track {
                    self.tables.set_shard_status(shard, ShardStatus::Active)?;
                }
            }
            for shard in self.tables.shards.clone() {
                if !now.contains(&shard) && before.contains(&shard) {
                    self.tables
                        .set_shard_status(shard, ShardStatus::LockedToMove)?;
                } else if !now.contains(&shard) {
                    self.tables.remove_shard(shard)?;
                }
            }
        }
        // No crash is injected between creating the shards' storage and this line, because even a
        // real node may hang forever after a crash there.
        self.tables.set_status(status)?;
        let unfinished = self.take_job(|_, job| *job == DeferredWork::Fill).is_some();
        let needs_fill = is_member && (unfinished || !gained.is_empty() || is_recovering(status));
        if needs_fill {
            self.schedule(self.config.sync_delay, DeferredWork::Fill);
        }
        let synced = (is_member && !needs_fill).then_some(epoch);
        self.schedule(
            self.config.finisher_delay,
            DeferredWork::Finish(*event, synced),
        );
        Ok(())
    }

    /// Fetches or deletes the data of the event's blob, and completes the event afterwards.
    pub(crate) fn update_blob_data(&mut self, event: &Event) -> Result<()> {
        if let EventKind::InvalidBlobId(blob_id, _) = event.kind {
            self.chain.lock().invalid.insert(blob_id);
            let mut batch = WriteBatch::default();
            self.tables.delete_blob(&mut batch, &blob_id)?;
            self.tables.write(batch)?;
        }
        let epoch = self.chain.epoch();
        if let EventKind::Object(ChangeType::Certify | ChangeType::Extend, object) = event.kind {
            let (blob_id, shards) = (object.blob_id, self.chain.shards(self.epoch()));
            if !self.is_catching_up()?
                && self.tables.is_certified(&blob_id, epoch)?
                && !self.tables.has_slivers(&blob_id, shards)?
            {
                let sync = DeferredWork::Sync(*event, blob_id);
                if self.config.sync_delay > 0 || !self.run(sync)? {
                    self.tables.add_pending(&blob_id)?;
                    self.schedule(self.config.sync_delay, sync);
                }
                return Ok(());
            }
        } else {
            self.cancel_syncs(Some(epoch))?;
        }
        self.tables.complete(event)
    }

    /// Fetches the missing slivers of a certified blob. Returns whether other nodes had them.
    pub(crate) fn sync(&self, blob_id: &BlobId) -> Result<bool> {
        if self.chain.lock().invalid.contains(blob_id) {
            return Ok(false);
        }
        let shards = self.chain.shards(self.epoch());
        self.tables.store_blob(blob_id, shards)?;
        Ok(true)
    }

    /// Fetches all missing slivers of the node's shards, and attests that the node is synced.
    /// Returns `false` if that is impossible: a node that missed a blob's invalidation requests the
    /// blob forever.
    pub(crate) fn fill(&self) -> Result<bool> {
        let epoch = self.epoch();
        let status = self.tables.status()?;
        let mut shards = Vec::new();
        for &shard in self.chain.shards(epoch) {
            if !self.tables.shards.contains(&shard) {
                return Ok(false);
            }
            let is_active = self.tables.has_shard_status(shard, ShardStatus::Active)?;
            if !is_active || matches!(status, NodeStatus::RecoveryInProgress(_)) {
                shards.push(shard);
            }
        }
        let certified = self.tables.blobs(|info| info.is_certified_at(epoch))?;
        let is_invalid = |blob_id| self.chain.lock().invalid.contains(blob_id);
        if certified.iter().any(is_invalid) {
            return Ok(false);
        }
        for blob_id in &certified {
            if !self.tables.has_slivers(blob_id, &shards)? {
                self.tables.store_blob(blob_id, &shards)?;
            }
        }
        for shard in shards {
            self.tables.set_shard_status(shard, ShardStatus::Active)?;
        }
        if is_recovering(status) {
            self.tables.set_status(NodeStatus::Active)?;
        }
        self.chain.lock().synced = epoch;
        Ok(true)
    }

    /// Cancels the fetches of blobs that are not certified in `epoch`, or all fetches for `None`,
    /// and completes their events.
    fn cancel_syncs(&mut self, epoch: Option<Epoch>) -> Result<()> {
        let mut cancelled = Vec::new();
        for (_, job) in &self.jobs {
            if let DeferredWork::Sync(event, blob_id) = job
                && !epoch.map_or(Ok(false), |epoch| self.tables.is_certified(blob_id, epoch))?
            {
                self.tables.remove_pending(blob_id)?;
                cancelled.push(*event);
            }
        }
        self.jobs.retain(
            |(_, job)| !matches!(job, DeferredWork::Sync(event, _) if cancelled.contains(event)),
        );
        cancelled
            .iter()
            .try_for_each(|event| self.tables.complete(event))
    }

    /// The epoch of the events that are processed.
    fn epoch(&self) -> Epoch {
        self.event_epoch.unwrap_or_else(|| self.chain.epoch())
    }
}

/// Whether a node with this status has to check all blobs before it becomes active.
const fn is_recovering(status: NodeStatus) -> bool {
    matches!(
        status,
        NodeStatus::RecoverMetadata | NodeStatus::RecoveryInProgress(_)
    )
}
