//! Mode `live` for a node that waits for the snapshot file in a separate task.
//!
//! The node's event handler waits only until a worker thread has taken a RocksDB snapshot (a
//! *view*). The worker then writes the file from that view, while new events change the tables.
//!
//! This works like [`live`](super::live), with two differences. The node cannot fall back to its
//! own snapshot writer once the tables have changed, so a failure or a crash loses the epoch's
//! file. And the hook does not remove files of later epochs, which a database rollback can leave.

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

/// A new worker may take its view while the previous worker is still ending. Refusing the new
/// worker would lose the epoch's file, and admitting it delays no events.
const MAX_WORKERS: usize = 2;

pub(super) async fn capture(
    handler: &Handler,
    boundary: EpochBoundary,
    version: FormatVersion,
) -> Captured {
    super::live::capture(handler, boundary, version, MAX_WORKERS, write).await
}

fn write(pipeline: &Arc<Pipeline>, job: &Job, view: &dyn NodeView, token: &Token) -> Result<()> {
    // After two crashes in this epoch, this fails, but still publishes a file that is complete.
    let _attempt = pipeline.begin_attempt_or_recover(job, Pipeline::publish)?;
    pipeline.write_as_only_writer(job, Rows::View(view), token, &lock(&pipeline.writing))
}
