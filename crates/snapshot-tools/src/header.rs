//! Compares the headers of two snapshots.
//!
//! A field is compared only if both headers have it. One may lack it because its framing has no
//! such field, or because it was unknown when the snapshot was made.

use serde::Serialize;
use snapshot_format::{BlobId, CountedHeader, Epoch, EventCursor, Header, SealedHeader};

use crate::text::named;

named! {
    /// The name of a field of headers. `docs/format.md` says what it means.
    #[expect(missing_docs, reason = "each variant has the name of its field")]
    HeaderField {
        Chunk = "chunk",
        Epoch = "epoch",
        EventId = "event_id",
        NextEventIndex = "next event index",
        PrevSnapshotBlobId = "prev_snapshot_blob_id",
    }
}

/// The origin of a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The header was read from a snapshot file.
    Found,
    /// The header was built from options, for the rows of a database, which has no header.
    Assumed,
}

/// The known fields of a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeaderFacts {
    header: Header,
    origin: Origin,
}

/// A field in which two headers differ, with its value in each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct HeaderDifference {
    pub field: HeaderField,
    pub a: String,
    pub b: String,
}

impl HeaderFacts {
    /// The known fields of `header`.
    #[must_use]
    pub fn new(header: &Header, origin: Origin) -> Self {
        let header = *header;
        Self { header, origin }
    }

    /// The epoch; `None` if it is unknown, which epoch 0 of a database means.
    #[must_use]
    pub fn epoch(&self) -> Option<Epoch> {
        let epoch = self.header.epoch();
        (self.origin == Origin::Found || epoch != Epoch(0)).then_some(epoch)
    }

    /// The fields in which two headers differ. A field that one of them lacks is left out.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<HeaderDifference> {
        let both = self.fields().into_iter().zip(other.fields());
        both.filter_map(|((field, a), (_, b))| {
            let (a, b) = a.zip(b)?;
            (a != b).then_some(HeaderDifference { field, a, b })
        })
        .collect()
    }

    /// The fields that this header lacks and one of `others` has. They are not compared.
    #[must_use]
    pub fn unsaid(&self, others: &[Self]) -> Vec<&'static str> {
        let others_have = |index| {
            let mut fields = others.iter().map(Self::fields);
            fields.any(|fields| matches!(fields.get(index), Some((_, Some(_)))))
        };
        let own = self.fields().into_iter().enumerate();
        own.filter(|(index, (_, value))| value.is_none() && others_have(*index))
            .map(|(_, (field, _))| field.as_str())
            .collect()
    }

    /// The names of all fields, with the values of known ones.
    fn fields(&self) -> [(HeaderField, Option<String>); 5] {
        fn text(value: Option<impl ToString>) -> Option<String> {
            value.map(|value| value.to_string())
        }
        let cursor = self.header.event_cursor();
        let cursor = (cursor != EventCursor::default()).then_some(cursor);
        let event = cursor.and_then(|cursor| cursor.event_id);
        let next = cursor.map(|cursor| cursor.element_index);
        let previous = match self.header {
            Header::Sealed(header) => Some(header.prev_snapshot_blob_id),
            Header::Counted(_) => None,
        };
        let previous = previous.filter(|id| *id != BlobId::ZERO);
        [
            (HeaderField::Epoch, text(self.epoch())),
            (HeaderField::EventId, text(event)),
            (HeaderField::NextEventIndex, text(next)),
            (HeaderField::PrevSnapshotBlobId, text(previous)),
            (HeaderField::Chunk, text(Some(self.header.chunk()))),
        ]
    }
}

/// Converts a header to the other framing. `None` for a chunk, which the counted framing cannot
/// describe, and if the counted header would lack its event ID.
#[must_use]
pub fn reframed(header: &Header) -> Option<Header> {
    match header {
        Header::Counted(counted) => Some(Header::Sealed(SealedHeader {
            event_cursor: header.event_cursor(),
            ..SealedHeader::offline(counted.epoch)
        })),
        Header::Sealed(sealed) if sealed.chunk.is_whole() => Some(Header::Counted(CountedHeader {
            epoch: sealed.epoch,
            event_id: sealed.event_cursor.event_id?,
            next_event_index: sealed.event_cursor.element_index,
        })),
        Header::Sealed(_) => None,
    }
}
