//! One module for each way to use the hook. The functions here choose the module by the mode, and
//! no path asks for the mode again.
//!
//! | module | mode | use |
//! | --- | --- | --- |
//! | [`live`] | `live` | writes the file in front of the node's writer: the recommended path |
//! | [`checkpoint`] | `checkpoint` | keeps one checkpoint, and leaves every file to the node |
//! | [`live_task`] | `live` | writes the file for a node that waits in a task |
//! | [`snapshot`] | `snapshot` | writes the file from a checkpoint, for either kind of node |

mod checkpoint;
mod live;
mod live_task;
mod snapshot;

use std::sync::Arc;

use snapshot_format::FormatVersion;

use crate::boundary::EpochBoundary;
use crate::config::Mode;
use crate::coordination::lease::Lease;
use crate::durable::DurableSnapshot;
use crate::error::{Result, SnapshotFileError};
use crate::flush;
use crate::handler::Handler;
use crate::job::{Captured, Reply};
use crate::pipeline::Pipeline;

/// A boundary in front of the node's own writer. Returns the file, if the mode writes one.
pub(crate) async fn handle_boundary(
    handler: &Handler,
    boundary: EpochBoundary,
    version: FormatVersion,
) -> Result<Option<DurableSnapshot>, SnapshotFileError> {
    handler.pipeline.node_files.enter_epoch(boundary.epoch);
    let file = match handler.pipeline.config.mode {
        Mode::Live => Some(live::handle_boundary(handler, boundary, version).await?),
        Mode::Snapshot => Some(snapshot::handle_boundary(handler, boundary, version).await?),
        Mode::Checkpoint => {
            checkpoint::handle_boundary(handler, boundary, version).await?;
            None
        }
    };
    Ok(file)
}

/// A boundary of a node that continues after the capture, and waits for the file in a task.
pub(crate) async fn capture_for_task(
    handler: &Handler,
    boundary: EpochBoundary,
    version: FormatVersion,
) -> Captured {
    let node_files = &handler.pipeline.node_files;
    node_files.enter_epoch(boundary.epoch);

    // The node may run its own writer after the capture. Until then, startup can still remove a
    // `.tmp` file that a crash has left.
    let guard = node_files.protect_temporary_file_on_drop(boundary.epoch);
    let captured = match handler.pipeline.config.mode {
        Mode::Live => live_task::capture(handler, boundary, version).await,
        Mode::Snapshot => snapshot::capture_for_task(handler, boundary, version).await,
        Mode::Checkpoint => checkpoint::capture(handler, boundary, version).await,
    };
    drop(guard);

    node_files.wait_for_renames(boundary.epoch).await;
    captured
}

pub(crate) fn prepare(handler: &Handler, boundary: EpochBoundary) {
    match handler.pipeline.config.mode {
        Mode::Live => {}
        Mode::Snapshot | Mode::Checkpoint => flush::start(handler, boundary),
    }
}

/// The startup job of an enabled hook.
pub(crate) fn start(pipeline: &Arc<Pipeline>, store: Lease, reply: &Reply) -> Result<()> {
    match pipeline.config.mode {
        Mode::Live => live::start(pipeline, store, reply),
        Mode::Snapshot => snapshot::start(pipeline, store, reply),
        Mode::Checkpoint => checkpoint::start(pipeline, store, reply),
    }
}
