//! Keeps the restored snapshot with the node's own snapshots, for `publish --config`.
//!
//! A restored node writes no snapshot until the next boundary, which can be two weeks away. Without
//! this file, the other operators could neither compare with the node nor recover from it.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use snapshot_file::filesystem::{self, Owner};
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{RestoreRecord, SnapshotSummary};
use snapshot_store::restore::last_restore;

use super::Reporter;
use crate::error::Cause;
use crate::input::artifacts::restored_snapshot;
use crate::output::{Escaped, one_line};

const BUFFER_SIZE: usize = 1 << 20;

/// Where the snapshot of a finished restore is.
pub(super) enum Restored<'a> {
    /// A download, which is moved.
    #[cfg(feature = "transport")]
    Download(&'a Path),
    /// A file of the operator, which is copied.
    File(&'a Path),
    /// The snapshot came from a pipe or from chunks, or other nodes cannot resume from it.
    NotKept,
}

/// Keeps the snapshot that `db` was restored from. The restore is complete without it, so a failure
/// is only a warning.
pub(super) fn keep(db: &Path, restored: &Restored<'_>, reporter: Reporter<'_>) {
    let path = restored_snapshot(db);
    if let Err(error) = put(restored, &path, db) {
        // A file that is there now may be stale, or not durable. Without it, the same command keeps
        // the snapshot again.
        let _ = remove(&path);
        reporter.warn(format_args!(
            "cannot keep the snapshot as {}, so `publish --config` may have nothing to publish \
             until the next epoch boundary: {}",
            Escaped(path.display()),
            one_line(&*error)
        ));
    }
}

/// Whether `db` was restored from the rows of `snapshot`, by a run that ended before it had kept
/// its file.
pub(super) fn is_missing(db: &Path, snapshot: &SnapshotSummary) -> bool {
    record_of(db, snapshot).is_some() && !restored_snapshot(db).exists()
}

/// Whether `db` was restored from the same rows in another file. Only that file is published.
pub(super) fn has_other_file(db: &Path, snapshot: &SnapshotSummary) -> bool {
    let recorded_digest = record_of(db, snapshot).and_then(|record| record.digest);
    recorded_digest.is_some_and(|digest| digest != snapshot.digest)
}

/// The record of the restore of `db`, if that installed the rows of `snapshot`.
fn record_of(db: &Path, snapshot: &SnapshotSummary) -> Option<RestoreRecord> {
    let record = last_restore(db).ok()??;
    (snapshot.content == Some(record.content)).then_some(record)
}

fn put(restored: &Restored<'_>, path: &Path, db: &Path) -> Result<(), Cause> {
    let dir = filesystem::parent(path);
    match *restored {
        Restored::File(file) if filesystem::is_same_file(file, path) => return Ok(()),
        Restored::File(file) => {
            remove(path)?;
            filesystem::create_dir_like_parent(dir)?;
            copy(file, path)?;
        }
        #[cfg(feature = "transport")]
        Restored::Download(download) => {
            filesystem::create_dir_like_parent(dir)?;
            // The node's snapshots may be on another disk.
            if fs::rename(download, path).is_err() {
                remove(path)?;
                copy(download, path)?;
            }
        }
        Restored::NotKept => return Ok(remove(path)?),
    }

    // The user of the database must be able to read the file.
    let owner = Owner::of(&fs::metadata(db.join("CURRENT"))?);
    owner.give_if_permitted(&File::open(path)?)?;
    Ok(filesystem::sync_dir(dir)?)
}

/// Removes the snapshot of an earlier restore.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn copy(from: &Path, to: &Path) -> Result<(), Cause> {
    let source = File::open(from)?;
    let mut copy = AtomicFile::create(to, Replace::Allow)?;
    copy.reserve(source.metadata()?.len())?;

    let mut reader = BufReader::with_capacity(BUFFER_SIZE, source);
    loop {
        let bytes = reader.fill_buf()?;
        let length = bytes.len();
        if length == 0 {
            break;
        }
        copy.append(bytes)?;
        reader.consume(length);
    }
    copy.commit()?;
    Ok(())
}
