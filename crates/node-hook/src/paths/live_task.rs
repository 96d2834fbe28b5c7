//! Mode `live` for a node that continues once the view is taken, and waits for the file in a task.
//!
//! The rules of [`live`](super::live) apply, but the node's own writer cannot step in, because the
//! tables change. So a failure or a crash costs the epoch's file. Files of later epochs stay.

use std::sync::Arc;

use snapshot_format::FormatVersion;
use snapshot_store::node::NodeView;

use crate::artifacts::Rows;
use crate::boundary::EpochBoundary;
use crate::error::Result;
use crate::handler::Handler;
use crate::job::{Captured, Job};
use crate::panics::lock;
use crate::pipeline::Pipeline;
use crate::scheduler::Token;

/// On this path, a boundary without a view loses its file for good, and no event waits for a
/// worker. So one worker may take its view while the previous worker is still ending.
const MAX_WORKERS: usize = 2;

pub(super) async fn capture(
    handler: &Handler,
    boundary: EpochBoundary,
    version: FormatVersion,
) -> Captured {
    super::live::capture(handler, boundary, version, MAX_WORKERS, write).await
}

fn write(pipeline: &Arc<Pipeline>, job: &Job, view: &dyn NodeView, token: &Token) -> Result<()> {
    let _attempt = pipeline.begin_attempt_or_recover(job, Pipeline::publish)?;
    pipeline.write_as_only_writer(job, Rows::View(view), token, &lock(&pipeline.writing))
}
