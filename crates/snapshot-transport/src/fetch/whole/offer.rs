//! Asks the sources of a download for an [`Offer`]: the size and the header of a snapshot's blob.
//!
//! The sources are not trusted, and this blob can be verified only after its download. So a file
//! that cannot be the snapshot is rejected here, before anything is written to disk.
//!
//! Most sources are asked only for the header's byte range. An aggregator must rebuild the blob
//! from slivers for every request, until it has cached the blob. So if the entire blob is needed,
//! an aggregator gets a single request for all of it. This module reads the header from the
//! response, and the download reads the rest.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use snapshot_file::{ReadError, with_causes};
use snapshot_format::{FormatVersion, Header, VersionedDecoder};
use tokio::time::timeout;

use crate::fetch::interface::newer_version;
use crate::fetch::select::Candidate;
use crate::fetch::session::{HEADER_LENGTH, RemoteBlob, Session, decode_header};
use crate::remote::{ANSWER_TIMEOUT, Body, SourceError, is_aggregator_path, refuse_text};

/// How long a request runs alone before others are sent to speed things up.
pub(super) const HEAD_START: Duration = Duration::from_secs(3);

/// The size in bytes above which a blob is suspect. This is twice the size of Mainnet's snapshot.
const MAX_PLAUSIBLE_SIZE: u64 = 512 << 20;

/// Bytes at the start of a suspect blob that must decode before it is downloaded.
const SAMPLE_SIZE: u64 = 16 << 20;

/// The size and the header of a blob according to one source. They are not verified yet.
pub(super) struct Offer<'a> {
    pub(super) place: RemoteBlob<'a>,
    pub(super) size: u64,
    /// The header, or an error if its format version is too new for this release. Only the blob ID
    /// can show whether the snapshot really has that version, or the source sent wrong bytes.
    pub(super) header: Result<(Header, FormatVersion), ReadError>,
    /// The open answer, if the entire blob was requested. The download takes it and reads the rest.
    pub(super) stream: Cell<Option<OpenAnswer>>,
}

/// An answer whose first bytes were read.
pub(super) struct OpenAnswer {
    pub(super) beginning: Bytes,
    pub(super) rest: Body,
}

impl Session<'_> {
    /// Asks the sources in `queue` in turn, and returns the first offer, or `None` if all fail.
    /// `verified_size` is the blob's size, if its metadata or a certificate proves it.
    ///
    /// If a source does not answer within [`HEAD_START`], the next source is asked too. The first
    /// request continues, because its source may just be filling its cache.
    pub(super) async fn next_offer<'a>(
        &'a self,
        candidate: &Candidate,
        queue: &mut VecDeque<usize>,
        verified_size: Option<u64>,
        needs_entire_blob: bool,
    ) -> Option<Offer<'a>> {
        let ask = async |source| {
            let offer = self.ask_for_offer(candidate, source, verified_size, needs_entire_blob);
            (source, offer.await)
        };

        let mut answers = FuturesUnordered::new();
        // The sources that were asked and have not answered. They return to the queue.
        let mut silent = Vec::new();
        loop {
            if let Some(source) = queue.pop_front() {
                answers.push(ask(source));
                silent.push(source);
            }
            let Ok(answer) = timeout(HEAD_START, answers.next()).await else {
                // No source has answered in time, so the next one is asked too.
                continue;
            };
            // There is no answer left once every source has failed.
            let (source, offer) = answer?;

            silent.retain(|other| *other != source);
            match offer {
                Ok(offer) => {
                    queue.extend(silent);
                    return Some(offer);
                }
                Err(error) => self.mirrors.give_up_on(source, error),
            }
        }
    }

    async fn ask_for_offer<'a>(
        &'a self,
        candidate: &Candidate,
        source: usize,
        verified_size: Option<u64>,
        needs_entire_blob: bool,
    ) -> Result<Offer<'a>, SourceError> {
        let place = self.remote_blob(candidate, source)?;
        let is_aggregator = is_aggregator_path(&place.name);
        // Whether to request the entire blob. If that request does not work, `request_header`
        // clears the flag, so that retries ask only for a range.
        let as_stream = Cell::new(needs_entire_blob && is_aggregator);

        let ask = async || {
            let answer = request_header(&place, &as_stream).await?;
            // Reject plain text, such as a web filter's message.
            refuse_text(&place.name, &answer.beginning)?;
            let header = decode_header(&answer.beginning);
            if let Err(error) = &header
                && newer_version(error).is_none()
            {
                return Err(not_a_snapshot(error));
            }

            let size = determine_size(candidate, &place, &answer.rest, verified_size).await?;
            let stream = as_stream.get().then_some(answer);
            Ok((size, header, stream))
        };

        let (size, header, stream) = self.mirrors.with_retries(source, ask).await?;
        Ok(Offer {
            place,
            size,
            header,
            stream: Cell::new(stream),
        })
    }
}

/// Reads the beginning of a blob. With `as_stream`, the request is for the entire blob. If that
/// does not work, clears `as_stream` and requests a range.
async fn request_header(
    place: &RemoteBlob<'_>,
    as_stream: &Cell<bool>,
) -> Result<OpenAnswer, SourceError> {
    if as_stream.get() {
        match read_beginning(place, None).await {
            Ok(answer) if answer.rest.part.file_length.is_some() => return Ok(answer),
            Err(error) if fails_ranges_too(&error) => return Err(error),
            // The request failed, or the answer does not state the blob's length.
            _ => as_stream.set(false),
        }
    }
    read_beginning(place, Some(0..HEADER_LENGTH)).await
}

/// Whether `error`, from a request for the entire blob, would also occur for a range request.
const fn fails_ranges_too(error: &SourceError) -> bool {
    let is_unavailable = matches!(
        error,
        SourceError::Absent(_) | SourceError::Silent(_) | SourceError::Unreachable(_)
    );
    let is_overloaded = matches!(error.status(), Some(429 | 503));
    is_unavailable || is_overloaded
}

/// Requests a blob or a `range` at its start, and reads the bytes that contain the header.
async fn read_beginning(
    place: &RemoteBlob<'_>,
    range: Option<Range<u64>>,
) -> Result<OpenAnswer, SourceError> {
    let mut body = place.get(range).await?;
    let read = async {
        let mut beginning = Vec::new();
        while (beginning.len() as u64) < HEADER_LENGTH {
            match body.next().await {
                Ok(Some(bytes)) => beginning.extend_from_slice(&bytes),
                Ok(None) => break,
                // If the answer does not state the file's size, a file that is shorter than the
                // requested range looks like a truncated answer.
                Err(SourceError::Cut { .. }) if body.part.file_length.is_none() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(OpenAnswer {
            beginning: beginning.into(),
            rest: body,
        })
    };
    timeout(ANSWER_TIMEOUT, read)
        .await
        .unwrap_or(Err(SourceError::Slow))
}

/// The size of the file of which `body` is a part. Fails if that file is too long to be the blob.
async fn determine_size(
    candidate: &Candidate,
    place: &RemoteBlob<'_>,
    body: &Body,
    verified_size: Option<u64>,
) -> Result<u64, SourceError> {
    let max_size = candidate.shards.max_length();
    let stated_size = body.part.file_length;
    let Some(size) = stated_size else {
        if let Some(verified_size) = verified_size {
            return Ok(verified_size);
        }
        // The only way to learn the size is to read the entire blob, although the source must then
        // send it a second time for the download.
        return decode_and_count(place, None, max_size).await;
    };

    if size > max_size {
        return Err(body.unexpected(format!(
            "a file of {size} bytes, but the largest possible blob has {max_size}"
        )));
    }
    if let Some(verified_size) = verified_size {
        if size > verified_size {
            return Err(SourceError::Wrong(format!(
                "it sent a file of {size} bytes, but the blob has {verified_size}"
            )));
        }
        return Ok(size);
    }

    // `candidate.size` comes from a store's unverified list of snapshots. So a longer file is
    // rejected only if its start does not decode.
    let expected_size = candidate
        .size
        .unwrap_or(MAX_PLAUSIBLE_SIZE)
        .min(MAX_PLAUSIBLE_SIZE);
    if size > expected_size {
        decode_and_count(place, Some(0..size.min(SAMPLE_SIZE)), max_size).await?;
    }
    Ok(size)
}

/// Counts the bytes of a blob or of a `range` at its start, and fails at the first byte that is not
/// part of a snapshot.
async fn decode_and_count(
    place: &RemoteBlob<'_>,
    range: Option<Range<u64>>,
    max_size: u64,
) -> Result<u64, SourceError> {
    let mut body = place.get(range).await?;
    let mut decoder = VersionedDecoder::new();
    let mut length = 0;
    while let Some(bytes) = body.next().await? {
        length += bytes.len() as u64;

        if let Err(error) = decoder.push(&bytes, |_| {}).map_err(ReadError::from) {
            // A newer format cannot be decoded, so accept it as long as its length is plausible.
            let may_be_snapshot = newer_version(&error).is_some() && length <= MAX_PLAUSIBLE_SIZE;
            if !may_be_snapshot {
                return Err(not_a_snapshot(&error));
            }
        }
        if length > max_size {
            return Err(body.unexpected(format!(
                "more than {max_size} bytes, the size of the largest possible blob"
            )));
        }
    }
    Ok(length)
}

fn not_a_snapshot(error: &ReadError) -> SourceError {
    let cause = with_causes(error);
    SourceError::Wrong(format!("it did not send a snapshot: {cause}"))
}
