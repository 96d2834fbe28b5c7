//! Decides from the status and headers of an answer which bytes of a file it has.

use std::ops::Range;

use reqwest::header::CONTENT_RANGE;
use reqwest::{Response, StatusCode};

use super::answer::Part;
use super::error::{Asked, SourceError};
use crate::net::retry_after;

/// The part of the file that `response` has. The length of a compressed file is not known.
pub(super) fn part_in(
    response: &Response,
    asked: &Asked,
    is_compressed: bool,
) -> Result<Part, SourceError> {
    let status = response.status();
    let is_partial = match status {
        StatusCode::OK => false,
        StatusCode::PARTIAL_CONTENT if asked.bytes.is_some() => true,
        StatusCode::NOT_FOUND | StatusCode::GONE => return Err(SourceError::Absent(asked.clone())),
        _ => {
            return Err(SourceError::Status {
                asked: asked.clone(),
                status: status.as_u16(),
                retry_after: retry_after(response.headers()),
            });
        }
    };
    let sent = response.content_length().filter(|_| !is_compressed);
    let Some(wanted) = &asked.bytes else {
        return Ok(Part::of(0..sent.unwrap_or(u64::MAX), sent));
    };

    let header = response.headers().get(CONTENT_RANGE);
    let header = header.and_then(|value| value.to_str().ok()).unwrap_or("");
    let other_range = || asked.answered(format!("the range {header:?}"));
    match content_range(header) {
        // Some servers send a part of a file with the status of a whole one: the length tells which it is.
        Some((got, length)) if is_partial || sent.is_none() || sent != length => {
            let lengths_agree = sent.is_none_or(|sent| sent == got.end - got.start);
            if !lengths_agree || !got.contains(&wanted.start) {
                return Err(other_range());
            }
            // A cache may send the whole block that contains the range, or end where that block does.
            Ok(Part {
                before: wanted.start - got.start,
                range: wanted.start..wanted.end.min(got.end),
                length,
            })
        }
        None if is_partial => Err(other_range()),
        // The source sends the whole file, of which the rest is not read.
        _ if wanted.start == 0 => Ok(Part::of(0..sent.unwrap_or(u64::MAX).min(wanted.end), sent)),
        _ => Err(SourceError::NoRanges(asked.clone())),
    }
}

/// Reads `bytes 0-99/1234`.
fn content_range(header: &str) -> Option<(Range<u64>, Option<u64>)> {
    let (range, length) = header.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    let length = match length {
        "*" => None,
        length => Some(length.parse().ok()?),
    };
    let end = last.checked_add(1)?;
    (first < end && length.is_none_or(|length| end <= length)).then_some((first..end, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_content_range_is_read_strictly() {
        assert_eq!(content_range("bytes 0-9/20"), Some((0..10, Some(20))));
        assert_eq!(content_range("bytes 5-9/*"), Some((5..10, None)));
        for wrong in [
            "",
            "bytes */20",
            "bytes 9-5/20",
            "bytes 0-20/20",
            "0-9/20",
            "bytes 0-18446744073709551615/*",
        ] {
            assert_eq!(content_range(wrong), None, "{wrong}");
        }
    }
}
