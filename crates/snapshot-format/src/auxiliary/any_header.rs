//! Accessors for a [`Header`] of either framing.
//!
//! A sealed snapshot can be split into several files, called *chunks*, each with its own header.

use crate::header::{ChunkPosition, EventCursor, Header};
use crate::id::Epoch;

impl Header {
    /// The epoch that starts at the snapshot's boundary.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        match self {
            Self::Sealed(header) => header.epoch,
            Self::Counted(header) => header.epoch,
        }
    }

    /// The position in the event stream from which a node continues.
    #[must_use]
    pub const fn event_cursor(&self) -> EventCursor {
        match self {
            Self::Sealed(header) => header.event_cursor,
            Self::Counted(header) => EventCursor {
                event_id: Some(header.event_id),
                element_index: header.next_event_index,
            },
        }
    }

    /// The position of the file in its set of chunks. A counted file is never split.
    #[must_use]
    pub const fn chunk(&self) -> ChunkPosition {
        match self {
            Self::Sealed(header) => header.chunk,
            Self::Counted(_) => ChunkPosition::WHOLE,
        }
    }

    /// Checks that the file is an entire snapshot (SF-050).
    ///
    /// # Errors
    ///
    /// [`NotWhole`] if the file is one chunk of several.
    pub const fn require_whole(&self) -> Result<(), NotWhole> {
        let chunk = self.chunk();
        if chunk.is_whole() {
            Ok(())
        } else {
            Err(NotWhole { chunk })
        }
    }
}

/// A complete snapshot is required, but the file is only one of its chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this is chunk {} of {} (counting from 0), not a complete snapshot: the other chunks are \
     needed too",
    chunk.index, chunk.count
)]
pub struct NotWhole {
    /// The position of the chunk.
    pub chunk: ChunkPosition,
}

impl core::fmt::Display for ChunkPosition {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{} of {}", self.index, self.count)
    }
}
