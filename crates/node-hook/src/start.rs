//! The background work when a node starts. Each artifact of the run before is verified, and then kept, finished or
//! removed.

use std::sync::Arc;

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::{BoundaryRecord, with_causes};
use snapshot_format::{Epoch, FormatVersion};
use snapshot_store::node::NodeStore;

use crate::artifacts::{SnapshotFile, checkpoint_name, file_name, snapshot_name};
use crate::config::Mode;
use crate::error::{HookError, Result, Stage};
use crate::panics::{self, lock};
use crate::retention::{self, ValidArtifact};
use crate::work::Work;

#[derive(Default)]
struct Verified {
    valid: Vec<ValidArtifact>,
    checkpoints: Vec<(BoundaryRecord, FormatVersion)>,
    snapshots: Vec<SnapshotFile>,
    /// Artifacts that are damaged or cannot be read.
    failed: Vec<(ArtifactName, HookError)>,
}

impl Work {
    /// The background job of a start. It drops the store early, so that the node can close the database.
    pub(crate) fn clean_and_resume(self: &Arc<Self>, store: Arc<dyn NodeStore>) {
        let latest_handled = panics::caught(|| Ok(store.latest_handled_event_index()?));
        drop(store);
        let resumed = latest_handled.and_then(|latest_handled| self.resume(latest_handled));
        if let Err(error) = resumed {
            self.failed(Stage::Start, &error);
        }
    }

    fn resume(self: &Arc<Self>, latest_handled: Option<u64>) -> Result<()> {
        let present = self.remove_unfinished_files(latest_handled)?;
        let verified = self.verify(&present);
        if self.background.stop.is_set() {
            return Err(HookError::Stopped);
        }
        let plan = retention::at_start(&present, &verified.valid, latest_handled, self.config.mode);
        for (name, error) in &verified.failed {
            // An artifact that is about to be removed may be damaged.
            if !plan.remove.contains(name) {
                self.failed(Stage::Start, error);
            }
        }
        for (name, doubt) in plan.doubtful {
            self.doubt(Stage::Start, name, doubt);
        }
        self.remove(Stage::Start, &plan.remove);
        {
            let _writing = self.writing();
            self.remove_lists_without_snapshot(Stage::Start);
        }
        self.finish(&verified, plan.checkpoint, plan.snapshot);
        Ok(())
    }

    /// Makes the snapshot of the epoch `checkpoint` if its checkpoint was left for that. Otherwise shows the newest
    /// artifact in the metrics.
    fn finish(
        self: &Arc<Self>,
        verified: &Verified,
        checkpoint: Option<Epoch>,
        snapshot: Option<Epoch>,
    ) {
        // The metrics show the artifact of the earlier run. Otherwise the node would seem never to have succeeded until
        // the next boundary.
        if self.config.mode == Mode::Checkpoint {
            if let Some(epoch) = checkpoint
                && let Some(time) = self.artifacts.time_of_checkpoint(epoch)
            {
                self.metrics.succeeded(epoch, time);
                self.show_content(checkpoint_name(epoch));
            }
            return;
        }
        let mut checkpoints = verified.checkpoints.iter();
        if let Some((boundary, version)) = checkpoints.find(|it| Some(it.0.epoch) == checkpoint) {
            tracing::info!(epoch = %boundary.epoch, "resuming a snapshot");
            return self.serialize(boundary, *version);
        }
        let mut snapshots = verified.snapshots.iter();
        let newest = snapshots.find(|found| Some(found.summary.header.epoch()) == snapshot);
        let shown = lock(&self.shown);
        if let Some(snapshot) = newest.filter(|_| *shown <= snapshot) {
            self.metrics.snapshot(snapshot);
            // This also makes the attestation, if it is missing.
            self.identify(&snapshot.summary);
            self.show_content(snapshot_name(snapshot.summary.header.epoch()));
        }
    }

    /// Removes unfinished files, and returns the other artifacts. Meanwhile a boundary that comes again waits, because
    /// it may write files of the same names.
    fn remove_unfinished_files(&self, latest_handled: Option<u64>) -> Result<Vec<ArtifactName>> {
        let _writing = self.writing();
        self.artifacts.remove_unfinished_of_others()?;
        let mut present = self.artifacts.list()?;
        let files = present.extract_if(.., |name| {
            name.unfinished && name.kind != ArtifactKind::Checkpoint
        });
        let files = files.collect::<Vec<_>>();
        let snapshots = files
            .iter()
            .filter(|name| name.kind == ArtifactKind::Snapshot);
        let begun = snapshots.map(|name| name.epoch).max();
        // In mode `live`, the boundary's rows are lost. In mode `snapshot`, its checkpoint still has them.
        if let Some(epoch) = begun.filter(|_| self.config.mode == Mode::Live)
            && present.iter().all(|name| name.epoch < epoch)
        {
            match self.artifacts.event_of_unfinished(epoch) {
                // The event of the boundary was handled, so the boundary does not come again.
                Some(event) if latest_handled >= Some(event) => {
                    self.failed(Stage::Serialize, &HookError::GivenUp { epoch });
                }
                _ => self.views.expect(epoch),
            }
        }
        self.remove(Stage::Start, &files);
        Ok(present)
    }

    fn verify(&self, present: &[ArtifactName]) -> Verified {
        let mut verified = Verified::default();
        for name in present.iter().filter(|name| !name.unfinished).copied() {
            let read = panics::caught(|| match name.kind {
                ArtifactKind::Checkpoint => {
                    let (record, version) = self.artifacts.valid_checkpoint(name.epoch)?;
                    verified.checkpoints.push((record, version));
                    Ok(Some(record.event_index))
                }
                ArtifactKind::Snapshot => {
                    let stop = &self.background.stop;
                    let (event_index, snapshot) =
                        self.artifacts.valid_snapshot(name.epoch, stop)?;
                    verified.snapshots.push(snapshot);
                    Ok(Some(event_index))
                }
                // An attestation is compared with its snapshot once the blob ID is computed.
                ArtifactKind::Attestation => Ok(None),
            });
            match read {
                Ok(event_index) => {
                    let valid = event_index.map(|event_index| ValidArtifact { name, event_index });
                    verified.valid.extend(valid);
                }
                Err(error) => verified.failed.push((name, error)),
            }
        }
        verified
    }

    /// The background job of a start if the feature is off. Warns of artifacts that take up disk space.
    pub(crate) fn warn_of_leftovers(&self) {
        let names = match self.artifacts.list() {
            Ok(names) if names.is_empty() => return,
            Ok(names) => names,
            Err(error) => {
                let error = with_causes(&error);
                return tracing::debug!(error, "cannot tell what is left of blob info snapshots");
            }
        };
        let names: Vec<String> = names.into_iter().map(file_name).collect();
        tracing::warn!(
            directory = %self.artifacts.path.display(),
            names = names.join(" "),
            "blob info snapshots are off, but these are left and take up disk space, a checkpoint more \
             with each day; remove them, or set blob_info_snapshot.enabled"
        );
    }
}
