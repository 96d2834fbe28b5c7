//! Reads the body of a response from a source, such as a web server, a bucket or a directory.
//!
//! The body is decompressed if the server compressed it, and trimmed to the requested range. A web
//! page that arrives instead of the requested file is rejected.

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
use super::text::web_page_excerpt;

/// How many compressed bytes are decoded at once. This limits memory use, because the output can be
/// a thousand times as large.
const DECODE_CHUNK_SIZE: usize = 4 << 10;

/// The end of a range whose length the source has not stated.
pub(super) const UNKNOWN_END: u64 = u64::MAX;

/// The bytes of a response, in the chunks in which they arrive.
pub(crate) type Stream = BoxStream<'static, Result<Bytes, StreamError>>;

type StreamError = Box<dyn Error + Send + Sync>;

/// The part of a file that a response contains.
pub(crate) struct Part {
    /// The file offsets of the requested bytes that have not arrived yet. The end may be
    /// [`UNKNOWN_END`].
    pub(crate) range: Range<u64>,
    /// How many unrequested bytes the response has before `range`.
    pub(super) bytes_to_skip: u64,
    /// Length of the whole file, if that is known.
    pub(crate) file_length: Option<u64>,
}

impl Part {
    /// Describes a response that starts exactly at `range`, in a file of `file_length` bytes.
    pub(super) const fn of(range: Range<u64>, file_length: Option<u64>) -> Self {
        Self {
            range,
            bytes_to_skip: 0,
            file_length,
        }
    }

    /// Trims the response's next `bytes` to the requested range, and advances `range` past them.
    fn accept(&mut self, mut bytes: Bytes) -> Bytes {
        let skipped = self.bytes_to_skip.min(bytes.len() as u64);
        bytes.advance(skipped as usize);
        self.bytes_to_skip -= skipped;

        // The response may continue after the end of the range. Those bytes are discarded.
        let missing = self.range.end - self.range.start;
        bytes.truncate(usize::try_from(missing).unwrap_or(usize::MAX));
        self.range.start += bytes.len() as u64;
        bytes
    }
}

/// The body of a response, which [`Self::next`] reads in chunks.
pub(crate) struct Body {
    /// The requested file and range, for error messages.
    pub(super) asked: Asked,
    pub(crate) part: Part,
    pub(super) stream: Stream,
}

impl Body {
    /// Fails if the response is a web page, such as the login page of a network. The error quotes
    /// the page's first words, after passing them through `hide_secrets`.
    pub(super) async fn refuse_page(
        mut self,
        hide_secrets: impl Fn(String) -> String,
    ) -> Result<Self, SourceError> {
        // A web page can be recognized only by its beginning.
        if self.part.range.start > 0 {
            return Ok(self);
        }

        let first = self.stream.next().await;
        if let Some(Ok(beginning)) = &first
            && let Some(page_text) = web_page_excerpt(beginning)
        {
            return Err(SourceError::WebPage {
                asked: self.asked,
                words: hide_secrets(page_text),
            });
        }
        // Put the first chunk back.
        self.stream = stream::iter(first).chain(self.stream).boxed();
        Ok(self)
    }

    /// Reads the next chunk of the requested range. Returns `None` at the end.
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

    /// The error for a response that has ended before the end of its range.
    pub(crate) fn truncated(&self) -> SourceError {
        let first_byte = self.asked.bytes.as_ref().map_or(0, |bytes| bytes.start);
        SourceError::Cut {
            asked: self.asked.clone(),
            received: self.part.range.start.saturating_sub(first_byte),
        }
    }

    /// The error for a response that does not match the request. `got` describes the response.
    pub(crate) fn unexpected(&self, got: String) -> SourceError {
        self.asked.answered(got)
    }

    /// The error for a file whose length differs from the expected `size`.
    pub(crate) fn wrong_length(&self, size: u64) -> SourceError {
        if let Some(length) = self.part.file_length
            && length < size
        {
            let name = self.asked.name.clone();
            return SourceError::Partial { name, length, size };
        }

        let length = match self.part.file_length {
            Some(length) => length.to_string(),
            None => "unknown".to_owned(),
        };
        self.unexpected(format!("a part of a different file (length {length})"))
    }
}

/// How the body of a response is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Gzip,
    Deflate,
}

impl Encoding {
    /// Parses the `Content-Encoding` header. Returns `None` if the body is not compressed, and
    /// fails if the encoding is unknown.
    pub(super) fn of(asked: &Asked, response: &Response) -> Result<Option<Self>, SourceError> {
        let name = response.headers().get(CONTENT_ENCODING);
        let name = name.map(HeaderValue::as_bytes).unwrap_or_default();
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        match name.trim() {
            "" | "identity" => Ok(None),
            "gzip" | "x-gzip" => Ok(Some(Self::Gzip)),
            "deflate" => Ok(Some(Self::Deflate)),
            // If the request has failed, its status is more useful to report than the encoding.
            _ if !response.status().is_success() => Ok(None),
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
            Self::Gzip => decode_with(encoded, MultiGzDecoder::new(out), MultiGzDecoder::get_mut),
            Self::Deflate if has_zlib_header => {
                decode_with(encoded, ZlibDecoder::new(out), ZlibDecoder::get_mut)
            }
            Self::Deflate => {
                decode_with(encoded, DeflateDecoder::new(out), DeflateDecoder::get_mut)
            }
        }
    }
}

/// Passes `encoded` through `decoder`. `output_of` returns the buffer that the decoder writes to.
fn decode_with<D: Write + Send + 'static>(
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

            let input = self
                .pending
                .split_to(self.pending.len().min(DECODE_CHUNK_SIZE));
            self.decoder.write_all(&input)?;
            self.decoder.flush()?;

            let output = mem::take((self.output_of)(&mut self.decoder));
            if !output.is_empty() {
                return Ok(Some(output.into()));
            }
        }
    }
}
