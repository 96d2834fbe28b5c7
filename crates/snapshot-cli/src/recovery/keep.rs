//! Keeps the restored snapshot with the node's own snapshots, for `publish --config`.
//!
//! A restored node writes no snapshot until the next boundary, which can be two weeks away. Without
//! this file, the other operators could neither compare with the node nor recover from it.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use snapshot_file::filesystem::{self, Owner};
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{Progress, RestoreRecord, SnapshotSummary, verify_file_versioned};
use snapshot_store::restore::{TargetLock, last_restore};

use super::{Reporter, Request};
use crate::args::SNAPSHOTS;
use crate::error::{Cause, CliError, FailureKind};
use crate::input::artifacts::restored_snapshot;
use crate::output::{Escaped, one_line};

const BUFFER_SIZE: usize = 1 << 20;

/// Where the snapshot of a finished restore is.
pub(super) enum Restored<'a> {
    /// A download, which is moved.
    Download(&'a Path),
    /// A file of the operator, which is copied.
    File(&'a Path),
    /// The snapshot came from a pipe or from chunks, or other nodes cannot resume from it.
    NotKept,
}

/// Keeps the snapshot that the locked database was restored from. The restore is complete without
/// it, so a failure is only a warning.
pub(super) fn keep(lock: &TargetLock, restored: &Restored<'_>, reporter: Reporter<'_>) {
    let db = match lock.directory() {
        Ok(db) => db,
        Err(error) => return warn_of_failure(&error, reporter),
    };

    let path = restored_snapshot(db);
    if let Err(error) = put(restored, &path, db) {
        // A file that is there now may be stale, or not durable. Without it, the same command keeps
        // the snapshot again.
        let _ = remove(&path);
        let error = CliError::new(FailureKind::Restore, error).context(path.display());
        warn_of_failure(&error, reporter);
    }
}

/// As [`keep`], if the database has the rows of `snapshot`. Unless the caller `may_replace` a kept
/// file, this only finishes a run that was killed before it had kept one.
pub(super) fn keep_if_recorded(
    lock: &TargetLock,
    snapshot: &SnapshotSummary,
    restored: &Restored<'_>,
    may_replace: bool,
    reporter: Reporter<'_>,
) {
    match is_wanted(lock, snapshot, may_replace) {
        Ok(true) => keep(lock, restored, reporter),
        Ok(false) => {}
        Err(error) => warn_of_failure(&*error, reporter),
    }
}

fn is_wanted(
    lock: &TargetLock,
    snapshot: &SnapshotSummary,
    may_replace: bool,
) -> Result<bool, Cause> {
    let db = lock.directory()?;
    let Some(record) = last_restore(db)? else {
        return Ok(may_replace);
    };

    // If the database was restored from the same rows in another file, such as one of another
    // format version, only that file is published.
    if !is_recorded(snapshot, &record) {
        return Ok(false);
    }
    Ok(may_replace || !restored_snapshot(db).try_exists()?)
}

fn is_recorded(snapshot: &SnapshotSummary, record: &RestoreRecord) -> bool {
    snapshot.content == Some(record.content)
        && record.digest.is_none_or(|digest| digest == snapshot.digest)
}

/// For a restore that changes no table: warns if the node has another file for the epoch of
/// `snapshot`. The tables hold no header, so equal tables do not show that the files agree.
pub(super) fn warn_of_other_files(
    request: &Request<'_>,
    snapshot: &SnapshotSummary,
    reporter: Reporter<'_>,
) {
    let epoch = snapshot.header.epoch();
    // Keeping the snapshot reports a record that cannot be read.
    if let Ok(Some(record)) = last_restore(request.db)
        && record.epoch == epoch
        && !is_recorded(snapshot, &record)
    {
        reporter.warn(
            "the database was restored from another file with these rows, whose header or format \
             version may differ: `publish --config` does not send this one",
        );
    }

    // A repair compares the node's own file, and renames it if it is wrong.
    let name = ArtifactName::finished(ArtifactKind::Snapshot, epoch);
    let own = request.db.join(SNAPSHOTS).join(name.to_string());
    if request.options.replace_tables || !own.is_file() {
        return;
    }
    let found = verify_file_versioned(&own, &Progress::new());
    if !found.is_ok_and(|found| found.digest == snapshot.digest) {
        reporter.warn(format_args!(
            "the node's own {} is another file, and stays: --replace-tables renames it if its \
             header or rows differ",
            Escaped(own.display())
        ));
    }
}

fn warn_of_failure(error: &(dyn Error + 'static), reporter: Reporter<'_>) {
    reporter.warn(format_args!(
        "cannot keep the snapshot, so `publish --config` may have nothing to publish until the \
         next epoch boundary: {}",
        one_line(error)
    ));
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
        Restored::Download(download) => {
            filesystem::create_dir_like_parent(dir)?;
            // A download is not synced, and its new name must not become durable before its bytes.
            File::open(download)?.sync_all()?;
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
    let file = File::open(path)?;
    owner.give_if_permitted(&file)?;
    file.sync_all()?;
    filesystem::sync_dir(dir)?;
    // The directory may be new.
    Ok(filesystem::sync_dir(db)?)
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
