//! Writes the tables of a snapshot as SST files while it verifies the snapshot, and then the tables that follow from
//! them. The target is not changed.
//!
//! One thread reads the snapshot and cuts it into parts. Others take the parts in order, and write each as a file.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{io, iter, mem, thread};

use snapshot_format::{Entry, Epoch, InvalidBlobs, ObjectId, Table};

use super::aggregate::{BlobCounts, Rebuilt, sort_error};
use super::error::{RestoreError, cannot};
use super::preflight::{Plan, Preflight, Verified, too_little_space, yet_needed};
use super::report::{AGGREGATING, Action, BUILDING, RestoreReport};
use super::source::{Counts, Source};
use super::sst::{SstDir, SstFile, SstWriter};
use super::staging::{self, OLD, Staging};
use super::state::{self, Previous};
use crate::limits;
use crate::objects::{Item, Known, SORT_BUDGET, Sorted, Sorter};
use crate::open::OpenError;
use snapshot_file::{Hashing, Progress, SnapshotSummary};

/// Bytes of rows in a part. Each part becomes an SST file, which must be worth its sync. Each thread has one in memory.
const PART_BYTES: usize = 4 << 20;

/// Additional capacity of a part, in bytes, for the row with which it reaches its size.
const PART_SLACK: usize = 4 << 10;

/// A verified snapshot whose three tables are SST files, and whose objects are sorted. Dropping this removes the files.
#[derive(Debug)]
pub struct Tables {
    verified: Verified,
    /// `None` if the target has these tables already.
    made: Option<(Staging, Written)>,
}

/// All tables as SST files beside the target. Dropping this removes the files.
#[derive(Debug)]
pub struct Built {
    pub(super) verified: Verified,
    /// `None` if the target has these tables already.
    pub(super) staging: Option<Staging>,
    /// The rebuilt `aggregate_blob_info`, and the files of all tables.
    pub(super) rebuilt: Rebuilt,
}

/// What one thread or all threads wrote.
#[derive(Debug, Default)]
struct Written {
    files: Vec<SstFile>,
    sorted: Sorted,
    counts: Counts,
}

impl Plan {
    /// Reads and verifies the snapshot, and meanwhile builds its three tables as SST files beside the target, and sorts
    /// the objects. `progress` advances in bytes of the snapshot's files.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Refused`] if there is an obstacle, or another error if the snapshot cannot be read or is
    /// damaged, or something cannot be written. The target is not changed.
    pub fn build(self, progress: &Progress) -> Result<Tables, RestoreError> {
        self.build_tables(Hashing::FileAndContent, progress)
    }

    /// As [`build`](Self::build), for a database of the three tables alone.
    pub(crate) fn build_tables_only(self, progress: &Progress) -> Result<Built, RestoreError> {
        let Tables { verified, made } = self.build_tables(Hashing::File, progress)?;
        let (staging, written) = made.unzip();
        let rebuilt = Rebuilt {
            files: written.unwrap_or_default().files,
            ..Rebuilt::default()
        };
        Ok(Built {
            verified,
            staging,
            rebuilt,
        })
    }

    /// Builds the three tables. If `hashing` includes the content, the other tables are to follow, so objects are
    /// sorted.
    fn build_tables(
        mut self,
        hashing: Hashing,
        progress: &Progress,
    ) -> Result<Tables, RestoreError> {
        self.require_clear()?;
        if !self.preflight.work_findings.is_empty() {
            // Something is in the way of writing tables. That does not matter if the target has these tables already.
            let mut verified = self.verify(progress)?;
            verified.require_clear()?;
            let made = None;
            return Ok(Tables { verified, made });
        }
        let (source, mut preflight) = (self.source, self.preflight);
        let staging = Staging::make(&preflight.target, preflight.lock.take())?;
        if preflight.options.keep_old {
            staging::keep(&preflight.target, &staging.path.join(OLD), progress)?;
        }
        let (snapshot, written) =
            write_tables(source, hashing, &preflight, &staging.path, progress)?;
        preflight.check_snapshot(&snapshot, progress)?;
        let mut verified = Verified {
            snapshot,
            counts: written.counts,
            preflight,
        };
        verified.require_clear()?;
        let is_wanted = verified.preflight.action != Action::Nothing;
        let made = is_wanted.then_some((staging, written));
        Ok(Tables { verified, made })
    }
}

/// Reads and verifies the snapshot, while other threads write its tables into the directory `path`.
fn write_tables(
    source: Source,
    hashing: Hashing,
    preflight: &Preflight,
    path: &Path,
    progress: &Progress,
) -> Result<(SnapshotSummary, Written), RestoreError> {
    let makes_all_tables = hashing == Hashing::FileAndContent;
    // With a capacity of 0, sending a part waits until a thread takes it.
    let (parts, next_parts) = mpsc::sync_channel(0);
    let (reuse, emptied) = mpsc::channel();
    let job = Job {
        parts: Arc::new(Mutex::new(Some(next_parts))),
        reuse,
        preflight,
        dir: &SstDir::new(path),
        epoch: makes_all_tables.then(|| source.header().epoch()),
        progress,
    };
    let mut feed = Feed {
        parts,
        emptied,
        part: Part::new(Table::PerObjectBlobInfo, 0, Vec::new()),
    };
    progress.enter(BUILDING, source.length().unwrap_or_default());
    thread::scope(|scope| {
        let work = move || {
            // Dropping the receiver ends the reader and the other threads.
            let give_up = |_: &RestoreError| drop(job.parts().take());
            job.write().inspect_err(give_up)
        };
        let workers = limits::spawn_up_to(scope, preflight.options.threads(), work);
        let workers = workers.map_err(OpenError::from)?;
        let read = source.read(hashing, progress, |entry| feed.push(entry));
        // Sends the last rows. The part that this begins stays empty, so its table does not matter.
        feed.hand_over(Table::PerObjectBlobInfo);
        drop(feed);
        let mut written = Written::default();
        // The error of a thread comes first: the reader has ended because of it.
        for worker in workers {
            let more = worker.join().unwrap_or(Err(RestoreError::Thread))?;
            written.files.extend(more.files);
            written.sorted.join(more.sorted);
            written.counts.join(more.counts);
        }
        read.map(|snapshot| (snapshot, written))
    })
}

/// The work of one thread: writing parts as SST files.
#[derive(Clone)]
struct Job<'a> {
    /// Where the parts come from; `None` once a thread has failed.
    parts: Arc<Mutex<Option<Receiver<Part>>>>,
    /// Returns the memory of written parts to the reader.
    reuse: Sender<Vec<u8>>,
    preflight: &'a Preflight,
    dir: &'a SstDir<'a>,
    /// The epoch of the snapshot, if its objects are to be sorted and counted.
    epoch: Option<Epoch>,
    progress: &'a Progress,
}

impl Job<'_> {
    fn parts(&self) -> MutexGuard<'_, Option<Receiver<Part>>> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_part(&self) -> Option<Part> {
        self.parts().as_ref()?.recv().ok()
    }

    fn write(&self) -> Result<Written, RestoreError> {
        let (path, preflight) = (self.dir.path, self.preflight);
        let mut writer = SstWriter::new(self.dir);
        let mut sorter = Sorter::new(path, SORT_BUDGET / preflight.options.threads());
        let mut counts = Counts::default();
        while let Some(mut part) = self.next_part() {
            if let Some(finding) = too_little_space(&preflight.target, yet_needed(part.before)) {
                return Err(finding.into());
            }
            for entry in part.entries() {
                writer.put(entry.table.name(), entry.key.as_bytes(), entry.value)?;
                if let Some(epoch) = self.epoch
                    && let Some((id, object)) = counts.row(epoch, &entry)
                {
                    preflight.sample.mark_found(&id);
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
}

/// Rows of one table that become a file.
struct Part {
    table: Table,
    /// Bytes of all rows before these.
    before: u64,
    /// For each row: the length of the value in four bytes, the key, and the value.
    rows: Vec<u8>,
}

impl Part {
    fn new(table: Table, before: u64, mut rows: Vec<u8>) -> Self {
        rows.reserve(PART_BYTES + PART_SLACK);
        Self {
            table,
            before,
            rows,
        }
    }

    /// Appends a row. The decoder has validated it; an `EntryBlock` would do that again.
    #[inline]
    fn push(&mut self, entry: &Entry<'_>) {
        let length = entry.value.len() as u32;
        self.rows.extend_from_slice(&length.to_le_bytes());
        self.rows.extend_from_slice(entry.key.as_bytes());
        self.rows.extend_from_slice(entry.value);
    }

    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let (table, mut rest) = (self.table, self.rows.as_slice());
        iter::from_fn(move || {
            let (length, after) = rest.split_first_chunk()?;
            let (key, after) = after.split_first_chunk()?;
            let (value, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = after;
            let key = ObjectId::new(*key);
            Some(Entry { table, key, value })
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
    fn push(&mut self, entry: &Entry<'_>) -> ControlFlow<()> {
        let is_full = self.part.table != entry.table || self.part.rows.len() >= PART_BYTES;
        if is_full && !self.hand_over(entry.table) {
            return ControlFlow::Break(());
        }
        self.part.push(entry);
        ControlFlow::Continue(())
    }

    /// Sends the rows so far, and begins a part of `table`. Returns whether a thread took the rows.
    fn hand_over(&mut self, table: Table) -> bool {
        let before = self.part.before + self.part.rows.len() as u64;
        // Memory is used again, because the system would have to clear new pages.
        let rows = self.emptied.try_recv().unwrap_or_default();
        let part = mem::replace(&mut self.part, Part::new(table, before, rows));
        part.rows.is_empty() || self.parts.send(part).is_ok()
    }
}

impl Tables {
    /// The report of this restore as far as it is known before anything is installed.
    #[must_use]
    pub fn report(&self) -> RestoreReport {
        self.verified.report()
    }

    /// Rebuilds `aggregate_blob_info` from the sorted objects, and writes the state with which a node resumes.
    /// `progress` advances in objects.
    ///
    /// # Errors
    ///
    /// If something cannot be written. The target is not changed.
    pub fn build_aggregate(self, progress: &Progress) -> Result<Built, RestoreError> {
        let mut built = Built {
            verified: self.verified,
            staging: None,
            rebuilt: Rebuilt::default(),
        };
        let Some((staging, mut written)) = self.made else {
            return Ok(built);
        };
        progress.enter(AGGREGATING, written.sorted.objects());
        let preflight = &mut built.verified.preflight;
        let known = preflight.sort_known_blobs(&staging.path, progress);
        let known = known.map_err(sort_error(&staging.path))?;
        written.sorted.join(known);
        let dir = SstDir::new(&staging.path);
        let threads = preflight.options.threads();
        built.rebuilt = Rebuilt::make(&written.sorted, &dir, threads, progress)?;
        let mut writer = SstWriter::new(&dir);
        let mut rows = state::rows(preflight.resume);
        // The database is closed when this function ends, before it is changed.
        let previous = preflight.previous.take();
        rows.extend(previous.iter().flat_map(Previous::progress_rows));
        for row in rows {
            writer.put(&row.family, row.key, &row.value)?;
        }
        built.rebuilt.files.extend(written.files);
        built.rebuilt.files.extend(writer.finish()?);
        built.staging = Some(staging);
        Ok(built)
    }
}

impl Preflight {
    /// Sorts what the list of invalid blobs and the replaced database say of blobs, beside the snapshot's objects.
    fn sort_known_blobs(&mut self, dir: &Path, progress: &Progress) -> io::Result<Sorted> {
        let listed = self.invalid.as_ref().map(InvalidBlobs::blobs);
        let listed = listed.unwrap_or_default();
        let mut sorter = Sorter::new(dir, SORT_BUDGET);
        for blob in listed {
            let known = Known {
                invalid: Some((blob.epoch, blob.event_id)),
                has_metadata: false,
            };
            sorter.push(&blob.blob_id, &Item::Known(known))?;
        }
        if let Some(previous) = &self.previous {
            previous.blobs(&mut self.warnings, |blob_id, mut known| {
                progress.check()?;
                if (listed.binary_search_by_key(blob_id, |it| it.blob_id)).is_ok() {
                    // The list is the same on all nodes, so its epoch and event count.
                    known.invalid = None;
                }
                sorter.push(blob_id, &Item::Known(known))
            })?;
        }
        sorter.finish()
    }
}

impl Built {
    /// Numbers of blobs: those whose data a node will fetch, and those whose data it will delete.
    #[must_use]
    pub const fn blobs(&self) -> BlobCounts {
        self.rebuilt.blobs
    }
}
