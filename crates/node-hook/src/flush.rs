//! Flushes the memtables ahead of a checkpoint, which would otherwise do so while events wait.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use snapshot_store::node::NodeStore;
use tokio::runtime::Handle;

use crate::boundary::{EpochBoundary, Stage};
use crate::error::Result;
use crate::handler::Handler;
use crate::pipeline::{Pipeline, skip_if_replayed};
use crate::report;

/// Starts the flush in the background. If there is no runtime or store, the boundary reports that.
pub(crate) fn start(handler: &Handler, boundary: EpochBoundary) {
    let pipeline = Arc::clone(&handler.pipeline);
    if pipeline.decide(&boundary).is_ok()
        && Handle::try_current().is_ok()
        && let Ok(store) = handler.store.lease()
        && !pipeline.is_flushing.swap(true, Ordering::AcqRel)
    {
        handler.pipeline.scheduler.spawn(move || {
            pipeline.count_panic(Stage::Checkpoint, || {
                let flushed = flush(&pipeline, &*store, boundary.event_index);
                report::flushed(boundary.epoch, flushed);
            });
            pipeline.is_flushing.store(false, Ordering::Release);
        });
    }
}

fn flush(pipeline: &Pipeline, store: &dyn NodeStore, event_index: u64) -> Result<()> {
    // Once a checkpoint has begun, it flushes whatever is left.
    let checkpoint_has_begun = || pipeline.locks.boundary().is_some();
    let is_wanted = || !pipeline.scheduler.is_stopped() && !checkpoint_has_begun();

    if skip_if_replayed(event_index, store.latest_handled_event_index()?).is_ok() {
        store.begin_flush(&is_wanted)?;
    }
    Ok(())
}
