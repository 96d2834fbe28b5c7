//! The end of startup on the paths that write files: gives the node the previous run's file.

use std::sync::Arc;

use super::Pipeline;
use super::startup::Found;
use crate::artifacts::{Rows, SnapshotFile, checkpoint_name, snapshot_name};
use crate::boundary::Stage;
use crate::error::{Result, SnapshotFileError};
use crate::job::{Job, Reply};
use crate::panics::lock;
use crate::report;

/// Offers the newest file, and first writes it if the previous run has left its checkpoint. This
/// also sets the metrics, so that a restarted node does not appear never to have succeeded.
pub(crate) fn offer_previous_file(pipeline: &Arc<Pipeline>, found: &Found, reply: &Reply) {
    reply.enter(Stage::Serialize);
    if let Some((boundary, version)) = found.checkpoint {
        let job = Job {
            boundary,
            version,
            reply: reply.clone(),
        };
        reply.report_failure_of(|| write_from_checkpoint(pipeline, &job));
    } else if let Some(snapshot) = &found.snapshot {
        reply.report_failure_of(|| pipeline.publish(snapshot, reply));
        export(pipeline, snapshot);
    }

    found.export_crashed_epoch(pipeline);
    reply.send(Err(SnapshotFileError::NotFound));
}

fn write_from_checkpoint(pipeline: &Arc<Pipeline>, job: &Job) -> Result<()> {
    let epoch = job.boundary.epoch;
    // A boundary in mode `live` does not wait for startup, and removes checkpoints under this lock.
    let writing = lock(&pipeline.writing);
    if pipeline.artifacts.is_absent(checkpoint_name(epoch)) {
        return Ok(());
    }

    report::resuming(epoch);
    let _attempt = pipeline.begin_attempt_or_recover(job, Pipeline::publish)?;
    let token = pipeline.scheduler.checkpoint_token(epoch);
    pipeline
        .write_as_only_writer(job, Rows::Checkpoint, &token, &writing)
        .map_err(|error| pipeline.disk_watch.explain(checkpoint_name(epoch), error))
}

/// Sets the metrics and starts the digests, unless a boundary has overtaken startup.
fn export(pipeline: &Arc<Pipeline>, snapshot: &SnapshotFile) {
    let summary = snapshot.summary;
    let name = snapshot_name(summary.header.epoch());
    if pipeline.artifacts.lacks_list(&summary) && !pipeline.artifacts.is_absent(name) {
        report::no_list(&pipeline.artifacts.path_of(name));
    }

    let exported = lock(&pipeline.exported);
    if exported.is_none_or(|epoch| epoch == name.epoch) {
        pipeline.report.export(&summary, snapshot.time, None);
        pipeline.derive(name, Some(summary));
    }
}
