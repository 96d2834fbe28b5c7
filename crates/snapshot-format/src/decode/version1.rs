//! The decoder for callers that only know version 1.

use super::{Decoded, Event, Status, VersionedDecoder};
use crate::error::DecodeError;
use crate::framing::Framing;
use crate::version::FormatVersion;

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

#[expect(clippy::missing_errors_doc, reason = "see the linked methods")]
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
