//! Modes `checkpoint` and `snapshot`: the boundary waits until a checkpoint is made. All other work is done in the
//! background.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Instant, SystemTime};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::space::{self, SpaceError};
use snapshot_file::{BoundaryRecord, with_causes};
use snapshot_format::{Epoch, FormatVersion};
use snapshot_store::node::NodeStore;
use tokio::runtime::Handle;

use crate::artifacts::checkpoint_name;
use crate::boundary::{EpochBoundary, Outcome, decide};
use crate::config::Mode;
use crate::coordination::Claim;
use crate::error::{HookError, Result, Stage};
use crate::panics;
use crate::retention;
use crate::work::Work;

/// The free bytes that allow a new checkpoint beside the older one. A checkpoint flushes the memtables of the node,
/// which are smaller than this. With less space, mode `checkpoint` removes the older one first.
const ROOM_FOR_CHECKPOINT: u64 = 1 << 30;

impl Work {
    /// Makes the store write to disk what it has in memory, if the boundary is going to take a checkpoint. Otherwise
    /// the checkpoint would do it while event processing is paused. This runs on a thread of its own, and may fail
    /// without consequences.
    pub(crate) fn prepare(self: &Arc<Self>, store: &Arc<dyn NodeStore>, boundary: EpochBoundary) {
        let takes_checkpoint = self.config.mode != Mode::Live;
        if !takes_checkpoint || decide(self.config.enabled, &boundary, None).is_err() {
            return;
        }
        // If there is no runtime, the boundary itself reports that.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        if self.is_preparing.swap(true, Ordering::AcqRel) {
            return;
        }
        let (work, store) = (Arc::clone(self), Arc::clone(store));
        let running = work.background.running(&runtime);
        runtime.spawn_blocking(move || {
            let epoch = boundary.epoch;
            match panics::caught(|| work.flush(&*store, &boundary)) {
                Ok(()) => tracing::debug!(%epoch, "the database was told to flush before the boundary"),
                Err(error) => {
                    let error = with_causes(&error);
                    tracing::warn!(%epoch, error, "no flush before the boundary, so that it takes longer");
                }
            }
            work.is_preparing.store(false, Ordering::Release);
            // Drop the store before the job ends: the caller may close the database at once.
            drop(store);
            drop(running);
        });
    }

    fn flush(&self, store: &dyn NodeStore, boundary: &EpochBoundary) -> Result<()> {
        let latest_handled = store.latest_handled_event_index()?;
        if decide(self.config.enabled, boundary, latest_handled).is_err() {
            return Ok(());
        }
        // If the flush stops early, the checkpoint flushes the rest.
        let go_on = || !self.background.stop.is_set() && !self.turns.is_at_boundary();
        Ok(store.begin_flush(&go_on)?)
    }

    /// Makes the checkpoint of a boundary, and begins the background work that follows.
    pub(crate) fn take_checkpoint(
        self: &Arc<Self>,
        store: &dyn NodeStore,
        boundary: &EpochBoundary,
        version: FormatVersion,
        claim: &Claim,
    ) -> Outcome {
        // This index is read first: if the boundary times out, the node marks the event as handled.
        let latest_handled = panics::caught(|| Ok(store.latest_handled_event_index()?));
        if !claim.is_open() {
            // The event may be marked as handled by now, so the index proves nothing. The caller has reported the
            // timeout.
            return Outcome::Failed(Stage::Checkpoint);
        }
        match latest_handled.map(|latest| decide(self.config.enabled, boundary, latest)) {
            Ok(Ok(())) => {}
            Ok(Err(reason)) => return Outcome::skipped(boundary.epoch, reason),
            Err(error) => return self.boundary_failed(Stage::Decide, &error),
        }
        match self.checkpoint(store, boundary, version, claim) {
            Ok(true) => {
                let record = BoundaryRecord::from(boundary);
                self.push(&self.background, Stage::Serialize, move |work| {
                    work.after_checkpoint(&record, version);
                });
                Outcome::Taken
            }
            // The caller has reported the timeout.
            Ok(false) => Outcome::Failed(Stage::Checkpoint),
            Err(error) if claim.is_abandoned() => {
                let (epoch, error) = (boundary.epoch, with_causes(&error));
                tracing::warn!(%epoch, error, "the checkpoint that took too long failed");
                Outcome::Failed(Stage::Checkpoint)
            }
            Err(error) => self.boundary_failed(Stage::Checkpoint, &error),
        }
    }

    /// Makes the checkpoint of a boundary, unless it exists or is not needed. Returns whether that was done in time.
    fn checkpoint(
        &self,
        store: &dyn NodeStore,
        boundary: &EpochBoundary,
        version: FormatVersion,
        claim: &Claim,
    ) -> Result<bool> {
        let (epoch, started) = (boundary.epoch, Instant::now());
        let turn = self.turns.boundary(epoch);
        let turn = turn.map_err(|epoch| HookError::StillRunning { epoch })?;
        let record = BoundaryRecord::from(boundary);
        let in_time = panics::caught(|| {
            if self.has_checkpoint(&record)? {
                tracing::info!(%epoch, "the checkpoint is there already, valid and of this boundary");
            } else if self.has_snapshot(&record) {
                tracing::info!(%epoch, "the snapshot is there already, so no checkpoint is taken");
            } else {
                self.make_room(epoch);
                let in_time = self.artifacts.checkpoint(&record, version, store, claim)?;
                if in_time {
                    tracing::info!(%epoch, took = ?started.elapsed(), "checkpoint taken");
                } else {
                    tracing::warn!(%epoch, "a checkpoint that came too late was discarded");
                }
                return Ok(in_time);
            }
            // An existing checkpoint or snapshot has the right content, even if the boundary has timed out meanwhile.
            let _ = claim.take();
            Ok(true)
        })?;
        if in_time {
            turn.keep();
        }
        Ok(in_time)
    }

    /// Whether mode `snapshot` needs no checkpoint, because the boundary's snapshot exists, in version 1 with its list of
    /// invalid blobs. If a file cannot be read, the answer is no, and the error is reported when the snapshot is made.
    fn has_snapshot(&self, boundary: &BoundaryRecord) -> bool {
        let stop = &self.background.stop;
        self.config.mode == Mode::Snapshot
            && matches!(
                self.artifacts.existing_snapshot(boundary, stop),
                Ok(Some(found)) if found.summary.version.has_marks()
                    || self.artifacts.has_invalid_blobs(boundary.epoch)
            )
    }

    /// Removes older checkpoints if the disk space is scarce. Mode `snapshot` keeps the old one, whose snapshot may not
    /// be written yet.
    fn make_room(&self, epoch: Epoch) {
        let is_scarce = || {
            let room = space::require(&self.artifacts.path, ROOM_FOR_CHECKPOINT);
            matches!(room, Err(SpaceError::TooLittle { .. }))
        };
        if self.config.mode == Mode::Checkpoint && is_scarce() {
            self.clean_up(&[(ArtifactKind::Checkpoint, epoch)]);
        }
    }

    /// The background work after a boundary whose checkpoint exists or is not needed.
    fn after_checkpoint(self: &Arc<Self>, boundary: &BoundaryRecord, mut version: FormatVersion) {
        self.artifacts.close_build_directory();
        let epoch = boundary.epoch;
        if let Some(by) = self.turns.latest().filter(|latest| *latest != epoch) {
            // The background work of the later boundary removes this checkpoint.
            if self.config.mode == Mode::Snapshot {
                self.failed(Stage::Serialize, &HookError::Overtaken { epoch, by });
            }
            return;
        }
        match self.artifacts.existing_checkpoint(boundary) {
            Ok(Some(recorded)) => {
                // A replayed boundary keeps the version of its checkpoint, as a restart does.
                version = recorded;
                let _writing = self.writing();
                self.clean_up(&[(ArtifactKind::Checkpoint, epoch)]);
            }
            // The snapshot exists already, or the background work of the start has made it. Otherwise `serialize`
            // fails.
            Ok(None) if self.config.mode == Mode::Snapshot => {}
            // This checkpoint is damaged or missing, so the newest valid one before it stays.
            other => {
                let path = self.artifacts.path_of(checkpoint_name(epoch));
                let missing = || HookError::io("find", &path)(io::ErrorKind::NotFound.into());
                self.failed(Stage::Checkpoint, &other.err().unwrap_or_else(missing));
                return self.keep_one_before(epoch);
            }
        }
        match self.config.mode {
            Mode::Checkpoint => {
                let time = self.artifacts.time_of_checkpoint(epoch);
                let time = time.unwrap_or_else(SystemTime::now);
                self.metrics.succeeded(epoch, time);
                self.show_content(checkpoint_name(epoch));
            }
            Mode::Snapshot | Mode::Live => self.serialize(boundary, version),
        }
    }

    /// Removes the checkpoints before `epoch` except the newest valid one. Each checkpoint keeps all files on disk that
    /// the database has deleted since.
    fn keep_one_before(&self, epoch: Epoch) {
        let present = match self.artifacts.list() {
            Ok(present) => present,
            Err(error) => return self.failed(Stage::Retention, &error),
        };
        let mut before = retention::older(&present, ArtifactKind::Checkpoint, epoch);
        let is_valid = |name: &ArtifactName| {
            panics::caught(|| self.artifacts.valid_checkpoint(name.epoch)).is_ok()
        };
        if let Some(newest) = before.iter().rposition(is_valid) {
            before.remove(newest);
        }
        self.remove(Stage::Retention, &before);
    }
}
