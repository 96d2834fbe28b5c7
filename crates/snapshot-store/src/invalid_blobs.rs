//! Makes the list of invalid blobs that belongs to a snapshot from a node's tables
//! (`docs/format.md`, "The list of invalid blobs").
//!
//! All nodes make the same list. A row of `aggregate_blob_info` has the epoch in which the blob was
//! found invalid. The contract accepts such a finding only in the epoch that it names, and it
//! begins an epoch in the transaction whose event the snapshot is taken at. So the findings before
//! the snapshot are exactly those of earlier epochs. A node that went on still has them: no event
//! and no garbage collection changes or removes them.

use std::ops::ControlFlow;
use std::path::Path;

use snapshot_file::{Hashing, Progress, SnapshotReader, Stage, Unit};
use snapshot_format::{
    BlobId, Epoch, Event, InvalidBlob, InvalidBlobs, Item, PerObjectBlobInfo,
    PerObjectPooledBlobInfo, Table, ValueError,
};

use crate::marks::{FAMILY, InvalidBlobsScanError, for_each_mark, invalid, row_error, scan_error};
use crate::plan::KeyRange;
use crate::scan::TableView;

/// The number of invalid blobs whose objects are searched for in one pass over all objects. They
/// take 10 MiB. A network has only a few invalid blobs, but a database could have any number.
const BLOBS_PER_PASS: usize = 1 << 17;

/// Makes the complete list for the snapshot of `epoch`: every blob that was found invalid in an
/// earlier epoch.
///
/// `view` must include `aggregate_blob_info`, and its node must have reached `epoch`. The node may
/// have processed any number of events since.
///
/// # Errors
///
/// If a row cannot be read.
pub fn all_invalid_blobs(
    view: &dyn TableView,
    epoch: Epoch,
    progress: &Progress,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    progress.enter(INVALID, 0);
    let mut blobs = Vec::new();
    for_each_mark(view, progress, |mark| {
        blobs.extend((mark.epoch < epoch).then_some(mark));
        Ok::<_, InvalidBlobsScanError>(())
    })?;
    Ok(InvalidBlobs::complete(epoch, blobs)?)
}

/// Makes the partial list for the snapshot of `epoch`, whose rows are in `view`: only blobs with a
/// certified object.
///
/// `view` must include `aggregate_blob_info`; a [`Database`](crate::Database) has to be opened with
/// it. `view` must be of the epoch boundary: after that, the list can lack blobs whose last object
/// was deleted. [`invalid_blobs_of_snapshot`] can be used later.
///
/// # Errors
///
/// If a row cannot be read.
pub fn invalid_blobs(
    view: &dyn TableView,
    epoch: Epoch,
    progress: &Progress,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    find(view, epoch, progress, |found| {
        if found.is_empty() {
            return Ok(());
        }
        progress.enter(OBJECTS, view.estimated_counts().total());
        for table in [Table::PerObjectBlobInfo, Table::PerObjectPooledBlobInfo] {
            let rows = view.scan(table, &KeyRange::default());
            let mut rows = rows.map_err(scan_error(view))?;
            while let Some((key, value)) = rows.next().map_err(scan_error(view))? {
                progress.check()?;
                progress.advance(1);
                let object = certified(table, value).map_err(row_error(view, table, key))?;
                // Later certifications are not in the snapshot.
                mark(found, object.filter(|(_, certified)| *certified < epoch));
            }
        }
        Ok(())
    })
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
    if let Err(source) = header.require_whole() {
        let path = snapshot.to_path_buf();
        return Err(InvalidBlobsScanError::Chunk { path, source });
    }
    let mut first = Some(reader);
    find(view, header.epoch(), progress, |found| {
        // The snapshot is read even if no blob is invalid, because only a valid snapshot gets a
        // list.
        let reader = first.take();
        let reader = reader.map_or_else(|| SnapshotReader::open(snapshot), Ok)?;
        progress.enter(SNAPSHOT, reader.length().unwrap_or_default());
        reader.decode_versioned(Hashing::File, progress, |item| {
            if let Item::Event(Event::Entry(entry)) = item {
                // The decoder has validated the value.
                let object = certified(entry.table, entry.value).unwrap_or_default();
                mark(found, object);
            }
            ControlFlow::Continue(())
        })?;
        Ok(())
    })
}

const INVALID: Stage = stage("looking for invalid blobs", Unit::Rows);
const OBJECTS: Stage = stage("looking for their objects", Unit::Rows);
const SNAPSHOT: Stage = stage("looking for their objects", Unit::Bytes);

const fn stage(name: &'static str, unit: Unit) -> Stage {
    Stage { name, unit }
}

/// An invalid blob whose objects are searched for.
struct Candidate {
    blob: InvalidBlob,
    /// Whether a certified object of the blob was seen.
    has_object: bool,
}

/// Lists the invalid blobs that have a certified object. `find_objects` sets `has_object` of each
/// blob that has one. It is called at least once, with at most [`BLOBS_PER_PASS`] blobs, ordered by
/// ID.
fn find(
    view: &dyn TableView,
    epoch: Epoch,
    progress: &Progress,
    mut find_objects: impl FnMut(&mut [Candidate]) -> Result<(), InvalidBlobsScanError>,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    let mut rows = view.scan_aggregate().map_err(scan_error(view))?;
    let mut listed = Vec::new();
    loop {
        progress.enter(INVALID, 0);
        let mut found = Vec::new();
        while found.len() < BLOBS_PER_PASS
            && let Some((key, value)) = rows.next().map_err(scan_error(view))?
        {
            progress.check()?;
            progress.advance(1);
            let blob = invalid(key, value).map_err(row_error(view, FAMILY, key))?;
            let blob = blob.filter(|blob| blob.epoch < epoch);
            let has_object = false;
            found.extend(blob.map(|blob| Candidate { blob, has_object }));
        }
        find_objects(&mut found)?;
        let is_last = found.len() < BLOBS_PER_PASS;
        let found = found.into_iter().filter(|found| found.has_object);
        listed.extend(found.map(|found| found.blob));
        if is_last {
            return Ok(InvalidBlobs::new(epoch, listed)?);
        }
    }
}

/// Marks the blob of a certified object, if the blob is invalid.
fn mark(found: &mut [Candidate], object: Option<(BlobId, Epoch)>) {
    if let Some((blob_id, _)) = object
        && let Ok(at) = found.binary_search_by_key(&blob_id, |found| found.blob.blob_id)
    {
        found[at].has_object = true;
    }
}

/// The blob ID and the epoch of certification of the object in a row of a snapshot's table; `None`
/// if the object is not certified, or the row is a storage pool.
fn certified(table: Table, value: &[u8]) -> Result<Option<(BlobId, Epoch)>, ValueError> {
    let (blob_id, epoch) = match table {
        Table::PerObjectBlobInfo => {
            let PerObjectBlobInfo::V1(row) = PerObjectBlobInfo::decode(value)?;
            // A deleted object keeps its row until the next garbage collection.
            (row.blob_id, row.certified_epoch.filter(|_| !row.deleted))
        }
        Table::PerObjectPooledBlobInfo => {
            let PerObjectPooledBlobInfo::V1(row) = PerObjectPooledBlobInfo::decode(value)?;
            (row.blob_id, row.certified_epoch)
        }
        Table::StoragePoolInfo => return Ok(None),
    };
    Ok(epoch.map(|epoch| (blob_id, epoch)))
}
