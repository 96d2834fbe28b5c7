//! The progress that a node records next to the blob info tables: its position in the event stream,
//! its recovery status, and the last epoch of garbage collection.
//!
//! See `docs/tables.md`, "Merge operands" and "The state of a node".

use serde::{Deserialize, Serialize};
use snapshot_format::{Epoch, EventId, Fields, ValueError};

use crate::codec::codec;

/// A node's position in the event stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the methods say what the fields are")]
pub enum StoredEventCursor {
    V1 {
        event_id: EventId,
        next_event_index: u64,
    },
}

impl StoredEventCursor {
    fn read(fields: &mut Fields<'_>) -> Result<Self, ValueError> {
        match fields.variant()? {
            0 => Ok(Self::V1 {
                event_id: fields.event_id("event_id")?,
                next_event_index: fields.u64("next_event_index")?,
            }),
            got => Err(ValueError::UnknownVariant { got }),
        }
    }

    /// The last event processed.
    #[must_use]
    pub const fn event_id(&self) -> EventId {
        let Self::V1 { event_id, .. } = self;
        *event_id
    }

    /// The index of the event to process next.
    #[must_use]
    pub const fn next_event_index(&self) -> u64 {
        let Self::V1 {
            next_event_index, ..
        } = self;
        *next_event_index
    }
}

/// The column family of [`NodeStatus`].
pub const NODE_STATUS_FAMILY: &str = "node_status";

/// The only key of [`NODE_STATUS_FAMILY`].
pub const NODE_STATUS_KEY: &[u8] = b"";

/// The column family of the garbage collector's progress. It has two keys,
/// [`COLLECTION_STARTED_KEY`] and [`COLLECTION_COMPLETED_KEY`]; the value of each is an epoch, a
/// little-endian u32.
pub const GARBAGE_COLLECTOR_FAMILY: &str = "garbage_collector_last_completed_epoch";

/// The key of the last epoch whose garbage collection began. It is the string `started`, prefixed
/// with its length as a big-endian u64.
pub const COLLECTION_STARTED_KEY: &[u8] = b"\0\0\0\0\0\0\0\x07started";

/// The key of the last epoch whose garbage collection ended. It is encoded like
/// [`COLLECTION_STARTED_KEY`].
pub const COLLECTION_COMPLETED_KEY: &[u8] = b"\0\0\0\0\0\0\0\x09completed";

/// Whether a node has all data of its shards, or how it is recovering them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeStatus {
    /// The node owns no shard. This is also the default if the database records no status.
    Standby,
    /// The node has all data of its shards.
    Active,
    /// The node is new to the committee, and fetches the metadata of all blobs before it copies
    /// shards.
    RecoverMetadata,
    /// The node processes past events before it recovers its shards.
    RecoveryCatchUp,
    /// The node fetches missing slivers of its shards, in this epoch.
    RecoveryInProgress(Epoch),
    /// Like [`Self::RecoveryCatchUp`], but the oldest events are no longer available.
    RecoveryCatchUpWithIncompleteHistory {
        /// The first epoch of which all events are available.
        first_complete_epoch: Epoch,
        /// The epoch in which the node started.
        epoch_at_start: Epoch,
    },
}

codec!(StoredEventCursor, NodeStatus);

impl NodeStatus {
    /// Whether the node is catching up without the network's first events, which had expired.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_incomplete_history(&self) -> bool {
        matches!(self, Self::RecoveryCatchUpWithIncompleteHistory { .. })
    }

    fn read(fields: &mut Fields<'_>) -> Result<Self, ValueError> {
        match fields.variant()? {
            0 => Ok(Self::Standby),
            1 => Ok(Self::Active),
            2 => Ok(Self::RecoverMetadata),
            3 => Ok(Self::RecoveryCatchUp),
            4 => fields.epoch("epoch").map(Self::RecoveryInProgress),
            5 => Ok(Self::RecoveryCatchUpWithIncompleteHistory {
                first_complete_epoch: fields.epoch("first_complete_epoch")?,
                epoch_at_start: fields.epoch("epoch_at_start")?,
            }),
            got => Err(ValueError::UnknownVariant { got }),
        }
    }
}
