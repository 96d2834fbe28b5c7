//! Fetches a blob by its rows, from all mirrors at once. Only pieces whose rows were verified count
//! as arrived.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Scope};
use std::time::Duration;

use futures_util::future::{Either, select, try_join, try_join_all};
use snapshot_file::publish::PublishError;
use snapshot_trust::{BlobMetadata, RowError, RowVerifier};
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::sleep;

use super::interface::{Event, FetchError, Refusal};
use super::part::{Part, failed};
use super::prefix::{Checksums, Prefix};
use super::select::Candidate;
use super::session::{Arrived, HEADER_LENGTH, Place, Session, TransferError, refuse_if_damaged};
use crate::remote::SourceError;

/// Bytes that a request asks for at least. With a request for each row, connections would mostly
/// wait.
const PIECE: u64 = 1 << 20;

/// Over how long the speed of a source is measured.
const SPEED_WINDOW: Duration = Duration::from_secs(3);

/// How long a connection without work waits before it looks again.
const TICK: Duration = Duration::from_millis(50);

/// Memory for all threads that verify rows, in bytes. The rest of a fetch takes some 10 MiB.
const MEMORY: u64 = 48 << 20;

/// Memory of such a thread beside the row, in bytes.
const BESIDE_ROW: u64 = 5 << 20;

/// Whether rows in the unfinished file match the blob's metadata.
enum Verdict {
    Right(Checksums),
    Wrong(RowError),
}

/// How a connection's attempt to receive a piece ended.
enum Attempt {
    Complete,
    /// A faster source takes over, or this one was given up.
    Abandoned,
    Failed(SourceError),
}

/// Consecutive rows of a blob.
struct Piece {
    rows: Range<usize>,
    bytes: Range<u64>,
    /// The source that has sent its beginning. Others start anew, so that wrong bytes can be traced
    /// to one source.
    sender: Option<usize>,
    /// The first byte that `sender` has not sent.
    position: Cell<u64>,
}

/// What a download knows of a source.
#[derive(Default)]
struct Source {
    /// Connections that were not given up: a source may serve fewer than are opened.
    connections: Cell<usize>,
    is_slow: Cell<bool>,
    received: Cell<u64>,
    /// Received bytes that are verified.
    verified: Cell<u64>,
}

/// A blob that is being fetched.
struct Download<'scope, 'env> {
    session: &'scope Session<'scope>,
    candidate: &'scope Candidate,
    scope: &'scope Scope<'scope, 'env>,
    metadata: &'env BlobMetadata,
    verifiers: &'env Verifiers<'env>,
    part: &'env Part,
    prefix: Prefix,
    /// Limits the threads that verify rows.
    threads: Semaphore,
    sources: Vec<Source>,
    /// Pieces that nobody is sending, by their first byte.
    waiting: RefCell<BTreeMap<u64, Piece>>,
    /// The first byte of each piece that is not verified.
    missing: RefCell<BTreeSet<u64>>,
    /// Notified when a piece was verified.
    has_grown: Notify,
    /// Verified bytes that an earlier run had fetched.
    resumed: Cell<u64>,
}

impl Session<'_> {
    pub(super) fn arrive_by_rows(
        &self,
        candidate: &Candidate,
        metadata: &BlobMetadata,
        part: &Part,
    ) -> Result<Arrived, FetchError> {
        let size = metadata.length();
        part.prepare(size, (self.options.extra_space)(size))?;
        self.enter("fetching", size);
        let verifiers = &Verifiers {
            metadata,
            idle: Mutex::default(),
        };
        thread::scope(|scope| {
            let rows = RowVerifier::new(metadata);
            let threads = Semaphore::new(threads(&rows));
            // The first piece has the header, and is fetched alone.
            let mut first = pieces(&rows);
            let others = first.split_off(first.len().min(1));
            verifiers.idle().push((rows, Vec::new()));

            let starts = first.iter().chain(&others).map(|piece| piece.bytes.start);
            let source = || Source {
                connections: Cell::new(self.options.parallel.get()),
                ..Source::default()
            };
            let download = Download {
                session: self,
                candidate,
                scope,
                metadata,
                verifiers,
                part,
                prefix: Prefix::new(part.file.try_clone()?, size),
                threads,
                sources: (0..self.mirrors.len()).map(|_| source()).collect(),
                waiting: RefCell::default(),
                missing: RefCell::new(starts.collect()),
                has_grown: Notify::new(),
                resumed: Cell::new(0),
            };

            // As long as the first piece is missing, a certified snapshot can still give way to an
            // older one.
            let arrived = self.wait(download.run(first))?;
            arrived.map_err(|error| match error {
                FetchError::Sources { sources, .. } if candidate.is_certified() => {
                    FetchError::Unfit(Refusal::Sources(sources))
                }
                error => error,
            })?;
            let found = self.describe(candidate, &download.prefix, size, true)?;

            if !part.is_for_beginning() {
                (self.on_event)(Event::Found {
                    found: &found,
                    prefix: &download.prefix,
                });
                let arrived = self.wait(download.run(others))?;
                arrived.map_err(|error| refuse_if_damaged(candidate, error))?;
            }
            Ok(Arrived {
                found,
                resumed: download.resumed.get(),
                sources: download.senders().collect(),
                prefix: download.prefix,
            })
        })
    }
}

/// Cuts a blob into pieces. The first one is as short as it can be for the header to be in it.
fn pieces(rows: &RowVerifier) -> Vec<Piece> {
    let mut pieces: Vec<Piece> = Vec::new();
    for row in 0..rows.rows() {
        let bytes = rows.range(row).unwrap_or_default();
        let is_first = pieces.len() == 1;
        let enough = if is_first { HEADER_LENGTH } else { PIECE };
        match pieces.last_mut() {
            Some(piece) if piece.bytes.end - piece.bytes.start < enough => {
                piece.rows.end = row + 1;
                piece.bytes.end = bytes.end;
            }
            _ => pieces.push(Piece {
                rows: row..row + 1,
                bytes,
                sender: None,
                position: Cell::default(),
            }),
        }
    }
    pieces
}

/// How many threads may verify rows at a time: as many as there are processors, or as memory
/// allows.
fn threads(rows: &RowVerifier) -> usize {
    let row = rows.range(0).unwrap_or_default();
    let most = MEMORY / (row.end + BESIDE_ROW);
    let processors = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    processors.min(most as usize).max(1)
}

impl Download<'_, '_> {
    /// Fetches and verifies `pieces`. Those that an earlier run fetched are only verified.
    async fn run(&self, pieces: Vec<Piece>) -> Result<(), FetchError> {
        let end = pieces.last().map_or(0, |piece| piece.bytes.end);
        let is_leftover = |piece: &Piece| piece.bytes.end <= self.part.leftover;
        let (leftover, wanted): (Vec<_>, Vec<_>) = pieces.into_iter().partition(is_leftover);
        let wanted = wanted.into_iter().map(|piece| (piece.bytes.start, piece));
        self.waiting.borrow_mut().extend(wanted);

        let leftover = leftover.into_iter().map(|piece| self.verify(piece));
        let connections = self.sources.iter().enumerate().flat_map(|(index, source)| {
            (0..source.connections.get()).map(move |_| self.connection(index, source))
        });
        let work = try_join(try_join_all(leftover), try_join_all(connections));

        // The connections wait for further pieces, so `work` ends only if all sources are lost.
        let arrived = async {
            while self.verified() < end {
                self.has_grown.notified().await;
            }
        };
        match select(pin!(arrived), pin!(work)).await {
            Either::Left(_) => Ok(()),
            Either::Right((ended, _)) => {
                ended?;
                Err(FetchError::Sources {
                    blob_id: self.candidate.blob_id,
                    sources: self.session.mirrors.failures(),
                })
            }
        }
    }

    /// Bytes that are verified, up to the first gap.
    fn verified(&self) -> u64 {
        let missing = self.missing.borrow().first().copied();
        missing.unwrap_or_else(|| self.metadata.length())
    }

    /// Verifies a piece in the unfinished file, which its sender sent or an earlier run left. A
    /// wrong piece is fetched again, and no more from that sender.
    async fn verify(&self, piece: Piece) -> Result<(), FetchError> {
        let start = piece.bytes.start;
        let sender = piece.sender;
        match self.judge(piece.rows.clone()).await? {
            Verdict::Right(checksums) => self.prefix.grow(checksums),
            Verdict::Wrong(error) => {
                self.put_back(piece);
                if let Some(sender) = sender {
                    let error = SourceError::Wrong(format!("it sent wrong bytes: {error}"));
                    self.session.mirrors.lose(sender, error);
                }
                return Ok(());
            }
        }

        let length = piece.bytes.end - start;
        let counter = match sender {
            Some(sender) => &self.sources[sender].verified,
            None => &self.resumed,
        };
        counter.update(|bytes| bytes + length);
        self.missing.borrow_mut().remove(&start);
        self.has_grown.notify_one();

        let progress = self.session.progress;
        progress.advance(length);
        let mut senders = self.senders();
        progress.say(match (senders.next(), senders.count()) {
            (None, _) => String::new(),
            (Some((only, _)), 0) => format!("from {only}"),
            (Some(_), others) => format!("from {} sources", others + 1),
        });
        Ok(())
    }

    /// Verifies rows in the file on another thread.
    async fn judge(&self, rows: Range<usize>) -> Result<Verdict, FetchError> {
        let _permit = self.threads.acquire().await.map_err(io::Error::other)?;
        let verifiers = self.verifiers;
        let part = self.part;
        let work = move || verifiers.verify(part, rows);
        let on_thread = work.clone();
        let (sender, verdict) = oneshot::channel();
        let thread = thread::Builder::new().name("verify".to_owned());
        // Sending fails if the download has ended meanwhile.
        let verdict = match thread.spawn_scoped(self.scope, move || _ = sender.send(on_thread())) {
            Ok(_) => verdict.await.map_err(io::Error::other)?,
            // The system grants no more threads, so this one does the work.
            Err(_) => work(),
        };
        Ok(verdict?)
    }

    /// The sources, and how many verified bytes each one sent.
    fn senders(&self) -> impl Iterator<Item = (String, u64)> {
        let sent = self.sources.iter().map(|source| source.verified.get());
        let sent = sent.enumerate().filter(|(_, bytes)| *bytes > 0);
        sent.map(|(index, bytes)| (self.session.mirrors.name(index).to_owned(), bytes))
    }

    /// One of several connections to a source: fetches one piece after another, until the source is
    /// given up.
    async fn connection(&self, index: usize, source: &Source) -> Result<(), FetchError> {
        let mirrors = &self.session.mirrors;
        let Ok(place) = self.session.place(self.candidate, index) else {
            source.connections.set(0);
            return Ok(());
        };

        let mut backoff = mirrors.backoff();
        while mirrors.get(index).is_some() {
            let Some(piece) = self.take_piece(index) else {
                sleep(TICK).await;
                continue;
            };
            let position_before = piece.position.get();
            let error = match self.receive(&place, &piece).await? {
                Attempt::Complete => {
                    backoff.reset();
                    self.verify(piece).await?;
                    continue;
                }
                Attempt::Abandoned => {
                    self.put_back(piece);
                    continue;
                }
                Attempt::Failed(error) => error,
            };

            if piece.position.get() > position_before {
                backoff.reset();
            }
            self.put_back(piece);
            if let Err(error) = mirrors.pause(index, &mut backoff, error).await {
                // Only this connection ends: the source may serve fewer than were opened.
                source.connections.update(|connections| connections - 1);
                if source.connections.get() == 0 {
                    mirrors.lose(index, error);
                }
                break;
            }
        }
        Ok(())
    }

    /// Assigns the first waiting piece to the source `index`.
    fn take_piece(&self, index: usize) -> Option<Piece> {
        // A slow source would only hold up what a faster one can send.
        if self.is_dispensable(index) {
            return None;
        }
        let (start, mut piece) = self.waiting.borrow_mut().pop_first()?;
        if piece.sender != Some(index) {
            piece.sender = Some(index);
            piece.position.set(start);
        }
        Some(piece)
    }

    /// Lets any source take `piece`.
    fn put_back(&self, piece: Piece) {
        self.waiting.borrow_mut().insert(piece.bytes.start, piece);
    }

    async fn receive(&self, place: &Place<'_>, piece: &Piece) -> Result<Attempt, FetchError> {
        let source = &self.sources[place.source];
        let count = |bytes| source.received.update(|received| received + bytes);
        let size = self.metadata.length();
        let received = place.receive(self.part, &piece.position, piece.bytes.end, size, count);

        match select(pin!(received), pin!(self.too_slow(place.source))).await {
            Either::Left((Ok(()), _)) => Ok(Attempt::Complete),
            Either::Left((Err(TransferError::Source(error)), _)) => Ok(Attempt::Failed(error)),
            Either::Left((Err(TransferError::Local(error)), _)) => Err(error),
            Either::Right(_) => Ok(Attempt::Abandoned),
        }
    }

    fn is_dispensable(&self, index: usize) -> bool {
        self.sources[index].is_slow.get() && self.has_faster(index)
    }

    /// Ends when a source was given up, or is slow while there is a faster one.
    async fn too_slow(&self, index: usize) {
        let source = &self.sources[index];
        let Session {
            options, mirrors, ..
        } = self.session;
        let least = options.min_speed.saturating_mul(SPEED_WINDOW.as_secs());
        loop {
            let before = source.received.get();
            sleep(SPEED_WINDOW).await;
            if source.received.get() - before < least {
                source.is_slow.set(true);
            }
            if self.is_dispensable(index) || mirrors.get(index).is_none() {
                return;
            }
        }
    }

    /// Whether a source other than `index` can send, and is not slow.
    fn has_faster(&self, index: usize) -> bool {
        let mut others = self.sources.iter().enumerate();
        others.any(|(other, source)| {
            let can_send =
                source.connections.get() > 0 && self.session.mirrors.get(other).is_some();
            other != index && can_send && !source.is_slow.get()
        })
    }
}

/// The verifiers of a blob's rows. Each is used again, because making its memory takes half as long
/// as verifying a piece.
struct Verifiers<'a> {
    metadata: &'a BlobMetadata,
    /// The verifiers that no thread uses, each with its memory for a row.
    idle: Mutex<Vec<(RowVerifier, Vec<u8>)>>,
}

impl Verifiers<'_> {
    fn idle(&self) -> MutexGuard<'_, Vec<(RowVerifier, Vec<u8>)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn verify(&self, part: &Part, rows: Range<usize>) -> Result<Verdict, PublishError> {
        let idle = self.idle().pop();
        let (mut verifier, mut buffer) =
            idle.unwrap_or_else(|| (RowVerifier::new(self.metadata), Vec::new()));
        let mut checksums = Checksums::default();
        for row in rows {
            let Range { start, end } = verifier.range(row).unwrap_or_default();
            buffer.resize((end - start) as usize, 0);
            let read = part.file.read_exact_at(&mut buffer, start);
            read.map_err(failed("read back the unfinished file of", &part.path))?;
            if let Err(error) = verifier.verify(row, &buffer) {
                return Ok(Verdict::Wrong(error));
            }
            if end <= part.leftover {
                // A disk error may have kept the earlier run's bytes from the disk, although they
                // can be read from memory. Bytes that are written again are synced with the file.
                part.write(&buffer, start)?;
            }
            checksums.add(start, &buffer);
        }
        self.idle().push((verifier, buffer));
        Ok(Verdict::Right(checksums))
    }
}
