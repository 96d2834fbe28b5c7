//! Detects a list of invalid blobs that does not belong to its snapshot, before it is published.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek as _;

use snapshot_file::{Hashing, Progress, ReadError, decode_versioned};
use snapshot_format::{
    BlobId, Event, InvalidBlobs, PerObjectBlobInfo, PerObjectPooledBlobInfo, Table,
};

/// The blobs of `list` of which the snapshot in `file` has no certified object. A snapshot's own
/// partial list has no such blob (SF-110 in `docs/format.md`), so the list is from another network.
/// A complete list may have any blob.
///
/// # Errors
///
/// If the file cannot be read, or is no snapshot.
pub fn foreign_blobs(
    list: &InvalidBlobs,
    mut file: &File,
    progress: &Progress,
) -> Result<Vec<BlobId>, ReadError> {
    let mut foreign: BTreeSet<BlobId> = list.blobs().iter().map(|blob| blob.blob_id).collect();
    if foreign.is_empty() || list.is_complete() {
        return Ok(Vec::new());
    }

    // Each blob that has a certified object is struck off.
    file.rewind().map_err(|error| ReadError::new(0, error))?;
    decode_versioned(file, Hashing::File, progress, |item| {
        let Some(Event::Entry(entry)) = item.event() else {
            return;
        };
        let object = match entry.table {
            Table::PerObjectBlobInfo => PerObjectBlobInfo::decode(entry.value)
                .map(|PerObjectBlobInfo::V1(row)| (row.blob_id, row.certified_epoch)),
            Table::PerObjectPooledBlobInfo => PerObjectPooledBlobInfo::decode(entry.value)
                .map(|PerObjectPooledBlobInfo::V1(row)| (row.blob_id, row.certified_epoch)),
            Table::StoragePoolInfo => return,
        };
        if let Ok((blob_id, certified_epoch)) = object
            && certified_epoch.is_some()
        {
            foreign.remove(&blob_id);
        }
    })?;
    Ok(foreign.into_iter().collect())
}
