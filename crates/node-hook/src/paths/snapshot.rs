//! Mode `snapshot`: takes a checkpoint, writes the file from it, and removes the checkpoint.
//!
//! A *worker* thread takes the checkpoint while the node's event *handler* waits, as in mode
//! [`checkpoint`](super::checkpoint). A background job then writes the file, under rules 2 and 3 of
//! [`live`](super::live): the file is complete, and it stays. After a failure or a crash, the
//! checkpoint stays while the disk has room, so that the next startup can write the file.

use std::sync::Arc;
use std::time::Instant;

use snapshot_file::naming::ArtifactKind;
use snapshot_format::FormatVersion;
use tokio::task::spawn_blocking;

use super::checkpoint::{downgrade_if_late, require_new_event};
use crate::artifacts::{Attempt, Room, Rows, checkpoint_name, snapshot_name};
use crate::boundary::EpochBoundary;
use crate::coordination::lease::Lease;
use crate::durable::FileResult;
use crate::error::{HookError, Result};
use crate::handler::{Fallback, Handler, Worker};
use crate::job::{Captured, Job, Reply};
use crate::panics::lock;
use crate::pipeline::{Pipeline, resume, startup};
use crate::report;

/// Whether the node can fall back to its own snapshot writer at a boundary.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The handler waits for the file, and runs the node's writer if the hook fails.
    WithFallback,
    /// The node continues after the checkpoint, so its writer cannot step in.
    OnlyWriter,
}

/// Waits for the checkpoint and the file. After an error, the epoch is left to the node's writer.
pub(super) async fn handle_boundary(
    handler: &Handler,
    boundary: EpochBoundary,
    version: FormatVersion,
) -> FileResult {
    let fallback = Fallback::new(&handler.pipeline, boundary.epoch);
    let wait = async {
        handler.require_counted_framing()?;
        // Ignore the result, because `wait_for_file` receives any failure too. It may even return a
        // file: after two crashes, the capture fails but still delivers a complete snapshot.
        let _ = capture(handler, boundary, version, Role::WithFallback).await;
        handler.wait_for_file(boundary.epoch).await
    };
    fallback.settle(wait.await).await
}

/// Waits only for the checkpoint. The node waits for the file in a separate task.
pub(super) async fn capture_for_task(
    handler: &Handler,
    boundary: EpochBoundary,
    version: FormatVersion,
) -> Captured {
    capture(handler, boundary, version, Role::OnlyWriter).await
}

async fn capture(
    handler: &Handler,
    boundary: EpochBoundary,
    version: FormatVersion,
    role: Role,
) -> Captured {
    let work = move |worker: &Worker| {
        require_new_event(worker)?;
        take_checkpoint(worker, role).map_err(|error| downgrade_if_late(worker, error))?;
        let write = move |pipeline: &Arc<Pipeline>, job: &mut Job| write_file(pipeline, job, role);
        worker.pipeline.enqueue_job(&worker.job, write);
        Ok(())
    };
    let spawn = |worker: Worker| async move {
        spawn_blocking(move || worker.run(work));
        Ok(())
    };
    handler.capture(boundary, version, spawn).await
}

/// Takes the checkpoint, unless the node is *replaying* the boundary (handling it again after a
/// restart) and already has its checkpoint or snapshot.
fn take_checkpoint(worker: &Worker, role: Role) -> Result<()> {
    let Worker { pipeline, job, .. } = worker;
    let artifacts = &pipeline.artifacts;
    let epoch = job.boundary.epoch;
    let started = Instant::now();

    // Digests pause while this guard exists, and leave the disk to the checkpoint.
    let _urgent = pipeline.scheduler.urgent();
    let guard = pipeline.locks.for_boundary(epoch);
    let guard = guard.map_err(HookError::StillRunning)?;
    let _attempt = begin_attempt(pipeline, job, role)?;
    pipeline.disk_watch.start()?;

    if pipeline.has_checkpoint(&job.boundary)? {
        report::checkpoint_exists(epoch);
    } else if artifacts.is_complete(&job.boundary, &pipeline.scheduler.token()) {
        report::snapshot_exists(epoch);
    } else {
        artifacts.checkpoint(&job.boundary, job.version, &*worker.store, &worker.claim)?;
        report::checkpoint_taken(epoch, started.elapsed());
    }

    // Tell the handler that the rows are captured. The result does not matter: `checkpoint` has
    // checked that a new checkpoint was in time, and an existing one or a snapshot is right anyway.
    worker.claim.take();
    // Protect the checkpoint from cleanup until its file is written.
    guard.pin();
    Ok(())
}

/// In the background: verifies the checkpoint, removes the older ones, and writes the file.
fn write_file(pipeline: &Arc<Pipeline>, job: &mut Job, role: Role) -> Result<()> {
    let epoch = job.boundary.epoch;
    let _attempt = begin_attempt(pipeline, job, role)?;
    pipeline.artifacts.close_build_directory();
    if let Some(by) = pipeline.locks.overtaken_by(epoch) {
        return Err(HookError::Overtaken { epoch, by });
    }

    let recorded_version = match pipeline.artifacts.existing_checkpoint(&job.boundary) {
        Ok(version) => version,
        Err(error) => {
            pipeline.reject_checkpoint(job, error);
            return Ok(());
        }
    };
    let writing = lock(&pipeline.writing);
    // There is no checkpoint if the snapshot already existed. If both are missing, writing fails.
    if let Some(version) = recorded_version {
        // A replayed boundary keeps the version of its checkpoint, as a restart does.
        job.version = version;
        if role == Role::WithFallback {
            // A database rollback can leave checkpoints of later epochs. Remove them before
            // `retire` reports them as suspect. After an error, `hand_over_and_list` tries again.
            let _ = pipeline.remove_later_artifacts(epoch);
        }
        pipeline.retire(&[(ArtifactKind::Checkpoint, epoch)]);
    }

    let rows = Rows::Checkpoint;
    let token = &pipeline.scheduler.checkpoint_token(epoch);
    let write = || {
        if role == Role::OnlyWriter {
            return pipeline.write_as_only_writer(job, rows, token, &writing);
        }
        let snapshot = pipeline.serialize(job, rows, Room::ForSecondFile, token, &writing)?;
        pipeline.hand_over_and_list(&snapshot, job, rows, token)?;
        pipeline.finish_snapshot(&snapshot, &writing);
        Ok(())
    };
    // If the checkpoint was removed because the disk is nearly full, report that as the cause.
    write().map_err(|error| pipeline.disk_watch.explain(checkpoint_name(epoch), error))
}

/// Returns a guard that counts a crash if the process ends while it exists. After two crashes in
/// the epoch, this fails, but first gives the node the snapshot if it is complete.
fn begin_attempt<'a>(pipeline: &'a Pipeline, job: &Job, role: Role) -> Result<Attempt<'a>> {
    match role {
        Role::WithFallback => pipeline.begin_attempt_or_recover(job, Pipeline::hand_over),
        Role::OnlyWriter => pipeline.begin_attempt_or_recover(job, Pipeline::publish),
    }
}

/// Startup: cleans up after the previous run, and writes the file if only its checkpoint exists.
pub(super) fn start(pipeline: &Arc<Pipeline>, store: Lease, reply: &Reply) -> Result<()> {
    let latest_handled = startup::read_latest_event(pipeline, store)?;
    // A partial file is no loss, because its checkpoint still has the rows.
    let present = startup::remove_temporary_files(pipeline, |_partial_file| {})?;
    let found = startup::keep_newest(pipeline, present, latest_handled, snapshot_name)?;
    resume::publish_previous_file(pipeline, &found, reply);
    Ok(())
}
