//! Flushes RocksDB's memtables shortly before an epoch boundary, for `SnapshotHook::prepare`.
//!
//! A checkpoint has to flush the memtables, and the node's events wait meanwhile. An early flush
//! leaves less to write during that wait.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use snapshot_store::node::NodeStore;
use tokio::runtime::Handle;

use crate::boundary::{EpochBoundary, Stage};
use crate::error::Result;
use crate::handler::Handler;
use crate::pipeline::{Pipeline, skip_if_replayed};
use crate::report;

/// Starts the flush in the background, unless the hook will skip `boundary` or is flushing already.
pub(crate) fn start(handler: &Handler, boundary: EpochBoundary) {
    let pipeline = Arc::clone(&handler.pipeline);
    let will_be_skipped = pipeline.decide(&boundary).is_err();
    if will_be_skipped {
        return;
    }

    // A missing runtime or store is reported later, when the hook handles the boundary.
    if Handle::try_current().is_err() {
        return;
    }
    let Ok(store) = handler.store.lease() else {
        return;
    };

    let was_flushing = pipeline.is_flushing.swap(true, Ordering::AcqRel);
    if was_flushing {
        return;
    }
    handler.pipeline.scheduler.spawn(move || {
        pipeline.count_panic(Stage::Checkpoint, || {
            let flushed = flush(&pipeline, &*store, boundary.event_index);
            report::flushed(boundary.epoch, flushed);
        });
        pipeline.is_flushing.store(false, Ordering::Release);
    });
}

fn flush(pipeline: &Pipeline, store: &dyn NodeStore, event_index: u64) -> Result<()> {
    let latest_handled = store.latest_handled_event_index()?;
    let is_already_handled = skip_if_replayed(event_index, latest_handled).is_err();
    if is_already_handled {
        return Ok(());
    }

    // Once a checkpoint has begun, it flushes whatever is left.
    let checkpoint_has_begun = || pipeline.locks.boundary().is_some();
    let should_continue = || !pipeline.scheduler.is_stopped() && !checkpoint_has_begun();
    store.begin_flush(&should_continue)?;
    Ok(())
}
