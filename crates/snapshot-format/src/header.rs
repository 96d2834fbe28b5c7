//! The headers of both framings (`docs/format.md`, "Header").
//!
//! A header is encoded in BCS (Binary Canonical Serialization). The `SF-` numbers are requirements
//! in `docs/format.md`.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::framing::Framing;
use crate::id::{BlobId, Epoch, EventId};
use crate::value::{Fields, ValueError};

/// The position in the event stream from which a node continues after a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventCursor {
    /// The event that started the epoch, if known.
    pub event_id: Option<EventId>,
    /// Index of the next event to process.
    pub element_index: u64,
}

/// The position of a file among the *chunks*, the files into which a sealed snapshot can be split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChunkPosition {
    /// The zero-based index of the chunk.
    pub index: u32,
    /// The number of chunks in the set, at least 1.
    pub count: u32,
}

impl ChunkPosition {
    /// The position of a snapshot that is not split.
    pub const WHOLE: Self = Self { index: 0, count: 1 };

    /// Whether the file is the entire snapshot.
    #[must_use]
    pub const fn is_whole(self) -> bool {
        self.count == 1
    }
}

/// The header of a sealed snapshot: 94 bytes with an event ID, 53 without.
///
/// ```text
/// header       := epoch event_cursor prev_snapshot_blob_id chunk_index chunk_count     SF-040
/// event_cursor := option(event_id) element_index
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SealedHeader {
    /// The epoch that starts at the snapshot's boundary.
    pub epoch: Epoch,
    /// The position in the event stream from which a node continues.
    pub event_cursor: EventCursor,
    /// The blob ID of the previous epoch's snapshot, or [`BlobId::ZERO`] if unknown.
    pub prev_snapshot_blob_id: BlobId,
    /// The position of the file in its set of chunks.
    pub chunk: ChunkPosition,
}

impl SealedHeader {
    /// Creates a header for an unsplit snapshot from the epoch alone. It is *offline* in that it
    /// needs no other information from a node: it has no event cursor and no previous blob ID.
    #[must_use]
    pub fn offline(epoch: Epoch) -> Self {
        Self {
            epoch,
            event_cursor: EventCursor::default(),
            prev_snapshot_blob_id: BlobId::ZERO,
            chunk: ChunkPosition::WHOLE,
        }
    }

    /// The canonical BCS of the header.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        bcs::to_bytes(self).expect("integers, arrays and options always have a BCS form")
    }

    /// Decodes a header strictly.
    ///
    /// # Errors
    ///
    /// If `bytes` are not canonical BCS, or the chunk index is not below the chunk count.
    pub fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        let mut fields = Fields::new(bytes);
        let header = Self {
            epoch: fields.epoch("epoch")?,
            event_cursor: EventCursor {
                event_id: fields.option("event_cursor.event_id", Fields::event_id)?,
                element_index: fields.u64("event_cursor.element_index")?,
            },
            prev_snapshot_blob_id: fields.blob_id("prev_snapshot_blob_id")?,
            chunk: ChunkPosition {
                index: fields.u32("chunk_index")?,
                count: fields.u32("chunk_count")?,
            },
        };
        fields.end()?;
        header.check()?;
        Ok(header)
    }

    /// SF-041: checks that the chunk index is below the chunk count.
    pub(crate) fn check(&self) -> Result<(), ValueError> {
        if self.chunk.index < self.chunk.count {
            Ok(())
        } else {
            Err(ValueError::Invalid {
                what: "chunk_index must be below chunk_count",
            })
        }
    }
}

/// The header of a counted snapshot: 54 bytes.
///
/// ```text
/// header := epoch 0x00 event_id next_event_index     SF-040; 0x00 is the cursor's variant
/// ```
///
/// In the file, the last two fields form the event cursor, which is an enum. Use [`Self::encode`]
/// to get these bytes: the derived `Serialize` omits the variant index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CountedHeader {
    /// The epoch that starts at the snapshot's boundary.
    pub epoch: Epoch,
    /// The event that started the epoch.
    pub event_id: EventId,
    /// Index of the next event to process.
    pub next_event_index: u64,
}

/// The event cursor as it is encoded in a counted header: an enum with one variant.
#[derive(Serialize)]
enum VersionedCursor {
    V1 {
        event_id: EventId,
        next_event_index: u64,
    },
}

impl CountedHeader {
    /// The canonical BCS of the header.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let cursor = VersionedCursor::V1 {
            event_id: self.event_id,
            next_event_index: self.next_event_index,
        };
        bcs::to_bytes(&(self.epoch, cursor)).expect("integers and arrays always have a BCS form")
    }

    /// Decodes a header strictly.
    ///
    /// # Errors
    ///
    /// If `bytes` are not canonical BCS.
    pub fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        let mut fields = Fields::new(bytes);
        let epoch = fields.epoch("epoch")?;
        fields.variant_v1()?;
        let header = Self {
            epoch,
            event_id: fields.event_id("event_id")?,
            next_event_index: fields.u64("next_event_index")?,
        };
        fields.end()?;
        Ok(header)
    }
}

/// The header of either framing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "framing", rename_all = "snake_case")]
pub enum Header {
    /// The header of a sealed snapshot.
    Sealed(SealedHeader),
    /// The header of a counted snapshot.
    Counted(CountedHeader),
}

impl Header {
    /// The framing the header belongs to.
    #[must_use]
    pub const fn framing(&self) -> Framing {
        match self {
            Self::Sealed(_) => Framing::Sealed,
            Self::Counted(_) => Framing::Counted,
        }
    }

    /// The canonical BCS of the header.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Sealed(header) => header.encode(),
            Self::Counted(header) => header.encode(),
        }
    }
}
