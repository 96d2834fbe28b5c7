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

/// The file that a finished restore has read.
pub(super) enum RestoredFrom<'a> {
    /// A download, which is moved.
    Download(&'a Path),
    /// A file of the operator, which is copied.
    File(&'a Path),
    /// There is no file to keep: the snapshot came from a pipe or from several chunk files, or
    /// other nodes cannot resume from it.
    Unpublishable,
}

impl<'a> RestoredFrom<'a> {
    /// Classifies the operator's input. Standard input and pipes cannot be read again.
    pub(super) fn of_input(path: &'a Path, reporter: Reporter<'_>) -> Self {
        if path.as_os_str() == "-" {
            return Self::Unpublishable;
        }

        match fs::metadata(path) {
            Ok(metadata) if metadata.is_file() => Self::File(path),
            Err(error) if filesystem::is_io_failure(&error) => {
                let error = CliError::new(FailureKind::Restore, error).context(path.display());
                warn_of_failure(&error, reporter);
                Self::Unpublishable
            }
            _ => Self::Unpublishable,
        }
    }
}

/// Keeps the snapshot that the locked database was restored from. The restore is complete without
/// it, so a failure is only a warning.
pub(super) fn keep(lock: &TargetLock, restored: &RestoredFrom<'_>, reporter: Reporter<'_>) {
    let db = match lock.directory() {
        Ok(db) => db,
        Err(error) => return warn_of_failure(&error, reporter),
    };

    let path = restored_snapshot(db);
    if let Err(error) = move_or_copy(restored, &path, db) {
        // Any file at `path` may now be stale or not synced. Remove it, so that a rerun of the
        // command finds it missing and tries again.
        let _ = remove_if_present(&path);
        let error = CliError::new(FailureKind::Restore, error).context(path.display());
        warn_of_failure(&error, reporter);
    }
}

/// Like [`keep`], but does nothing if the database's record of its last restore names another
/// snapshot.
///
/// If `may_replace` is false, the snapshot is kept only if the record names it and no file was kept
/// yet. That completes a run that was killed just before this step.
pub(super) fn keep_if_recorded(
    lock: &TargetLock,
    snapshot: &SnapshotSummary,
    restored: &RestoredFrom<'_>,
    may_replace: bool,
    reporter: Reporter<'_>,
) {
    match should_keep(lock, snapshot, may_replace) {
        Ok(true) => keep(lock, restored, reporter),
        Ok(false) => {}
        Err(error) => warn_of_failure(&*error, reporter),
    }
}

fn should_keep(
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
    if !matches_record(snapshot, &record) {
        return Ok(false);
    }
    Ok(may_replace || !restored_snapshot(db).try_exists()?)
}

fn matches_record(snapshot: &SnapshotSummary, record: &RestoreRecord) -> bool {
    snapshot.content == Some(record.content)
        && record.digest.is_none_or(|digest| digest == snapshot.digest)
}

/// Warns if the node has a file for the epoch of `snapshot` that differs from `snapshot`.
///
/// This is for a restore that finds the tables already equal to the snapshot. The files can still
/// differ, because a file also has a header.
pub(super) fn warn_of_other_files(
    request: &Request<'_>,
    snapshot: &SnapshotSummary,
    reporter: Reporter<'_>,
) {
    let epoch = snapshot.header.epoch();
    // An unreadable record is ignored here, because `keep_if_recorded` reports it.
    if let Ok(Some(record)) = last_restore(request.db)
        && record.epoch == epoch
        && !matches_record(snapshot, &record)
    {
        reporter.warn(
            "the database was restored from another file with these rows, whose header or format \
             version may differ: `publish --config` does not send this one",
        );
    }

    // Check the snapshot that the node wrote. With `--replace-tables`, the restore does that
    // itself, and renames a wrong file.
    let name = ArtifactName::finished(ArtifactKind::Snapshot, epoch);
    let node_file = request.db.join(SNAPSHOTS).join(name.to_string());
    if request.options.replace_tables || !node_file.is_file() {
        return;
    }
    let verified = verify_file_versioned(&node_file, &Progress::new());
    let is_same_snapshot = verified.is_ok_and(|summary| summary.digest == snapshot.digest);
    if !is_same_snapshot {
        reporter.warn(format_args!(
            "the node's own {} is another file, and stays: --replace-tables renames it if its \
             header or rows differ",
            Escaped(node_file.display())
        ));
    }
}

fn warn_of_failure(error: &(dyn Error + 'static), reporter: Reporter<'_>) {
    reporter.warn(format_args!(
        "cannot keep the snapshot, so `publish --config` may have nothing to publish until the \
         node writes one: {}",
        one_line(error)
    ));
}

/// Puts the `restored` file at `path` durably, in place of an earlier restore's snapshot. If there
/// is no file to keep, only removes the earlier snapshot.
fn move_or_copy(restored: &RestoredFrom<'_>, path: &Path, db: &Path) -> Result<(), Cause> {
    let dir = filesystem::parent(path);
    match *restored {
        RestoredFrom::File(file) if filesystem::is_same_file(file, path) => return Ok(()),
        RestoredFrom::File(file) => {
            remove_if_present(path)?;
            filesystem::create_dir_like_parent(dir)?;
            copy(file, path)?;
        }
        RestoredFrom::Download(download) => {
            filesystem::create_dir_like_parent(dir)?;
            // Sync before the rename, so that a crash cannot leave an incomplete file at `path`.
            File::open(download)?.sync_all()?;
            // The rename fails if the node's snapshots are on another disk.
            if fs::rename(download, path).is_err() {
                remove_if_present(path)?;
                copy(download, path)?;
            }
        }
        RestoredFrom::Unpublishable => return Ok(remove_if_present(path)?),
    }

    // The node's user must be able to read the file. That user owns RocksDB's file `CURRENT`.
    let owner = Owner::of(&fs::metadata(db.join("CURRENT"))?);
    let file = File::open(path)?;
    owner.give_if_permitted(&file)?;
    file.sync_all()?;
    filesystem::sync_dir(dir)?;
    // `dir` may be new, so sync its parent too.
    Ok(filesystem::sync_dir(db)?)
}

fn remove_if_present(path: &Path) -> io::Result<()> {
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
