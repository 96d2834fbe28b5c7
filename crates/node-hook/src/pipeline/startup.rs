//! The steps of startup that all paths share. Each artifact of the previous run is verified, then
//! kept or removed.

use std::time::SystemTime;

use snapshot_file::BoundaryRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, FormatVersion};

use super::Pipeline;
use crate::artifacts::{SnapshotFile, Work, file_name};
use crate::boundary::Stage;
use crate::coordination::lease::Lease;
use crate::error::{HookError, Result};
use crate::panics::{self, lock};
use crate::report;
use crate::retention::{self, ValidArtifact};

/// The newest valid artifacts of the previous run.
pub(crate) struct Found {
    pub(crate) checkpoint: Option<(BoundaryRecord, FormatVersion)>,
    pub(crate) snapshot: Option<SnapshotFile>,
    /// An artifact that is not read again after crashes, and when it was made.
    unread: Option<(Epoch, SystemTime)>,
}

impl Found {
    /// Exports the epoch of an artifact that is not read again after crashes. The node would
    /// otherwise appear to have missed that epoch, and raise an alert until its next boundary.
    pub(crate) fn export_crashed_epoch(&self, pipeline: &Pipeline) {
        if let Some((epoch, time)) = self.unread {
            let exported = lock(&pipeline.exported);
            if exported.is_none() {
                pipeline.report.succeeded(epoch, time);
            }
        }
    }
}

/// Returns the latest handled event, and releases the store. Also starts the disk watch.
pub(crate) fn read_latest_event(pipeline: &Pipeline, store: Lease) -> Result<Option<u64>> {
    // This comes first, so that no later failure leaves a checkpoint unwatched.
    let retained = pipeline.artifacts.retained_checkpoints();
    if retained.is_ok_and(|retained| !retained.is_empty()) {
        pipeline.disk_watch.start()?;
    }

    let latest_handled = store.latest_handled_event_index()?;
    // The node must be able to close its database while this job runs.
    drop(store);
    Ok(latest_handled)
}

/// Verifies the artifacts that are `present`, and removes those that are superseded. `result` names
/// the artifact that the path keeps of an epoch.
pub(crate) fn keep_newest(
    pipeline: &Pipeline,
    mut present: Vec<ArtifactName>,
    latest_handled: Option<u64>,
    result: fn(Epoch) -> ArtifactName,
) -> Result<Found> {
    let token = pipeline.scheduler.token();
    let (mut valid, mut failed) = (Vec::new(), Vec::new());
    let (mut checkpoints, mut snapshots) = (Vec::new(), Vec::new());
    for &name in present.iter().filter(|name| !name.unfinished) {
        let artifacts = &pipeline.artifacts;
        let event_index = match name.kind {
            ArtifactKind::Checkpoint => panics::caught(|| {
                let _attempt = artifacts.begin_attempt(name.epoch, Work::Produce)?;
                let (boundary, version) = artifacts.valid_checkpoint(name.epoch)?;
                checkpoints.push((boundary, version));
                Ok(Some(boundary.event_index))
            }),
            ArtifactKind::Snapshot => panics::caught(|| {
                let Some((event_index, snapshot)) = artifacts.valid_snapshot(name.epoch, &token)?
                else {
                    return Ok(None);
                };
                snapshots.push(snapshot);
                Ok(Some(event_index))
            }),
            // An attestation is compared with its snapshot once the blob ID is computed.
            ArtifactKind::Attestation => continue,
        };
        match event_index {
            Ok(Some(event_index)) => valid.push(ValidArtifact { name, event_index }),
            // A replayed boundary has replaced the snapshot since it was listed.
            Ok(None) => {}
            // A boundary or the disk watch has removed the artifact since it was listed.
            Err(_) if artifacts.is_absent(name) => {}
            Err(error) => failed.push((name, error)),
        }
    }
    if token.is_cancelled() {
        return Err(HookError::Stopped);
    }

    // The plan would count these as corrupt.
    present.retain(|name| !pipeline.artifacts.is_newer_checkpoint(*name));
    let mode = pipeline.config.mode;
    let mut plan = retention::at_start(&present, &valid, latest_handled, mode);
    if pipeline.node_encodes {
        for &name in &present {
            if retention::may_be_current(name, &valid, latest_handled) {
                plan.remove.retain(|&planned| planned != name);
                // A checkpoint that is resumed later must not retire the file either.
                pipeline.node_files.keep_until_first_boundary(name.epoch);
            }
        }
    }

    let mut unread = None;
    // An artifact that is about to be removed need not be valid.
    for (name, error) in failed.iter().filter(|it| !plan.remove.contains(&it.0)) {
        if matches!(error, HookError::Crashed { .. })
            && let Some(time) = pipeline.artifacts.modified(result(name.epoch))
        {
            report::left_unread(*name, error);
            unread = unread.max(Some((name.epoch, time)));
        } else {
            pipeline.report.failed(Stage::Start, error);
        }
    }
    for (name, doubt) in plan.doubtful {
        pipeline.report_suspect(Stage::Start, name, doubt);
    }
    pipeline.remove(Stage::Start, &plan.remove);
    {
        let _writing = lock(&pipeline.writing);
        pipeline.remove_orphans(Stage::Start);
    }

    checkpoints.retain(|(boundary, _)| Some(boundary.epoch) == plan.checkpoint);
    snapshots.retain(|it| Some(it.summary.header.epoch()) == plan.snapshot);
    Ok(Found {
        checkpoint: checkpoints.pop(),
        snapshot: snapshots.pop(),
        unread: unread.filter(|&(epoch, _)| plan.snapshot <= Some(epoch)),
    })
}

/// Removes temporary files and returns the other artifacts. A replayed boundary waits for this,
/// because it may write files with the same names. If the newest artifact is a partial snapshot,
/// `on_partial` is called before it is removed.
pub(crate) fn remove_temporary_files(
    pipeline: &Pipeline,
    on_partial: impl FnOnce(Epoch),
) -> Result<Vec<ArtifactName>> {
    let _writing = lock(&pipeline.writing);
    pipeline.artifacts.remove_foreign_temporary_files()?;
    let mut present = pipeline.artifacts.list()?;
    let is_file =
        |name: &mut ArtifactName| name.unfinished && name.kind != ArtifactKind::Checkpoint;
    let files: Vec<_> = present.extract_if(.., is_file).collect();
    let partial = files
        .iter()
        .rfind(|name| name.kind == ArtifactKind::Snapshot);
    if let Some(&ArtifactName { epoch, .. }) = partial
        && present.iter().all(|name| name.epoch < epoch)
    {
        on_partial(epoch);
    }
    pipeline.remove(Stage::Start, &files);
    Ok(present)
}

/// The startup job of a disabled hook: warns about artifacts that use disk space.
pub(crate) fn warn_of_leftovers(pipeline: &Pipeline) {
    let names = pipeline.artifacts.list();
    let names = names.map(|names| names.into_iter().map(file_name).collect());
    report::leftovers(&pipeline.artifacts.path, names);
}
