//! The events of the decoder.

use crate::header::Header;
use crate::id::ObjectId;
use crate::record::{InvalidBlob, Record};
use crate::section::{RawRow, SectionId};
use crate::table::Table;
use crate::value::ValueError;
use crate::version::FormatVersion;

/// A decoded part of a snapshot of any version. Items are emitted in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Item<'a> {
    /// The version. It is always the first item.
    Version(FormatVersion),
    /// A part that all versions have: the header, or a part of the three tables.
    Event(Event<'a>),
    /// The mark of an invalid blob; blob IDs strictly increase.
    Mark(InvalidBlob),
}

impl<'a> Item<'a> {
    /// The event, if the item is one.
    #[inline]
    #[must_use]
    pub const fn event(self) -> Option<Event<'a>> {
        match self {
            Self::Event(event) => Some(event),
            _ => None,
        }
    }

    /// The row, if the item is a row of any section.
    #[inline(always)]
    #[must_use]
    pub fn row(&self) -> Option<RawRow<'a>> {
        match self {
            Self::Event(Event::Entry(entry)) => Some(RawRow::from(entry)),
            Self::Mark(mark) => Some(RawRow::from(mark)),
            Self::Version(_) | Self::Event(_) => None,
        }
    }
}

/// A decoded part of the header or the three tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The header. It is always the first event.
    Header(&'a Header),
    /// The start of a table's section.
    SectionStart(Table),
    /// An entry; its value is canonical, and keys strictly increase.
    Entry(Entry<'a>),
    /// The end of a table's section.
    SectionEnd(Table),
}

/// An entry of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the other fields are")]
pub struct Entry<'a> {
    pub table: Table,
    pub key: ObjectId,
    /// The value: canonical BCS of a known variant.
    pub value: &'a [u8],
}

impl<'a> From<&Entry<'a>> for RawRow<'a> {
    #[inline]
    fn from(entry: &Entry<'a>) -> Self {
        Self::new(SectionId::Table(entry.table), entry.key, entry.value)
    }
}

impl Entry<'_> {
    /// Decodes the value.
    ///
    /// # Errors
    ///
    /// Never fails for an entry emitted by a [`Decoder`](crate::Decoder).
    pub fn record(&self) -> Result<Record, ValueError> {
        Record::decode(self.table, self.value)
    }
}
