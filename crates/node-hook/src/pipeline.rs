//! One boundary, from top to bottom: decide, capture, serialize, publish, retire, derive.
//!
//! Event processing waits only for the first two steps. Everything here blocks, and all errors end here.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime};

use snapshot_file::BoundaryRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::publish::PublishError;
use snapshot_format::{Epoch, FormatVersion};
use snapshot_store::node::{NodeStore, NodeView};

use crate::artifacts::{Artifacts, Rows, SnapshotFile, Summary, checkpoint_name, snapshot_name};
#[cfg(feature = "blob-id")]
use crate::blob_id::BlobIds;
use crate::boundary::{EpochBoundary, Outcome, SkipReason};
use crate::config::{BlobInfoSnapshotConfig, Mode};
use crate::error::{HookError, Result, Stage};
use crate::locks::{ArtifactLocks, Claim};
use crate::panics::{self, lock};
use crate::report::{self, Report};
use crate::retention::{self, Doubt};
use crate::scheduler::{Queue, Scheduler, Token};

/// The state that all jobs share. It excludes the node's store, because a job must not keep the database open.
pub(crate) struct Pipeline {
    pub(crate) config: BlobInfoSnapshotConfig,
    pub(crate) artifacts: Arc<Artifacts>,
    pub(crate) report: Report,
    pub(crate) scheduler: Arc<Scheduler>,
    #[cfg(feature = "blob-id")]
    pub(crate) blob_ids: Option<BlobIds>,
    pub(crate) locks: ArtifactLocks,
    /// Held while a snapshot or attestation is written, and while the files that it replaces are removed.
    pub(crate) writing: Mutex<()>,
    /// The epoch of the snapshot in the metrics. In mode `live`, a boundary can finish before startup has read the
    /// previous snapshot, which must then not be exported.
    pub(crate) exported: Mutex<Option<Epoch>>,
    pub(crate) has_reported_other_writer: AtomicBool,
}

/// A boundary on its way through the pipeline.
pub(crate) struct Request {
    pub(crate) boundary: EpochBoundary,
    pub(crate) version: FormatVersion,
    pub(crate) claim: Claim,
}

impl Pipeline {
    /// Runs a boundary. In mode `live`, this calls `resume_node` once the view is taken, and continues on the same
    /// thread. The other modes return after the checkpoint, and continue in a queued job.
    pub(crate) fn run(
        self: &Arc<Self>,
        store: &dyn NodeStore,
        request: &Arc<Request>,
        resume_node: &dyn Fn(),
    ) -> Outcome {
        let outcome = panics::caught(|| match self.config.mode {
            Mode::Checkpoint | Mode::Snapshot => self.capture_checkpoint(store, request),
            Mode::Live => self.capture_view(store, request, resume_node),
        });
        outcome.unwrap_or_else(|error| self.fail(Stage::Checkpoint, &error))
    }

    // 1. Decide

    /// Decides whether to act. `latest_handled` is the index of the latest event that changed the tables.
    pub(crate) fn decide(
        &self,
        boundary: &EpochBoundary,
        latest_handled: Option<u64>,
    ) -> Result<(), SkipReason> {
        match latest_handled {
            _ if !self.config.enabled => Err(SkipReason::Disabled),
            _ if boundary.epoch == Epoch(0) => Err(SkipReason::Genesis),
            _ if boundary.catching_up => Err(SkipReason::CatchingUp),
            Some(latest_handled) if latest_handled >= boundary.event_index => {
                Err(SkipReason::Reprocessing {
                    latest_handled,
                    boundary: boundary.event_index,
                })
            }
            _ => Ok(()),
        }
    }

    // 2. Capture

    /// Flushes the memtables ahead of a checkpoint, which would otherwise do so while event processing waits.
    pub(crate) fn flush(&self, store: &dyn NodeStore, boundary: &EpochBoundary) -> Result<()> {
        let latest_handled = store.latest_handled_event_index()?;
        if self.decide(boundary, latest_handled).is_ok() {
            store
                .begin_flush(&|| !self.scheduler.is_stopped() && self.locks.boundary().is_none())?;
        }
        Ok(())
    }

    /// Mode `live`. The view is not durable: if writing is interrupted, the epoch has no snapshot.
    fn capture_view(
        self: &Arc<Self>,
        store: &dyn NodeStore,
        request: &Request,
        resume_node: &dyn Fn(),
    ) -> Result<Outcome> {
        let boundary = BoundaryRecord::from(&request.boundary);
        let epoch = boundary.epoch;
        let token = self.scheduler.start_view(epoch);
        let mut outcome = Ok(Outcome::Failed(Stage::Checkpoint));
        let mut written = None;
        let mut use_view = |view: &dyn NodeView| {
            // If the handler no longer waits, the tables may have changed before the view was taken.
            if !request.claim.take() {
                return Ok(Outcome::Failed(Stage::Checkpoint));
            }
            let taken = Instant::now();
            if let Err(reason) = self.decide(&request.boundary, view.latest_handled_event_index()?)
            {
                return Ok(report::skipped(epoch, reason));
            }
            resume_node();
            // This waits for the cancelled job of the previous view.
            let writing = lock(&self.writing);
            let rows = Rows::View(view);
            let snapshot =
                panics::caught(|| self.serialize(&boundary, request.version, rows, &token));
            self.report.view_held(taken.elapsed());
            written = Some((snapshot, writing));
            Ok(Outcome::Taken)
        };
        store.with_view(&mut |view| outcome = use_view(view))?;
        let error = match written {
            None => return outcome,
            Some((Ok(snapshot), _writing)) => {
                self.publish(&snapshot);
                return outcome;
            }
            Some((Err(HookError::Stopped), _)) => match self.scheduler.latest_view() {
                by if by != epoch => HookError::Overtaken { epoch, by },
                _ => HookError::GivenUp { epoch },
            },
            Some((Err(error), _)) => error,
        };
        self.fail(Stage::Serialize, &error);
        outcome
    }

    /// Modes `checkpoint` and `snapshot`. If the claim is abandoned, the handler has reported the failure.
    fn capture_checkpoint(
        self: &Arc<Self>,
        store: &dyn NodeStore,
        request: &Arc<Request>,
    ) -> Result<Outcome> {
        let epoch = request.boundary.epoch;
        let latest_handled = panics::caught(|| Ok(store.latest_handled_event_index()?));
        // After a timeout the node marks the event as handled, so the index would be misleading.
        if !request.claim.is_open() {
            return Ok(Outcome::Failed(Stage::Checkpoint));
        }
        match latest_handled.map(|latest| self.decide(&request.boundary, latest)) {
            Ok(Ok(())) => {}
            Ok(Err(reason)) => return Ok(report::skipped(epoch, reason)),
            Err(error) => return Ok(self.fail(Stage::Decide, &error)),
        }
        match panics::caught(|| self.take_checkpoint(store, request)) {
            Ok(true) => {
                let request = Arc::clone(request);
                self.enqueue(Queue::Files, Stage::Serialize, move |pipeline| {
                    pipeline.use_checkpoint(&request)
                });
                return Ok(Outcome::Taken);
            }
            Ok(false) => report::late_checkpoint_discarded(epoch),
            Err(error) if request.claim.is_abandoned() => {
                report::late_checkpoint_failed(epoch, &error)
            }
            Err(error) => return Err(error),
        }
        Ok(Outcome::Failed(Stage::Checkpoint))
    }

    /// Takes the checkpoint, unless a replayed boundary has it or its snapshot already. Returns whether it was in time.
    fn take_checkpoint(&self, store: &dyn NodeStore, request: &Request) -> Result<bool> {
        let boundary = BoundaryRecord::from(&request.boundary);
        let (epoch, started) = (boundary.epoch, Instant::now());
        let _urgent = self.scheduler.urgent();
        let guard = self
            .locks
            .for_boundary(epoch)
            .map_err(|epoch| HookError::StillRunning { epoch })?;
        let existing = self.artifacts.existing_checkpoint(&boundary);
        let existing = self.unless_corrupt(Stage::Checkpoint, checkpoint_name(epoch), existing)?;
        let is_mode_snapshot = self.config.mode == Mode::Snapshot;
        if existing.is_some() {
            report::checkpoint_exists(epoch);
        } else if is_mode_snapshot
            && self
                .artifacts
                .is_complete(&boundary, &self.scheduler.token())
        {
            report::snapshot_exists(epoch);
        } else {
            // Mode `snapshot` keeps the previous checkpoint, whose snapshot may not be written yet.
            if !is_mode_snapshot && !self.artifacts.has_room_for_checkpoint() {
                self.retire(&[(ArtifactKind::Checkpoint, epoch)]);
            }
            let Request { version, claim, .. } = request;
            if !self
                .artifacts
                .checkpoint(&boundary, *version, store, claim)?
            {
                return Ok(false);
            }
            report::checkpoint_taken(epoch, started.elapsed());
        }
        // An artifact that existed before has the right content, even if the handler has left.
        request.claim.take();
        guard.pin();
        Ok(true)
    }

    /// The queued job after a checkpoint: verifies it, and retires the older checkpoints.
    fn use_checkpoint(self: &Arc<Self>, request: &Request) -> Result<()> {
        self.artifacts.close_build_directory();
        let boundary = BoundaryRecord::from(&request.boundary);
        let epoch = boundary.epoch;
        let is_mode_snapshot = self.config.mode == Mode::Snapshot;
        match self.locks.pinned().filter(|pinned| *pinned != epoch) {
            // The job of the later boundary removes this checkpoint.
            Some(by) if is_mode_snapshot => return Err(HookError::Overtaken { epoch, by }),
            Some(_) => return Ok(()),
            None => {}
        }
        let version = match self.artifacts.existing_checkpoint(&boundary) {
            // A replayed boundary keeps the version of its checkpoint, as a restart does.
            Ok(Some(recorded)) => {
                let _writing = lock(&self.writing);
                self.retire(&[(ArtifactKind::Checkpoint, epoch)]);
                recorded
            }
            // The snapshot exists already. If it does not, `serialize` fails.
            Ok(None) if is_mode_snapshot => request.version,
            other => {
                let path = self.artifacts.path_of(checkpoint_name(epoch));
                let missing = || HookError::io("find", &path)(io::ErrorKind::NotFound.into());
                self.fail(Stage::Checkpoint, &other.err().unwrap_or_else(missing));
                self.retire_all_but_one_checkpoint(epoch);
                return Ok(());
            }
        };
        self.finish_checkpoint(&boundary, version)
    }

    /// Runs the remaining steps for a verified checkpoint. Startup enters the pipeline here. After an error the checkpoint
    /// stays, so that the next start can retry.
    pub(crate) fn finish_checkpoint(
        self: &Arc<Self>,
        boundary: &BoundaryRecord,
        version: FormatVersion,
    ) -> Result<()> {
        let epoch = boundary.epoch;
        if self.config.mode == Mode::Checkpoint {
            let time = self.artifacts.time_of_checkpoint(epoch);
            self.report
                .succeeded(epoch, time.unwrap_or_else(SystemTime::now));
            self.derive(checkpoint_name(epoch), None);
        } else {
            let _writing = lock(&self.writing);
            let token = self.scheduler.token();
            let snapshot = self.serialize(boundary, version, Rows::Checkpoint, &token)?;
            self.locks.unpin(epoch);
            self.publish(&snapshot);
        }
        Ok(())
    }

    // 3. Serialize

    /// Writes the snapshot and, for version 1, its list of invalid blobs. An existing valid snapshot is kept.
    fn serialize(
        &self,
        boundary: &BoundaryRecord,
        version: FormatVersion,
        rows: Rows<'_>,
        token: &Token,
    ) -> Result<SnapshotFile> {
        let name = snapshot_name(boundary.epoch);
        let existing = || {
            self.report_other_writer();
            let existing = self.artifacts.existing_snapshot(boundary, token);
            self.unless_corrupt(Stage::Serialize, name, existing)
        };
        let header = boundary.header(self.config.framing);
        let snapshot = match existing()? {
            Some(snapshot) => snapshot,
            None => match self.artifacts.serialize(&header, version, rows, token) {
                // Another writer was faster, and its file has the same rows.
                Err(error @ HookError::Publish(PublishError::Exists { .. })) => {
                    existing()?.ok_or(error)?
                }
                other => other?,
            },
        };
        if snapshot.summary.version.has_marks() {
            return Ok(snapshot);
        }
        match panics::caught(|| self.artifacts.list_invalid_blobs(name.epoch, rows, token)) {
            Ok(()) => {}
            // The checkpoint stays, so that the next start can write the list.
            Err(HookError::Stopped) if matches!(rows, Rows::Checkpoint) => {
                return Err(HookError::Stopped);
            }
            Err(error) => {
                let path = self.artifacts.path_of(name);
                let source = Box::new(error);
                self.report.failed(
                    Stage::Serialize,
                    &HookError::NoInvalidBlobs { path, source },
                );
            }
        }
        Ok(snapshot)
    }

    /// Reports a corrupt artifact and renames it, because its name is needed. An unreadable artifact may be intact, so it
    /// stays, and the error is returned.
    fn unless_corrupt<T>(
        &self,
        stage: Stage,
        name: ArtifactName,
        existing: Result<Option<T>>,
    ) -> Result<Option<T>> {
        match existing {
            Err(error) if error.is_corruption() => {
                self.report.failed(stage, &error);
                report::set_aside(name, &self.artifacts.set_aside(name)?);
                Ok(None)
            }
            other => other,
        }
    }

    fn report_other_writer(&self) {
        if let Some(path) = self.artifacts.foreign_snapshot()
            && !self.has_reported_other_writer.swap(true, Ordering::AcqRel)
        {
            self.report
                .failed(Stage::Decide, &HookError::OtherWriter { path });
        }
    }

    // 4. Publish

    /// Logs and exports a durable snapshot. Retirement precedes derivation, because a blob ID needs disk space.
    fn publish(self: &Arc<Self>, snapshot: &SnapshotFile) {
        let summary = snapshot.summary;
        let epoch = summary.header.epoch();
        report::snapshot(&summary, snapshot.took);
        *lock(&self.exported) = Some(epoch);
        self.report.export(&summary, snapshot.time, snapshot.took);
        self.retire(&[
            (ArtifactKind::Checkpoint, Epoch(epoch.0.saturating_add(1))),
            (ArtifactKind::Snapshot, epoch),
            (ArtifactKind::Attestation, epoch),
        ]);
        self.derive(snapshot_name(epoch), Some(summary));
    }

    // 5. Retire

    /// Removes temporary artifacts and, for each given kind, the artifacts before the given epoch.
    ///
    /// Artifacts of future epochs are reported and kept. They may belong to another node, or this node was rolled back.
    fn retire(&self, before: &[(ArtifactKind, Epoch)]) {
        let present = match self.artifacts.list() {
            Ok(present) => present,
            Err(error) => return self.report.failed(Stage::Retention, &error),
        };
        let newest = self.locks.boundary().max(self.locks.pinned());
        let mut names = retention::unfinished(&present);
        for &(kind, epoch) in before {
            names.extend(retention::older(&present, kind, epoch));
            let epoch = newest.unwrap_or_default().max(epoch);
            for name in retention::newer(&present, kind, epoch) {
                self.report_suspect(Stage::Retention, name, Doubt::NotYet { epoch });
            }
        }
        self.remove(Stage::Retention, &names);
        self.remove_orphaned_lists(Stage::Retention);
    }

    /// After a corrupt checkpoint, keeps only the newest valid one before it. Each checkpoint pins deleted SST files.
    fn retire_all_but_one_checkpoint(&self, epoch: Epoch) {
        let mut older = match self.artifacts.list() {
            Ok(present) => retention::older(&present, ArtifactKind::Checkpoint, epoch),
            Err(error) => return self.report.failed(Stage::Retention, &error),
        };
        let is_valid = |name: &ArtifactName| {
            panics::caught(|| self.artifacts.valid_checkpoint(name.epoch)).is_ok()
        };
        if let Some(newest) = older.iter().rposition(is_valid) {
            older.remove(newest);
        }
        self.remove(Stage::Retention, &older);
    }

    /// Removes artifacts, except checkpoints that are in use.
    pub(crate) fn remove(&self, stage: Stage, names: &[ArtifactName]) {
        for &name in names {
            if let Some(_guard) = self.locks.for_removal(name)
                && let Err(error) = self.artifacts.remove(name)
            {
                self.report.failed(stage, &error);
            }
        }
    }

    /// In the modes that write lists, the caller holds `writing`, because a snapshot is briefly absent while it is replaced.
    pub(crate) fn remove_orphaned_lists(&self, stage: Stage) {
        if let Err(error) = self.artifacts.remove_orphaned_lists() {
            self.report.failed(stage, &error);
        }
    }

    pub(crate) fn report_suspect(&self, stage: Stage, name: ArtifactName, doubt: Doubt) {
        let path = self.artifacts.path_of(name);
        self.report
            .failed(stage, &HookError::Suspect { path, doubt });
    }

    // 6. Derive

    /// Queues the content digest of an artifact and, for a snapshot, its blob ID and attestation. Nothing waits for
    /// these, and a newer artifact cancels them.
    #[cfg_attr(not(feature = "blob-id"), expect(unused_variables))]
    pub(crate) fn derive(self: &Arc<Self>, name: ArtifactName, snapshot: Option<Summary>) {
        if !self.config.content_digest && !self.config.blob_id {
            return;
        }
        let token = self.scheduler.start_derivation();
        self.enqueue(Queue::Derived, Stage::Content, move |pipeline| {
            if pipeline.config.content_digest {
                pipeline.derive_content_digest(name, &token);
            }
            #[cfg(feature = "blob-id")]
            if let (Some(blob_ids), Some(snapshot)) = (&pipeline.blob_ids, snapshot) {
                pipeline.derive_blob_id(blob_ids, snapshot, &token);
            }
            Ok(())
        });
    }

    fn derive_content_digest(&self, name: ArtifactName, token: &Token) {
        let (started, progress) = (Instant::now(), token.progress());
        match panics::caught(|| self.artifacts.content_digest(name, &progress)) {
            Ok(digest) => self
                .report
                .content_digest(name.epoch, &digest, started.elapsed()),
            // The artifact may have been retired. `check` waits for that job, which cancels this one at its end.
            Err(_) if progress.check().is_err() => report::content_digest_cancelled(name.epoch),
            Err(error) => self.report.failed(Stage::Content, &error),
        }
    }

    #[cfg(feature = "blob-id")]
    fn derive_blob_id(&self, blob_ids: &BlobIds, snapshot: Summary, token: &Token) {
        let (epoch, started) = (snapshot.header.epoch(), Instant::now());
        let mut stage = Stage::BlobId;
        let derived = panics::caught(|| {
            let metadata = blob_ids.encode(&self.artifacts, snapshot, token)?;
            let path = self.artifacts.path_of(snapshot_name(epoch));
            self.report
                .blob_id(&snapshot, &metadata.blob_id(), &path, started.elapsed());
            stage = Stage::Attest;
            let Some(attestation) = blob_ids.sign(&snapshot, &metadata, token)? else {
                return Ok(());
            };
            // Without this lock, the attestation could appear after its snapshot was removed.
            let _writing = lock(&self.writing);
            if token.is_cancelled() {
                return Err(HookError::Stopped);
            }
            self.artifacts
                .write_attestation(epoch, &attestation.to_json())?;
            report::attestation(epoch, &attestation.public_key);
            Ok(())
        });
        match derived.map_err(|error| token.or(error)) {
            Ok(()) => {}
            Err(HookError::Stopped) => report::blob_id_cancelled(epoch),
            // The node's own writer replaces the hook's file if it started before that file existed.
            Err(HookError::OtherWriter { .. }) => self.report_other_writer(),
            Err(error) => self.report.failed(stage, &error),
        }
    }

    // Shared by all steps

    /// Queues `job`. Its error or panic counts as a failure of `stage`.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        queue: Queue,
        stage: Stage,
        job: impl FnOnce(&Arc<Self>) -> Result<()> + Send + 'static,
    ) {
        let pipeline = Arc::clone(self);
        let queued = self.scheduler.enqueue(queue, move || {
            if let Err(error) = panics::caught(|| job(&pipeline)) {
                pipeline.report.failed(stage, &error);
            }
        });
        if let Err(error) = queued {
            self.report.failed(stage, &error);
        }
    }

    /// Reports a failure that leaves a boundary without its checkpoint or snapshot.
    pub(crate) fn fail(&self, stage: Stage, error: &HookError) -> Outcome {
        self.report.failed(stage, error);
        Outcome::Failed(stage)
    }
}
