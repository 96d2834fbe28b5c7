//! Rebuilds `aggregate_blob_info` from the objects of a snapshot, in bounded memory.
//!
//! [`objects`](crate::objects) groups the objects by blob ID. [`node_tables`] has the rules for the
//! row of each group.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{mem, thread};

use serde::Serialize;
use snapshot_format::BlobId;

use super::sst::{SstDir, SstFile, SstWriter};
use crate::database::OpenError;
use crate::limits;
use crate::objects::{Checksum, Known, SORT_BUDGET, Sorted, groups};
use crate::restore::error::{RestoreError, cannot};
use crate::restore::report::AggregateSummary;
use node_tables::{BlobInfo, ColumnFamily, Tally};
use snapshot_file::Progress;

const FAMILY: &str = ColumnFamily::AggregateBlobInfo.name();

/// The objects that a thread reports as progress at a time. Threads that reported each would wait
/// for each other at the counter.
const PROGRESS_STEP: u64 = 1 << 10;

/// Numbers of blobs in a restored database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BlobCounts {
    /// Blobs with a certified object. A node fetches what its shards lack of them.
    pub certified: u64,
    /// Blobs known to be invalid, which are never fetched.
    pub invalid: u64,
    /// Blobs without an object of which the replaced database may have data, so that the node
    /// deletes it.
    pub without_objects: u64,
}

impl BlobCounts {
    pub(in crate::restore) const NONE: Self = Self {
        certified: 0,
        invalid: 0,
        without_objects: 0,
    };
}

/// The rebuilt table, or the part of it that one thread made.
#[derive(Debug, Default)]
pub(in crate::restore) struct Rebuilt {
    pub(in crate::restore) files: Vec<SstFile>,
    pub(in crate::restore) summary: AggregateSummary,
    pub(in crate::restore) blobs: BlobCounts,
    /// The checksum of the rows of `aggregate_blob_info`.
    pub(in crate::restore) checksum: Checksum,
}

impl Rebuilt {
    /// Writes the rows of all blobs in `sorted` as SST files into `dir`. `progress` advances in
    /// objects.
    pub(super) fn make(
        sorted: &Sorted,
        dir: &SstDir<'_>,
        threads: usize,
        progress: &Progress,
    ) -> Result<Self, RestoreError> {
        let parts = sorted.parts();
        let threads = threads.min(parts.len());
        let budget = SORT_BUDGET / threads;
        let next_part = AtomicUsize::new(0);

        // Each thread takes parts until none is left.
        let work = || -> Result<Self, RestoreError> {
            let mut rebuilt = Self::default();
            while let Some(part) = parts.get(next_part.fetch_add(1, Ordering::Relaxed)) {
                if let Err(error) = rebuilt.write_part(sorted, part, budget, dir, progress) {
                    // The other threads take no further part.
                    next_part.store(parts.len(), Ordering::Relaxed);
                    return Err(error);
                }
            }
            Ok(rebuilt)
        };

        thread::scope(|scope| {
            let mut rebuilt = Self::default();
            for worker in limits::spawn_up_to(scope, threads, work).map_err(OpenError::from)? {
                rebuilt.join(worker.join().unwrap_or(Err(RestoreError::Thread))?);
            }
            Ok(rebuilt)
        })
    }

    /// Writes the rows of one `part` of `sorted`, which is merged in `budget` bytes of memory.
    fn write_part(
        &mut self,
        sorted: &Sorted,
        part: &Range<usize>,
        budget: usize,
        dir: &SstDir<'_>,
        progress: &Progress,
    ) -> Result<(), RestoreError> {
        let failed = sort_error(dir.path);
        let mut writer = SstWriter::new(dir);
        let mut row = Vec::new();
        let mut unreported = 0;

        groups(sorted, part, budget, &failed, |blob_id, tally, known| {
            progress.check().map_err(&failed)?;
            row.clear();
            self.row(*blob_id, tally, known)?.encode_into(&mut row);
            self.checksum.add_row(blob_id.as_bytes(), &row);

            unreported += tally.objects();
            if unreported >= PROGRESS_STEP {
                progress.advance(mem::take(&mut unreported));
            }
            writer.put(FAMILY, blob_id.as_bytes(), &row)
        })?;

        progress.advance(unreported);
        self.files.extend(writer.finish()?);
        Ok(())
    }

    /// Builds the row of a blob, and counts it in the summary.
    fn row(
        &mut self,
        blob_id: BlobId,
        tally: &Tally,
        known: &Known,
    ) -> Result<BlobInfo, RestoreError> {
        let row = tally.row_of_known(known.invalid);
        let mut row = row.map_err(|source| RestoreError::TooManyObjects { blob_id, source })?;
        let has_objects = tally.objects() > 0;
        let is_valid = !row.is_invalid();
        row.set_metadata_stored(known.has_metadata);

        if has_objects {
            let summary = &mut self.summary;
            let doubts = tally.doubts();
            summary.rows += 1;
            summary.pooled_rows += u64::from(matches!(row, BlobInfo::V2(_)));
            summary.objects += tally.objects();
            summary.permanent_total_event_in_doubt += u64::from(doubts.permanent_total_event);
            summary.permanent_certified_event_in_doubt +=
                u64::from(doubts.permanent_certified_event);
        }

        self.blobs.invalid += u64::from(!is_valid);
        self.blobs.certified += u64::from(is_valid && tally.exact().any_certified());
        self.blobs.without_objects += u64::from(is_valid && !has_objects);
        Ok(row)
    }

    fn join(&mut self, other: Self) {
        self.files.extend(other.files);
        self.checksum.join(other.checksum);

        let summary = &mut self.summary;
        let more = other.summary;
        summary.rows += more.rows;
        summary.pooled_rows += more.pooled_rows;
        summary.objects += more.objects;
        summary.permanent_total_event_in_doubt += more.permanent_total_event_in_doubt;
        summary.permanent_certified_event_in_doubt += more.permanent_certified_event_in_doubt;

        self.blobs.certified += other.blobs.certified;
        self.blobs.invalid += other.blobs.invalid;
        self.blobs.without_objects += other.blobs.without_objects;
    }
}

pub(super) fn sort_error(dir: &Path) -> impl Fn(std::io::Error) -> RestoreError {
    cannot("sort objects in temporary files in", dir)
}
