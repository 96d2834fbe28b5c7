//! Detects a list of invalid blobs that does not belong to its snapshot, before it is published.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek as _;

use snapshot_file::{Hashing, Progress, ReadError, decode_versioned};
use snapshot_format::{BlobId, CommonFields, InvalidBlobs};

/// Returns the blobs in `list` that have no certified object in the snapshot in `file`.
///
/// A *partial* list normally has only those invalid blobs that have a certified object in its
/// snapshot (SF-110 in `docs/format.md`). Any other blob suggests that the list is from another
/// network. This is not proof, because a node that may lack marks writes all the marks that it has
/// as a partial list (SF-119).
///
/// A *complete* list has all invalid blobs, with or without an object, so it cannot be checked, and
/// the result is empty.
///
/// # Errors
///
/// If the file cannot be read, or is not a snapshot.
pub fn foreign_blobs(
    list: &InvalidBlobs,
    mut file: &File,
    progress: &Progress,
) -> Result<Vec<BlobId>, ReadError> {
    let mut foreign: BTreeSet<BlobId> = list.blobs().iter().map(|blob| blob.blob_id).collect();
    if foreign.is_empty() || list.is_complete() {
        return Ok(Vec::new());
    }

    file.rewind().map_err(|error| ReadError::new(0, error))?;
    decode_versioned(file, Hashing::File, progress, |item| {
        if let Some(row) = item.row()
            && let Ok(object) = CommonFields::read(row.section, row.value())
            && let Some(blob_id) = object.blob_id
            && object.certified_epoch.is_some()
        {
            foreign.remove(&blob_id);
        }
    })?;
    Ok(foreign.into_iter().collect())
}
