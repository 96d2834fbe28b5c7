//! The steps of startup that all modes share. They verify the *artifacts* (checkpoints, snapshots
//! and signed attestations) that the node's previous run has left, and remove the obsolete ones.
//!
//! Startup runs in the background. Meanwhile, the node may reach a new epoch boundary or *replay*
//! its last one, and the *disk watch* thread may remove checkpoints from a nearly full disk.

use std::time::SystemTime;

use snapshot_file::BoundaryRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, FormatVersion};

use super::Pipeline;
use crate::artifacts::{Artifacts, SnapshotFile, Work, file_name};
use crate::boundary::Stage;
use crate::coordination::lease::Lease;
use crate::error::{HookError, Result};
use crate::panics::{self, lock};
use crate::report;
use crate::retention::{self, Doubt, StartPlan, ValidArtifact};

/// The newest valid artifacts of the previous run.
pub(crate) struct Found {
    pub(crate) checkpoint: Option<(BoundaryRecord, FormatVersion)>,
    pub(crate) snapshot: Option<SnapshotFile>,
    /// The epoch and modification time of an artifact that was not verified, because the process
    /// has crashed twice while working on it.
    unverified: Option<(Epoch, SystemTime)>,
}

impl Found {
    /// Sets the success metrics for the `unverified` artifact, unless a boundary has set them. The
    /// node would otherwise appear to have missed that epoch, and alert until its next boundary.
    pub(crate) fn export_crashed_epoch(&self, pipeline: &Pipeline) {
        if let Some((epoch, time)) = self.unverified {
            let exported = lock(&pipeline.exported);
            if exported.is_none() {
                pipeline.report.succeeded(epoch, time);
            }
        }
    }
}

/// Returns the index of the latest event that the node has handled, and releases its database. Also
/// starts the disk watch if any checkpoint exists.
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

/// Verifies the artifacts that are `present`, and removes those that are superseded.
///
/// `output_name` returns the name of the mode's output for an epoch: a checkpoint or a snapshot.
pub(crate) fn keep_newest(
    pipeline: &Pipeline,
    mut present: Vec<ArtifactName>,
    latest_handled: Option<u64>,
    output_name: fn(Epoch) -> ArtifactName,
) -> Result<Found> {
    let Verification {
        valid,
        mut failed,
        ahead,
        checkpoints,
        snapshots,
    } = verify_all(pipeline, &present, latest_handled)?;
    present.retain(|name| ahead.iter().all(|(other, _)| other != name));
    let plan = plan_removals(pipeline, present, &valid, latest_handled);

    // An artifact that is about to be removed need not be valid.
    failed.retain(|(name, _)| !plan.remove.contains(name));
    let unverified = report_failures(pipeline, &failed, output_name);
    for (name, doubt) in plan.doubtful.into_iter().chain(ahead) {
        pipeline.report_suspect(Stage::Start, name, doubt);
    }

    pipeline.remove(Stage::Start, &plan.remove);
    {
        let _writing = lock(&pipeline.writing);
        pipeline.remove_orphans(Stage::Start);
    }

    let has_later_snapshot = |epoch| plan.snapshot.is_some_and(|newest| newest > epoch);
    Ok(Found {
        checkpoint: checkpoints
            .into_iter()
            .rfind(|(boundary, _)| Some(boundary.epoch) == plan.checkpoint),
        snapshot: snapshots
            .into_iter()
            .rfind(|file| Some(file.summary.header.epoch()) == plan.snapshot),
        unverified: unverified.filter(|&(epoch, _)| !has_later_snapshot(epoch)),
    })
}

#[derive(Default)]
struct Verification {
    valid: Vec<ValidArtifact>,
    failed: Vec<(ArtifactName, HookError)>,
    /// The intact checkpoints from before a rollback. They replace nothing, and startup keeps them,
    /// because they may have the only copy of some slivers.
    ahead: Vec<(ArtifactName, Doubt)>,
    /// The details of the checkpoints in `valid`.
    checkpoints: Vec<(BoundaryRecord, FormatVersion)>,
    /// The details of the snapshots in `valid`.
    snapshots: Vec<SnapshotFile>,
}

/// Verifies each finished checkpoint and snapshot. Fails only if the hook is shutting down.
fn verify_all(
    pipeline: &Pipeline,
    present: &[ArtifactName],
    latest_handled: Option<u64>,
) -> Result<Verification> {
    let artifacts = &pipeline.artifacts;
    let token = pipeline.scheduler.token();
    let mut results = Verification::default();

    for &name in present.iter().filter(|name| !name.unfinished) {
        let verified = match name.kind {
            ArtifactKind::Checkpoint => panics::caught(|| {
                // A crash is counted if the process ends while this guard exists.
                let _attempt = artifacts.begin_attempt(name.epoch, Work::Produce)?;
                let (boundary, version) = artifacts.valid_checkpoint(name.epoch)?;
                if let Some(doubt) = doubt_if_ahead(pipeline, &boundary, latest_handled)? {
                    results.ahead.push((name, doubt));
                    return Ok(None);
                }
                results.checkpoints.push((boundary, version));
                Ok(Some(boundary.event_index))
            }),
            ArtifactKind::Snapshot => panics::caught(|| {
                let Some((event_index, snapshot)) = artifacts.valid_snapshot(name.epoch, &token)?
                else {
                    return Ok(None);
                };
                results.snapshots.push(snapshot);
                Ok(Some(event_index))
            }),
            // An attestation is compared with its snapshot once the blob ID is computed.
            ArtifactKind::Attestation => continue,
        };

        match verified {
            Ok(Some(event_index)) => results.valid.push(ValidArtifact { name, event_index }),
            // The checkpoint is ahead, or a replayed boundary has replaced the listed snapshot.
            Ok(None) => {}
            // A boundary or the disk watch has removed the artifact since it was listed.
            Err(_) if artifacts.is_absent(name) => {}
            Err(error) => results.failed.push((name, error)),
        }
    }

    if token.is_cancelled() {
        return Err(HookError::Stopped);
    }
    Ok(results)
}

/// Returns a doubt if the checkpoint of `boundary` has a later event than the node's database.
///
/// A checkpoint flushes the database, so no crash can cause that. The boundary's own event is no
/// evidence: a healthy database lags behind it by the events that change no table.
fn doubt_if_ahead(
    pipeline: &Pipeline,
    boundary: &BoundaryRecord,
    latest_handled: Option<u64>,
) -> Result<Option<Doubt>> {
    let BoundaryRecord {
        epoch, event_index, ..
    } = *boundary;
    let Some(latest_handled) = latest_handled.filter(|&latest| latest < event_index) else {
        return Ok(None);
    };
    // The node keeps running, and may have taken this checkpoint after `latest_handled` was read.
    if pipeline.locks.latest_boundary() >= Some(epoch) {
        return Ok(None);
    }

    let is_ahead = pipeline.artifacts.latest_event_in_checkpoint(epoch)? > Some(latest_handled);
    Ok(is_ahead.then_some(Doubt::Ahead {
        event_index,
        latest_handled,
    }))
}

/// Decides which artifacts to remove, and protects the files that the node may still need.
fn plan_removals(
    pipeline: &Pipeline,
    mut present: Vec<ArtifactName>,
    valid: &[ValidArtifact],
    latest_handled: Option<u64>,
) -> StartPlan {
    // Checkpoints of a newer release fail verification, but must not be removed as corrupt.
    present.retain(|name| !pipeline.artifacts.is_newer_checkpoint(*name));
    let mut plan = retention::at_start(&present, valid, latest_handled, pipeline.config.mode);

    // A node that computes the blob ID itself needs the snapshot of its current epoch.
    if pipeline.node_encodes {
        for &name in &present {
            if retention::may_be_current(name, valid, latest_handled) {
                plan.remove.retain(|&planned| planned != name);
                // Startup may later write a snapshot from a checkpoint. The cleanup after that
                // must not remove this file either.
                pipeline.node_files.keep_until_first_boundary(name.epoch);
            }
        }
    }
    plan
}

/// Reports the artifacts that could not be verified.
///
/// An artifact that was skipped because of repeated crashes is not counted as a failure if its
/// epoch has an output. Returns the epoch and modification time of the newest such output.
fn report_failures(
    pipeline: &Pipeline,
    failed: &[(ArtifactName, HookError)],
    output_name: fn(Epoch) -> ArtifactName,
) -> Option<(Epoch, SystemTime)> {
    let mut newest_unverified = None;
    for (name, error) in failed {
        if matches!(error, HookError::Crashed { .. })
            && let Some(time) = pipeline.artifacts.modified(output_name(name.epoch))
        {
            report::left_unread(*name, error);
            newest_unverified = newest_unverified.max(Some((name.epoch, time)));
        } else {
            pipeline.report.failed(Stage::Start, error);
        }
    }
    newest_unverified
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
    let is_temporary_file =
        |name: &mut ArtifactName| name.unfinished && name.kind != ArtifactKind::Checkpoint;
    let temporary_files: Vec<_> = present.extract_if(.., is_temporary_file).collect();

    let newest_partial = temporary_files
        .iter()
        .rfind(|name| name.kind == ArtifactKind::Snapshot);
    if let Some(&ArtifactName { epoch, .. }) = newest_partial
        && present.iter().all(|name| name.epoch < epoch)
    {
        on_partial(epoch);
    }

    pipeline.remove(Stage::Start, &temporary_files);
    Ok(present)
}

/// The startup job of a disabled hook: warns about artifacts that use disk space.
pub(crate) fn warn_of_leftovers(pipeline: &Pipeline) {
    let warned = if pipeline.node_encodes {
        // Such a node writes and uses its own snapshots while the hook is off.
        warn_of_checkpoints(&pipeline.artifacts)
    } else {
        warn_of_all_artifacts(&pipeline.artifacts)
    };
    if let Err(error) = warned {
        report::leftovers_unknown(&error);
    }
}

fn warn_of_checkpoints(artifacts: &Artifacts) -> Result<()> {
    for checkpoint in artifacts.retained_checkpoints()? {
        report::leftover_checkpoint(&checkpoint.path);
    }
    Ok(())
}

fn warn_of_all_artifacts(artifacts: &Artifacts) -> Result<()> {
    let names: Vec<String> = artifacts.list()?.into_iter().map(file_name).collect();
    if !names.is_empty() {
        report::leftovers(&artifacts.path, &names);
    }
    Ok(())
}
