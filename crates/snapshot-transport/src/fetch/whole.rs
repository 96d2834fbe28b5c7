//! Fetches a blob from one source at a time if its rows cannot be verified individually. The blob ID is verified at the
//! end.

mod offer;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use self::offer::{HEAD_START, Offer};
use super::interface::FetchError;
use super::part::Part;
use super::prefix::Prefix;
use super::select::Candidate;
use super::session::{Arrived, Session, refuse_if_damaged};
use crate::remote::{Body, SourceError};

/// The size of a range request in bytes. An aggregator rebuilds each range before it answers, so few requests are best.
const PIECE: u64 = 16 << 20;

/// Over how long the speed of a source is measured.
const WINDOW: Duration = Duration::from_secs(30);

impl Session<'_> {
    /// Fetches a blob. Its length is `known` if there is metadata.
    pub(super) fn arrive_as_whole(
        &self,
        candidate: &Candidate,
        known: Option<u64>,
        part: &Part,
    ) -> Result<Arrived, FetchError> {
        let (mut refusal, mut no_room) = (None, None);
        // A slow source gets another turn after the others, with a lower limit on its speed.
        let mut turns: VecDeque<usize> = (0..self.mirrors.len()).collect();
        let mut min_speed = self.options.min_speed;
        let known = known.or(candidate.signed_size());
        loop {
            let needs_all = !part.is_for_beginning() && part.file.metadata()?.len() == 0;
            let offer = self.next_offer(candidate, &mut turns, known, needs_all);
            let Some(offer) = self.wait(offer)? else {
                break;
            };
            let (source, size) = (offer.place.source, offer.size);
            // Another source may have another header, or another length.
            if let Ok(header) = &offer.header
                && let Err(error) = candidate.check(header, self.options)
            {
                refusal = Some(error);
                continue;
            }
            if part.is_for_beginning() {
                let unsound = |error| refusal = Some(FetchError::unsound(candidate.blob_id, error));
                let Ok(header) = offer.header.map_err(unsound) else {
                    continue;
                };
                return Ok(Arrived {
                    found: candidate.found(size, header, false),
                    prefix: Prefix::new(part.file.try_clone()?, size),
                    resumed: 0,
                    sources: Vec::new(),
                });
            }
            // The blob ID takes half the size for scratch files, and unverified bytes must never fill the disk.
            if let Err(error) = part.prepare(size, size.max((self.options.extra_space)(size))) {
                no_room = Some(error.into());
                continue;
            }
            let least = if turns.is_empty() { 0 } else { min_speed };
            match self.receive_proven(candidate, &offer, part, least)? {
                Ok((prefix, resumed)) => {
                    // The offer's header is unverified, and may differ from the header of the blob.
                    return Ok(Arrived {
                        found: self.announce(candidate, &prefix, size, false)?,
                        prefix,
                        resumed,
                        sources: vec![(self.mirrors.name(source).to_owned(), size - resumed)],
                    });
                }
                Err(SourceError::Slow) => {
                    turns.push_back(source);
                    min_speed /= 2;
                }
                Err(error) => self.mirrors.lose(source, error),
            }
        }
        Err(no_room.or(refusal).unwrap_or_else(|| {
            let sources = self.mirrors.failures();
            let blob_id = candidate.blob_id;
            refuse_if_damaged(candidate, FetchError::Sources { blob_id, sources })
        }))
    }

    /// Fetches the rest of a blob from one source, and compares the ID of the whole file. Returns its bytes, and how many
    /// of them other sources or an earlier run had sent. The outer error is one of this machine.
    fn receive_proven(
        &self,
        candidate: &Candidate,
        offer: &Offer<'_>,
        part: &Part,
        min_speed: u64,
    ) -> Result<Result<(Prefix, u64), SourceError>, FetchError> {
        loop {
            self.enter("fetching", offer.size);
            let received = async {
                let received = self.receive(offer, part);
                match select(pin!(received), pin!(self.too_slow(min_speed))).await {
                    Either::Left((received, _)) => received,
                    Either::Right(_) => Ok(Err(SourceError::Slow)),
                }
            };
            let resumed = match self.wait(received)?? {
                Ok(resumed) => resumed,
                Err(error) => return Ok(Err(error)),
            };
            let got = match self.prove(candidate, &part.file, candidate.shards, &part.path)? {
                Ok(prefix) => return Ok(Ok((prefix, resumed))),
                Err(got) => got,
            };
            part.file.set_len(0)?;
            // If this source did not send all of it, the wrong bytes may be from others: it sends the whole blob once more.
            if resumed == 0 {
                let shards = candidate.shards;
                return Ok(Err(SourceError::OtherBlob { got, shards }));
            }
        }
    }

    /// Fetches the missing parts of a blob, and returns the number of bytes that were not fetched again. The outer error
    /// is a local one.
    async fn receive(
        &self,
        offer: &Offer<'_>,
        part: &Part,
    ) -> Result<Result<u64, SourceError>, FetchError> {
        let (place, source, size) = (&offer.place, offer.place.source, offer.size);
        let missing = missing_ranges(part, size)?;
        let resumed = size - missing.iter().map(|(start, end)| end - start).sum::<u64>();
        self.progress.advance(resumed);
        let stream = offer.stream.take();
        let ranges = &Ranges {
            unfinished: Cell::new(missing.len()),
            waiting: RefCell::new(missing),
            is_streamed: stream.is_some(),
            gate: Semaphore::new(0),
        };
        let head_start = match self.mirrors.mirrors[source].is_cold.get() {
            true => Duration::MAX,
            false if ranges.is_streamed => HEAD_START,
            false => Duration::ZERO,
        };
        let stream = Cell::new(stream);
        let connection = async |number| {
            if number > 0 {
                let _ = timeout(head_start, ranges.gate.acquire()).await;
            } else if let Some(stream) = stream.take() {
                self.receive_stream(stream, part, ranges).await?;
                ranges.gate.close();
            }
            let ended = self.receive_ranges(offer, part, ranges).await;
            ranges.gate.close();
            ended
        };
        let (total, mut ended) = (ranges.unfinished.get(), Ok(()));
        let mut connections: FuturesUnordered<_> =
            (0..self.options.parallel.get()).map(connection).collect();
        // Once the blob is complete, connections that pause before a retry are dropped.
        while ranges.unfinished.get() > 0
            && let Some(connection) = connections.next().await
        {
            ended = ended.and(connection?);
        }
        drop(connections);
        // A source may serve fewer connections than were opened, and reject the others after the last good one has ended.
        if (1..total).contains(&ranges.unfinished.get()) {
            ended = self.receive_ranges(offer, part, ranges).await?;
        }
        match ended {
            _ if ranges.unfinished.get() == 0 => return Ok(Ok(resumed)),
            // A server that keeps the file compressed may answer 416 for a range that is inside the blob.
            Ok(()) | Err(SourceError::NoRanges(_) | SourceError::Status { status: 416, .. }) => {}
            Err(error) => return Ok(Err(error)),
        }
        let mut backoff = self.mirrors.backoff();
        loop {
            self.progress.begin(size);
            let (position, count) = (Cell::new(0), |bytes| self.progress.advance(bytes));
            let Err(error) = place.receive(part, &position, size, size, count).await? else {
                return Ok(Ok(0));
            };
            if let Err(error) = self.mirrors.pause(source, &mut backoff, error).await {
                return Ok(Err(error));
            }
        }
    }

    /// Takes `ranges` from an answer with the entire blob, until it fails or meets the ranges of other connections.
    async fn receive_stream(
        &self,
        (mut bytes, mut body): (Bytes, Body),
        part: &Part,
        ranges: &Ranges,
    ) -> Result<(), FetchError> {
        let mut position = 0;
        let take = |start| ranges.waiting.borrow_mut().remove(&start);
        while let Some(end) = take(position) {
            while position < end {
                if bytes.is_empty() {
                    let Ok(Some(next)) = body.next().await else {
                        ranges.waiting.borrow_mut().insert(position, end);
                        return Ok(());
                    };
                    bytes = next;
                }
                let piece = bytes.split_to(bytes.len().min((end - position) as usize));
                part.write(&piece, position)?;
                position += piece.len() as u64;
                self.progress.advance(piece.len() as u64);
            }
            ranges.unfinished.update(|unfinished| unfinished - 1);
        }
        Ok(())
    }

    /// Fetches `ranges` on one of several connections, until none is left or the retries are used up.
    async fn receive_ranges(
        &self,
        offer: &Offer<'_>,
        part: &Part,
        ranges: &Ranges,
    ) -> Result<Result<(), SourceError>, FetchError> {
        let (place, size, mirrors) = (&offer.place, offer.size, &self.mirrors);
        let mut backoff = mirrors.backoff();
        let next = || match ranges.is_streamed {
            true => ranges.waiting.borrow_mut().pop_last(),
            false => ranges.waiting.borrow_mut().pop_first(),
        };
        while let Some((start, end)) = next() {
            let (position, count) = (Cell::new(start), |bytes| self.progress.advance(bytes));
            let received = place.receive(part, &position, end, size, count).await?;
            if position.get() > start {
                backoff.reset();
            }
            if let Err(error) = received {
                ranges.waiting.borrow_mut().insert(position.get(), end);
                if let Err(error) = mirrors.pause(place.source, &mut backoff, error).await {
                    return Ok(Err(error));
                }
            } else {
                ranges.unfinished.update(|unfinished| unfinished - 1);
                ranges.gate.close();
            }
        }
        Ok(Ok(()))
    }

    /// Ends once less than `min_speed` bytes per second arrive.
    async fn too_slow(&self, min_speed: u64) {
        loop {
            let before = self.progress.done();
            sleep(WINDOW).await;
            let arrived = self.progress.done().saturating_sub(before);
            if arrived < min_speed.saturating_mul(WINDOW.as_secs()) {
                return;
            }
        }
    }
}

/// The missing ranges of a blob, which the connections to one source share.
struct Ranges {
    /// The end of each range that no connection is receiving, by its start.
    waiting: RefCell<BTreeMap<u64, u64>>,
    /// The number of ranges that are waiting or being received.
    unfinished: Cell<usize>,
    /// Whether the first connection receives the entire blob. The others then work backwards from its end.
    is_streamed: bool,
    /// Ends the head start of the first connection when it is closed, after that connection's first answer.
    gate: Semaphore,
}

/// The ranges of a blob of `size` bytes that an earlier run or another source has not written to `part`.
///
/// Each piece is written from its start, so an incomplete piece ends in a hole or at the end of the file. A wrong guess
/// only costs time, because the blob ID is verified afterwards.
fn missing_ranges(part: &Part, size: u64) -> io::Result<BTreeMap<u64, u64>> {
    const HOLE: [u8; 64] = [0; 64];

    let length = part.file.metadata()?.len();
    let mut missing = BTreeMap::new();
    for start in (0..size).step_by(PIECE as usize) {
        let end = size.min(start + PIECE);
        if length < end {
            missing.insert(start.max(length), end);
        } else if end < length {
            let mut last = HOLE;
            part.file
                .read_exact_at(&mut last, end.saturating_sub(HOLE.len() as u64))?;
            if last == HOLE {
                missing.insert(end_of_data(&part.file, start..end)?, end);
            }
        }
    }
    Ok(missing)
}

/// The offset after the last byte in `range` that is not zero, or the start of `range`.
fn end_of_data(file: &File, mut range: Range<u64>) -> io::Result<u64> {
    let mut buffer = vec![0; 64 << 10];
    while !range.is_empty() {
        let length = (range.end - range.start).min(buffer.len() as u64);
        let block = &mut buffer[..length as usize];
        range.end -= length;
        file.read_exact_at(block, range.end)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(range.end + last as u64 + 1);
        }
    }
    Ok(range.start)
}
