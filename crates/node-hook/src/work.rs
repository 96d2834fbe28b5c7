//! The blocking work that all modes share, including what follows once an artifact exists. Failures are logged and
//! counted here.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::publish::PublishError;
use snapshot_file::{BoundaryRecord, Progress, with_causes};
use snapshot_format::{Epoch, FormatVersion};
use tokio::runtime::Handle;

use crate::artifacts::{Artifacts, Rows, SnapshotFile, checkpoint_name, file_name, snapshot_name};
use crate::background::{Background, Stop};
use crate::blob_id::BlobIds;
use crate::boundary::Outcome;
use crate::config::BlobInfoSnapshotConfig;
use crate::coordination::{Turns, Views};
use crate::error::{HookError, Result, Stage};
use crate::metrics::Metrics;
use crate::panics::{self, lock};
use crate::retention::{self, Doubt};

/// The state that all jobs share. It does not include the node's store, because a job must not keep a database open
/// that the node wants to close. Only mode `live` has to.
pub(crate) struct Work {
    pub(crate) config: BlobInfoSnapshotConfig,
    pub(crate) artifacts: Artifacts,
    pub(crate) metrics: Metrics,
    pub(crate) background: Background,
    /// Jobs in these two queues delay no other job.
    pub(crate) blob_id_jobs: Background,
    pub(crate) digest_jobs: Background,
    pub(crate) blob_ids: Option<BlobIds>,
    pub(crate) turns: Turns,
    pub(crate) views: Views,
    /// Whether the store is flushing for `prepare`. A store that hangs is not told to flush again.
    pub(crate) is_preparing: AtomicBool,
    /// Locked while a snapshot is written, because two snapshots of one epoch have the same names.
    writing: Mutex<()>,
    /// The epoch of the snapshot that the metrics show. In mode `live`, a boundary can make a new snapshot before the
    /// start has read the older one, which must not replace it in the metrics.
    pub(crate) shown: Mutex<Option<Epoch>>,
    /// Whether it was reported that another writer is active.
    has_other_writer: AtomicBool,
}

/// How often paused work, or work that waits for a thread, checks whether to continue.
pub(crate) const ASK_EVERY: Duration = Duration::from_millis(10);

impl Work {
    pub(crate) fn new(
        config: BlobInfoSnapshotConfig,
        artifacts: Artifacts,
        metrics: Metrics,
        blob_ids: Option<BlobIds>,
    ) -> Self {
        let background = Background::default();
        Self {
            config,
            artifacts,
            metrics,
            blob_id_jobs: background.beside(),
            digest_jobs: background.beside(),
            background,
            blob_ids,
            turns: Turns::default(),
            views: Views::default(),
            is_preparing: AtomicBool::default(),
            writing: Mutex::default(),
            shown: Mutex::default(),
            has_other_writer: AtomicBool::default(),
        }
    }

    pub(crate) fn failed(&self, stage: Stage, error: &HookError) {
        if matches!(error, HookError::Stopped) {
            tracing::info!("stopped; the next start goes on with the snapshot");
            return;
        }
        self.metrics.failed(stage);
        let error = with_causes(error);
        tracing::error!(error, stage = stage.name(), "blob info snapshot failed");
    }

    pub(crate) fn boundary_failed(&self, stage: Stage, error: &HookError) -> Outcome {
        self.failed(stage, error);
        Outcome::Failed(stage)
    }

    /// Adds a job to the queue `jobs`. Must be called on the tokio runtime, which runs it.
    pub(crate) fn push(
        self: &Arc<Self>,
        jobs: &Background,
        stage: Stage,
        job: impl FnOnce(&Arc<Self>) + Send + 'static,
    ) {
        let runtime = match Handle::try_current() {
            Ok(runtime) => runtime,
            Err(error) => return self.failed(stage, &HookError::NoRuntime(error.to_string())),
        };
        let work = Arc::clone(self);
        jobs.push(&runtime, move || {
            if work.background.stop.is_set() {
                return;
            }
            let done = panics::caught(|| {
                job(&work);
                Ok(())
            });
            if let Err(error) = done {
                work.failed(stage, &error);
            }
        });
    }

    /// Makes the snapshot of a checkpoint, and then removes the checkpoint.
    pub(crate) fn serialize(self: &Arc<Self>, boundary: &BoundaryRecord, version: FormatVersion) {
        let _writing = self.writing();
        match self.snapshot(boundary, version, Rows::Checkpointed, &self.background.stop) {
            Ok(snapshot) => {
                self.turns.forget(boundary.epoch);
                self.after_snapshot(&snapshot);
            }
            // The checkpoint stays, so that the next start can try again.
            Err(error) => self.failed(Stage::Serialize, &error),
        }
    }

    /// Locks the right to write a snapshot or attestation, and to remove those that it replaces.
    pub(crate) fn writing(&self) -> MutexGuard<'_, ()> {
        lock(&self.writing)
    }

    /// Shows a complete snapshot in the metrics, removes the artifacts that it replaces, and begins to compute its blob
    /// ID and content digest.
    pub(crate) fn after_snapshot(self: &Arc<Self>, snapshot: &SnapshotFile) {
        let (summary, took) = (&snapshot.summary, snapshot.took);
        let (epoch, digest, size) = (summary.header.epoch(), summary.digest, summary.size);
        tracing::info!(%epoch, %digest, size, ?took, version = %summary.version, "snapshot");
        *lock(&self.shown) = Some(epoch);
        self.metrics.snapshot(snapshot);
        let after = Epoch(epoch.0.saturating_add(1));
        self.clean_up(&[
            (ArtifactKind::Checkpoint, after),
            (ArtifactKind::Snapshot, epoch),
            (ArtifactKind::Attestation, epoch),
        ]);
        // This comes after the removal, because computing a blob ID needs disk space.
        self.identify(summary);
        self.show_content(snapshot_name(epoch));
    }

    /// Begins to compute the content digest of an artifact. A digest of another artifact that is being computed is
    /// given up.
    pub(crate) fn show_content(self: &Arc<Self>, name: ArtifactName) {
        if self.config.content_digest {
            self.push(&self.digest_jobs, Stage::Content, move |work| {
                work.derive_content(name);
            });
        }
    }

    fn derive_content(self: &Arc<Self>, name: ArtifactName) {
        let (started, epoch) = (Instant::now(), name.epoch);
        let work = Arc::clone(self);
        let progress = Progress::cancelled_when(move || !work.lets_others_pass());
        let derived = match self.lets_others_pass() {
            true => panics::caught(|| self.artifacts.content(name, &progress)),
            false => Err(HookError::Stopped),
        };
        match derived {
            Ok(content) => {
                tracing::info!(%epoch, %content, took = ?started.elapsed(), "content digest");
                self.metrics.content(epoch, &content);
            }
            // Reading an artifact also fails if a newer one has replaced it, whose digest then waits.
            Err(_) if !self.lets_others_pass() => {
                tracing::info!(%epoch, "the content digest gave way to other work");
            }
            Err(error) => self.failed(Stage::Content, &error),
        }
    }

    /// Pauses the computation of a content digest while a boundary or other background work is running. Returns whether
    /// the digest is still wanted: no newer one waits, and the hook has not been dropped.
    fn lets_others_pass(&self) -> bool {
        self.lets_boundary_pass(
            || self.background.is_busy(),
            || !self.digest_jobs.stop.is_set() && !self.digest_jobs.is_awaited(),
        )
    }

    /// Pauses the caller while a boundary needs the disk for its checkpoint, or `others` returns `true`. Returns
    /// whether the caller's work `is_wanted` after that.
    pub(crate) fn lets_boundary_pass(
        &self,
        others: impl Fn() -> bool,
        is_wanted: impl Fn() -> bool,
    ) -> bool {
        while is_wanted() && (self.turns.is_at_boundary() || others()) {
            #[expect(
                clippy::disallowed_methods,
                reason = "this thread has nothing else to do, and nobody tells it that a boundary has ended"
            )]
            thread::sleep(ASK_EVERY);
        }
        is_wanted()
    }

    /// Makes the snapshot of a boundary and, for version 1, its list of invalid blobs, unless they exist.
    pub(crate) fn snapshot(
        &self,
        boundary: &BoundaryRecord,
        version: FormatVersion,
        rows: Rows<'_>,
        stop: &Stop,
    ) -> Result<SnapshotFile> {
        let snapshot = self.snapshot_alone(boundary, version, rows, stop)?;
        if snapshot.summary.version.has_marks() {
            return Ok(snapshot);
        }
        let epoch = boundary.epoch;
        match panics::caught(|| self.artifacts.list_invalid_blobs(epoch, rows, stop)) {
            Ok(()) => {}
            // The checkpoint stays, so that the next start can make the list.
            Err(HookError::Stopped) if matches!(rows, Rows::Checkpointed) => {
                return Err(HookError::Stopped);
            }
            Err(error) => {
                let path = self.artifacts.path_of(snapshot_name(epoch));
                let source = Box::new(error);
                let error = HookError::NoInvalidBlobs { path, source };
                self.failed(Stage::Serialize, &error);
            }
        }
        Ok(snapshot)
    }

    /// Makes the snapshot of a boundary, unless it exists.
    fn snapshot_alone(
        &self,
        boundary: &BoundaryRecord,
        version: FormatVersion,
        rows: Rows<'_>,
        stop: &Stop,
    ) -> Result<SnapshotFile> {
        self.look_for_other_writer();
        if let Some(snapshot) = self.existing_snapshot(boundary, stop)? {
            return Ok(snapshot);
        }
        let header = boundary.header(self.config.framing);
        match self.artifacts.serialize(&header, version, rows, stop) {
            // Another writer was faster. Its file has the same rows, so the hook uses that.
            Err(HookError::Publish(error @ PublishError::Exists { .. })) => {
                self.look_for_other_writer();
                let snapshot = self.existing_snapshot(boundary, stop)?;
                snapshot.ok_or(HookError::Publish(error))
            }
            other => other,
        }
    }

    /// The snapshot of a boundary, if it exists. A damaged one is moved out of the way.
    fn existing_snapshot(
        &self,
        boundary: &BoundaryRecord,
        stop: &Stop,
    ) -> Result<Option<SnapshotFile>> {
        let found = self.artifacts.existing_snapshot(boundary, stop);
        self.or_set_aside(Stage::Serialize, snapshot_name(boundary.epoch), found)
    }

    /// Whether the checkpoint of a boundary exists. A damaged one is moved out of the way.
    pub(crate) fn has_checkpoint(&self, boundary: &BoundaryRecord) -> Result<bool> {
        let found = self.artifacts.existing_checkpoint(boundary);
        let found = found.map(|version| version.is_some());
        self.or_set_aside(Stage::Checkpoint, checkpoint_name(boundary.epoch), found)
    }

    /// If `found` says that the artifact is damaged, reports that and moves the artifact out of the way, because its
    /// name is needed. If it could not be read, returns the error and leaves the artifact, which may be intact.
    fn or_set_aside<T: Default>(
        &self,
        stage: Stage,
        name: ArtifactName,
        found: Result<T>,
    ) -> Result<T> {
        match found {
            Err(error) if error.is_verdict() => {
                self.failed(stage, &error);
                let aside = self.artifacts.set_aside(name)?;
                tracing::warn!(%name, to = %aside.display(), "moved out of the way; look at it and remove it");
                Ok(T::default())
            }
            other => other,
        }
    }

    /// Reports once that another writer is active.
    pub(crate) fn look_for_other_writer(&self) {
        if let Some(path) = self.artifacts.foreign_snapshot()
            && !self.has_other_writer.swap(true, Ordering::AcqRel)
        {
            self.failed(Stage::Decide, &HookError::OtherWriter { path });
        }
    }

    /// Removes unfinished artifacts, and for each given kind the finished ones of epochs before the given one.
    ///
    /// Artifacts of epochs that have not begun yet are reported and kept. They may belong to another node, or this node
    /// was set back.
    pub(crate) fn clean_up(&self, before: &[(ArtifactKind, Epoch)]) {
        let present = match self.artifacts.list() {
            Ok(present) => present,
            Err(error) => return self.failed(Stage::Retention, &error),
        };
        let mut names = retention::unfinished(&present);
        for (kind, epoch) in before {
            names.extend(retention::older(&present, *kind, *epoch));
            let epoch = self.turns.newest_met().unwrap_or_default().max(*epoch);
            for name in retention::newer(&present, *kind, epoch) {
                self.doubt(Stage::Retention, name, Doubt::NotYet { epoch });
            }
        }
        self.remove(Stage::Retention, &names);
        self.remove_lists_without_snapshot(Stage::Retention);
    }

    /// Reports an artifact that seems not to be of this node's latest boundary. It is kept.
    pub(crate) fn doubt(&self, stage: Stage, name: ArtifactName, doubt: Doubt) {
        let path = self.artifacts.path_of(name);
        self.failed(stage, &HookError::Doubtful { path, doubt });
    }

    /// Removes the lists of invalid blobs whose snapshot no longer exists. In the modes that write lists, the caller
    /// holds [`writing`](Self::writing), because a snapshot that is being replaced does not exist for a moment.
    pub(crate) fn remove_lists_without_snapshot(&self, stage: Stage) {
        if let Err(error) = self.artifacts.remove_lists_without_snapshot() {
            self.failed(stage, &error);
        }
    }

    /// Removes artifacts, except checkpoints that are in use. Reports those that cannot be removed.
    pub(crate) fn remove(&self, stage: Stage, names: &[ArtifactName]) {
        for name in names {
            let Some(_turn) = self.turns.removal(*name) else {
                continue;
            };
            match self.artifacts.remove(*name) {
                Ok(()) => tracing::info!(name = file_name(*name), "removed"),
                Err(error) => self.failed(stage, &error),
            }
        }
    }
}
