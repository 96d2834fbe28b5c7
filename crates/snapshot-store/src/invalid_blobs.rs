//! Builds a snapshot's list of invalid blobs from a node's tables. `docs/format.md` specifies the
//! list ("The list of invalid blobs"), and has the requirements that are cited as `SF-n`.
//!
//! A *complete* list has every blob that was found invalid before the snapshot (SF-119).
//!
//! All nodes build the same list, even after they have passed the epoch boundary:
//!
//! - A blob's mark in `aggregate_blob_info` has the epoch in which the blob was reported invalid.
//!   The Walrus contract accepts a report only during the epoch that the report names.
//! - The snapshot is taken at the event that starts an epoch. So the marks that existed at that
//!   moment are exactly the marks of earlier epochs.
//! - No later event or garbage collection changes or removes a mark.

use std::ops::ControlFlow;
use std::path::Path;

use snapshot_file::{Hashing, Progress, SnapshotReader, Stage, Unit};
use snapshot_format::{
    BlobId, CommonFields, Epoch, Event, FormatVersion, InvalidBlob, InvalidBlobs, Item, SectionId,
    Table, ValueError,
};

use crate::marks::{InvalidBlobsScanError, decode_mark, for_each_mark, row_error, scan_error};
use crate::origin::read_lacks_marks;
use crate::plan::KeyRange;
use crate::scan::TableView;
use crate::sections;

/// The maximum number of invalid blobs for which one pass over all objects searches. This limits
/// their memory to 10 MiB. A real network has few invalid blobs, but a database can have any
/// number.
const BLOBS_PER_PASS: usize = 1 << 17;

// The stages that are reported as progress.
const SCANNING_MARKS: Stage = Stage {
    name: "looking for invalid blobs",
    unit: Unit::Rows,
};

/// The total of a stage whose amount of work is not known.
const UNKNOWN_TOTAL: u64 = 0;

/// Makes the complete list for the snapshot of `epoch`: every blob that was found invalid in an
/// earlier epoch.
///
/// `view` must include `aggregate_blob_info`, as a checkpoint that was opened for format version 2
/// does. The node must have reached `epoch`, and may have processed any number of events since.
///
/// A database that was restored without all marks cannot know every such blob, so its list is not
/// labelled [complete](InvalidBlobs::is_complete).
///
/// # Errors
///
/// If a row or the record of the database's last restore cannot be read.
pub fn all_invalid_blobs(
    view: &dyn TableView,
    epoch: Epoch,
    progress: &Progress,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    progress.enter(SCANNING_MARKS, UNKNOWN_TOTAL);
    let mut blobs = Vec::new();
    for_each_mark(view, progress, |mark| {
        if mark.epoch < epoch {
            blobs.push(mark);
        }
        Ok::<_, InvalidBlobsScanError>(())
    })?;

    let lacks_marks = read_lacks_marks(view.path()).map_err(|source| {
        let path = view.path().to_path_buf();
        InvalidBlobsScanError::Origin { path, source }
    })?;
    if lacks_marks {
        return Ok(InvalidBlobs::new(epoch, blobs)?);
    }
    Ok(InvalidBlobs::complete(epoch, blobs)?)
}

/// Makes the partial list for the snapshot of `epoch`, whose rows are in `view`: only blobs with a
/// certified object.
///
/// `view` must include `aggregate_blob_info`, so a [`Database`](crate::Database) must be opened
/// with that column family. `view` must also show the epoch boundary, or the list can lack blobs
/// whose last object has since been deleted. After the boundary, use [`invalid_blobs_of_snapshot`].
///
/// # Errors
///
/// If a row cannot be read.
pub fn invalid_blobs(
    view: &dyn TableView,
    epoch: Epoch,
    progress: &Progress,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    partial_list(view, epoch, progress, |candidates| {
        find_objects_in_view(view, epoch, candidates, progress)
    })
}

/// Notes which `candidates` have an object in `view` that was certified before `epoch`.
fn find_objects_in_view(
    view: &dyn TableView,
    epoch: Epoch,
    candidates: &mut [Candidate],
    progress: &Progress,
) -> Result<(), InvalidBlobsScanError> {
    if candidates.is_empty() {
        return Ok(());
    }

    progress.enter(
        SCANNING_OBJECTS,
        sections::estimated_rows(view, FormatVersion::V1),
    );
    for table in [Table::PerObjectBlobInfo, Table::PerObjectPooledBlobInfo] {
        let all_keys = KeyRange::default();
        let mut rows = view
            .scan(table.into(), &all_keys)
            .map_err(scan_error(view))?;
        while let Some((key, value)) = rows.next().map_err(scan_error(view))? {
            progress.check()?;
            progress.advance(1);

            let object = certified_object(table, value)
                .map_err(|cause| row_error(view, table.into(), key, Some(cause)))?;
            // Later certifications are not in the snapshot.
            if let Some(object) = object
                && object.certified_epoch < epoch
            {
                note_object(candidates, &object.blob_id);
            }
        }
    }
    Ok(())
}

/// Makes the partial list for the snapshot in the file `snapshot`, from the rows of
/// `aggregate_blob_info` in `view`. The node may have processed any number of events since the
/// snapshot.
///
/// # Errors
///
/// If a row cannot be read, or the file is not a complete and valid snapshot.
pub fn invalid_blobs_of_snapshot(
    view: &dyn TableView,
    snapshot: &Path,
    progress: &Progress,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    let reader = SnapshotReader::open(snapshot)?;
    let header = *reader.header();
    // One chunk of a split snapshot has only some of the objects.
    if let Err(source) = header.require_whole() {
        let path = snapshot.to_path_buf();
        return Err(InvalidBlobsScanError::Chunk { path, source });
    }

    // The first pass uses the open reader. Any further pass opens the file again.
    let mut first_reader = Some(reader);
    partial_list(view, header.epoch(), progress, |candidates| {
        // The snapshot is read even if no blob is invalid, because only a valid snapshot gets a
        // list.
        let reader = match first_reader.take() {
            Some(reader) => reader,
            None => SnapshotReader::open(snapshot)?,
        };
        progress.enter(SCANNING_SNAPSHOT, reader.length().unwrap_or(UNKNOWN_TOTAL));
        reader.decode_versioned(Hashing::File, progress, |item| {
            // The decoder has validated the value, so decoding it again cannot fail.
            if let Item::Event(Event::Entry(entry)) = item
                && let Ok(Some(object)) = certified_object(entry.table, entry.value)
            {
                note_object(candidates, &object.blob_id);
            }
            ControlFlow::Continue(())
        })?;
        Ok(())
    })
}

/// An invalid blob, which belongs in the partial list if it has a certified object.
struct Candidate {
    blob: InvalidBlob,
    /// Whether a certified object of the blob was seen.
    has_object: bool,
}

/// Lists the invalid blobs that have a certified object.
///
/// The invalid blobs are passed to `find_objects` in batches of at most [`BLOBS_PER_PASS`], ordered
/// by ID. It must set `has_object` for each blob with a certified object. It is called at least
/// once, even if no blob is invalid.
fn partial_list(
    view: &dyn TableView,
    epoch: Epoch,
    progress: &Progress,
    mut find_objects: impl FnMut(&mut [Candidate]) -> Result<(), InvalidBlobsScanError>,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    let mut rows = view.scan_aggregate().map_err(scan_error(view))?;
    let mut listed = Vec::new();
    loop {
        progress.enter(SCANNING_MARKS, UNKNOWN_TOTAL);
        let mut candidates = Vec::new();
        while candidates.len() < BLOBS_PER_PASS
            && let Some((key, value)) = rows.next().map_err(scan_error(view))?
        {
            progress.check()?;
            progress.advance(1);
            if let Some(blob) = decode_mark(view, key, value)?
                && blob.epoch < epoch
            {
                candidates.push(Candidate {
                    blob,
                    has_object: false,
                });
            }
        }
        let is_last_pass = candidates.len() < BLOBS_PER_PASS;

        find_objects(&mut candidates)?;
        for candidate in candidates {
            if candidate.has_object {
                listed.push(candidate.blob);
            }
        }

        if is_last_pass {
            return Ok(InvalidBlobs::new(epoch, listed)?);
        }
    }
}

/// Notes that `blob_id` has a certified object, if it is one of the `candidates`.
fn note_object(candidates: &mut [Candidate], blob_id: &BlobId) {
    let found = candidates.binary_search_by_key(blob_id, |candidate| candidate.blob.blob_id);
    if let Ok(index) = found {
        candidates[index].has_object = true;
    }
}

struct CertifiedObject {
    blob_id: BlobId,
    certified_epoch: Epoch,
}

/// Decodes the certified object in a row of `table` (SF-110). Returns `None` if the object is
/// deleted or not certified, or the row is a storage pool.
fn certified_object(table: Table, value: &[u8]) -> Result<Option<CertifiedObject>, ValueError> {
    let row = CommonFields::read(SectionId::Table(table), value)?;
    // A deleted object keeps its row until the next garbage collection.
    if row.deleted == Some(true) {
        return Ok(None);
    }
    let (Some(blob_id), Some(certified_epoch)) = (row.blob_id, row.certified_epoch) else {
        return Ok(None);
    };
    Ok(Some(CertifiedObject {
        blob_id,
        certified_epoch,
    }))
}
