//! The bytes of an answer: decompressed if the server compressed them, cut to the range that was
//! asked for, and refused if they are a web page in place of a file.

use std::error::Error;
use std::io::Write;
use std::mem;
use std::ops::Range;

use bytes::Bytes;
use flate2::write::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use reqwest::Response;
use reqwest::header::{CONTENT_ENCODING, HeaderValue};
use snapshot_trust::plain_text;

use super::error::{Asked, SourceError};

/// Compressed bytes that are decoded at once. They can grow a thousandfold, and all of that is in
/// memory.
const PIECE: usize = 4 << 10;

/// Characters of a page that are quoted.
const QUOTED: usize = 120;

/// The bytes of an answer, as they come.
pub(crate) type Stream = BoxStream<'static, Result<Bytes, Box<dyn Error + Send + Sync>>>;

/// Which bytes of a file an answer has.
pub(crate) struct Part {
    /// The bytes that were asked for and are still to come. The end is `u64::MAX` if the source
    /// does not say it.
    pub(crate) range: Range<u64>,
    /// Bytes to skip: they come before the range, and were not asked for.
    pub(super) before: u64,
    /// Length of the whole file, if that is known.
    pub(crate) length: Option<u64>,
}

impl Part {
    /// The bytes `range` of a file, without any before them.
    pub(super) const fn of(range: Range<u64>, length: Option<u64>) -> Self {
        let before = 0;
        Self {
            range,
            before,
            length,
        }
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
        self.stream = stream::iter(first).chain(self.stream).boxed();
        Ok(self)
    }

    /// The next bytes, or none after the last ones.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, SourceError> {
        let Part { range, before, .. } = &mut self.part;
        let missing = range.end - range.start;
        if missing == 0 && range.end != u64::MAX {
            return Ok(None);
        }
        let asked = self.asked.clone();
        match self.stream.next().await {
            Some(Ok(mut bytes)) => {
                let skipped = (*before).min(bytes.len() as u64);
                drop(bytes.split_to(skipped as usize));
                *before -= skipped;
                // The source may send the rest of the file, too, which is never read.
                bytes.truncate(usize::try_from(missing).unwrap_or(usize::MAX));
                range.start += bytes.len() as u64;
                Ok(Some(bytes))
            }
            Some(Err(source)) => Err(SourceError::network(&asked, source)),
            None if range.end == u64::MAX => Ok(None),
            None => {
                let begin = asked.bytes.as_ref().map_or(0, |bytes| bytes.start);
                let received = range.start.saturating_sub(begin);
                Err(SourceError::Cut { asked, received })
            }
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
    /// The encoding of an answer, if it has one. An unknown one is an error, unless the answer
    /// itself is one.
    pub(super) fn of(asked: &Asked, answer: &Response) -> Result<Option<Self>, SourceError> {
        let name = answer.headers().get(CONTENT_ENCODING);
        let name = name.map(HeaderValue::as_bytes).unwrap_or_default();
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        match name.trim() {
            "" | "identity" => Ok(None),
            "gzip" | "x-gzip" => Ok(Some(Self::Gzip)),
            "deflate" => Ok(Some(Self::Deflate)),
            _ if !answer.status().is_success() => Ok(None),
            name => Err(asked.answered(format!("the unsupported content encoding {name}"))),
        }
    }

    /// Decompresses `encoded`.
    pub(super) async fn decode(self, mut encoded: Stream) -> Stream {
        let first = encoded.next().await;
        // Deflated data begins with a zlib header in HTTP, but some servers leave it out. The low
        // half of its first byte is 8, as in no data without the header.
        let number = first.as_ref().and_then(|it| it.as_ref().ok()?.first());
        let has_header = number.is_some_and(|it| it % 16 == 8);
        let (encoded, out) = (stream::iter(first).chain(encoded).boxed(), Vec::new());
        match self {
            Self::Gzip => decoded(encoded, MultiGzDecoder::new(out), MultiGzDecoder::get_mut),
            Self::Deflate if has_header => {
                decoded(encoded, ZlibDecoder::new(out), ZlibDecoder::get_mut)
            }
            Self::Deflate => decoded(encoded, DeflateDecoder::new(out), DeflateDecoder::get_mut),
        }
    }
}

/// Passes `encoded` through `decoder`, and returns what that writes to its `buffer`, in pieces that
/// are not empty.
fn decoded<D: Write + Send + 'static>(
    encoded: Stream,
    decoder: D,
    buffer: fn(&mut D) -> &mut Vec<u8>,
) -> Stream {
    let state = (encoded, Bytes::new(), decoder);
    let pieces = stream::try_unfold(
        state,
        move |(mut encoded, mut piece, mut decoder)| async move {
            loop {
                if piece.is_empty() {
                    match encoded.next().await.transpose()? {
                        Some(next) => piece = next,
                        None => return Ok(None),
                    }
                }
                decoder.write_all(&piece.split_to(piece.len().min(PIECE)))?;
                decoder.flush()?;
                let bytes = mem::take(buffer(&mut decoder));
                if !bytes.is_empty() {
                    return Ok(Some((bytes.into(), (encoded, piece, decoder))));
                }
            }
        },
    );
    pieces.boxed()
}

/// The text of a web page that begins with `beginning`. None for other data: no file of a store
/// begins like a page.
pub(crate) fn words(beginning: &[u8]) -> Option<String> {
    let text = plain_text(beginning);
    let text = String::from_utf8_lossy(&text);
    let text = text.trim_start();
    let lower = text.to_ascii_lowercase();
    let begins = ["<!doctype html", "<html", "<head", "<body", "<!--", "<?xml"];
    if !begins.iter().any(|tag| lower.starts_with(tag)) {
        return None;
    }
    let mut words = String::new();
    let mut rest = text;
    while let Some((before, tag)) = rest.split_once('<') {
        words.push_str(before);
        words.push(' ');
        let lower = tag.to_ascii_lowercase();
        // Scripts and styles are no text of the page.
        let code = ["script", "style"].iter().find(|it| lower.starts_with(*it));
        let end = code.map_or(Some(0), |name| lower.find(&format!("</{name}")));
        let closed = end.and_then(|end| tag.get(end..)?.split_once('>'));
        rest = closed.map_or("", |(_, rest)| rest);
    }
    words.push_str(rest);
    Some(quoted(&words))
}

/// Fails if what came as the file `name` is text, such as the message of a filter. The files of a
/// store are binary, or JSON with one of the fields below.
pub(crate) fn refuse_text(name: &str, file: &[u8]) -> Result<(), SourceError> {
    let text = plain_text(file);
    let text = String::from_utf8_lossy(&text);
    let is_binary = text.contains(|c: char| c.is_control() && !c.is_whitespace());
    let is_document = ["\"statement\"", "\"format\""]
        .iter()
        .any(|field| text.contains(field));
    let words = quoted(&text);
    if is_binary || is_document || words.is_empty() {
        return Ok(());
    }
    let asked = Asked::file(name);
    Err(SourceError::WebPage { asked, words })
}

/// The start of `text` on one line. It never ends inside a word, which could be a part of a secret.
fn quoted(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let start: String = text.chars().take(QUOTED).collect();
    if start == text {
        return text;
    }
    let words = start.trim_end_matches(|c| !" \"'?&".contains(c));
    format!("{words}...")
}
