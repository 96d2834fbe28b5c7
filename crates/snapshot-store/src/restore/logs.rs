//! Cuts damaged write-ahead logs of a database whose tables are replaced.
//!
//! RocksDB recovers logs up to the damage only if no table is newer than that. The tables that a
//! restore adds are newer, so each damaged log is cut at its damage. RocksDB replays the logs after
//! the resulting gap.
//!
//! A cut cannot be undone. So it comes after every check that can reject the restore, and from then
//! on the restore ignores a cancellation, and each of its errors reports the cut.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rocksdb_logs::Cut;
use snapshot_file::Progress;
use snapshot_file::filesystem::{self, Owner};

use super::error::{Obstacle, RestoreError, cannot};
use super::target_lock::TargetLock;
use crate::files::{copy_file, if_exists, logs_in, name_before_restore};

/// Syncs the logs of the locked database. If a power failure tore one after the switch, the new
/// tables would be newer than the damage.
pub(super) fn sync(lock: &TargetLock) -> Result<(), RestoreError> {
    let dir = lock.directory()?;
    for log in logs_in(dir).map_err(cannot("read", dir))? {
        let synced = File::open(&log).and_then(|file| file.sync_all());
        synced.map_err(cannot("sync", &log))?;
    }
    Ok(())
}

/// The length of each log that is not empty. Restores add and remove empty logs themselves.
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
    /// This reveals a node that the lock does not reach: a node on another machine on some network
    /// file systems, or a node in another container whose lock file was deleted.
    pub(super) fn require_unchanged(&self, lock: &TargetLock) -> Result<(), RestoreError> {
        let dir = lock.directory()?;
        if Self::read(dir).map_err(cannot("read", dir))? != *self {
            return Err(Obstacle::Started.at(dir).into());
        }
        Ok(())
    }
}

/// Replaces each hard-linked log that the `cuts` shorten by an equal copy, durably. Otherwise the
/// cut would also destroy that log in a backup, such as one from `cp -al`. The copies are prepared
/// in the `working` directory.
pub(super) fn detach_from_backups(
    lock: &TargetLock,
    cuts: &[Cut],
    working: &Path,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let dir = lock.directory()?;
    for cut in cuts.iter().filter(|cut| cut.to < cut.from) {
        let log = &cut.path;
        let metadata = fs::metadata(log).map_err(cannot("read", log))?;
        if metadata.nlink() <= 1 {
            continue;
        }

        replace_by_copy(log, &working.join("log"), Owner::of(&metadata))
            .map_err(cannot("copy the hard-linked log", log))?;
        filesystem::sync_dir(dir).map_err(cannot("sync", dir))?;
        progress.check().map_err(cannot("read", dir))?;
    }
    Ok(())
}

fn replace_by_copy(log: &Path, temporary: &Path, owner: Owner) -> io::Result<()> {
    copy_file(log, temporary)?;
    let copy = File::open(temporary)?;
    owner.give_if_permitted(&copy)?;
    copy.sync_all()?;
    fs::rename(temporary, log)
}

/// Links the complete copies in the `old` database next to the logs that the `cuts` shorten,
/// durably. Returns the links.
///
/// The cleanup deletes `old` if the restore fails or is killed before its switch. No cleanup
/// deletes these links.
pub(super) fn keep_complete(
    lock: &TargetLock,
    cuts: &[Cut],
    old: &Path,
) -> Result<Vec<PathBuf>, RestoreError> {
    let dir = lock.directory()?;
    let mut links = Vec::new();
    for cut in cuts.iter().filter(|cut| cut.to < cut.from) {
        let copy = old.join(cut.path.file_name().unwrap_or_default());
        let link = name_before_restore(&cut.path).map_err(cannot("read", dir))?;
        fs::hard_link(copy, &link).map_err(cannot("create", &link))?;
        links.push(link);
    }
    filesystem::sync_dir(dir).map_err(cannot("sync", dir))?;
    Ok(links)
}

/// Cuts the logs of the locked database, durably.
pub(super) fn cut(lock: &TargetLock, cuts: &[Cut]) -> Result<(), RestoreError> {
    lock.directory()?;
    // The first damage is cut last, so that a node stops there after an interruption too.
    for cut in cuts.iter().rev().filter(|cut| cut.to < cut.from) {
        truncate_and_sync(&cut.path, cut.to).map_err(cannot("cut", &cut.path))?;
    }
    Ok(())
}

fn truncate_and_sync(log: &Path, length: u64) -> io::Result<()> {
    let file = File::options().write(true).open(log)?;
    file.set_len(length)?;
    file.sync_all()
}
