//! Scans tables on several threads, and passes their rows on in key order, as blocks of
//! validated entries.
//!
//! The order depends only on the rows, and not on the number of threads. At most 16 MiB of rows are
//! in memory.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::{mem, vec};

use snapshot_format::{Framing, RowBlock, SectionId};

use crate::create_error::CreateError;
use crate::limits;
use crate::plan::{self, KeyRange};
use crate::scan::TableView;

/// The maximum size of all entries that wait for the writer, in bytes.
pub const BUFFER_BUDGET: usize = 16 * 1024 * 1024;

/// The size of the entries in a block, in bytes: large enough that passing a block on costs next to
/// nothing, and small enough that it is still in the cache when it is hashed and written.
const BLOCK_BYTES: usize = 256 * 1024;

/// Additional capacity of a block, in bytes, for the entry with which it reaches its size.
const BLOCK_SLACK: usize = 4 * 1024;

/// The number of ranges in progress for each thread: it may be one range ahead.
const RANGES_PER_THREAD: usize = 2;

/// The minimum number of blocks in a range. With a single one, each block would cost a seek.
const BLOCKS_PER_RANGE: usize = 2;

/// The most threads among which [`BUFFER_BUDGET`] is divided. The writer is the bottleneck long
/// before.
const THREAD_LIMIT: usize = BUFFER_BUDGET / BLOCK_BYTES / BLOCKS_PER_RANGE / RANGES_PER_THREAD;

/// An estimate of the size of an entry, in bytes. It is rather too high, so that the blocks of a
/// range fit its channel.
const ENTRY_BYTES: usize = 160;

type ScanJob = (SectionId, KeyRange);

/// The blocks of a range, or why it cannot be read.
type Blocks = Receiver<Result<RowBlock, CreateError>>;

/// The jobs that no thread has taken yet.
struct Queue {
    jobs: vec::IntoIter<ScanJob>,
    /// Sends the consumer the channel of each job that is taken. `None` after the last job, so that
    /// the consumer ends.
    channels: Option<SyncSender<Blocks>>,
}

/// The rows of a view, divided into ranges.
///
/// Threads take the ranges in order. Each range has a channel for its blocks of entries, and the
/// consumer empties these channels one after the other. The number of ranges in progress is
/// limited, so a thread that is too far ahead waits. This cannot deadlock: the range that the
/// consumer needs next waits for no later one. Emptied blocks are used again.
pub(crate) struct Rows<'a> {
    pub(crate) view: &'a dyn TableView,
    threads: usize,
    /// The number of blocks that may wait in the channel of a range.
    waiting: usize,
}

/// The state that scanning threads and the consumer share.
struct Shared<'a> {
    rows: &'a Rows<'a>,
    framing: Framing,
    queue: Mutex<Queue>,
    /// Consumed blocks, whose memory is used again.
    spare: Mutex<Vec<RowBlock>>,
}

impl<'a> Rows<'a> {
    /// Divides the memory among this number of threads.
    pub(crate) fn of(view: &'a dyn TableView, threads: usize) -> Self {
        let threads = threads.min(THREAD_LIMIT);
        let waiting = BUFFER_BUDGET / BLOCK_BYTES / (threads * RANGES_PER_THREAD);
        Self {
            view,
            threads,
            waiting,
        }
    }

    /// Passes all rows of `sections` to `consume` in blocks, in order, and returns the result of
    /// `other_scan`. One of the threads runs `other_scan` while the others start on the ranges. Its
    /// argument is set when its result is no longer needed.
    pub(crate) fn blocks<T: Send>(
        &self,
        framing: Framing,
        sections: &[SectionId],
        other_scan: impl FnOnce(&AtomicBool) -> Result<T, CreateError> + Send,
        consume: impl FnMut(&RowBlock) -> Result<(), CreateError>,
    ) -> Result<T, CreateError> {
        // The consumer has one more channel, which it empties.
        let (sender, channels) = mpsc::sync_channel(self.threads * RANGES_PER_THREAD - 1);
        let shared = Shared {
            rows: self,
            framing,
            queue: Mutex::new(Queue {
                jobs: self.jobs(sections)?.into_iter(),
                channels: Some(sender),
            }),
            spare: Mutex::new(Vec::new()),
        };

        // The first thread that locks the other scan takes it, and returns its result.
        let has_failed = AtomicBool::new(false);
        let other_scan = Mutex::new(Some(|| other_scan(&has_failed)));
        let work = || {
            // A single thread scans the tables first, so that a failing output is noticed early.
            if self.threads == 1 {
                shared.work();
            }
            let scan = lock(&other_scan).take();
            // After a panic, this thread must still take ranges, or the consumer could wait
            // forever.
            let other_result = scan.map(catch_panic);
            shared.work();
            other_result
        };

        thread::scope(|scope| {
            let workers = limits::spawn_up_to(scope, self.threads, work)?;
            let consumed = shared.consume_all(channels, consume);
            has_failed.store(consumed.is_err(), Ordering::Relaxed);
            let other_result = join_all(workers);
            // The consumer's error comes first, because it may have stopped the other scan.
            consumed?;
            other_result
        })
    }

    /// Divides `sections` into ranges whose blocks fit into a channel.
    fn jobs(&self, sections: &[SectionId]) -> Result<Vec<ScanJob>, CreateError> {
        let rows_per_range = (self.waiting * BLOCK_BYTES / ENTRY_BYTES) as u64;
        let extents = self
            .view
            .section_extents(sections)
            .map_err(|source| CreateError::scan(self.view, source))?;

        let mut extents = extents.into_iter();
        let mut jobs = Vec::new();
        for &section in sections {
            // Extents are only a hint, so a section without any is scanned too.
            for range in plan::cut(&extents.next().unwrap_or_default(), rows_per_range) {
                jobs.push((section, range));
            }
        }
        Ok(jobs)
    }
}

/// Runs `scan`, and converts its panic to an error.
fn catch_panic<T>(scan: impl FnOnce() -> Result<T, CreateError>) -> Result<T, CreateError> {
    catch_unwind(AssertUnwindSafe(scan)).unwrap_or(Err(CreateError::Thread))
}

/// Waits for all `workers`, and returns the result of the other scan, which one of them has.
fn join_all<T>(
    workers: Vec<ScopedJoinHandle<'_, Option<Result<T, CreateError>>>>,
) -> Result<T, CreateError> {
    let mut other_result = None;
    let mut has_panicked = false;
    for worker in workers {
        match worker.join() {
            Ok(Some(result)) => other_result = Some(result),
            Ok(None) => {}
            Err(_) => has_panicked = true,
        }
    }

    // Scans catch their panics, but a thread that panicked elsewhere may have left out a range.
    if has_panicked {
        return Err(CreateError::Thread);
    }
    other_result.unwrap_or(Err(CreateError::Thread))
}

impl Shared<'_> {
    /// Passes the blocks of each range to `consume`. All channels are dropped when this returns, so
    /// that every thread ends.
    fn consume_all(
        &self,
        channels: Receiver<Blocks>,
        mut consume: impl FnMut(&RowBlock) -> Result<(), CreateError>,
    ) -> Result<(), CreateError> {
        for block in channels.into_iter().flatten() {
            let block = block?;
            consume(&block)?;
            lock(&self.spare).push(block);
        }
        Ok(())
    }

    /// Scans ranges until there are no more, or the consumer has ended.
    fn work(&self) {
        while let Some((job, channel)) = self.take_job() {
            // A panic must reach the consumer as an error. If it only ended this thread, the
            // consumer would take the range for complete, and wait forever once no thread is left.
            let scanned = catch_panic(|| self.scan(job, &channel));
            if let Err(error) = scanned {
                // Nobody receives it if the consumer has ended.
                let _ = channel.send(Err(error));
            }
        }
    }

    /// Takes the next job, and sends its channel to the consumer under the same lock, so that
    /// channels come in the order of the jobs. Waits while too many ranges are in progress.
    fn take_job(&self) -> Option<(ScanJob, SyncSender<Result<RowBlock, CreateError>>)> {
        let mut queue = lock(&self.queue);
        let Some(job) = queue.jobs.next() else {
            queue.channels = None;
            return None;
        };
        let (sender, receiver) = mpsc::sync_channel(self.rows.waiting);
        queue.channels.as_ref()?.send(receiver).ok()?;
        Some((job, sender))
    }

    /// Scans a range and sends its rows in blocks. Returns early if the consumer has ended.
    fn scan(
        &self,
        (section, range): ScanJob,
        channel: &SyncSender<Result<RowBlock, CreateError>>,
    ) -> Result<(), CreateError> {
        let view = self.rows.view;
        let scan_error = |source| CreateError::scan(view, source);
        let mut scan = view.scan_section(section, &range).map_err(scan_error)?;

        let mut block = self.empty_block(section);
        // An error names the last key that was read, which may be in the previous block.
        let mut last_sent = None;
        while let Some((key, value)) = scan
            .next()
            .map_err(|error| scan_error(error.after(block.last_key().or(last_sent))))?
        {
            let pushed = block.push(key, value);
            pushed.map_err(|source| CreateError::entry(view, source))?;

            if block.as_bytes().len() >= BLOCK_BYTES {
                last_sent = block.last_key();
                let full = mem::replace(&mut block, self.empty_block(section));
                if channel.send(Ok(full)).is_err() {
                    return Ok(());
                }
            }
        }

        if block.count() > 0 {
            let _ = channel.send(Ok(block));
        }
        Ok(())
    }

    fn empty_block(&self, section: SectionId) -> RowBlock {
        match lock(&self.spare).pop() {
            Some(mut block) => {
                block.reset(section);
                block
            }
            None => RowBlock::new(self.framing, section, BLOCK_BYTES + BLOCK_SLACK),
        }
    }
}

/// Locks `mutex`. A thread that panics leaves the values behind these locks whole, so poisoning
/// does not matter.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
