//! Finishes interrupted restores of older releases of this tool. The current release leaves none of
//! these files.
//!
//! - The first release replaced tables in place. Until they were complete, the database had the
//!   file [`UNFINISHED_FILE`] and the directory [`WORKING`].
//! - Later releases changed a clone, `<database>.restore.tmp/db`. The clone then replaced the
//!   database by one rename or by two. A run that was killed between two renames left no database
//!   in the target, and the original in `<database>.restore.tmp/old`. The *marker* is the file
//!   [`UNFINISHED_FILE`] in that working directory. It is empty until the clone is complete, and
//!   then has one line, which ends in ` keep` if the old database is to be kept.
//! - Releases up to 0.5 kept no journal of the files that they added to the database. Commits
//!   between 0.5 and 0.6 kept one with modification times.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::old_database;
use crate::database::UNFINISHED_FILE;
use crate::files::{exists, if_exists, numbered_files};
use crate::restore::error::{Finding, Obstacle, RestoreError, cannot};
use crate::restore::target_lock::TargetLock;
use snapshot_file::{filesystem, publish};

/// The name of the working directory inside the database, and the end of the name of the one beside
/// it.
const WORKING: &str = "restore.tmp";

/// The files that a restore without a journal has added to `target`. Their numbers start at
/// `first`. If a node has run since, its files have such numbers too, so none is returned.
pub(super) fn added_files(target: &Path, first: u64) -> io::Result<BTreeSet<OsString>> {
    let mut added = BTreeSet::new();
    for (number, name) in numbered_files(target)? {
        if number < first {
            continue;
        }
        let file = target.join(&name);
        let may_be_from_restore = match file.extension().and_then(OsStr::to_str) {
            Some("sst" | "dbtmp") => true,
            // Only a node writes anything into a log.
            Some("log") => fs::metadata(&file)?.len() == 0,
            _ => name.as_encoded_bytes().starts_with(b"MANIFEST-"),
        };
        if !may_be_from_restore {
            return Ok(BTreeSet::new());
        }
        added.insert(name);
    }
    Ok(added)
}

/// The line for a file in a journal that has modification times.
pub(super) fn journal_line(name: &str, file: &Metadata) -> String {
    let modified = format!("{}.{:09}", file.mtime(), file.mtime_nsec());
    format!("{name} {} {modified}", file.len())
}

/// Removes the markers of a restore in place from the locked database, whose tables are
/// complete now, and syncs the directory. The working directory was removed last, so it can be
/// there without the other marker.
pub(in crate::restore) fn remove_markers(lock: &TargetLock) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let file = target.join(UNFINISHED_FILE);
    let dir = target.join(WORKING);
    if exists(&dir.join(UNFINISHED_FILE)).map_err(cannot("read", &dir))? {
        filesystem::remove_tree(&dir).map_err(cannot("remove", &dir))?;
    }
    if_exists(fs::remove_file(&file)).map_err(cannot("remove", &file))?;
    filesystem::sync_dir(target).map_err(cannot("sync", target))
}

/// What a killed run left in the working directory beside a database.
enum Leftover {
    /// There is no such directory.
    Nothing,
    /// Nothing that is needed.
    Waste,
    /// The old database, which is to be kept.
    Old(PathBuf),
    /// The only database. The target does not exist, and this belongs there.
    Unnamed(PathBuf),
    /// A database that has nothing to do with the one in the target.
    Unknown(PathBuf),
}

/// The working directory beside the database in `target`.
fn working_dir(target: &Path) -> PathBuf {
    let mut name = OsString::from(target.file_name().unwrap_or_default());
    name.push(".");
    name.push(WORKING);
    filesystem::parent(target).join(name)
}

fn find_leftover(target: &Path, keep_old: bool) -> io::Result<Leftover> {
    let dir = working_dir(target);
    let Some(marker) = if_exists(fs::read_to_string(dir.join(UNFINISHED_FILE)))? else {
        return Ok(Leftover::Nothing);
    };
    let Some(marker) = marker.strip_suffix('\n') else {
        // The clone was not complete, so the database was not touched yet.
        return Ok(Leftover::Waste);
    };

    let old = dir.join("old");
    let new = dir.join("db");
    let found = match (is_database(&old)?, is_database(&new)?) {
        (true, _) => old,
        (false, true) => new.clone(),
        (false, false) => return Ok(Leftover::Waste),
    };

    if is_database(target)? {
        let is_kept = keep_old || marker.ends_with(" keep");
        return Ok(compare_with_target(found, target, is_kept));
    }
    if exists(target)? {
        return Ok(Leftover::Unknown(found));
    }

    // The run was killed between its two renames. The clone is preferred: it has the new tables.
    let is_clone = is_database(&new)? && identity(&new) == identity(&found);
    Ok(Leftover::Unnamed(if is_clone { new } else { found }))
}

/// Classifies the database `found` in the working directory, if `target` has a database too.
/// `is_kept` says whether the old database is to be kept.
fn compare_with_target(found: PathBuf, target: &Path, is_kept: bool) -> Leftover {
    let is_related = identity(target).is_some_and(|id| identity(&found) == Some(id));
    let found_number = manifest_number(&found);
    let target_number = manifest_number(target);
    let (Some(found_number), Some(target_number)) = (found_number, target_number) else {
        return Leftover::Unknown(found);
    };
    if !is_related {
        return Leftover::Unknown(found);
    }

    // A clone has a manifest with a higher number than its original.
    let is_original = found_number < target_number;
    if is_original && is_kept {
        Leftover::Old(found)
    } else {
        Leftover::Waste
    }
}

fn is_database(dir: &Path) -> io::Result<bool> {
    exists(&dir.join("CURRENT"))
}

/// The ID that RocksDB gave the database in `dir`. Its copies have the same.
fn identity(dir: &Path) -> Option<Vec<u8>> {
    let identity = fs::read(dir.join("IDENTITY")).ok();
    identity.filter(|id| !id.is_empty())
}

fn manifest_number(dir: &Path) -> Option<u64> {
    Some(rocksdb_logs::read_manifest(dir).ok()?.number)
}

/// Finds a leftover that stands in the way of a restore: [`finish`] was not called, or cannot
/// finish it.
pub(in crate::restore) fn obstacle(target: &Path) -> Result<Option<Finding>, RestoreError> {
    let leftover = find_leftover(target, false).map_err(cannot("read", target))?;
    let path = target.to_path_buf();
    Ok(match leftover {
        Leftover::Unnamed(_) => Some(Obstacle::Interrupted.at(&working_dir(target))),
        Leftover::Unknown(old) => Some(Finding::Displaced { path, old }),
        Leftover::Nothing | Leftover::Waste | Leftover::Old(_) => None,
    })
}

/// Whether a run was killed between two renames, so that `target` does not exist and its database
/// has another name.
pub(in crate::restore) fn is_unnamed(target: &Path) -> Result<bool, RestoreError> {
    let leftover = find_leftover(target, false).map_err(cannot("read", target))?;
    Ok(matches!(leftover, Leftover::Unnamed(_)))
}

/// Finishes what a killed run left beside `target`. An unknown database stays there. It is an error
/// if that run is still active.
pub(in crate::restore) fn finish(target: &Path, keep_old: bool) -> Result<(), RestoreError> {
    let dir = working_dir(target);
    let read = cannot("read", &dir);

    // NFS locks only files that are open for writing.
    let marker = if_exists(File::options().write(true).open(dir.join(UNFINISHED_FILE)));
    let Some(marker) = marker.map_err(&read)? else {
        // A run that was killed before it made the marker left an empty directory. A directory
        // that is not empty stays, because `remove_dir` fails for it.
        let _ = fs::remove_dir(&dir);
        return Ok(());
    };
    marker.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => Obstacle::Busy.at(&dir).into(),
        TryLockError::Error(source) => cannot("lock", &dir)(source),
    })?;

    if let Leftover::Unnamed(database) = find_leftover(target, keep_old).map_err(&read)? {
        publish::publish_dir(&database, target)?;
    }

    // The rename above changes what is left.
    match find_leftover(target, keep_old).map_err(&read)? {
        Leftover::Old(old) => old_database::rename(&old, &TargetLock::take(target)?)?,
        Leftover::Waste => {}
        Leftover::Nothing | Leftover::Unnamed(_) | Leftover::Unknown(_) => return Ok(()),
    }
    filesystem::remove_tree(&dir).map_err(cannot("remove", &dir))
}
