//! Determines from the status and headers of an HTTP response which bytes of a file it contains.
//! Servers and caches do not always send exactly the requested range.

use std::ops::Range;

use reqwest::header::CONTENT_RANGE;
use reqwest::{Response, StatusCode};

use super::answer::{Part, UNKNOWN_END};
use super::error::{Asked, SourceError};

/// The part of the file that `response` contains. Fails if that part does not suit the request
/// `asked`.
pub(super) fn file_part_in(
    response: &Response,
    asked: &Asked,
    is_compressed: bool,
) -> Result<Part, SourceError> {
    // The `Content-Length` of a compressed body does not give its length after decompression.
    let body_length = if is_compressed {
        None
    } else {
        response.content_length()
    };
    let body_end = body_length.unwrap_or(UNKNOWN_END);
    let Some(wanted) = &asked.bytes else {
        return Ok(Part::of(0..body_end, body_length));
    };

    if let Some(part) = part_by_content_range(response, asked, wanted, body_length)? {
        return Ok(part);
    }

    // The server ignored the range, and sends the entire file. That is useful only if the range
    // starts at offset 0.
    if wanted.start > 0 {
        return Err(SourceError::NoRanges(asked.clone()));
    }
    Ok(Part::of(0..body_end.min(wanted.end), body_length))
}

/// The part of `wanted` that the body has, according to `Content-Range`. `None` if the body is the
/// entire file.
fn part_by_content_range(
    response: &Response,
    asked: &Asked,
    wanted: &Range<u64>,
    body_length: Option<u64>,
) -> Result<Option<Part>, SourceError> {
    let has_partial_status = response.status() == StatusCode::PARTIAL_CONTENT;
    let header = response.headers().get(CONTENT_RANGE);
    let header = header.and_then(|value| value.to_str().ok()).unwrap_or("");
    let wrong_range_error = || asked.answered(format!("the range {header:?}"));

    let Some((sent, file_length)) = parse_content_range(header) else {
        if has_partial_status {
            return Err(wrong_range_error());
        }
        return Ok(None);
    };
    // The status 200 should mean the entire file, but some servers also use it for a range. So the
    // body must have the file's length too.
    let is_entire_file = !has_partial_status && body_length.is_some() && body_length == file_length;
    if is_entire_file {
        return Ok(None);
    }

    let lengths_agree = body_length.is_none_or(|length| length == sent.end - sent.start);
    if !lengths_agree || !sent.contains(&wanted.start) {
        return Err(wrong_range_error());
    }
    // A cache may start or end its answer at the boundary of one of its blocks.
    Ok(Some(Part {
        bytes_to_skip: wanted.start - sent.start,
        range: wanted.start..wanted.end.min(sent.end),
        file_length,
    }))
}

/// Parses `bytes 0-99/1234` into the range, and the length of the file unless that is `*`.
fn parse_content_range(header: &str) -> Option<(Range<u64>, Option<u64>)> {
    let (range, length) = header.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let first: u64 = first.parse().ok()?;
    let last: u64 = last.parse().ok()?;
    let length = match length {
        "*" => None,
        length => Some(length.parse().ok()?),
    };

    let end = last.checked_add(1)?;
    let is_inside_file = first < end && length.is_none_or(|length| end <= length);
    is_inside_file.then_some((first..end, length))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Generates mostly small offsets, so that ranges overlap, and some near `u64::MAX`, where
    /// arithmetic overflows.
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
        fn content_range_header_is_accepted_only_if_its_range_is_inside_the_file(
            first in offset(),
            last in offset(),
            length in offset(),
        ) {
            let expected =
                (first <= last && last < length).then(|| (first..last + 1, Some(length)));
            let header = format!("bytes {first}-{last}/{length}");
            prop_assert_eq!(parse_content_range(&header), expected);
        }

        #[test]
        fn http_range_response_is_accepted_only_if_it_covers_the_requested_offset(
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
            let Ok(part) = file_part_in(&response.into(), &asked, is_compressed) else {
                return Ok(());
            };

            prop_assert_eq!(part.range.start, start);
            prop_assert!((start..=start + count).contains(&part.range.end));
            prop_assert!(part.file_length.is_none_or(|length| part.range.end <= length));
            if !is_compressed {
                prop_assert!(part.bytes_to_skip + (part.range.end - start) <= body_length);
            }
            // The body starts where the header says, or else it is the entire file.
            let body_start = start - part.bytes_to_skip;
            let stated_start = parse_content_range(&header).map(|(range, _)| range.start);
            prop_assert!(stated_start == Some(body_start) || (status, body_start) == (200, 0));
        }
    }

    #[test]
    fn malformed_content_range_header_is_rejected() {
        assert_eq!(parse_content_range("bytes 0-9/20"), Some((0..10, Some(20))));
        assert_eq!(parse_content_range("bytes 5-9/*"), Some((5..10, None)));
        for wrong in [
            "",
            "bytes */20",
            "bytes 9-5/20",
            "bytes 0-20/20",
            "0-9/20",
            "bytes 0-18446744073709551615/*",
        ] {
            assert_eq!(parse_content_range(wrong), None, "{wrong}");
        }
    }
}
