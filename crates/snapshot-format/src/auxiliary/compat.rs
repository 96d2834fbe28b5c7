//! Deprecated functions for programs that were written against earlier releases and know only
//! format version 1. Each forwards to a current function, and is hidden from the documentation.

#![expect(clippy::disallowed_methods, reason = "callers know only version 1")]

use super::callback::FallibleCallback;
use super::chunk::{ChunkError, ChunkPlan};
use super::content::ContentHasher;
use super::decoder::VersionedDecoder;
use crate::decode::{Decoded, Event, Status};
use crate::encode::{AmendableSink, Encoded, Encoder, Sink};
use crate::error::{DecodeError, EncodeError};
use crate::framing::Framing;
use crate::header::{CountedHeader, SealedHeader};
use crate::table::PerTable;
use crate::version::FormatVersion;
use crate::versioned::Versioned;

/// A decoder that emits [`Event`]s and accepts only version 1, because events cannot represent the
/// marks of invalid blobs. Otherwise it behaves like [`VersionedDecoder`].
#[derive(Clone, Debug)]
pub struct Decoder {
    inner: VersionedDecoder,
}

impl Default for Decoder {
    fn default() -> Self {
        Self::limited_to_v1(VersionedDecoder::new())
    }
}

#[doc(hidden)]
impl Decoder {
    /// See [`VersionedDecoder::new`].
    #[deprecated = "use `VersionedDecoder::new`, which supports every format version"]
    #[must_use]
    pub fn new() -> Self {
        Self::limited_to_v1(VersionedDecoder::new())
    }

    /// See [`VersionedDecoder::expecting`].
    #[deprecated = "use `VersionedDecoder::expecting`, which supports every format version"]
    #[must_use]
    pub fn expecting(framing: Framing) -> Self {
        Self::limited_to_v1(VersionedDecoder::expecting(framing))
    }

    /// See [`VersionedDecoder::of_validated`].
    #[deprecated = "use `VersionedDecoder::of_validated`, which supports every format version"]
    #[must_use]
    pub fn of_validated() -> Self {
        Self::limited_to_v1(VersionedDecoder::of_validated())
    }

    fn limited_to_v1(decoder: VersionedDecoder) -> Self {
        Self {
            inner: decoder.up_to(FormatVersion::V1),
        }
    }

    /// See [`VersionedDecoder::push`].
    pub fn push(
        &mut self,
        input: &[u8],
        mut on_event: impl FnMut(Event<'_>),
    ) -> Result<Status, DecodeError> {
        self.inner.push(input, |item| {
            if let Some(event) = item.event() {
                on_event(event);
            }
        })
    }

    /// See [`VersionedDecoder::received`].
    #[must_use]
    pub const fn received(&self) -> u64 {
        self.inner.received()
    }

    /// See [`VersionedDecoder::end`].
    pub fn end(self) -> Result<Decoded, DecodeError> {
        self.inner.end().map(|decoded| decoded.base)
    }
}

#[doc(hidden)]
impl<E, F: FnMut(Event<'_>) -> Result<(), E>> FallibleCallback<F, E> {
    /// Like [`Self::of_items`], but for a `callback` that takes the events of format version 1.
    #[deprecated = "use `of_items`, which supports every format version"]
    pub const fn new(callback: F) -> Self {
        let result = Ok(());
        Self { callback, result }
    }

    /// Passes the next event to the callback, unless it has failed before.
    #[inline]
    pub fn call(&mut self, event: Event<'_>) {
        if self.result.is_ok() {
            self.result = (self.callback)(event);
        }
    }
}

impl<S: Sink> Encoder<S> {
    /// Like [`Self::sealed_versioned`], but for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `sealed_versioned`, which supports every format version"]
    pub fn sealed(sink: S, header: &SealedHeader) -> Result<Self, EncodeError<S::Error>> {
        Self::sealed_versioned(sink, header, FormatVersion::V1)
    }

    /// Like [`Self::counted_versioned`], but for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `counted_versioned`, which supports every format version"]
    pub fn counted(
        sink: S,
        header: &CountedHeader,
        counts: PerTable<u64>,
    ) -> Result<Self, EncodeError<S::Error>> {
        Self::counted_versioned(sink, header, Versioned::v1(counts))
    }

    /// Like [`Self::counted_later_versioned`], but for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `counted_later_versioned`, which supports every format version"]
    pub fn counted_later(sink: S, header: &CountedHeader) -> Result<Self, EncodeError<S::Error>>
    where
        S: AmendableSink,
    {
        Self::counted_later_versioned(sink, header, FormatVersion::V1)
    }

    /// Like [`Self::finish_versioned`], but without the format version and the marks.
    #[doc(hidden)]
    #[deprecated = "use `finish_versioned`, which supports every format version"]
    pub fn finish(self) -> Result<Encoded<S>, EncodeError<S::Error>> {
        self.finish_versioned().map(|encoded| encoded.base)
    }
}

impl ChunkPlan {
    /// Like [`Self::new_versioned`], but for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `new_versioned`, which supports every format version"]
    pub fn new(header: &SealedHeader, limit: u64) -> Result<Self, ChunkError> {
        Self::new_versioned(header, FormatVersion::V1, limit)
    }
}

impl ContentHasher {
    /// Like [`Self::item`], but for format version 1 only. Events carry neither the version nor
    /// the marks, so the events of a version 2 snapshot yield the digest of version 1.
    #[doc(hidden)]
    #[deprecated = "use `item`, which supports every format version"]
    pub fn event(&mut self, event: &Event<'_>) {
        if let Event::Entry(entry) = event {
            self.row(entry.table, &entry.key, entry.value);
        }
    }
}
