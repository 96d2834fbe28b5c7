//! The bytes of an answer: decompressed if the server compressed them, cut to the range that was
//! asked for, and refused if they are a web page in place of a file.

use std::error::Error;
use std::io::Write;
use std::mem;
use std::ops::Range;

use bytes::{Buf as _, Bytes};
use flate2::write::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use reqwest::Response;
use reqwest::header::{CONTENT_ENCODING, HeaderValue};

use super::error::{Asked, SourceError};
use super::text::words;

/// Compressed bytes that are decoded at once. They can grow a thousandfold, and all of that is in
/// memory.
const PIECE: usize = 4 << 10;

/// The end of a range whose length the source has not stated.
pub(super) const UNKNOWN_END: u64 = u64::MAX;

/// The bytes of an answer, as they come.
pub(crate) type Stream = BoxStream<'static, Result<Bytes, StreamError>>;

type StreamError = Box<dyn Error + Send + Sync>;

/// Which bytes of a file an answer has.
pub(crate) struct Part {
    /// The bytes that were asked for and are still to come. The end may be [`UNKNOWN_END`].
    pub(crate) range: Range<u64>,
    /// Bytes to skip: they come before the range, and were not asked for.
    pub(super) before: u64,
    /// Length of the whole file, if that is known.
    pub(crate) length: Option<u64>,
}

impl Part {
    /// The bytes `range` of a file, without any before them.
    pub(super) const fn of(range: Range<u64>, length: Option<u64>) -> Self {
        Self {
            range,
            before: 0,
            length,
        }
    }

    /// Cuts the next `bytes` of an answer down to those that were asked for, and moves past them.
    fn accept(&mut self, mut bytes: Bytes) -> Bytes {
        let skipped = self.before.min(bytes.len() as u64);
        bytes.advance(skipped as usize);
        self.before -= skipped;

        // The source may send the rest of the file too, which is never read.
        let missing = self.range.end - self.range.start;
        bytes.truncate(usize::try_from(missing).unwrap_or(usize::MAX));
        self.range.start += bytes.len() as u64;
        bytes
    }
}

/// The answer to what was asked.
pub(crate) struct Body {
    pub(super) asked: Asked,
    pub(crate) part: Part,
    pub(super) stream: Stream,
}

impl Body {
    /// Fails if the answer is a web page, such as the login page of a network. `hide` removes
    /// secrets from its text.
    pub(super) async fn refuse_page(
        mut self,
        hide: impl Fn(String) -> String,
    ) -> Result<Self, SourceError> {
        if self.part.range.start > 0 {
            return Ok(self);
        }

        let first = self.stream.next().await;
        if let Some(Ok(beginning)) = &first
            && let Some(words) = words(beginning).map(hide)
        {
            let asked = self.asked;
            return Err(SourceError::WebPage { asked, words });
        }
        // Put the first piece back.
        self.stream = stream::iter(first).chain(self.stream).boxed();
        Ok(self)
    }

    /// The next bytes, or none after the last ones.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, SourceError> {
        let Range { start, end } = self.part.range;
        let is_end_known = end != UNKNOWN_END;
        if is_end_known && start == end {
            return Ok(None);
        }

        match self.stream.next().await {
            Some(Ok(bytes)) => Ok(Some(self.part.accept(bytes))),
            Some(Err(source)) => Err(SourceError::network(&self.asked, source)),
            None if is_end_known => Err(self.truncated()),
            None => Ok(None),
        }
    }

    /// The error for an answer that has ended before its range did.
    fn truncated(&self) -> SourceError {
        let first_byte = self.asked.bytes.as_ref().map_or(0, |bytes| bytes.start);
        SourceError::Cut {
            asked: self.asked.clone(),
            received: self.part.range.start.saturating_sub(first_byte),
        }
    }

    /// The error for an answer that is something else than was asked for.
    pub(crate) fn unexpected(&self, got: String) -> SourceError {
        self.asked.answered(got)
    }

    /// The error for a file whose length is not `size`.
    pub(crate) fn wrong_length(&self, size: u64) -> SourceError {
        let length = self.part.length;
        if let Some(length) = length.filter(|length| *length < size) {
            let name = self.asked.name.clone();
            return SourceError::Partial { name, length, size };
        }
        let length = length.map_or_else(|| "unknown".to_owned(), |length| length.to_string());
        self.unexpected(format!("a part of a different file (length {length})"))
    }
}

/// How the bytes of an answer are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Gzip,
    Deflate,
}

impl Encoding {
    /// The encoding of an answer, if it has one. An unknown encoding is an error.
    pub(super) fn of(asked: &Asked, answer: &Response) -> Result<Option<Self>, SourceError> {
        let name = answer.headers().get(CONTENT_ENCODING);
        let name = name.map(HeaderValue::as_bytes).unwrap_or_default();
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        match name.trim() {
            "" | "identity" => Ok(None),
            "gzip" | "x-gzip" => Ok(Some(Self::Gzip)),
            "deflate" => Ok(Some(Self::Deflate)),
            // An error's status says more than its encoding.
            _ if !answer.status().is_success() => Ok(None),
            name => Err(asked.answered(format!("the unsupported content encoding {name}"))),
        }
    }

    /// Decompresses `encoded`.
    pub(super) async fn decode(self, mut encoded: Stream) -> Stream {
        let first = encoded.next().await;
        // HTTP requires a zlib header before deflated data, but some servers leave it out. The low
        // four bits of the header's first byte are 8, which never holds for bare deflated data.
        let has_zlib_header = match &first {
            Some(Ok(bytes)) => bytes.first().is_some_and(|byte| byte & 0x0f == 8),
            _ => false,
        };
        let encoded = stream::iter(first).chain(encoded).boxed();

        let out = Vec::new();
        match self {
            Self::Gzip => decoded(encoded, MultiGzDecoder::new(out), MultiGzDecoder::get_mut),
            Self::Deflate if has_zlib_header => {
                decoded(encoded, ZlibDecoder::new(out), ZlibDecoder::get_mut)
            }
            Self::Deflate => decoded(encoded, DeflateDecoder::new(out), DeflateDecoder::get_mut),
        }
    }
}

/// Passes `encoded` through `decoder`. `output_of` returns the buffer that the decoder writes to.
fn decoded<D: Write + Send + 'static>(
    encoded: Stream,
    decoder: D,
    output_of: fn(&mut D) -> &mut Vec<u8>,
) -> Stream {
    let decompression = Decompression {
        encoded,
        pending: Bytes::new(),
        decoder,
        output_of,
    };
    let pieces = stream::try_unfold(decompression, |mut decompression| async move {
        let piece = decompression.next().await?;
        Ok(piece.map(|piece| (piece, decompression)))
    });
    pieces.boxed()
}

/// A stream that is being decompressed.
struct Decompression<D> {
    encoded: Stream,
    /// Bytes from `encoded` that the decoder has not seen yet.
    pending: Bytes,
    decoder: D,
    output_of: fn(&mut D) -> &mut Vec<u8>,
}

impl<D: Write> Decompression<D> {
    /// The next decompressed bytes, which are never empty; `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, StreamError> {
        loop {
            if self.pending.is_empty() {
                let Some(next) = self.encoded.next().await else {
                    return Ok(None);
                };
                self.pending = next?;
            }

            let input = self.pending.split_to(self.pending.len().min(PIECE));
            self.decoder.write_all(&input)?;
            self.decoder.flush()?;

            let output = mem::take((self.output_of)(&mut self.decoder));
            if !output.is_empty() {
                return Ok(Some(output.into()));
            }
        }
    }
}
