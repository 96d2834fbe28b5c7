//! Finishes restores that released versions began and that were interrupted. Restores of this
//! version leave nothing of the kind.
//!
//! - The first version replaced tables in place. Until they were complete, the database had the
//!   file [`UNFINISHED_FILE`] and the directory [`WORKING`].
//! - Later versions changed a clone in a directory beside the database. The clone then took the
//!   place of the database by one rename or by two; a run that was killed between two left the only
//!   database in that directory. The marker in the directory is empty until the clone is complete.
//!   It then ends with a word that says whether the old database is kept.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use super::error::{Finding, Obstacle, RestoreError, cannot};
use super::staging;
use crate::database::UNFINISHED_FILE;
use crate::files::{exists, if_exists};
use snapshot_file::{filesystem, publish};

/// The name of the working directory inside the database, and the end of the name of the one beside
/// it.
const WORKING: &str = "restore.tmp";

/// Removes the markers of a restore in place from the database in `target`, whose tables are
/// complete now, and syncs the directory. The working directory was removed last, so it can be
/// there without the other marker.
pub(super) fn remove_markers(target: &Path) -> Result<(), RestoreError> {
    let (file, dir) = (target.join(UNFINISHED_FILE), target.join(WORKING));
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
    let is_database = |path: &Path| exists(&path.join("CURRENT"));
    let (new, old) = (dir.join("db"), dir.join("old"));
    let Some(marker) = marker.strip_suffix('\n') else {
        // The clone was not complete, so the database was not touched yet.
        return Ok(Leftover::Waste);
    };
    let found = match (is_database(&old)?, is_database(&new)?) {
        (true, _) => old,
        (false, true) => new.clone(),
        (false, false) => return Ok(Leftover::Waste),
    };
    if is_database(target)? {
        let is_related = identity(target).is_some_and(|it| identity(&found) == Some(it));
        let numbers = (manifest_number(&found), manifest_number(target));
        return Ok(match numbers {
            (Some(found_number), Some(number)) if is_related => {
                let is_kept = keep_old || marker.ends_with(" keep");
                // A clone has a manifest with a higher number than its original.
                match found_number < number && is_kept {
                    true => Leftover::Old(found),
                    false => Leftover::Waste,
                }
            }
            _ => Leftover::Unknown(found),
        });
    }
    if exists(target)? {
        return Ok(Leftover::Unknown(found));
    }
    let is_clone = is_database(&new)? && identity(&new) == identity(&found);
    Ok(Leftover::Unnamed(if is_clone { new } else { found }))
}

/// The ID that RocksDB gave the database in `dir`. Its copies have the same.
fn identity(dir: &Path) -> Option<Vec<u8>> {
    let identity = fs::read(dir.join("IDENTITY")).ok();
    identity.filter(|it| !it.is_empty())
}

fn manifest_number(dir: &Path) -> Option<u64> {
    Some(rocksdb_logs::read_manifest(dir).ok()?.number)
}

/// Finds a leftover that stands in the way of a restore: [`finish`] was not called, or cannot
/// finish it.
pub(super) fn obstacle(target: &Path) -> Result<Option<Finding>, RestoreError> {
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
pub(super) fn is_unnamed(target: &Path) -> Result<bool, RestoreError> {
    Ok(matches!(obstacle(target)?, Some(Finding::Path { .. })))
}

/// Finishes what a killed run left beside `target`. An unknown database stays there. It is an error
/// if the run still works.
pub(super) fn finish(target: &Path, keep_old: bool) -> Result<(), RestoreError> {
    let dir = working_dir(target);
    // NFS locks only files that are open for writing.
    let read = cannot("read", &dir);
    let marker = if_exists(File::options().write(true).open(dir.join(UNFINISHED_FILE)));
    let Some(marker) = marker.map_err(&read)? else {
        // A run that was killed before it made the marker left an empty directory. Only such a one
        // is removed here.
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
    match find_leftover(target, keep_old).map_err(&read)? {
        Leftover::Old(old) => staging::name_old(&old, target)?,
        Leftover::Waste => {}
        Leftover::Nothing | Leftover::Unnamed(_) | Leftover::Unknown(_) => return Ok(()),
    }
    filesystem::remove_tree(&dir).map_err(cannot("remove", &dir))
}
