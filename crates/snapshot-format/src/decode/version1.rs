//! The decoder for callers that only know version 1.

use super::{Decoded, Event, Status, VersionedDecoder};
use crate::error::DecodeError;
use crate::framing::Framing;
use crate::version::FormatVersion;

/// A [`VersionedDecoder`] that passes on [`Event`]s. Events cannot represent the marks of invalid blobs, so this decoder
/// rejects every version but 1.
#[derive(Clone, Debug)]
pub struct Decoder {
    inner: VersionedDecoder,
}

impl Default for Decoder {
    fn default() -> Self {
        Self::new()
    }
}

#[expect(clippy::missing_errors_doc, reason = "see the linked methods")]
impl Decoder {
    /// As [`VersionedDecoder::new`].
    #[must_use]
    pub fn new() -> Self {
        Self::over(VersionedDecoder::new())
    }

    /// As [`VersionedDecoder::expecting`].
    #[must_use]
    pub fn expecting(framing: Framing) -> Self {
        Self::over(VersionedDecoder::expecting(framing))
    }

    /// As [`VersionedDecoder::of_validated`].
    #[must_use]
    pub fn of_validated() -> Self {
        Self::over(VersionedDecoder::of_validated())
    }

    fn over(decoder: VersionedDecoder) -> Self {
        Self {
            inner: decoder.up_to(FormatVersion::V1),
        }
    }

    /// As [`VersionedDecoder::push`].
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

    /// As [`VersionedDecoder::received`].
    #[must_use]
    pub const fn received(&self) -> u64 {
        self.inner.received()
    }

    /// As [`VersionedDecoder::end`].
    pub fn end(self) -> Result<Decoded, DecodeError> {
        self.inner.end().map(|decoded| decoded.base)
    }
}
