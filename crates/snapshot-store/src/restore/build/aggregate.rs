//! Rebuilds `aggregate_blob_info` from the objects of a snapshot, in bounded memory.
//!
//! That table has one row for each blob. [`objects`](crate::objects) sorts the blob objects by blob
//! ID, and divides the IDs into ranges called *parts*. Threads write the parts as SST files in
//! parallel. [`Tally`] adds up the objects of one blob, and computes its row.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{mem, thread};

use serde::Serialize;
use snapshot_format::BlobId;

use super::sst::{SstDir, SstFile, SstWriter};
use crate::database::OpenError;
use crate::limits;
use crate::objects::{BlobFacts, Checksum, SORT_BUDGET, Sorted, groups};
use crate::restore::error::{RestoreError, cannot};
use crate::restore::examine::blobs::BlobReader;
use crate::restore::report::AggregateSummary;
use node_tables::{BlobInfo, ColumnFamily, Tally};
use snapshot_file::Progress;

const FAMILY: &str = ColumnFamily::AggregateBlobInfo.name();

/// How many objects a thread handles before it reports its progress. Reporting every object would
/// cause contention on the shared counter.
const PROGRESS_STEP: u64 = 1 << 10;

/// Numbers of blobs in a restored database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BlobCounts {
    /// Blobs with a certified object. The node fetches any slivers of these blobs that its shards
    /// lack.
    pub certified: u64,
    /// Blobs known to be invalid, which are never fetched.
    pub invalid: u64,
    /// Blobs that have no object, but may still have data in the existing database. They get a row
    /// so that the node deletes that data.
    pub without_objects: u64,
}

impl BlobCounts {
    pub(in crate::restore) const NONE: Self = Self {
        certified: 0,
        invalid: 0,
        without_objects: 0,
    };
}

/// The rebuilt table, or one thread's share of it.
#[derive(Debug, Default)]
pub(in crate::restore) struct Rebuilt {
    pub(in crate::restore) files: Vec<SstFile>,
    pub(in crate::restore) summary: AggregateSummary,
    pub(in crate::restore) blobs: BlobCounts,
    /// The checksum of the rows of `aggregate_blob_info`.
    pub(in crate::restore) checksum: Checksum,
}

impl Rebuilt {
    /// Writes the rows of all blobs in `sorted` as SST files into `dir`. `progress` counts objects.
    ///
    /// If `metadata` could not be scanned to its end, each blob is looked up in `damaged_metadata`.
    /// Only a blob whose own metadata is unreadable then keeps the flag that it has in `sorted`.
    pub(super) fn write(
        sorted: &Sorted,
        damaged_metadata: Option<&BlobReader<'_>>,
        dir: &SstDir<'_>,
        threads: usize,
        progress: &Progress,
    ) -> Result<Self, RestoreError> {
        let parts = sorted.parts();
        let threads = threads.min(parts.len());
        let memory_budget = SORT_BUDGET / threads;
        let next_part = AtomicUsize::new(0);

        // Each thread takes parts until none is left.
        let work = || -> Result<Self, RestoreError> {
            let mut rebuilt = Self::default();
            while let Some(part) = parts.get(next_part.fetch_add(1, Ordering::Relaxed)) {
                if let Err(error) =
                    rebuilt.write_part(sorted, damaged_metadata, part, memory_budget, dir, progress)
                {
                    // Skip the remaining parts, so that the other threads stop too.
                    next_part.store(parts.len(), Ordering::Relaxed);
                    return Err(error);
                }
            }
            Ok(rebuilt)
        };

        thread::scope(|scope| {
            let mut rebuilt = Self::default();
            let workers = limits::spawn_up_to(scope, threads, work).map_err(OpenError::from)?;
            for worker in workers {
                let output = worker.join().map_err(|_panic| RestoreError::Thread)?;
                rebuilt.merge(output?);
            }
            Ok(rebuilt)
        })
    }

    /// Writes the rows of one `part` of `sorted`. Reading the part uses `memory_budget` bytes.
    fn write_part(
        &mut self,
        sorted: &Sorted,
        damaged_metadata: Option<&BlobReader<'_>>,
        part: &Range<usize>,
        memory_budget: usize,
        dir: &SstDir<'_>,
        progress: &Progress,
    ) -> Result<(), RestoreError> {
        let sort_failed = sort_error(dir.path);
        let mut writer = SstWriter::new(dir);
        let mut row = Vec::new();
        let mut unreported_objects = 0;

        let write_row = |blob_id: &BlobId, tally: &Tally, known: &BlobFacts| {
            progress.check().map_err(&sort_failed)?;
            let mut known = *known;
            if let Some(reader) = damaged_metadata
                && let Some(has_metadata) = reader.has_metadata(blob_id)
            {
                known.has_metadata = has_metadata;
            }

            row.clear();
            self.build_row(*blob_id, tally, &known)?
                .encode_into(&mut row);
            self.checksum.add_row(blob_id.as_bytes(), &row);

            unreported_objects += tally.objects();
            if unreported_objects >= PROGRESS_STEP {
                progress.advance(mem::take(&mut unreported_objects));
            }
            writer.put(FAMILY, blob_id.as_bytes(), &row)
        };
        groups(sorted, part, memory_budget, &sort_failed, write_row)?;

        progress.advance(unreported_objects);
        self.files.extend(writer.finish()?);
        Ok(())
    }

    /// Builds the row of a blob, and counts it in the summary. `known` has the facts that the
    /// blob's objects do not show: whether it is invalid, and whether the node stores its metadata.
    fn build_row(
        &mut self,
        blob_id: BlobId,
        tally: &Tally,
        known: &BlobFacts,
    ) -> Result<BlobInfo, RestoreError> {
        let mut row = tally
            .row_of_known(known.invalid)
            .map_err(|source| RestoreError::TooManyObjects { blob_id, source })?;
        let has_objects = tally.objects() > 0;
        let is_valid = !row.is_invalid();
        row.set_metadata_stored(known.has_metadata);

        if has_objects {
            let summary = &mut self.summary;
            summary.rows += 1;
            summary.pooled_rows += u64::from(matches!(row, BlobInfo::V2(_)));
            summary.objects += tally.objects();

            // An event ID in the row is "in doubt" if a node that handled all events may have
            // stored a different ID.
            let doubts = tally.doubts();
            summary.permanent_total_event_in_doubt += u64::from(doubts.permanent_total_event);
            summary.permanent_certified_event_in_doubt +=
                u64::from(doubts.permanent_certified_event);
        }

        self.blobs.invalid += u64::from(!is_valid);
        self.blobs.certified += u64::from(is_valid && tally.exact().any_certified());
        self.blobs.without_objects += u64::from(is_valid && !has_objects);
        Ok(row)
    }

    fn merge(&mut self, other: Self) {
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

/// Returns a function that wraps an I/O error from sorting objects in `dir`.
pub(super) fn sort_error(dir: &Path) -> impl Fn(std::io::Error) -> RestoreError {
    cannot("sort objects in temporary files in", dir)
}
