//! How a node keeps its status, its shards and the data of blobs up to date, as nodes of release
//! 1.56 do.
//!
//! A node's *storage* for a shard is a set of column families. The node fetches missing slivers
//! from other nodes, which supply the data of every valid blob. A node that owns a shard but has no
//! storage for it fails at the first blob that it must fetch, and fails again after each restart.
//!
//! To *complete* an event is to let the event cursor pass it, so that a restart does not replay it.

use anyhow::Result;
use node_tables::merge::ChangeType;
use node_tables::{COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, NodeStatus};
use rocksdb::WriteBatch;
use snapshot_format::{BlobId, Epoch};

use crate::event::{Event, EventKind, FIRST_EPOCH};
use crate::node::shards::ShardStatus;
use crate::node::{DeferredWork, ReferenceNode};

/// Selects the scheduled fetches of blobs that are to be cancelled.
#[derive(Clone, Copy)]
enum Fetches {
    All,
    /// The fetches of blobs that are not certified in this epoch.
    UncertifiedIn(Epoch),
}

impl ReferenceNode {
    /// Continues the work that the previous process left unfinished, before any event is replayed.
    pub(crate) fn resume(&mut self) -> Result<()> {
        self.tables.drain_pending()?;

        let started = self.tables.gc_epoch(COLLECTION_STARTED_KEY)?;
        let completed = self.tables.gc_epoch(COLLECTION_COMPLETED_KEY)?;
        let chain_epoch = self.chain.reach(started.max(FIRST_EPOCH));
        let was_gc_interrupted = started != completed;
        if was_gc_interrupted && started == chain_epoch {
            self.collect_garbage(started)?;
        }

        let mut status = self.tables.status()?;
        let shards = self.chain.shards(FIRST_EPOCH);
        // The first epoch has no `EpochChangeStart` and no blobs, so a new node creates its shards
        // here and is active at once.
        let is_new = self.next_event_index() == 0 && status == NodeStatus::Standby;
        if is_new && !shards.is_empty() {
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
            self.schedule(self.config.sync_delay, DeferredWork::FillShards);
        }
        Ok(())
    }

    /// Whether the node is replaying past events, and defers fetching blobs and changing shards.
    pub(crate) fn is_catching_up(&self) -> Result<bool> {
        Ok(self.tables.status()? == NodeStatus::RecoveryCatchUp)
    }

    /// Starts catching up if the node is more than one epoch behind the chain. This is checked once
    /// after each start, at the first event that contains its epoch.
    pub(crate) fn catch_up_if_behind(&mut self, event: &Event) -> Result<()> {
        if self.event_epoch.is_none()
            && let Some(epoch) = event.kind.epoch()
        {
            self.event_epoch = Some(epoch);
            if epoch.0 + 1 < self.chain.epoch().0 && !self.is_catching_up()? {
                self.start_catching_up()?;
            }
        }
        Ok(())
    }

    fn start_catching_up(&mut self) -> Result<()> {
        self.tables.set_status(NodeStatus::RecoveryCatchUp)?;
        self.cancel_fill();
        self.cancel_fetches(Fetches::All)
    }

    /// Updates the node's status and shards for `epoch`, which starts with `event`.
    pub(crate) fn change_epoch(&mut self, event: &Event, epoch: Epoch) -> Result<()> {
        self.event_epoch = Some(epoch);
        let catching_up = self.is_catching_up()?;
        let chain_epoch = self.chain.reach(epoch);
        if epoch < chain_epoch {
            if !catching_up {
                self.start_catching_up()?;
            }
            return self.tables.complete(event);
        }
        self.cancel_fetches(Fetches::UncertifiedIn(epoch))?;

        let owned = self.chain.shards(epoch).to_vec();
        let owned_before = self.chain.shards(Epoch(epoch.0 - 1)).to_vec();
        let mut gained = owned.clone();
        gained.retain(|shard| !owned_before.contains(shard));
        let is_member = !owned.is_empty();
        let was_member = !owned_before.is_empty();
        let status = match self.tables.status()? {
            _ if !is_member => NodeStatus::Standby,
            NodeStatus::RecoveryCatchUp if was_member => NodeStatus::RecoveryInProgress(epoch),
            NodeStatus::RecoveryInProgress(_) => NodeStatus::RecoveryInProgress(epoch),
            NodeStatus::Active => NodeStatus::Active,
            _ if !was_member => NodeStatus::RecoverMetadata,
            // A node that stays in the committee starts no recovery, even if it lacks the storage
            // for its shards.
            unchanged => unchanged,
        };

        // A node that catches up changes its shards only if it is a member of the committee.
        if is_member || !catching_up {
            if catching_up && was_member {
                // The node has skipped earlier changes of its shards, so any shard may be missing.
                for &shard in &owned {
                    self.tables.create_shard(shard)?;
                    self.tables.set_shard_status(shard, ShardStatus::Active)?;
                }
            } else {
                for &shard in &gained {
                    self.tables.create_shard(shard)?;
                }
            }
            self.retire_lost_shards(&owned, &owned_before)?;
        }
        // Tests inject no crash between creating the shards' storage and this line, because even a
        // real node may hang forever after a crash there.
        self.tables.set_status(status)?;

        let was_filling = self.cancel_fill();
        let may_lack_data = was_filling || !gained.is_empty() || is_recovering(status);
        let mut synced_epoch = None;
        if is_member && may_lack_data {
            self.schedule(self.config.sync_delay, DeferredWork::FillShards);
        } else if is_member {
            synced_epoch = Some(epoch);
        }
        let finisher = DeferredWork::Finish {
            event: *event,
            synced_epoch,
        };
        self.schedule(self.config.finisher_delay, finisher);
        Ok(())
    }

    /// Locks the shards that the node has just lost, and removes the shards that it lost earlier.
    fn retire_lost_shards(&mut self, owned: &[u16], owned_before: &[u16]) -> Result<()> {
        for shard in self.tables.shards.clone() {
            if owned.contains(&shard) {
                continue;
            }
            if owned_before.contains(&shard) {
                self.tables
                    .set_shard_status(shard, ShardStatus::LockedToMove)?;
            } else {
                self.tables.remove_shard(shard)?;
            }
        }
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
            let blob_id = object.blob_id;
            let shards = self.chain.shards(self.epoch());
            let needs_fetch = !self.is_catching_up()?
                && self.tables.is_certified(&blob_id, epoch)?
                && !self.tables.has_slivers(&blob_id, shards)?;
            if needs_fetch {
                // The job completes the event, whether it runs now or later.
                let fetch = DeferredWork::FetchBlob(*event, blob_id);
                let is_fetched = self.config.sync_delay == 0 && self.run(fetch)?;
                if !is_fetched {
                    self.tables.add_pending(&blob_id)?;
                    self.schedule(self.config.sync_delay, fetch);
                }
                return Ok(());
            }
        } else {
            self.cancel_fetches(Fetches::UncertifiedIn(epoch))?;
        }
        self.tables.complete(event)
    }

    /// Fetches the missing slivers of a certified blob. Returns whether other nodes had them.
    pub(crate) fn fetch_blob(&self, blob_id: &BlobId) -> Result<bool> {
        if self.chain.lock().invalid.contains(blob_id) {
            return Ok(false);
        }
        let shards = self.chain.shards(self.epoch());
        self.tables.store_blob(blob_id, shards)?;
        Ok(true)
    }

    /// Fetches all missing slivers of the node's shards, and tells the chain that it has all data.
    /// Returns `false` if a shard has no storage, or if the node has missed a blob's invalidation
    /// and so requests a blob that no other node has.
    pub(crate) fn fill_shards(&self) -> Result<bool> {
        let epoch = self.epoch();
        let status = self.tables.status()?;
        let mut shards_to_fill = Vec::new();
        for &shard in self.chain.shards(epoch) {
            if !self.tables.shards.contains(&shard) {
                return Ok(false);
            }
            let is_active = self.tables.has_shard_status(shard, ShardStatus::Active)?;
            if !is_active || matches!(status, NodeStatus::RecoveryInProgress(_)) {
                shards_to_fill.push(shard);
            }
        }

        let certified = self.tables.blobs(|info| info.is_certified_at(epoch))?;
        let is_invalid = |blob_id| self.chain.lock().invalid.contains(blob_id);
        if certified.iter().any(is_invalid) {
            return Ok(false);
        }
        for blob_id in &certified {
            if !self.tables.has_slivers(blob_id, &shards_to_fill)? {
                self.tables.store_blob(blob_id, &shards_to_fill)?;
            }
        }

        for shard in shards_to_fill {
            self.tables.set_shard_status(shard, ShardStatus::Active)?;
        }
        if is_recovering(status) {
            self.tables.set_status(NodeStatus::Active)?;
        }
        self.chain.lock().synced = epoch;
        Ok(true)
    }

    /// Cancels the job that fills the shards. Returns whether it was scheduled.
    fn cancel_fill(&mut self) -> bool {
        self.take_job(|job| job.work == DeferredWork::FillShards)
            .is_some()
    }

    /// Cancels scheduled fetches of blobs, and completes their events.
    fn cancel_fetches(&mut self, fetches: Fetches) -> Result<()> {
        let mut cancelled = Vec::new();
        for job in &self.jobs {
            let DeferredWork::FetchBlob(event, blob_id) = &job.work else {
                continue;
            };
            let is_selected = match fetches {
                Fetches::All => true,
                Fetches::UncertifiedIn(epoch) => !self.tables.is_certified(blob_id, epoch)?,
            };
            if is_selected {
                self.tables.remove_pending(blob_id)?;
                cancelled.push(*event);
            }
        }

        self.jobs.retain(|job| match &job.work {
            DeferredWork::FetchBlob(event, _) => !cancelled.contains(event),
            _ => true,
        });
        for event in &cancelled {
            self.tables.complete(event)?;
        }
        Ok(())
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
