//! An epoch boundary, and its outcome.

use snapshot_file::BoundaryRecord;
use snapshot_format::{Epoch, EventId};

use crate::error::Stage;

/// An epoch boundary: the event `EpochChangeStart`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochBoundary {
    /// The epoch that begins.
    pub epoch: Epoch,
    /// The event's ID.
    pub event_id: EventId,
    /// The event's index in the node's event stream.
    pub event_index: u64,
    /// Whether the node processes events of the past to catch up with the network.
    pub catching_up: bool,
}

impl From<&EpochBoundary> for BoundaryRecord {
    fn from(boundary: &EpochBoundary) -> Self {
        Self {
            epoch: boundary.epoch,
            event_id: boundary.event_id,
            event_index: boundary.event_index,
        }
    }
}

/// Why nothing is done at a boundary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(
    missing_docs,
    reason = "the messages say what the variants and fields are"
)]
pub enum SkipReason {
    #[error("blob_info_snapshot.enabled is false")]
    Disabled,
    #[error("epoch 0 has no boundary")]
    Genesis,
    /// The node catches up, so its boundary is not the network's present one.
    #[error("the node is catching up")]
    CatchingUp,
    /// Events after the boundary are applied already, so the tables are past it.
    #[error(
        "the event is processed again: event {latest_handled} was handled already, which is not \
         before the boundary's event {boundary}"
    )]
    Reprocessing { latest_handled: u64, boundary: u64 },
}

/// What happened at a boundary. For logs and tests; the node need not look at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// There was no reason to act.
    Skipped(SkipReason),
    /// The checkpoint is durable. In modes `snapshot` and `live`, the snapshot is being written. This is also the
    /// outcome if the time limit ends while a checkpoint with the right content is being made durable, which then
    /// continues in the background.
    Taken,
    /// There is no checkpoint or snapshot; the cause was logged and counted.
    Failed(Stage),
}
