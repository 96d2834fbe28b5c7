//! Fetches a blob from one source at a time if its rows cannot be verified individually. The blob ID is verified at the
//! end.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use snapshot_file::with_causes;
use snapshot_format::{FormatVersion, Header};
use tokio::time::{sleep, timeout};

use super::interface::FetchError;
use super::mirrors::ANSWER_TIMEOUT;
use super::part::Part;
use super::prefix::Prefix;
use super::select::Candidate;
use super::session::{Arrived, HEADER_LENGTH, Place, Session, header_in, refuse_if_damaged};
use crate::remote::{SourceError, refuse_text};

/// The size of a range request in bytes. An aggregator rebuilds each range before it answers, so few requests are best.
const PIECE: u64 = 16 << 20;

/// Over how long the speed of a source is measured.
const WINDOW: Duration = Duration::from_secs(30);

/// Length and header that a source gives for a blob. Nothing proves them yet.
struct Offer<'a> {
    source: usize,
    place: Place<'a>,
    size: u64,
    header: (Header, FormatVersion),
}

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
        while let Some(source) = turns.pop_front() {
            let offer = match self.wait(self.ask_for_offer(candidate, source, known))? {
                Ok(offer) => offer,
                Err(error) => {
                    self.mirrors.lose(source, error);
                    continue;
                }
            };
            // Another source may have another header, or another length.
            if let Err(error) = candidate.check(&offer.header, self.options) {
                refusal = Some(error);
                continue;
            }
            let size = offer.size;
            if part.is_for_beginning() {
                return Ok(Arrived {
                    found: candidate.found(size, offer.header, false),
                    prefix: Prefix::new(part.file.try_clone()?, size),
                    resumed: 0,
                    sources: Vec::new(),
                });
            }
            if let Err(error) = part.prepare(size, self.options) {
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

    /// Asks a source for the length of a blob and its beginning.
    async fn ask_for_offer<'a>(
        &'a self,
        candidate: &Candidate,
        source: usize,
        known: Option<u64>,
    ) -> Result<Offer<'a>, SourceError> {
        let place = self.place(candidate, source)?;
        let most = candidate.shards.max_length();
        let ask = async || {
            let head = timeout(ANSWER_TIMEOUT, head(&place, most)).await;
            let (size, beginning) = head.unwrap_or(Err(SourceError::Slow))?;
            let size = match size.or(known) {
                Some(size) => size,
                None => measure(&place, most).await?,
            };
            refuse_text(&place.name, &beginning)?;
            let header = header_in(&beginning).map_err(|error| {
                SourceError::Wrong(format!(
                    "it did not send a snapshot: {}",
                    with_causes(&error)
                ))
            })?;
            Ok((size, header))
        };
        let (size, header) = self.mirrors.with_retries(source, ask).await?;
        Ok(Offer {
            source,
            place,
            size,
            header,
        })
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
        let size = offer.size;
        let missing = missing_ranges(part, size)?;
        let resumed = size - missing.iter().map(|it| it.end - it.start).sum::<u64>();
        self.progress.advance(resumed);
        let ranges = Ranges {
            unfinished: Cell::new(missing.len()),
            waiting: RefCell::new(missing),
        };
        let (total, mut ended) = (ranges.unfinished.get(), Ok(()));
        let mut connections: FuturesUnordered<_> = (0..self.options.parallel.get())
            .map(|_| self.receive_ranges(offer, part, &ranges))
            .collect();
        // Once the blob is complete, connections that pause before a retry are dropped.
        while ranges.unfinished.get() > 0
            && let Some(connection) = connections.next().await
        {
            ended = ended.and(connection?);
        }
        drop(connections);
        // A source may serve fewer connections than were opened, and reject the others after the last good one has ended.
        if (1..total).contains(&ranges.unfinished.get()) {
            ended = self.receive_ranges(offer, part, &ranges).await?;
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
            let Err(error) = offer
                .place
                .receive(part, &position, size, size, count)
                .await?
            else {
                return Ok(Ok(0));
            };
            if let Err(error) = self.mirrors.pause(offer.source, &mut backoff, error).await {
                return Ok(Err(error));
            }
        }
    }

    /// Fetches `ranges` on one of several connections, until none is left or the retries are used up.
    async fn receive_ranges(
        &self,
        offer: &Offer<'_>,
        part: &Part,
        ranges: &Ranges,
    ) -> Result<Result<(), SourceError>, FetchError> {
        let mut backoff = self.mirrors.backoff();
        let next = || ranges.waiting.borrow_mut().pop_front();
        while let Some(Range { start, end }) = next() {
            let (position, count) = (Cell::new(start), |bytes| self.progress.advance(bytes));
            let received = offer
                .place
                .receive(part, &position, end, offer.size, count)
                .await?;
            if position.get() > start {
                backoff.reset();
            }
            if let Err(error) = received {
                ranges.waiting.borrow_mut().push_front(position.get()..end);
                if let Err(error) = self.mirrors.pause(offer.source, &mut backoff, error).await {
                    return Ok(Err(error));
                }
            } else {
                ranges.unfinished.set(ranges.unfinished.get() - 1);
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
    waiting: RefCell<VecDeque<Range<u64>>>,
    /// The number of ranges that are waiting or being received.
    unfinished: Cell<usize>,
}

/// The ranges of a blob of `size` bytes that an earlier run or another source has not written to `part`.
///
/// Each piece is written from its start, so an incomplete piece ends in a hole or at the end of the file. A wrong guess
/// only costs time, because the blob ID is verified afterwards.
fn missing_ranges(part: &Part, size: u64) -> io::Result<VecDeque<Range<u64>>> {
    const HOLE: [u8; 64] = [0; 64];

    let length = part.file.metadata()?.len();
    let mut missing = VecDeque::new();
    for start in (0..size).step_by(PIECE as usize) {
        let end = size.min(start + PIECE);
        if length < end {
            missing.push_back(start.max(length)..end);
        } else if end < length {
            let mut last = HOLE;
            part.file
                .read_exact_at(&mut last, end.saturating_sub(HOLE.len() as u64))?;
            if last == HOLE {
                missing.push_back(end_of_data(&part.file, start..end)?..end);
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

/// Fetches the length of a blob, if the source says it, and its first bytes.
async fn head(place: &Place<'_>, most: u64) -> Result<(Option<u64>, Vec<u8>), SourceError> {
    let mut body = place.get(Some(0..HEADER_LENGTH)).await?;
    if let Some(size) = body.part.length.filter(|size| *size > most) {
        return Err(body.unexpected(format!(
            "a file of {size} bytes, but the largest possible blob has {most}"
        )));
    }
    let mut beginning = Vec::new();
    loop {
        match body.next().await {
            Ok(Some(bytes)) => beginning.extend_from_slice(&bytes),
            Ok(None) => break,
            // If the length is not known, a file that is shorter than [`HEADER_LENGTH`] ends like this.
            Err(SourceError::Cut { .. }) if body.part.length.is_none() => break,
            Err(error) => return Err(error),
        }
    }
    Ok((body.part.length, beginning))
}

/// Counts the bytes of a blob whose length the source does not say. It is sent twice then, which is better than never.
async fn measure(place: &Place<'_>, most: u64) -> Result<u64, SourceError> {
    let mut body = place.get(None).await?;
    let mut length = 0;
    while let Some(bytes) = body.next().await? {
        length += bytes.len() as u64;
        if length > most {
            return Err(body.unexpected(format!(
                "more than {most} bytes, the size of the largest possible blob"
            )));
        }
    }
    Ok(length)
}
