//! Knows in which order the elements of a snapshot follow each other, and checks the rules about
//! several elements: the order of keys, and counts.

use alloc::boxed::Box;

use super::element::{self, EntryOrEnd, RawEntry};
use super::event::{Entry, Event, Item};
use crate::digest::{Digest, RunningDigest};
use crate::error::DecodeError;
use crate::framing::Framing;
use crate::header::Header;
use crate::id::{BlobId, ObjectId};
use crate::limits::KEY_LEN;
use crate::location::{Location, Section};
use crate::order::OrderGuard;
use crate::record::{self, InvalidBlob};
use crate::section::SectionId;
use crate::table::PerTable;
use crate::value::ValueError;
use crate::version::{FormatVersion, Versioned};
use crate::wire::{Reader, Stop};

/// The element that comes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Preamble,
    Header,
    SectionStart(SectionId),
    /// An entry of the section, or its end. In the counted framing, `left` entries remain.
    Entries {
        section: SectionId,
        left: u64,
    },
    Trailer,
    Complete,
}

/// The state of a decoder, with the values that later elements are checked against.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    expected: Option<Framing>,
    /// Whether another decoder or the encoder vouches for rows and checksum, so that they are not
    /// validated.
    validated: bool,
    /// The newest version that is accepted.
    pub(super) newest: FormatVersion,
    state: State,
    header: Option<Header>,
    order: OrderGuard,
    /// The version, and the entries of the sections that have ended.
    counts: Versioned<PerTable<u64>>,
    /// The entries of the open section so far.
    count: u64,
}

impl Machine {
    pub(super) fn new(expected: Option<Framing>, validated: bool) -> Self {
        Self {
            expected,
            validated,
            newest: FormatVersion::NEWEST,
            state: State::Preamble,
            header: None,
            order: OrderGuard::default(),
            counts: Versioned::default(),
            count: 0,
        }
    }

    /// Whether all bytes that the digest covers were read.
    #[inline]
    pub(super) const fn body_is_complete(&self) -> bool {
        matches!(self.state, State::Trailer | State::Complete)
    }

    #[inline]
    pub(super) fn is_complete(&self) -> bool {
        self.state == State::Complete
    }

    pub(super) fn header(&self) -> Option<Versioned<Header>> {
        self.header.map(|header| self.counts.map(|_| header))
    }

    /// Header and counts, once complete.
    pub(super) fn outcome(&self) -> Option<(Header, Versioned<PerTable<u64>>)> {
        self.header
            .filter(|_| self.is_complete())
            .map(|header| (header, self.counts))
    }

    /// The part of the file that the next element belongs to.
    pub(super) fn section(&self) -> Section {
        match self.state {
            State::Preamble => Section::Preamble,
            State::Header => Section::Header,
            State::SectionStart(section) | State::Entries { section, .. } => match section {
                SectionId::Table(table) => Section::Table(table),
                // `Section` is closed, so `locate` names the other sections.
                _ => Section::End,
            },
            State::Trailer => Section::Trailer,
            State::Complete => Section::End,
        }
    }

    /// Names the section of the next element in `error`, if its location cannot.
    #[cold]
    pub(super) fn locate(&self, error: DecodeError) -> DecodeError {
        let (State::SectionStart(section) | State::Entries { section, .. }) = self.state else {
            return error;
        };
        match section {
            SectionId::Table(_) => error,
            SectionId::Marks => DecodeError::Marks {
                at: error.location(),
                cause: Box::new(error),
            },
        }
    }

    /// The framing of the file. Before the header is read, the result does not matter.
    #[inline]
    fn framing(&self) -> Framing {
        self.header
            .as_ref()
            .map_or(Framing::Sealed, Header::framing)
    }

    /// Reads one element, or all complete entries that follow each other, from the beginning of
    /// `bytes`, and returns their length. `offset` is the place of `bytes` in the file.
    ///
    /// `digest` must cover all bytes before the trailer when the trailer is read.
    #[inline]
    pub(super) fn step(
        &mut self,
        bytes: &[u8],
        offset: u64,
        digest: &RunningDigest,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<usize, Stop> {
        let mut reader = Reader::new(bytes, offset, self.section());
        match self.state {
            State::Preamble => {
                self.counts.version = element::preamble(&mut reader, self.newest)?;
                on_item(Item::Version(self.counts.version));
                self.state = State::Header;
            }
            State::Header => {
                let header = element::header(&mut reader, self.expected)?;
                on_item(Item::Event(Event::Header(&header)));
                self.header = Some(header);
                self.state = State::SectionStart(SectionId::FIRST);
            }
            State::SectionStart(section) => self.section_start(section, &mut reader, on_item)?,
            State::Entries { section, left } => match self.framing() {
                Framing::Sealed => self.sealed_entries(section, &mut reader, on_item)?,
                Framing::Counted => {
                    self.counted_entries(section, left, &mut reader, on_item)?;
                }
            },
            State::Trailer => {
                let at = reader.location();
                let got = Digest(reader.u64_be()?);
                let expected = digest.current();
                if got != expected && !self.validated {
                    return Err(DecodeError::ChecksumMismatch { at, expected, got }.into());
                }
                self.state = State::Complete;
            }
            State::Complete => {}
        }
        Ok(reader.consumed())
    }

    fn section_start(
        &mut self,
        section: SectionId,
        reader: &mut Reader<'_>,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), Stop> {
        let framing = self.framing();
        element::tag(reader, section.tag(framing))?;
        let left = match framing {
            Framing::Sealed => 0,
            // The count may not be filled in yet, so the section ends where no entry begins.
            Framing::Counted if self.validated => reader.u64_be().map(|_| u64::MAX)?,
            Framing::Counted => reader.u64_be()?,
        };
        self.order.reset();
        self.count = 0;
        if let SectionId::Table(table) = section {
            on_item(Item::Event(Event::SectionStart(table)));
        }
        if framing == Framing::Counted && left == 0 {
            self.section_end(section, on_item);
        } else {
            self.state = State::Entries { section, left };
        }
        Ok(())
    }

    fn section_end(&mut self, section: SectionId, on_item: &mut impl FnMut(Item<'_>)) {
        *self.counts.rows_in_mut(section) = self.count;
        if let SectionId::Table(table) = section {
            on_item(Item::Event(Event::SectionEnd(table)));
        }

        let framing = self.framing();
        self.state = match (section.next(self.counts.version, framing), framing) {
            (Some(next), _) => State::SectionStart(next),
            (None, Framing::Sealed) => State::Trailer,
            (None, Framing::Counted) => State::Complete,
        };
    }

    /// Reads whole entries until the input or the section ends.
    fn sealed_entries(
        &mut self,
        section: SectionId,
        reader: &mut Reader<'_>,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), Stop> {
        let mut has_entries = false;
        loop {
            let mut ahead = reader.clone();
            match element::sealed_entry(&mut ahead) {
                Ok(EntryOrEnd::Entry(entry)) => self.entry(section, &entry, &ahead, on_item)?,
                Ok(EntryOrEnd::End { at, count }) => {
                    let expected = self.count;
                    if count != expected {
                        return Err(DecodeError::CountMismatch {
                            at,
                            expected,
                            got: count,
                        }
                        .into());
                    }
                    *reader = ahead;
                    self.section_end(section, on_item);
                    return Ok(());
                }
                Err(Stop::NeedMore) if has_entries => return Ok(()),
                Err(stop) => return Err(stop),
            }
            has_entries = true;
            *reader = ahead;
        }
    }

    /// Reads whole entries until the input or the section ends; `left` of them remain.
    fn counted_entries(
        &mut self,
        section: SectionId,
        mut left: u64,
        reader: &mut Reader<'_>,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), Stop> {
        let mut has_entries = false;
        while left > 0 {
            let mut ahead = reader.clone();
            match element::counted_entry(&mut ahead) {
                Ok(entry) => self.entry(section, &entry, &ahead, on_item)?,
                Err(Stop::NeedMore) if has_entries => return Ok(()),
                Err(Stop::Error(_)) if self.validated => break,
                Err(stop) => return Err(stop),
            }
            has_entries = true;
            left -= 1;
            self.state = State::Entries { section, left };
            *reader = ahead;
        }
        self.section_end(section, on_item);
        Ok(())
    }

    /// Validates a complete entry, and passes it on.
    #[inline(always)]
    fn entry(
        &mut self,
        section: SectionId,
        entry: &RawEntry<'_>,
        reader: &Reader<'_>,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), DecodeError> {
        let RawEntry {
            key_at,
            key,
            value_at,
            value,
        } = *entry;
        if !self.validated {
            self.order
                .admit(key)
                .map_err(|previous| not_increasing(reader.location_of(key_at), previous, key))?;
        }
        let invalid = |source| invalid_value(reader.location_of(value_at), key, source);
        match section {
            SectionId::Table(table) => {
                if !self.validated {
                    record::validate(table, value).map_err(invalid)?;
                }
                let key = ObjectId::new(*key);
                on_item(Item::Event(Event::Entry(Entry { table, key, value })));
            }
            SectionId::Marks => mark(key, value, on_item).map_err(invalid)?,
        }
        self.count += 1;
        Ok(())
    }
}

/// Decodes a mark and passes it on. Inlined, this would slow down the loops over the rows of the
/// three tables.
#[cold]
#[inline(never)]
fn mark(
    key: &[u8; KEY_LEN],
    value: &[u8],
    on_item: &mut impl FnMut(Item<'_>),
) -> Result<(), ValueError> {
    on_item(Item::Mark(InvalidBlob::decode(BlobId::new(*key), value)?));
    Ok(())
}

// The errors about an entry are made in functions of their own. Inlined, they would make the
// compiler take every key apart for their layout, also that of a valid entry.

#[cold]
#[inline(never)]
fn not_increasing(at: Location, previous: ObjectId, key: &[u8; KEY_LEN]) -> DecodeError {
    DecodeError::KeysNotIncreasing {
        at,
        previous,
        key: ObjectId::new(*key),
    }
}

#[cold]
#[inline(never)]
fn invalid_value(at: Location, key: &[u8; KEY_LEN], source: ValueError) -> DecodeError {
    let key = ObjectId::new(*key);
    match source {
        ValueError::UnknownVariant { got } => DecodeError::UnknownVariant {
            at,
            key,
            variant: got,
        },
        source => DecodeError::InvalidValue { at, key, source },
    }
}
