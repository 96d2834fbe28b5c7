//! Finds the rows in bytes that an encoder wrote or the strict decoder validates. Nothing here
//! checks a value, the order of keys, a sealed count or a checksum.

use alloc::vec::Vec;

use super::entry_block::EntryBlock;
use crate::decode::element::{self, EntryOrEnd, MAX_ELEMENT_LEN, RawEntry};
use crate::decode::{Decoded, Entry, Event, Item, State, Status, pass_row};
use crate::digest::{Digest, RunningDigest};
use crate::error::DecodeError;
use crate::framing::Framing;
use crate::header::Header;
use crate::id::ObjectId;
use crate::limits::KEY_LEN;
use crate::location::Section;
use crate::section::SectionId;
use crate::table::PerTable;
use crate::version::FormatVersion;
use crate::versioned::Versioned;
use crate::wire::{Reader, Stop};

/// The number of entries that are left in a section whose count is not known in advance.
const UNKNOWN: u64 = u64::MAX;

// Without its count, a counted section ends where no entry begins. So no tag may be a key length.
const _: () = assert!(SectionId::ALL.len() < KEY_LEN);

impl EntryBlock {
    /// The entries, in order.
    pub fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut reader = Reader::new(self.as_bytes(), 0, Section::End);
        core::iter::from_fn(move || {
            let entry = next_entry(self.framing(), &mut reader).ok()??;
            Some(Entry {
                table: self.table(),
                key: ObjectId::new(*entry.key),
                value: entry.value,
            })
        })
    }
}

/// Reads an entry, or returns `None` after reading the end of the section.
#[inline(always)]
fn next_entry<'a>(framing: Framing, reader: &mut Reader<'a>) -> Result<Option<RawEntry<'a>>, Stop> {
    match framing {
        Framing::Sealed => match element::sealed_entry(reader)? {
            EntryOrEnd::Entry(entry) => Ok(Some(entry)),
            EntryOrEnd::End { .. } => Ok(None),
        },
        Framing::Counted => {
            if usize::from(reader.clone().u8()?) != KEY_LEN {
                return Ok(None);
            }
            element::counted_entry(reader).map(Some)
        }
    }
}

/// Emits the items of a valid file that arrives in slices. Its counts may still be zeros.
#[derive(Clone, Debug)]
pub(super) struct Scanner {
    newest: FormatVersion,
    state: State,
    header: Option<Header>,
    /// The version, and the entries of each section so far.
    counts: Versioned<PerTable<u64>>,
    /// The beginning of an element that is still incomplete.
    carry: Vec<u8>,
    /// The offset of the next element.
    offset: u64,
    received: u64,
    /// The checksum of a sealed file, which is its digest.
    checksum: Option<Digest>,
    /// The digest of a counted file.
    digest: RunningDigest,
    failure: Option<DecodeError>,
}

impl Scanner {
    pub(super) fn new() -> Self {
        Self {
            newest: FormatVersion::NEWEST,
            state: State::Preamble,
            header: None,
            counts: Versioned::default(),
            carry: Vec::new(),
            offset: 0,
            received: 0,
            checksum: None,
            digest: RunningDigest::new(),
            failure: None,
        }
    }

    pub(super) const fn up_to(&mut self, newest: FormatVersion) {
        self.newest = newest;
    }

    pub(super) fn header(&self) -> Option<Versioned<Header>> {
        self.header.map(|header| self.counts.map(|_| header))
    }

    pub(super) const fn received(&self) -> u64 {
        self.received
    }

    /// Scans the next bytes, and hashes them if [`Self::end`] needs that.
    ///
    /// The callback is not generic, so that callers of the strict decoder get no second copy of
    /// theirs.
    pub(super) fn push(
        &mut self,
        input: &[u8],
        on_item: &mut dyn FnMut(Item<'_>),
    ) -> Result<Status, DecodeError> {
        if !matches!(self.header, Some(Header::Sealed(_))) {
            self.digest.update(input);
        }
        self.push_without_digest(input, on_item)
    }

    /// Scans the next bytes, for a caller that never calls [`Self::end`].
    pub(super) fn push_without_digest(
        &mut self,
        input: &[u8],
        mut on_item: impl FnMut(Item<'_>),
    ) -> Result<Status, DecodeError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.received += input.len() as u64;
        match self.advance(input, &mut on_item) {
            Ok(()) if self.state == State::Complete => Ok(Status::Complete),
            Ok(()) => Ok(Status::NeedMore),
            Err(error) => Err(self.failure.insert(self.state.locate(error)).clone()),
        }
    }

    pub(super) fn end(self) -> Result<Versioned<Decoded>, DecodeError> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        match self.header {
            Some(header) if self.may_end(header.framing()) => {
                Ok(self.counts.map(|counts| Decoded {
                    header,
                    digest: self.checksum.unwrap_or(self.digest.current()),
                    size: self.received,
                    counts,
                }))
            }
            _ => Err(self.state.truncated(self.received)),
        }
    }

    /// Whether the input so far can be an entire file.
    fn may_end(&self, framing: Framing) -> bool {
        let state = match self.state {
            State::Entries {
                section,
                left: UNKNOWN,
            } if self.carry.is_empty() => State::after(section, self.counts.version, framing),
            state => state,
        };
        state == State::Complete
    }

    fn advance(
        &mut self,
        mut input: &[u8],
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), DecodeError> {
        if !self.carry.is_empty() {
            let carried = self.carry.len();
            let mut joined = core::mem::take(&mut self.carry);
            joined.extend(input.iter().take(MAX_ELEMENT_LEN));
            let consumed = self.elements(&joined, on_item)?;
            self.carry = joined;
            if consumed < carried {
                // The element is still incomplete, so all of `input` was short enough to be joined.
                return Ok(());
            }
            self.carry.clear();
            (_, input) = input.split_at(consumed - carried);
        }

        let (_, incomplete) = input.split_at(self.elements(input, on_item)?);
        self.carry.extend_from_slice(incomplete);
        Ok(())
    }

    /// Reads all complete elements at the front of `bytes`, and returns their length.
    fn elements(
        &mut self,
        bytes: &[u8],
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<usize, DecodeError> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let mut reader = Reader::new(rest, self.offset, self.state.section());
            match self.element(&mut reader, on_item) {
                Ok(()) => {}
                Err(Stop::NeedMore) => break,
                Err(Stop::Error(error)) => return Err(error),
            }
            (_, rest) = rest.split_at(reader.consumed());
            self.offset += reader.consumed() as u64;
        }
        Ok(bytes.len() - rest.len())
    }

    /// Reads one element, or all complete entries that follow each other.
    fn element(
        &mut self,
        reader: &mut Reader<'_>,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), Stop> {
        let framing = self
            .header
            .as_ref()
            .map_or(Framing::Sealed, Header::framing);
        match self.state {
            State::Preamble => {
                self.counts.version = element::preamble(reader, self.newest)?;
                on_item(Item::Version(self.counts.version));
                self.state = State::Header;
            }
            State::Header => {
                let header = element::header(reader, None)?;
                on_item(Item::Event(Event::Header(&header)));
                self.header = Some(header);
                self.state = State::SectionStart(SectionId::FIRST);
            }
            State::SectionStart(section) => {
                element::tag(reader, section.tag(framing))?;
                let count = match framing {
                    Framing::Sealed => 0,
                    Framing::Counted => reader.u64_be()?,
                };
                if let SectionId::Table(table) = section {
                    on_item(Item::Event(Event::SectionStart(table)));
                }
                let left = if count == 0 { UNKNOWN } else { count };
                self.state = State::Entries { section, left };
            }
            State::Entries { section, left } => {
                self.entries(framing, section, left, reader, on_item)?;
            }
            State::Trailer => {
                self.checksum = Some(Digest(reader.u64_be()?));
                self.state = State::Complete;
            }
            State::Complete => {
                let at = reader.location();
                return Err(DecodeError::TrailingBytes { at }.into());
            }
        }
        Ok(())
    }

    /// Reads complete entries until the input or the section ends; `left` of them remain.
    fn entries(
        &mut self,
        framing: Framing,
        section: SectionId,
        left: u64,
        reader: &mut Reader<'_>,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), Stop> {
        let mut rows = 0;
        let mut has_ended = false;
        while !has_ended {
            let mut ahead = reader.clone();
            match next_entry(framing, &mut ahead) {
                Ok(Some(entry)) => {
                    pass_row(section, entry.key, entry.value, on_item);
                    rows += 1;
                    has_ended = rows == left;
                }
                Ok(None) => has_ended = true,
                Err(Stop::NeedMore) if rows > 0 => break,
                Err(stop) => return Err(stop),
            }
            *reader = ahead;
        }
        *self.counts.rows_in_mut(section) += rows;

        if has_ended {
            if let SectionId::Table(table) = section {
                on_item(Item::Event(Event::SectionEnd(table)));
            }
            self.state = State::after(section, self.counts.version, framing);
        } else if left != UNKNOWN {
            let left = left - rows;
            self.state = State::Entries { section, left };
        }
        Ok(())
    }
}
