//! Deprecated names that released programs use. Each is an adapter to a current function, for a
//! caller that knows only format version 1. They are hidden from the documentation.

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
        Self::over(VersionedDecoder::new())
    }
}

#[doc(hidden)]
impl Decoder {
    /// See [`VersionedDecoder::new`].
    #[deprecated = "use `VersionedDecoder::new`, which supports every format version"]
    #[must_use]
    pub fn new() -> Self {
        Self::over(VersionedDecoder::new())
    }

    /// See [`VersionedDecoder::expecting`].
    #[deprecated = "use `VersionedDecoder::expecting`, which supports every format version"]
    #[must_use]
    pub fn expecting(framing: Framing) -> Self {
        Self::over(VersionedDecoder::expecting(framing))
    }

    /// See [`VersionedDecoder::of_validated`].
    #[deprecated = "use `VersionedDecoder::of_validated`, which supports every format version"]
    #[must_use]
    pub fn of_validated() -> Self {
        Self::over(VersionedDecoder::of_validated())
    }

    fn over(decoder: VersionedDecoder) -> Self {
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
    /// As [`Self::of_items`], for a `callback` that takes the events of format version 1.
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
    /// As [`Self::sealed_versioned`], for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `sealed_versioned`, which supports every format version"]
    pub fn sealed(sink: S, header: &SealedHeader) -> Result<Self, EncodeError<S::Error>> {
        Self::sealed_versioned(sink, header, FormatVersion::V1)
    }

    /// As [`Self::counted_versioned`], for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `counted_versioned`, which supports every format version"]
    pub fn counted(
        sink: S,
        header: &CountedHeader,
        counts: PerTable<u64>,
    ) -> Result<Self, EncodeError<S::Error>> {
        Self::counted_versioned(sink, header, Versioned::v1(counts))
    }

    /// As [`Self::counted_later_versioned`], for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `counted_later_versioned`, which supports every format version"]
    pub fn counted_later(sink: S, header: &CountedHeader) -> Result<Self, EncodeError<S::Error>>
    where
        S: AmendableSink,
    {
        Self::counted_later_versioned(sink, header, FormatVersion::V1)
    }

    /// As [`Self::finish_versioned`], without the format version and the marks.
    #[doc(hidden)]
    #[deprecated = "use `finish_versioned`, which supports every format version"]
    pub fn finish(self) -> Result<Encoded<S>, EncodeError<S::Error>> {
        self.finish_versioned().map(|encoded| encoded.base)
    }
}

impl ChunkPlan {
    /// As [`Self::new_versioned`], for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `new_versioned`, which supports every format version"]
    pub fn new(header: &SealedHeader, limit: u64) -> Result<Self, ChunkError> {
        Self::new_versioned(header, FormatVersion::V1, limit)
    }
}

impl ContentHasher {
    /// As [`Self::item`], for format version 1 only. Events carry neither the version nor the
    /// marks, so the events of a version 2 snapshot yield the digest of version 1.
    #[doc(hidden)]
    #[deprecated = "use `item`, which supports every format version"]
    pub fn event(&mut self, event: &Event<'_>) {
        if let Event::Entry(entry) = event {
            self.row(entry.table, &entry.key, entry.value);
        }
    }
}
