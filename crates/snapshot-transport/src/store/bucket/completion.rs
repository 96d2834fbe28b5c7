//! Completes a multipart upload, even if the bucket's answer is lost.

use std::os::unix::fs::FileExt as _;

use futures_util::TryStreamExt as _;
use object_store::path::Path;
use object_store::{Error, MultipartUpload, ObjectStore, ObjectStoreExt as _, Result};

use crate::bucket::{is_absent, lacks_parts, local};
use crate::store::Snapshot;

/// Completes `upload`, which has all parts of `snapshot`. The file then appears at `path`.
pub(super) async fn complete_upload(
    store: &dyn ObjectStore,
    upload: &mut dyn MultipartUpload,
    path: &Path,
    snapshot: &Snapshot<'_>,
) -> Result<()> {
    match upload.complete().await {
        Ok(_) => Ok(()),
        Err(error) if is_upload_gone(&error) && has_bytes_of(store, path, snapshot).await? => {
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Whether the upload no longer exists. Its file may have arrived all the same:
///
/// - The library repeats the request if the answer is lost, and the first may have taken effect.
/// - Azure discards an upload when another publisher completes an upload of the same file.
fn is_upload_gone(error: &Error) -> bool {
    is_absent(error) || lacks_parts(error)
}

/// Whether the file at `path` has exactly the bytes of `snapshot`. Its size and attributes would
/// not tell it from a corrupt file that the upload was to replace.
async fn has_bytes_of(
    store: &dyn ObjectStore,
    path: &Path,
    snapshot: &Snapshot<'_>,
) -> Result<bool> {
    let stored = match store.get(path).await {
        Ok(stored) if stored.meta.size == snapshot.size => stored,
        Err(error) if !is_absent(&error) => return Err(error),
        _ => return Ok(false),
    };

    let mut pieces = stored.into_stream();
    let mut expected = Vec::new();
    let mut offset = 0;
    while let Some(piece) = pieces.try_next().await? {
        expected.resize(piece.len(), 0);
        let read = snapshot.file.read_exact_at(&mut expected, offset);
        read.map_err(local)?;
        if piece != expected {
            return Ok(false);
        }
        offset += piece.len() as u64;
    }
    Ok(offset == snapshot.size)
}
