//! Compares the headers of two snapshots.
//!
//! A field is compared only if both headers have it. One may lack it because its framing has no
//! such field, or because it was unknown when the snapshot was made.

use serde::Serialize;
use snapshot_format::{CountedHeader, Epoch, FormatVersion, Header, SealedHeader, Versioned};

use crate::text::named;

named! {
    /// The name of a header field of versions 1 and 2. `docs/format.md` says what it means.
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
    header: Versioned<Header>,
    origin: Origin,
}

/// A field in which two headers of any version differ, with its value in each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct AnyHeaderChange {
    pub field: &'static str,
    pub a: String,
    pub b: String,
}

/// An [`AnyHeaderChange`] in a field of versions 1 and 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct HeaderDifference {
    pub field: HeaderField,
    pub a: String,
    pub b: String,
}

/// Adds `version` to a `header` that comes without a summary, and so without counts.
pub(crate) fn in_version(header: Header, version: FormatVersion) -> Versioned<Header> {
    Versioned::from_counts(version, |_| 0).map(|_| header)
}

impl HeaderFacts {
    /// The known fields of a `header` of version 1 or 2.
    #[must_use]
    pub fn new(header: &Header, origin: Origin) -> Self {
        Self::of(in_version(*header, FormatVersion::V1), origin)
    }

    /// The known fields of a `header` of any version.
    #[must_use]
    pub const fn of(header: Versioned<Header>, origin: Origin) -> Self {
        Self { header, origin }
    }

    pub(crate) const fn version(&self) -> FormatVersion {
        self.header.version
    }

    /// The epoch; `None` if it is unknown, for which 0 is the placeholder. Epoch 0 has no boundary.
    #[must_use]
    pub fn epoch(&self) -> Option<Epoch> {
        let epoch = self.header.epoch();
        (epoch != Epoch(0)).then_some(epoch)
    }

    /// The fields in which two headers differ. A field that one of them lacks is left out.
    pub(crate) fn changes(&self, other: &Self) -> Vec<AnyHeaderChange> {
        let others = other.known();
        let mut changes = Vec::new();
        for (field, a) in self.known() {
            if let Some((_, b)) = others.iter().find(|(name, _)| *name == field)
                && a != *b
            {
                let b = b.clone();
                changes.push(AnyHeaderChange { field, a, b });
            }
        }
        changes
    }

    /// The fields of versions 1 and 2 in which two headers differ. A field that one of them lacks
    /// is left out.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<HeaderDifference> {
        closed_differences(&self.changes(other))
    }

    /// The fields that this header lacks and one of `others` has. They are not compared.
    #[must_use]
    pub fn unsaid(&self, others: &[Self]) -> Vec<&'static str> {
        let has = |facts: &Self, field| facts.known().iter().any(|(name, _)| *name == field);
        let all = self.header.fields().into_iter().map(|(field, _)| field);
        all.filter(|field| !has(self, *field) && others.iter().any(|other| has(other, *field)))
            .collect()
    }

    /// The names and values of the known fields.
    pub(crate) fn known(&self) -> Vec<(&'static str, String)> {
        let mut fields = self.header.fields();
        // In a file, the placeholder is part of the bytes, so it differs from any other epoch.
        if self.epoch().is_none() && self.origin == Origin::Assumed {
            fields.retain(|(name, _)| *name != HeaderField::Epoch.as_str());
        }
        let known = |(name, value): (_, Option<String>)| Some((name, value?));
        fields.into_iter().filter_map(known).collect()
    }
}

/// The `changes` in fields of versions 1 and 2.
pub(crate) fn closed_differences(changes: &[AnyHeaderChange]) -> Vec<HeaderDifference> {
    let closed = |change: &AnyHeaderChange| {
        Some(HeaderDifference {
            field: HeaderField::from_name(change.field)?,
            a: change.a.clone(),
            b: change.b.clone(),
        })
    };
    changes.iter().filter_map(closed).collect()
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
