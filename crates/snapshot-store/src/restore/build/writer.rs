//! Writes the tables of a snapshot as SST files while it verifies the snapshot, and then the tables
//! that follow from them. The target is not changed.
//!
//! In [`write_tables`], the calling thread reads the snapshot, and its [`Feed`] splits the rows
//! into [parts](Part). Each [`SstWorker`] thread takes the next part, writes it as an SST file, and
//! sorts its objects by blob ID. [`write_derived_tables`] then builds `aggregate_blob_info` from
//! the sorted objects.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{io, iter, mem, thread};

use node_tables::{BlobInfo, BlobInfoV1, ColumnFamily};
use snapshot_file::{Hashing, Progress, SnapshotSummary};
use snapshot_format::{
    BlobId, Epoch, InvalidBlob, InvalidBlobs, ObjectId, RawRow, SectionId, Versioned,
};

use super::aggregate::{Rebuilt, sort_error};
use super::sst::{SstDir, SstFile, SstWriter};
use crate::database::OpenError;
use crate::limits;
use crate::objects::{Item, Known, SORT_BUDGET, Sorted, Sorter};
use crate::restore::error::{RestoreError, cannot};
use crate::restore::examine::preflight::{Preflight, too_little_space, yet_needed};
use crate::restore::examine::previous::Previous;
use crate::restore::examine::target::Target;
use crate::restore::report::{AGGREGATING, BUILDING, RestoreWarning};
use crate::restore::source::{Counts, Source};
use crate::restore::state;

/// Bytes of rows in a part. Each part becomes an SST file, which must be worth its sync: each sync
/// waits for the file system's journal. Each thread has one in memory, and larger parts are no
/// faster.
const PART_BYTES: usize = 4 << 20;

/// Additional capacity of a part, in bytes, for the row with which it reaches its size.
const PART_SLACK: usize = 4 << 10;

/// Which tables are built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::restore) enum Scope {
    /// All tables that a node resumes from. They are read back before they are installed.
    AllTables,
    /// Only the rows of the snapshot, to measure how long loading them takes. Nothing is sorted or
    /// read back.
    SnapshotTablesOnly,
}

/// Where the marks of invalid blobs come from.
#[derive(Clone, Copy)]
pub(in crate::restore) enum MarkSource<'a> {
    /// The snapshot has all marks. One more would make every later snapshot of the node differ.
    Snapshot,
    /// The marks are those in this list, and any others in the previous database.
    ListAndPrevious(&'a [InvalidBlob]),
    /// The list replaces the marks of the previous database.
    OnlyList(&'a [InvalidBlob]),
}

impl<'a> MarkSource<'a> {
    pub(in crate::restore) fn of(
        snapshot: &Versioned<SnapshotSummary>,
        list: Option<&'a InvalidBlobs>,
        replaces_marks: bool,
    ) -> Self {
        if snapshot.version.has_marks() {
            return Self::Snapshot;
        }
        let listed = list.map(InvalidBlobs::blobs).unwrap_or_default();
        if replaces_marks {
            return Self::OnlyList(listed);
        }
        Self::ListAndPrevious(listed)
    }

    pub(in crate::restore) const fn listed(self) -> &'a [InvalidBlob] {
        match self {
            Self::Snapshot => &[],
            Self::ListAndPrevious(listed) | Self::OnlyList(listed) => listed,
        }
    }

    /// Whether the list replaces other marks in the `previous` database.
    pub(in crate::restore) fn removes_marks_of(self, previous: &Previous) -> bool {
        matches!(self, Self::OnlyList(listed) if previous.marks() != listed)
    }

    /// Whether a mark in the previous database stays. The list is the same on all nodes, so it
    /// takes precedence.
    fn keeps_old(self, blob_id: &BlobId) -> bool {
        match self {
            Self::Snapshot | Self::OnlyList(_) => false,
            Self::ListAndPrevious(listed) => listed
                .binary_search_by_key(blob_id, |mark| mark.blob_id)
                .is_err(),
        }
    }
}

/// The output of one thread, or of all threads.
#[derive(Debug, Default)]
pub(in crate::restore) struct Written {
    pub(in crate::restore) files: Vec<SstFile>,
    sorted: Sorted,
    pub(in crate::restore) counts: Counts,
}

/// Reads and verifies the snapshot, while other threads write its tables into the directory `path`.
pub(in crate::restore) fn write_tables(
    source: Source,
    scope: Scope,
    target: &Target,
    path: &Path,
    progress: &Progress,
) -> Result<(Versioned<SnapshotSummary>, Written), RestoreError> {
    let hashing = match scope {
        Scope::AllTables => Hashing::FileAndContent,
        Scope::SnapshotTablesOnly => Hashing::File,
    };

    // With a capacity of 0, sending a part waits until a thread takes it.
    let (parts, next_parts) = mpsc::sync_channel(0);
    let (reuse, emptied) = mpsc::channel();
    let job = SstWorker {
        parts: Arc::new(Mutex::new(Some(next_parts))),
        reuse,
        target,
        scope,
        dir: &SstDir::new(path),
        epoch: source.header().epoch(),
        progress,
    };
    let mut feed = Feed {
        parts,
        emptied,
        // An empty part is never sent, so its section does not matter.
        part: Part::new(SectionId::Marks, 0, Vec::new()),
    };

    progress.enter(BUILDING, source.length().unwrap_or_default());
    thread::scope(|threads| {
        let workers = limits::spawn_up_to(threads, target.options.threads(), move || job.run());
        let workers = workers.map_err(OpenError::from)?;

        let read = source.read(hashing, progress, |row| {
            feed.push(row.section, &row.key, row.value())
        });
        feed.finish();

        // The error of a thread comes first: the reader has ended because of it.
        let mut written = Written::default();
        for worker in workers {
            let more = worker.join().unwrap_or(Err(RestoreError::Thread))?;
            written.files.extend(more.files);
            written.sorted.join(more.sorted);
            written.counts.join(more.counts);
        }
        Ok((read?, written))
    })
}

/// The work of one thread: writing parts as SST files.
#[derive(Clone)]
struct SstWorker<'a> {
    /// Where the parts come from; `None` once a thread has failed.
    parts: Arc<Mutex<Option<Receiver<Part>>>>,
    /// Returns the memory of written parts to the reader.
    reuse: Sender<Vec<u8>>,
    target: &'a Target,
    scope: Scope,
    dir: &'a SstDir<'a>,
    /// The epoch of the snapshot.
    epoch: Epoch,
    progress: &'a Progress,
}

impl SstWorker<'_> {
    fn parts(&self) -> MutexGuard<'_, Option<Receiver<Part>>> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_part(&self) -> Option<Part> {
        self.parts().as_ref()?.recv().ok()
    }

    /// Writes parts until there are no more. After an error, all other threads stop too.
    fn run(&self) -> Result<Written, RestoreError> {
        let written = self.write();
        if written.is_err() {
            // Dropping the receiver ends the reader and the other threads.
            *self.parts() = None;
        }
        written
    }

    fn write(&self) -> Result<Written, RestoreError> {
        let path = self.dir.path;
        let target = self.target;
        let mut writer = SstWriter::new(self.dir);
        let mut sorter = Sorter::new(path, SORT_BUDGET / target.options.threads());
        let mut counts = Counts::default();

        while let Some(mut part) = self.next_part() {
            // The length of a stream was not known in advance, so the space is checked as it grows.
            if let Some(finding) = too_little_space(&target.path, yet_needed(part.before)) {
                return Err(finding.into());
            }

            let name = part.section.name();
            for (key, value) in part.rows() {
                if part.section == SectionId::Marks {
                    self.write_mark(&key, value, &mut writer, &mut sorter)?;
                    continue;
                }
                writer.put(name, key.as_bytes(), value)?;
                if self.scope == Scope::AllTables
                    && let Some((id, object)) =
                        counts.row(self.epoch, &RawRow::new(part.section, key, value))
                {
                    target.sample.mark_found(&id);
                    let sorted = sorter.push(&id, &Item::Object(object));
                    sorted.map_err(sort_error(path))?;
                }
            }

            let cancelled = self.progress.check();
            cancelled.map_err(cannot("write into", path))?;
            // The next part need not follow this one: other threads take the parts in between.
            writer.close()?;
            part.rows.clear();
            // Sending fails once the reader has ended, which needs no more memory.
            let _ = self.reuse.send(part.rows);
        }

        Ok(Written {
            files: writer.finish()?,
            sorted: sorter.finish().map_err(sort_error(path))?,
            counts,
        })
    }

    /// Sorts a mark with the objects of its blob. If objects are not sorted, writes it as a row of
    /// its own.
    fn write_mark(
        &self,
        key: &ObjectId,
        value: &[u8],
        writer: &mut SstWriter<'_>,
        sorter: &mut Sorter<'_>,
    ) -> Result<(), RestoreError> {
        let failed = sort_error(self.dir.path);
        let mark = InvalidBlob::decode(BlobId::new(*key.as_bytes()), value)
            .map_err(|error| failed(io::Error::other(error)))?;
        match self.scope {
            Scope::AllTables => sort_mark(&mark, sorter).map_err(failed),
            Scope::SnapshotTablesOnly => {
                let row = BlobInfo::V1(BlobInfoV1::Invalid {
                    epoch: mark.epoch,
                    event: mark.event_id,
                });
                writer.put(
                    ColumnFamily::AggregateBlobInfo.name(),
                    key.as_bytes(),
                    &row.encode(),
                )
            }
        }
    }
}

fn sort_mark(mark: &InvalidBlob, sorter: &mut Sorter<'_>) -> io::Result<()> {
    let known = Known {
        invalid: Some((mark.epoch, mark.event_id)),
        has_metadata: false,
    };
    sorter.push(&mark.blob_id, &Item::Known(known))
}

/// Rows of one table that become a file.
struct Part {
    section: SectionId,
    /// Bytes of all rows before these.
    before: u64,
    /// For each row: the length of the value in four bytes, the key, and the value.
    rows: Vec<u8>,
}

impl Part {
    fn new(section: SectionId, before: u64, mut rows: Vec<u8>) -> Self {
        rows.reserve(PART_BYTES + PART_SLACK);
        Self {
            section,
            before,
            rows,
        }
    }

    /// Appends a row. The decoder has validated it; an `EntryBlock` would do that again.
    #[inline]
    fn push(&mut self, key: &ObjectId, value: &[u8]) {
        let length = value.len() as u32;
        self.rows.extend_from_slice(&length.to_le_bytes());
        self.rows.extend_from_slice(key.as_bytes());
        self.rows.extend_from_slice(value);
    }

    fn rows(&self) -> impl Iterator<Item = (ObjectId, &[u8])> {
        let mut rest = self.rows.as_slice();
        iter::from_fn(move || {
            let (length, after) = rest.split_first_chunk()?;
            let (key, after) = after.split_first_chunk()?;
            let (value, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = after;
            Some((ObjectId::new(*key), value))
        })
    }
}

/// Cuts the rows that the reader passes on into parts.
struct Feed {
    parts: SyncSender<Part>,
    /// The memory of written parts.
    emptied: Receiver<Vec<u8>>,
    part: Part,
}

impl Feed {
    /// Adds a row. Breaks if no thread takes parts any more.
    #[inline]
    fn push(&mut self, section: SectionId, key: &ObjectId, value: &[u8]) -> ControlFlow<()> {
        let needs_new_part = self.part.section != section || self.part.rows.len() >= PART_BYTES;
        if needs_new_part && !self.hand_over(section) {
            return ControlFlow::Break(());
        }
        self.part.push(key, value);
        ControlFlow::Continue(())
    }

    /// Sends the last rows, and closes the channel, so that the threads end.
    fn finish(mut self) {
        self.hand_over(self.part.section);
    }

    /// Sends the rows so far, if any, and starts a part of `section`. Returns `false` if no thread
    /// is left to take them.
    fn hand_over(&mut self, section: SectionId) -> bool {
        let before = self.part.before + self.part.rows.len() as u64;
        // Memory is used again, because the system would have to clear new pages.
        let rows = self.emptied.try_recv().unwrap_or_default();
        let part = mem::replace(&mut self.part, Part::new(section, before, rows));
        part.rows.is_empty() || self.parts.send(part).is_ok()
    }
}

/// Writes `aggregate_blob_info` and the state with which a node resumes into the directory `path`.
/// The result has the files of all tables. Closes the previous database, which must not be open
/// while it is changed.
pub(in crate::restore) fn write_derived_tables(
    mut written: Written,
    marks: MarkSource<'_>,
    target: &mut Target,
    preflight: &mut Preflight,
    path: &Path,
    progress: &Progress,
) -> Result<Rebuilt, RestoreError> {
    let objects = written.sorted.objects();
    progress.enter(AGGREGATING, objects);
    // Taking the previous database closes it when this function returns.
    let previous = target.previous.take();
    let warnings = &mut preflight.warnings;
    let known = sort_known_blobs(marks, previous.as_ref(), warnings, path, progress);
    written.sorted.join(known.map_err(sort_error(path))?);

    // Reading the metadata is a stage of its own.
    progress.enter(AGGREGATING, objects);
    let dir = SstDir::new(path);
    let mut rebuilt = Rebuilt::make(&written.sorted, &dir, target.options.threads(), progress)?;

    let mut writer = SstWriter::new(&dir);
    let mut rows = state::rows(preflight.resume);
    if let Some(previous) = &previous {
        rows.extend(previous.progress_rows());
    }
    for row in rows {
        writer.put(&row.family, row.key, &row.value)?;
    }

    rebuilt.files.extend(written.files);
    rebuilt.files.extend(writer.finish()?);
    Ok(rebuilt)
}

/// Sorts what the list of invalid blobs and the previous database record about blobs.
fn sort_known_blobs(
    marks: MarkSource<'_>,
    previous: Option<&Previous>,
    warnings: &mut Vec<RestoreWarning>,
    dir: &Path,
    progress: &Progress,
) -> io::Result<Sorted> {
    let mut sorter = Sorter::new(dir, SORT_BUDGET);
    for mark in marks.listed() {
        sort_mark(mark, &mut sorter)?;
    }
    if let Some(previous) = previous {
        previous.blobs(warnings, progress, |blob_id, mut known| {
            progress.check()?;
            if !marks.keeps_old(blob_id) {
                known.invalid = None;
            }
            sorter.push(blob_id, &Item::Known(known))
        })?;
    }
    sorter.finish()
}
