//! Downloads the missing bytes of a blob from one source, on several connections.
//!
//! The missing bytes are divided into ranges, which the connections take from a shared list.
//!
//! Before the download, the source was asked for the blob's size and header, which make up its
//! [`Offer`]. If that request was for the entire blob, its response is still open, and is called
//! the *stream*. The first connection then reads the stream from the start of the blob, while the
//! other connections request ranges backwards from the end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::offer::{HEAD_START, Offer, OpenAnswer};
use super::resume::missing_ranges;
use crate::fetch::part::Part;
use crate::fetch::session::{Session, TransferError};
use crate::remote::SourceError;

/// Downloads the bytes that are missing from `part`, the blob's partially downloaded file. Returns
/// how many of the file's existing bytes were reused.
pub(super) async fn receive(
    session: &Session<'_>,
    offer: &Offer<'_>,
    part: &Part,
) -> Result<u64, TransferError> {
    let missing = missing_ranges(&part.file, offer.size)?;
    let missing_bytes: u64 = missing.iter().map(|(start, end)| end - start).sum();
    let reused_bytes = offer.size - missing_bytes;
    session.progress.advance(reused_bytes);

    let stream = offer.stream.take();
    let transfer = Transfer {
        session,
        offer,
        part,
        unfinished_ranges: Cell::new(missing.len()),
        waiting_ranges: RefCell::new(missing),
        is_streamed: stream.is_some(),
        stream: Cell::new(stream),
        head_start_gate: Semaphore::new(0),
    };
    let source_error = match transfer.receive_in_parallel().await {
        Ok(()) => None,
        Err(TransferError::Source(error)) => Some(error),
        Err(local_error) => return Err(local_error),
    };

    // The error of one connection does not matter if the others have completed the blob.
    if transfer.is_complete() {
        return Ok(reused_bytes);
    }
    if let Some(error) = source_error
        && !lacks_range_support(&error)
    {
        return Err(error.into());
    }

    // The source does not support range requests, so no existing bytes can be reused.
    transfer.receive_from_start().await?;
    Ok(0)
}

fn lacks_range_support(error: &SourceError) -> bool {
    // A server that stores the file compressed may answer 416 (Range Not Satisfiable) even for a
    // range that is inside the blob.
    matches!(error, SourceError::NoRanges(_)) || error.status() == Some(416)
}

/// The state that the connections to one source share.
struct Transfer<'a> {
    session: &'a Session<'a>,
    offer: &'a Offer<'a>,
    part: &'a Part,
    /// The ranges that no connection is receiving, as a map from start offset to end offset.
    waiting_ranges: RefCell<BTreeMap<u64, u64>>,
    /// The number of ranges that are waiting or being received.
    unfinished_ranges: Cell<usize>,
    /// Whether the transfer began with a stream.
    is_streamed: bool,
    /// The open response with the entire blob, until the first connection takes it.
    stream: Cell<Option<OpenAnswer>>,
    /// Holds back all connections but the first, until [`Self::end_head_start`]. It has no permits,
    /// so only closing it ends the waiting.
    head_start_gate: Semaphore,
}

impl Transfer<'_> {
    fn is_complete(&self) -> bool {
        self.unfinished_ranges.get() == 0
    }

    /// Runs all connections. Can fail with one connection's error even if the other connections
    /// have completed the blob.
    async fn receive_in_parallel(&self) -> Result<(), TransferError> {
        let initial_ranges = self.unfinished_ranges.get();
        let head_start = self.head_start();
        let mut connections: FuturesUnordered<_> = (0..self.session.options.parallel.get())
            .map(|number| self.run_connection(number, head_start))
            .collect();

        let mut first_error = None;
        // The loop ends as soon as the blob is complete, without waiting for connections that are
        // pausing before a retry.
        while !self.is_complete()
            && let Some(result) = connections.next().await
        {
            match result {
                Ok(()) => {}
                Err(TransferError::Source(error)) => first_error = first_error.or(Some(error)),
                Err(local_error) => return Err(local_error),
            }
        }
        drop(connections);

        // A source may limit its connections, and reject the excess ones only after all working
        // connections have finished. No connection is then left to take the rejected ranges, so
        // fetch them here, one at a time.
        let has_advanced = self.unfinished_ranges.get() < initial_ranges;
        if has_advanced && !self.is_complete() {
            return self.receive_ranges().await;
        }
        match first_error {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    /// How long the first connection runs alone, unless it completes a range earlier.
    fn head_start(&self) -> Duration {
        let mirror = &self.session.mirrors.mirrors[self.offer.place.source];
        if mirror.is_cold.get() {
            // The source is an aggregator (a Walrus HTTP server) that may still be loading the blob
            // into its cache. Further requests would miss that cache too.
            Duration::MAX
        } else if self.is_streamed {
            HEAD_START
        } else {
            Duration::ZERO
        }
    }

    /// Lets the other connections start.
    fn end_head_start(&self) {
        self.head_start_gate.close();
    }

    /// Runs one connection to the source. The first connection has the `number` 0.
    async fn run_connection(
        &self,
        number: usize,
        head_start: Duration,
    ) -> Result<(), TransferError> {
        if number > 0 {
            let _ = timeout(head_start, self.head_start_gate.acquire()).await;
        } else if let Some(answer) = self.stream.take() {
            self.receive_stream(answer).await?;
            self.end_head_start();
        }

        let result = self.receive_ranges().await;
        self.end_head_start();
        result
    }

    /// Reads consecutive ranges from the stream, until the stream fails or reaches a range that
    /// another connection has taken.
    async fn receive_stream(&self, answer: OpenAnswer) -> Result<(), TransferError> {
        let mut bytes = answer.beginning;
        let mut body = answer.rest;
        let mut position = 0;
        while let Some(end) = self.take_range_at(position) {
            while position < end {
                if bytes.is_empty() {
                    let Ok(Some(next)) = body.next().await else {
                        // A range request will fetch the rest, and report the error if it persists.
                        self.put_back(position, end);
                        return Ok(());
                    };
                    bytes = next;
                }

                let rest_of_range = (end - position) as usize;
                let piece = bytes.split_to(bytes.len().min(rest_of_range));
                self.part.write(&piece, position)?;
                position += piece.len() as u64;
                self.session.progress.advance(piece.len() as u64);
            }
            self.unfinished_ranges.update(|count| count - 1);
        }
        Ok(())
    }

    /// Fetches one range after another, until none is left or the retries are used up.
    async fn receive_ranges(&self) -> Result<(), TransferError> {
        let mirrors = &self.session.mirrors;
        let mut backoff = mirrors.backoff();
        while let Some((start, end)) = self.take_next_range() {
            let position = Cell::new(start);
            let received = self.receive_range(&position, end).await;
            if position.get() > start {
                backoff.reset();
            }

            match received {
                Ok(()) => {
                    self.unfinished_ranges.update(|count| count - 1);
                    self.end_head_start();
                }
                Err(TransferError::Source(error)) => {
                    self.put_back(position.get(), end);
                    let source = self.offer.place.source;
                    mirrors.pause(source, &mut backoff, error).await?;
                }
                Err(local_error) => return Err(local_error),
            }
        }
        Ok(())
    }

    /// Fetches the entire blob from a source that serves no ranges. Each retry starts again.
    async fn receive_from_start(&self) -> Result<(), TransferError> {
        let mirrors = &self.session.mirrors;
        let mut backoff = mirrors.backoff();
        loop {
            self.session.progress.begin(self.offer.size);
            match self.receive_range(&Cell::new(0), self.offer.size).await {
                Err(TransferError::Source(error)) => {
                    let source = self.offer.place.source;
                    mirrors.pause(source, &mut backoff, error).await?;
                }
                result => return result,
            }
        }
    }

    /// Downloads the bytes from `position` to `end`. Advances `position` as they arrive, so that
    /// the caller can resume after an error.
    async fn receive_range(&self, position: &Cell<u64>, end: u64) -> Result<(), TransferError> {
        let on_progress = |bytes| self.session.progress.advance(bytes);
        let Offer { place, size, .. } = self.offer;
        place
            .receive(self.part, position, end, *size, on_progress)
            .await
    }

    /// Takes the waiting range that begins at `start`, and returns its end.
    fn take_range_at(&self, start: u64) -> Option<u64> {
        self.waiting_ranges.borrow_mut().remove(&start)
    }

    /// Takes a waiting range, and returns its start and end. If there is a stream, takes the last
    /// range, which leaves the earlier ranges to the stream.
    fn take_next_range(&self) -> Option<(u64, u64)> {
        let mut waiting = self.waiting_ranges.borrow_mut();
        if self.is_streamed {
            waiting.pop_last()
        } else {
            waiting.pop_first()
        }
    }

    fn put_back(&self, start: u64, end: u64) {
        self.waiting_ranges.borrow_mut().insert(start, end);
    }
}
