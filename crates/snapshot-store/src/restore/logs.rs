//! Checks, syncs and truncates the write-ahead logs of a database whose tables are replaced.
//!
//! RocksDB opens a database with a corrupt log only if no table is newer than the corruption. The
//! tables that a restore adds are newer, so the restore *cuts* each corrupt log: it truncates the
//! log where the corruption starts. RocksDB then replays the later logs, despite the missing
//! writes.
//!
//! A cut cannot be undone. So it comes after every check that can reject the restore, and from then
//! on the restore ignores a cancellation, and each of its errors reports the cut.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rocksdb_logs::Cut;
use snapshot_file::Progress;
use snapshot_file::filesystem::{self, Owner};

use super::error::{Finding, PathProblem, RestoreError, cannot};
use super::target_lock::TargetLock;
use crate::database::unreadable;
use crate::files::{copy_file, if_exists, logs_in, name_before_restore};

/// Syncs the logs of the locked database. Otherwise a power failure after the switch could corrupt
/// a log, and RocksDB would reject that log because the new tables are newer.
pub(super) fn sync(lock: &TargetLock) -> Result<(), RestoreError> {
    let dir = lock.directory()?;
    for log in logs_in(dir).map_err(cannot("read", dir))? {
        let synced = File::open(&log).and_then(|file| file.sync_all());
        synced.map_err(cannot("sync", &log))?;
    }
    Ok(())
}

/// The length of each log. Empty logs are left out, because a restore itself adds and removes them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LogLengths(BTreeMap<PathBuf, u64>);

impl LogLengths {
    pub(super) fn read(dir: &Path) -> io::Result<Self> {
        let mut lengths = BTreeMap::new();
        for log in logs_in(dir)? {
            if let Some(metadata) = if_exists(fs::metadata(&log))?
                && metadata.len() > 0
            {
                lengths.insert(log, metadata.len());
            }
        }
        Ok(Self(lengths))
    }

    /// Fails if the logs of the locked database no longer have these lengths.
    ///
    /// This detects a node that is writing in spite of the lock: a node on another machine on some
    /// network file systems, or a node in another container whose lock file was deleted.
    pub(super) fn require_unchanged(&self, lock: &TargetLock) -> Result<(), RestoreError> {
        let dir = lock.directory()?;
        if Self::read(dir).map_err(cannot("read", dir))? != *self {
            return Err(PathProblem::Started.at(dir).into());
        }
        Ok(())
    }
}

/// Returns the cuts that make their log shorter.
fn effective_cuts(cuts: &[Cut]) -> impl DoubleEndedIterator<Item = &Cut> {
    cuts.iter().filter(|cut| cut.to < cut.from)
}

/// Returns an obstacle if this user may not apply one of the `cuts`. A log may be cut after the
/// switch, when a failure would leave a database that no node can open.
pub(super) fn find_obstacle_to_cuts(cuts: &[Cut]) -> Option<Finding> {
    for cut in effective_cuts(cuts) {
        let log = &cut.path;
        if filesystem::is_immutable(log) {
            return Some(PathProblem::Immutable.at(log));
        }

        // `detach_from_backups` replaces a hard-linked log by this user's own copy.
        let is_hard_linked = fs::metadata(log).is_ok_and(|metadata| metadata.nlink() > 1);
        if !is_hard_linked && let Err(error) = File::options().write(true).open(log) {
            return Some(match error.kind() {
                io::ErrorKind::PermissionDenied => PathProblem::NoPermission.at(log),
                io::ErrorKind::ReadOnlyFilesystem => PathProblem::ReadOnly.at(log),
                _ => unreadable(log)(error).into(),
            });
        }
    }
    None
}

/// Replaces each hard-linked log that the `cuts` shorten by an equal copy, durably. Otherwise the
/// cut would also destroy that log in a backup, such as one from `cp -al`. The copies are prepared
/// in `working_dir`.
pub(super) fn detach_from_backups(
    lock: &TargetLock,
    cuts: &[Cut],
    working_dir: &Path,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let dir = lock.directory()?;
    for cut in effective_cuts(cuts) {
        let log = &cut.path;
        let metadata = fs::metadata(log).map_err(cannot("read", log))?;
        if metadata.nlink() <= 1 {
            continue;
        }

        replace_by_copy(log, &working_dir.join("log"), Owner::of(&metadata))
            .map_err(cannot("copy the hard-linked log", log))?;
        filesystem::sync_dir(dir).map_err(cannot("sync", dir))?;
        progress.check().map_err(cannot("read", dir))?;
    }
    Ok(())
}

fn replace_by_copy(log: &Path, temporary: &Path, owner: Owner) -> io::Result<()> {
    const OWNER_MAY_WRITE: u32 = 0o200;

    copy_file(log, temporary)?;
    let copy = File::open(temporary)?;
    owner.give_if_permitted(&copy)?;

    // Write-protecting a backup also protects the log that it shares, but the copy must be cut.
    let mode = copy.metadata()?.mode();
    if mode & OWNER_MAY_WRITE == 0 {
        copy.set_permissions(Permissions::from_mode(mode | OWNER_MAY_WRITE))?;
    }
    copy.sync_all()?;
    fs::rename(temporary, log)
}

/// Durably saves each log that the `cuts` will shorten, as `<log>.before-restore`. Returns the new
/// paths.
///
/// Each new file is a hard link to the log's copy in `backup_dir`, the backup of the old database.
/// If the restore fails or is killed before its switch, that backup is deleted, but the links
/// remain.
pub(super) fn save_uncut_logs(
    lock: &TargetLock,
    cuts: &[Cut],
    backup_dir: &Path,
) -> Result<Vec<PathBuf>, RestoreError> {
    let dir = lock.directory()?;
    let mut links = Vec::new();
    for cut in effective_cuts(cuts) {
        let copy = backup_dir.join(cut.path.file_name().unwrap_or_default());
        let link = name_before_restore(&cut.path).map_err(cannot("read", dir))?;
        fs::hard_link(copy, &link).map_err(cannot("create", &link))?;
        links.push(link);
    }
    filesystem::sync_dir(dir).map_err(cannot("sync", dir))?;
    Ok(links)
}

/// Cuts the logs of the locked database, durably.
pub(super) fn cut(lock: &TargetLock, cuts: &[Cut]) -> Result<(), RestoreError> {
    // Fail if the lock was lost.
    lock.directory()?;

    // Cut the oldest log last. If the restore is interrupted, a node then still stops reading at
    // the first corrupt record.
    for cut in effective_cuts(cuts).rev() {
        truncate_and_sync(&cut.path, cut.to).map_err(cannot("cut", &cut.path))?;
    }
    Ok(())
}

fn truncate_and_sync(log: &Path, length: u64) -> io::Result<()> {
    let file = File::options().write(true).open(log)?;
    file.set_len(length)?;
    file.sync_all()
}
