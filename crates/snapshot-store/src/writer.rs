//! Creates a snapshot from the tables of a database.
//!
//! Several threads scan key ranges, and validate and copy each row into a block. The calling thread passes the blocks
//! to the encoder in key order. So the bytes of a snapshot depend only on the rows, and not on the number of threads.
//! At most 16 MiB of rows are in memory.

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{mem, thread, vec};

pub use snapshot_file::WriteSink;
use snapshot_file::compression::OutputFile;
use snapshot_file::publish::Replace;
use snapshot_file::{ContentWriter, OutputError, Progress, SnapshotSummary, with_causes};
use snapshot_format::{
    AmendableSink, EncodeError, Encoder, EntryBlock, EntryError, FormatVersion, Framing, Header,
    ObjectId, PerTable, Record, Sink, Table, Versioned,
};

use crate::database::Database;
use crate::limits::{self, LimitError};
use crate::marks::{InvalidBlobsScanError, for_each_mark};
use crate::plan::{self, KeyRange};
use crate::read_again::WrittenPart;
use crate::scan::{ScanError, TableView, get};

/// Options for creating a snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct CreateOptions {
    /// The number of scanning threads. By default there is one for each processor, up to [`MAX_THREADS`].
    pub threads: Option<NonZeroUsize>,
    /// Whether to compute the content digest too.
    pub content: bool,
    /// What [`create_file`] does if the file exists.
    pub replace: Replace,
}

/// The default maximum number of scanning threads. With more of them, the writer is the bottleneck.
pub const MAX_THREADS: usize = 4;

impl CreateOptions {
    fn threads(&self) -> usize {
        self.threads.map_or_else(
            || std::thread::available_parallelism().map_or(1, |n| n.get().min(MAX_THREADS)),
            NonZeroUsize::get,
        )
    }
}

/// Reads a single row; `None` if the database lacks it.
///
/// # Errors
///
/// If the row cannot be read, or a snapshot could not hold its value.
pub fn row(
    database: &Database,
    table: Table,
    key: &ObjectId,
) -> Result<Option<Record>, CreateError> {
    let value = get(database, table.into(), key.as_bytes());
    let value = value.map_err(|source| CreateError::scan(database, source))?;
    let record = value.map(|value| Record::decode(table, &value)).transpose();
    record.map_err(|source| {
        let key = *key;
        CreateError::entry(database, EntryError::InvalidValue { table, key, source })
    })
}

/// Writes a version 1 snapshot of the rows in `view` to `out`.
///
/// `progress` counts rows, and estimates their total number. In the counted framing, the number of rows comes before
/// the rows, so this function reads them twice. [`create_in`] reads them once.
///
/// # Errors
///
/// If a row cannot be read, a snapshot cannot hold it, or `out` fails. The bytes in `out` are incomplete then.
pub fn create(
    view: &dyn TableView,
    header: &Header,
    out: impl Write,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<SnapshotSummary, CreateError> {
    Ok(create_versioned(
        view,
        header,
        FormatVersion::V1,
        out,
        None,
        options,
        progress,
    )?
    .base)
}

/// As [`create`], for a stream that ends in a file. After `out` is flushed, `file` must have exactly the bytes written
/// to `out`. In the counted framing, this function fills in the number of rows afterwards, and reads the file again to
/// compute its digest.
///
/// # Errors
///
/// As [`create`], or if `file` fails or has other bytes.
pub fn create_in(
    view: &dyn TableView,
    header: &Header,
    out: impl Write,
    file: &dyn FileExt,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<SnapshotSummary, CreateError> {
    Ok(create_versioned(
        view,
        header,
        FormatVersion::V1,
        out,
        Some(file),
        options,
        progress,
    )?
    .base)
}

/// Writes a snapshot of `version`: as [`create_in`] if there is a `file`, and as [`create`] otherwise. For version 2,
/// `view` must include `aggregate_blob_info`, which has the marks of invalid blobs.
///
/// # Errors
///
/// As [`create_in`], or if any row of `aggregate_blob_info` cannot be read for version 2.
pub fn create_versioned(
    view: &dyn TableView,
    header: &Header,
    version: FormatVersion,
    out: impl Write,
    file: Option<&dyn FileExt>,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<Versioned<SnapshotSummary>, CreateError> {
    let rows = Rows::of(view, options.threads())?;
    let estimate = view.estimated_counts().total();
    progress.begin(estimate);
    let out = Output {
        out: ContentWriter::new(out, options.content),
        file,
        written: 0,
        progress,
    };
    let advance = |block: &EntryBlock| {
        progress.advance(block.count());
        progress.check().map_err(write_error)
    };
    let encoder = match header {
        Header::Sealed(sealed) => Encoder::sealed_versioned(out, sealed, version),
        Header::Counted(counted) if file.is_some() => {
            Encoder::counted_later_versioned(out, counted, version)
        }
        Header::Counted(counted) => {
            progress.begin(estimate * 2);
            let mut counts = Versioned::new(PerTable::default(), version, 0);
            rows.blocks(Framing::Counted, |block| {
                counts.base[block.table()] += block.count();
                advance(block)
            })?;
            if version.has_marks() {
                for_each_mark(view, progress, |_| {
                    counts.marks += 1;
                    Ok::<_, CreateError>(())
                })?;
            }
            Encoder::counted_versioned(out, counted, counts)
        }
    };
    let mut encoder = encoder.map_err(|error| CreateError::encode(view, error))?;
    rows.blocks(encoder.framing(), |block| {
        let appended = encoder.append(block);
        appended.map_err(|error| CreateError::encode(view, error))?;
        advance(block)
    })?;
    let failed = |error| CreateError::encode(view, error);
    if version.has_marks() {
        for_each_mark(view, progress, |mark| encoder.mark(&mark).map_err(failed))?;
    }
    let mut encoded = encoder.finish_versioned().map_err(failed)?;
    encoded.base.sink.out.flush().map_err(write_error)?;
    Ok(encoded.map(|encoded| SnapshotSummary {
        header: *header,
        content: encoded.sink.out.finish().1,
        digest: encoded.digest,
        size: encoded.size,
        counts: encoded.counts,
    }))
}

/// Writes a version 1 snapshot of the rows in `view` to the file `path`. The file appears complete and durable, or not at
/// all.
///
/// A special file such as `/dev/null` or a pipe is written directly. If the name ends in `.zst`, the file is
/// compressed; digest and size are those of the uncompressed snapshot.
///
/// # Errors
///
/// As [`create`], or if the file cannot be created or made durable, if the disk is full, or if the file exists and must
/// not be replaced.
pub fn create_file(
    view: &dyn TableView,
    header: &Header,
    path: &Path,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<SnapshotSummary, CreateError> {
    Ok(create_file_versioned(view, header, FormatVersion::V1, path, options, progress)?.base)
}

/// As [`create_file`], for a snapshot of `version`.
///
/// # Errors
///
/// As [`create_file`] and [`create_versioned`].
pub fn create_file_versioned(
    view: &dyn TableView,
    header: &Header,
    version: FormatVersion,
    path: &Path,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<Versioned<SnapshotSummary>, CreateError> {
    let mut out = OutputFile::create(path, options.replace).map_err(OutputError::from)?;
    let file = out.uncompressed().map_err(OutputError::from)?;
    let file = file.as_ref().map(|file| file as &dyn FileExt);
    let summary = create_versioned(view, header, version, &mut out, file, options, progress)?;
    out.commit().map_err(OutputError::from)?;
    Ok(summary)
}

/// The sink of the encoder: a stream, and the file in which its bytes arrive, if there is one. The encoder needs such a
/// file to fill in counts afterwards.
struct Output<'a, W> {
    out: ContentWriter<W>,
    file: Option<&'a dyn FileExt>,
    written: u64,
    progress: &'a Progress,
}

impl<'a, W> Output<'a, W> {
    fn file(&self) -> io::Result<&'a dyn FileExt> {
        self.file.ok_or_else(|| io::ErrorKind::NotSeekable.into())
    }

    fn written_part(&self) -> io::Result<WrittenPart<'a>> {
        Ok(WrittenPart {
            file: self.file()?,
            length: self.written,
            progress: self.progress,
        })
    }
}

impl<W: Write> Sink for Output<'_, W> {
    type Error = io::Error;

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)?;
        self.written += bytes.len() as u64;
        Ok(())
    }
}

impl<W: Write> AmendableSink for Output<'_, W> {
    fn amend(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.out.flush()?;
        self.file()?.write_all_at(bytes, offset)
    }

    fn read_again(&mut self, on_bytes: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        self.written_part()?.read(on_bytes)
    }

    fn read_again_ahead(&mut self, on_bytes: &mut (dyn FnMut(&[u8]) + Send)) -> io::Result<()> {
        self.written_part()?.read_ahead(on_bytes)
    }
}

/// Why a snapshot could not be created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum CreateError {
    #[error("cannot read the rows of {path}")]
    Scan { path: PathBuf, source: ScanError },
    #[error(
        "a row of {path} cannot be stored in a snapshot; the database is damaged, or newer software wrote it"
    )]
    Entry { path: PathBuf, source: EntryError },
    #[error(transparent)]
    Output(#[from] OutputError),
    #[error(transparent)]
    Limit(#[from] LimitError),
    #[error("a scanning thread panicked; this is a bug, please report it")]
    Thread,
    #[error(transparent)]
    Marks(Box<InvalidBlobsScanError>),
}

impl From<InvalidBlobsScanError> for CreateError {
    fn from(error: InvalidBlobsScanError) -> Self {
        match error {
            InvalidBlobsScanError::Scan { path, source } => Self::Scan { path, source },
            InvalidBlobsScanError::Cancelled(error) => write_error(error),
            error => Self::Marks(Box::new(error)),
        }
    }
}

impl CreateError {
    fn scan(view: &dyn TableView, source: ScanError) -> Self {
        let path = view.path().to_path_buf();
        Self::Scan { path, source }
    }

    fn entry(view: &dyn TableView, source: EntryError) -> Self {
        let path = view.path().to_path_buf();
        Self::Entry { path, source }
    }

    /// An error of the encoder. The cause is the output or a row of `view`.
    fn encode(view: &dyn TableView, error: EncodeError<io::Error>) -> Self {
        match error {
            EncodeError::Sink(error) => write_error(error),
            EncodeError::Entry(source) => Self::entry(view, source),
            error => OutputError::Encode(with_causes(&error)).into(),
        }
    }
}

/// Converts an error of writing a snapshot.
pub fn write_error(error: io::Error) -> CreateError {
    OutputError::from(error).into()
}

/// The maximum size of all entries that wait for the writer, in bytes.
pub const BUFFER_BUDGET: usize = 16 * 1024 * 1024;

/// The size of the entries in a block, in bytes: large enough that passing a block on costs next to nothing, and small
/// enough that it is still in the cache when it is hashed and written.
const BLOCK_BYTES: usize = 256 * 1024;

/// Additional capacity of a block, in bytes, for the entry with which it reaches its size.
const BLOCK_SLACK: usize = 4 * 1024;

/// The number of ranges in progress for each thread: it may be one range ahead.
const RANGES_PER_THREAD: usize = 2;

/// The minimum number of blocks in a range. With a single one, each block would cost a seek.
const BLOCKS_PER_RANGE: usize = 2;

/// The most threads among which [`BUFFER_BUDGET`] is divided. The writer is the bottleneck long before.
const THREAD_LIMIT: usize = BUFFER_BUDGET / BLOCK_BYTES / BLOCKS_PER_RANGE / RANGES_PER_THREAD;

/// An estimate of the size of an entry, in bytes. It is rather too high, so that the blocks of a range fit its channel.
const ENTRY_BYTES: usize = 160;

struct Job {
    table: Table,
    range: KeyRange,
}

/// The blocks of a range, or why it cannot be read.
type Blocks = Receiver<Result<EntryBlock, CreateError>>;

/// The jobs that no thread has taken yet.
struct Queue {
    jobs: vec::IntoIter<Job>,
    /// Sends the consumer the channel of each job that is taken. `None` after the last job, so that the consumer ends.
    channels: Option<SyncSender<Blocks>>,
}

/// The rows of a view, divided into ranges.
///
/// Threads take the ranges in order. Each range has a channel for its blocks of entries, and the consumer empties these
/// channels one after the other. The number of ranges in progress is limited, so a thread that is too far ahead waits.
/// This cannot deadlock: the range that the consumer needs next waits for no later one. Emptied blocks are used again.
struct Rows<'a> {
    view: &'a dyn TableView,
    threads: usize,
    /// The number of blocks that may wait in the channel of a range.
    waiting: usize,
    ranges: PerTable<Vec<KeyRange>>,
}

/// The state that scanning threads and the consumer share.
struct Shared<'a> {
    rows: &'a Rows<'a>,
    framing: Framing,
    queue: Mutex<Queue>,
    spare: Mutex<Vec<EntryBlock>>,
}

impl<'a> Rows<'a> {
    /// Divides the rows of `view` into ranges for this number of threads.
    fn of(view: &'a dyn TableView, threads: usize) -> Result<Self, CreateError> {
        let threads = threads.min(THREAD_LIMIT);
        let waiting = BUFFER_BUDGET / BLOCK_BYTES / (threads * RANGES_PER_THREAD);
        let rows_per_range = (waiting * BLOCK_BYTES / ENTRY_BYTES) as u64;
        let extents = view.extents();
        let extents = extents.map_err(|source| CreateError::scan(view, source))?;
        Ok(Self {
            view,
            threads,
            waiting,
            ranges: PerTable::from_fn(|table| plan::cut(&extents[table], rows_per_range)),
        })
    }

    /// Passes all rows to `consume` in blocks, in the order of `framing`.
    fn blocks(
        &self,
        framing: Framing,
        mut consume: impl FnMut(&EntryBlock) -> Result<(), CreateError>,
    ) -> Result<(), CreateError> {
        let jobs = framing.tables().into_iter().flat_map(|table| {
            let ranges = self.ranges[table].iter().cloned();
            ranges.map(move |range| Job { table, range })
        });
        // The consumer has one more channel, which it empties.
        let (sender, channels) = mpsc::sync_channel(self.threads * RANGES_PER_THREAD - 1);
        let shared = Shared {
            rows: self,
            framing,
            queue: Mutex::new(Queue {
                jobs: jobs.collect::<Vec<_>>().into_iter(),
                channels: Some(sender),
            }),
            spare: Mutex::new(Vec::new()),
        };
        // The call drops all channels when it returns, so that every thread ends.
        let mut consume_all = |channels: Receiver<Blocks>| {
            for block in channels.into_iter().flatten() {
                let block = block?;
                consume(&block)?;
                lock(&shared.spare).push(block);
            }
            Ok(())
        };
        thread::scope(|scope| {
            let workers = limits::spawn_up_to(scope, self.threads, || shared.work())?;
            let consumed = consume_all(channels);
            let ended = workers.into_iter().map(thread::ScopedJoinHandle::join);
            // A thread that panicked left out rows of its range.
            let panicked = ended.filter(Result::is_err).count() > 0;
            consumed.and(if panicked {
                Err(CreateError::Thread)
            } else {
                Ok(())
            })
        })
    }
}

impl Shared<'_> {
    /// Scans ranges until there are no more, or the consumer has ended.
    fn work(&self) {
        while let Some((job, channel)) = self.take_job() {
            if let Err(error) = self.scan(&job, &channel) {
                // Nobody receives it if the consumer has ended.
                let _ = channel.send(Err(error));
            }
        }
    }

    /// Takes the next job, and sends its channel to the consumer under the same lock, so that channels come in the
    /// order of the jobs. Waits while too many ranges are in progress.
    fn take_job(&self) -> Option<(Job, SyncSender<Result<EntryBlock, CreateError>>)> {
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
        job: &Job,
        channel: &SyncSender<Result<EntryBlock, CreateError>>,
    ) -> Result<(), CreateError> {
        let view = self.rows.view;
        let scan_error = |source| CreateError::scan(view, source);
        let mut scan = view.scan(job.table, &job.range).map_err(scan_error)?;
        let (mut block, mut last_sent) = (self.empty_block(job.table), None);
        while let Some((key, value)) = scan
            .next()
            .map_err(|error| scan_error(error.after(block.last_key().or(last_sent))))?
        {
            let pushed = block.push(key, value);
            pushed.map_err(|source| CreateError::entry(view, source))?;
            if block.as_bytes().len() >= BLOCK_BYTES {
                last_sent = block.last_key();
                let full = mem::replace(&mut block, self.empty_block(job.table));
                if channel.send(Ok(full)).is_err() {
                    return Ok(());
                }
            }
        }
        if !block.is_empty() {
            let _ = channel.send(Ok(block));
        }
        Ok(())
    }

    fn empty_block(&self, table: Table) -> EntryBlock {
        match lock(&self.spare).pop() {
            Some(mut block) => {
                block.reset(table);
                block
            }
            None => EntryBlock::with_capacity(self.framing, table, BLOCK_BYTES + BLOCK_SLACK),
        }
    }
}

/// Locks `mutex`. A thread that panics leaves the values behind these locks whole, so poisoning does not matter.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
