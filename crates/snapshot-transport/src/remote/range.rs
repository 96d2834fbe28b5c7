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
        // Some servers send a part of a file with the status of a whole one: the length tells which
        // it is.
        Some((got, length)) if is_partial || sent.is_none() || sent != length => {
            let lengths_agree = sent.is_none_or(|sent| sent == got.end - got.start);
            if !lengths_agree || !got.contains(&wanted.start) {
                return Err(other_range());
            }
            // A cache may send the whole block that contains the range, or end where that block
            // does.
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
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Mostly small numbers, so that ranges overlap, and those at which arithmetic overflows.
    fn offset() -> impl Strategy<Value = u64> {
        prop_oneof![8 => 0_u64..12, 1 => u64::MAX - 2..=u64::MAX]
    }

    fn header() -> impl Strategy<Value = String> {
        let numbers = (offset(), offset(), prop::option::of(offset()));
        let well_formed = numbers.prop_map(|(first, last, length)| match length {
            Some(length) => format!("bytes {first}-{last}/{length}"),
            None => format!("bytes {first}-{last}/*"),
        });
        prop_oneof![3 => well_formed, 1 => "(bytes )?[-0-9/*+ ]{0,24}", 1 => "[ -~]{0,24}"]
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 10_000,
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn content_range_accepts_exactly_the_ranges_inside_the_file(
            first in offset(),
            last in offset(),
            length in offset(),
        ) {
            let expected =
                (first <= last && last < length).then(|| (first..last + 1, Some(length)));
            prop_assert_eq!(content_range(&format!("bytes {first}-{last}/{length}")), expected);
        }

        #[test]
        fn content_range_never_yields_bytes_from_another_offset(
            header in header(),
            status in prop::sample::select(&[200_u16, 206]),
            body_length in 0_u64..12,
            is_compressed: bool,
            (start, count) in (0_u64..12, 1_u64..12),
        ) {
            let response = http::Response::builder()
                .status(status)
                .header(CONTENT_RANGE, &header)
                .body(vec![0; body_length as usize])
                .expect("a valid response");
            let asked = Asked { name: "file".to_owned(), bytes: Some(start..start + count) };
            let Ok(part) = part_in(&response.into(), &asked, is_compressed) else {
                return Ok(());
            };

            prop_assert_eq!(part.range.start, start);
            prop_assert!((start..=start + count).contains(&part.range.end));
            prop_assert!(part.length.is_none_or(|length| part.range.end <= length));
            if !is_compressed {
                prop_assert!(part.before + (part.range.end - start) <= body_length);
            }
            // The body starts where the header says, or else it is the entire file.
            let body_start = start - part.before;
            let stated_start = content_range(&header).map(|(range, _)| range.start);
            prop_assert!(stated_start == Some(body_start) || (status, body_start) == (200, 0));
        }
    }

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
