//! The streaming decoder: it takes input in slices of any size and emits borrowed items.
//!
//! `element` parses single elements from contiguous bytes, and `state` enforces their order. This
//! module reassembles elements that span two slices and computes the digest.

mod element;
mod event;
mod state;

use alloc::vec::Vec;

use crate::digest::{Digest, RunningDigest};
use crate::error::DecodeError;
use crate::framing::Framing;
use crate::header::Header;
use crate::limits::KEY_LEN;
use crate::location::{Location, Section};
use crate::table::PerTable;
use crate::version::{FormatVersion, Versioned};
use crate::wire::{Reader, Stop};
use element::EntryOrEnd;
pub use event::{Entry, Event, Item};
use state::Machine;

/// An upper bound in bytes on one element: the longest is an entry with a value of
/// [`MAX_FIELD_LEN`](crate::limits::MAX_FIELD_LEN), which takes 1,065.
const MAX_ELEMENT_LEN: usize = 2_048;

/// The keys and values in `bytes`, which hold nothing but entries that were framed as `framing`.
pub(crate) fn entries(
    framing: Framing,
    bytes: &[u8],
) -> impl Iterator<Item = (&[u8; KEY_LEN], &[u8])> {
    let mut reader = Reader::new(bytes, 0, Section::End);
    core::iter::from_fn(move || {
        let entry = match framing {
            Framing::Sealed => match element::sealed_entry(&mut reader).ok()? {
                EntryOrEnd::Entry(entry) => entry,
                EntryOrEnd::End { .. } => return None,
            },
            Framing::Counted => element::counted_entry(&mut reader).ok()?,
        };
        Some((entry.key, entry.value))
    })
}

/// Adapts a fallible callback for [`VersionedDecoder::push`].
///
/// After the first error, the callback is not called again and [`finish`](Self::finish) returns
/// that error. The decoder still reads all input, so the caller can report an invalid snapshot in
/// preference to the callback's error.
///
/// ```
/// use snapshot_format::{Event, FallibleCallback, Item, VersionedDecoder};
///
/// # let file = test_support::rows::snapshot(snapshot_format::Epoch(7), 3);
/// let mut callback = FallibleCallback::of_items(|item| match item {
///     Item::Event(Event::SectionStart(table)) => Err(table),
///     _ => Ok(()),
/// });
/// VersionedDecoder::new().push(&file, |item| callback.item(item))?;
/// assert!(callback.finish().is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct FallibleCallback<F, E> {
    pub(crate) callback: F,
    pub(crate) result: Result<(), E>,
}

impl<E, F: FnMut(Item<'_>) -> Result<(), E>> FallibleCallback<F, E> {
    /// Wraps a `callback` that takes items.
    pub const fn of_items(callback: F) -> Self {
        let result = Ok(());
        Self { callback, result }
    }

    /// Passes the next item to the callback, unless it has failed before.
    #[inline]
    pub fn item(&mut self, item: Item<'_>) {
        if self.result.is_ok() {
            self.result = (self.callback)(item);
        }
    }
}

impl<F, E> FallibleCallback<F, E> {
    /// Returns the result of the callback.
    ///
    /// # Errors
    ///
    /// The first error of the callback.
    pub fn finish(self) -> Result<(), E> {
        self.result
    }
}

/// Whether a decoder has read the entire snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The snapshot is not complete yet.
    NeedMore,
    /// The snapshot is complete; any further byte is an error.
    Complete,
}

/// The properties of a decoded snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The header.
    pub header: Header,
    /// The digest, which is also the trailer of a sealed file.
    pub digest: Digest,
    /// Length in bytes.
    pub size: u64,
    /// Entries in each table.
    pub counts: PerTable<u64>,
}

/// Decodes a snapshot of any version and framing, strictly (`docs/format.md`, "Rules of the
/// decoder").
///
/// Only the canonical encoding is accepted. The items and the result do not depend on how the input
/// is sliced. Memory use is bounded by the longest entry, whatever lengths the input claims. After
/// an error, every call returns the same error.
///
/// ```
/// use snapshot_format::{Encoder, Epoch, FormatVersion, Item, SealedHeader, VersionedDecoder};
///
/// let header = SealedHeader::offline(Epoch(7));
/// let encoder = Encoder::sealed_versioned(Vec::new(), &header, FormatVersion::V2)?;
/// let file = encoder.finish_versioned()?.base.sink;
///
/// let mut decoder = VersionedDecoder::new();
/// let mut marks = 0;
/// for slice in file.chunks(10) {
///     decoder.push(slice, |item| marks += u64::from(matches!(item, Item::Mark(_))))?;
/// }
/// let decoded = decoder.end()?;
/// assert_eq!((decoded.header.epoch(), decoded.version, marks), (Epoch(7), FormatVersion::V2, 0));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct VersionedDecoder {
    machine: Machine,
    digest: RunningDigest,
    /// Whether the digest has all the bytes it covers.
    body_hashed: bool,
    /// The beginning of an element that is still incomplete.
    carry: Vec<u8>,
    /// Bytes received.
    received: u64,
    failure: Option<DecodeError>,
}

impl Default for VersionedDecoder {
    fn default() -> Self {
        Self::new()
    }
}

impl VersionedDecoder {
    /// Creates a decoder that detects the framing.
    #[must_use]
    pub fn new() -> Self {
        Self::begin(None, false)
    }

    /// Creates a decoder that accepts only `framing`.
    #[must_use]
    pub fn expecting(framing: Framing) -> Self {
        Self::begin(Some(framing), false)
    }

    /// Creates a decoder that extracts rows without validating or hashing them. Use it only for a
    /// file that another decoder validates or that an [`Encoder`](crate::Encoder) just wrote. The
    /// counts of a counted file need not be filled in yet.
    #[must_use]
    pub fn of_validated() -> Self {
        Self::begin(None, true)
    }

    /// The header and the version, as soon as they are decoded.
    #[must_use]
    pub fn header(&self) -> Option<Versioned<Header>> {
        self.machine.header()
    }

    /// Rejects versions above `newest`, for a caller that cannot represent them.
    #[must_use]
    pub const fn up_to(mut self, newest: FormatVersion) -> Self {
        self.machine.newest = newest;
        self
    }

    fn begin(expected: Option<Framing>, validated: bool) -> Self {
        Self {
            machine: Machine::new(expected, validated),
            digest: RunningDigest::new(),
            body_hashed: validated,
            carry: Vec::new(),
            received: 0,
            failure: None,
        }
    }

    /// Decodes the next bytes of the file, and calls `on_item` for each item.
    ///
    /// # Errors
    ///
    /// The first violation of the format. Items that were already emitted belong to an invalid
    /// file.
    pub fn push(
        &mut self,
        input: &[u8],
        mut on_item: impl FnMut(Item<'_>),
    ) -> Result<Status, DecodeError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        match self.advance(input, &mut on_item) {
            Ok(()) if self.machine.is_complete() => Ok(Status::Complete),
            Ok(()) => Ok(Status::NeedMore),
            Err(error) => {
                let error = self.machine.locate(error);
                self.failure = Some(error.clone());
                Err(error)
            }
        }
    }

    /// Bytes received so far.
    #[must_use]
    pub const fn received(&self) -> u64 {
        self.received
    }

    /// Signals the end of the input.
    ///
    /// # Errors
    ///
    /// If the snapshot is truncated or an earlier call failed.
    pub fn end(self) -> Result<Versioned<Decoded>, DecodeError> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        match self.machine.outcome() {
            Some((header, counts)) => Ok(counts.map(|counts| Decoded {
                header,
                digest: self.digest.current(),
                size: self.received,
                counts,
            })),
            None => Err(self.machine.locate(DecodeError::UnexpectedEnd {
                at: Location {
                    section: self.machine.section(),
                    offset: self.received,
                },
            })),
        }
    }

    fn advance(
        &mut self,
        input: &[u8],
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<(), DecodeError> {
        let base = self.received;
        self.received += input.len() as u64;
        let mut rest = input;
        if !self.carry.is_empty() {
            let Some(after) = self.join(input, base, on_item)? else {
                self.hash(input);
                return Ok(());
            };
            rest = after;
        }
        loop {
            if self.machine.body_is_complete() && !self.body_hashed {
                let (body, _) = input.split_at(input.len() - rest.len());
                self.digest.update(body);
                self.body_hashed = true;
            }
            if self.machine.is_complete() {
                let offset = self.received - rest.len() as u64;
                return if rest.is_empty() {
                    Ok(())
                } else {
                    Err(DecodeError::TrailingBytes {
                        at: Location {
                            section: Section::End,
                            offset,
                        },
                    })
                };
            }
            let offset = self.received - rest.len() as u64;
            match self.machine.step(rest, offset, &self.digest, on_item) {
                Ok(consumed) => rest = rest.get(consumed..).unwrap_or_default(),
                Err(Stop::Error(error)) => return Err(error),
                Err(Stop::NeedMore) => {
                    self.carry.extend_from_slice(rest);
                    self.hash(input);
                    return Ok(());
                }
            }
        }
    }

    /// Adds bytes to the digest, unless they are after those that it covers.
    fn hash(&mut self, bytes: &[u8]) {
        if !self.body_hashed {
            self.digest.update(bytes);
        }
    }

    /// Completes the element that the previous slice left incomplete, and returns the rest of
    /// `input`, or `None` if the element is still incomplete. `base` is the file offset of `input`.
    fn join<'a>(
        &mut self,
        input: &'a [u8],
        base: u64,
        on_item: &mut impl FnMut(Item<'_>),
    ) -> Result<Option<&'a [u8]>, DecodeError> {
        let carried = self.carry.len();
        let offset = base - carried as u64;
        let (taken, _) = input.split_at(input.len().min(MAX_ELEMENT_LEN));
        self.carry.extend_from_slice(taken);
        match self
            .machine
            .step(&self.carry, offset, &self.digest, on_item)
        {
            Ok(consumed) => {
                self.carry.clear();
                // The element was incomplete before, so it ends within `input`.
                Ok(input.get(consumed.saturating_sub(carried)..))
            }
            Err(Stop::NeedMore) => Ok(None),
            Err(Stop::Error(error)) => Err(error),
        }
    }
}
