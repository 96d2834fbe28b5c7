//! Cleans up after interrupted restores that left one of four legacy layouts on disk. This program
//! recognizes these layouts, but never creates them. `<target>` is the database's directory.
//!
//! 1. **In-place markers**, which [`remove_markers`] removes:
//!    - `<target>/RESTORE-UNFINISHED` says that the tables may be incomplete.
//!    - `<target>/restore.tmp/` is a working directory with its own `RESTORE-UNFINISHED`.
//! 2. **A sibling directory**, `<target>.restore.tmp/`, which [`finish`] resolves. It serves to
//!    swap the database with a *clone* that has the new tables, and can contain:
//!    - `RESTORE-UNFINISHED`, the *marker*, which a running restore keeps locked. It is empty while
//!      the clone is incomplete. Otherwise it has one line, which ends in ` keep` if the original
//!      database is to become a backup.
//!    - `db/`, the clone. After a swap by one atomic exchange, this is the original instead.
//!    - `old/`, the original, in a swap by two renames. Between those renames, `<target>` does not
//!      exist.
//! 3. **No journal:** `<target>/.blob-snapshot-restore/` lacks the journal `added`, which lists the
//!    files that the restore has moved into the database. [`added_files`] infers that list.
//! 4. **A journal with modification times** instead of hashes, in the same directory.
//!    [`journal_line_with_mtime`] defines its lines.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::old_database;
use super::removal::remove_closed_tree;
use crate::database::UNFINISHED_FILE;
use crate::files::{exists, if_exists, numbered_files};
use crate::restore::error::{Finding, PathProblem, RestoreError, cannot};
use crate::restore::target_lock::TargetLock;
use snapshot_file::{filesystem, publish};

/// The name of the in-place working directory, and the suffix of the sibling directory.
const WORKING_DIR: &str = "restore.tmp";

/// Returns the files that a restore without a journal has added to `target`: those numbered
/// `first_file_number` or higher. Returns no files if a node has run since, because the node's
/// files have such numbers too.
pub(super) fn added_files(target: &Path, first_file_number: u64) -> io::Result<BTreeSet<OsString>> {
    let mut added = BTreeSet::new();
    for (number, name) in numbered_files(target)? {
        if number < first_file_number {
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
pub(super) fn journal_line_with_mtime(name: &str, file: &Metadata) -> String {
    let modified = format!("{}.{:09}", file.mtime(), file.mtime_nsec());
    format!("{name} {} {modified}", file.len())
}

/// Removes the in-place markers from the locked database, and syncs its directory. The tables must
/// be complete. The working directory can exist without the top-level marker file.
pub(in crate::restore) fn remove_markers(lock: &TargetLock) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let file = target.join(UNFINISHED_FILE);
    let dir = target.join(WORKING_DIR);
    if exists(&dir.join(UNFINISHED_FILE)).map_err(cannot("read", &dir))? {
        filesystem::remove_tree(&dir).map_err(cannot("remove", &dir))?;
    }
    if_exists(fs::remove_file(&file)).map_err(cannot("remove", &file))?;
    filesystem::sync_dir(target).map_err(cannot("sync", target))
}

/// The state of the sibling directory.
enum Leftover {
    /// The directory does not exist, or has no marker.
    Nothing,
    /// The directory contains nothing that is still needed.
    Removable,
    /// The swap is complete. The original database, at this path, is to become the backup.
    Backup(PathBuf),
    /// The target does not exist. The database at this path must be renamed to the target.
    BetweenRenames(PathBuf),
    /// The database at this path has no known relation to the target, and must be left alone.
    Unknown(PathBuf),
}

/// Returns `<target>.restore.tmp`.
fn sibling_dir(target: &Path) -> PathBuf {
    let mut name = OsString::from(target.file_name().unwrap_or_default());
    name.push(".");
    name.push(WORKING_DIR);
    filesystem::parent(target).join(name)
}

/// Examines the sibling directory. `keep_old` requests a backup even if the marker does not.
fn find_leftover(target: &Path, keep_old: bool) -> io::Result<Leftover> {
    let dir = sibling_dir(target);
    let Some(marker) = if_exists(fs::read_to_string(dir.join(UNFINISHED_FILE)))? else {
        return Ok(Leftover::Nothing);
    };
    let Some(marker) = marker.strip_suffix('\n') else {
        // The clone was not complete, so the database was not touched yet.
        return Ok(Leftover::Removable);
    };

    let old_dir = dir.join("old");
    let clone_dir = dir.join("db");
    let found = match (is_database(&old_dir)?, is_database(&clone_dir)?) {
        (true, _) => old_dir,
        (false, true) => clone_dir.clone(),
        (false, false) => return Ok(Leftover::Removable),
    };

    if is_database(target)? {
        let wants_backup = keep_old || marker.ends_with(" keep");
        return Ok(compare_with_target(found, target, wants_backup));
    }
    if exists(target)? {
        return Ok(Leftover::Unknown(found));
    }

    // The run was killed between its two renames. The clone is preferred: it has the new tables.
    let has_clone = is_database(&clone_dir)? && identity(&clone_dir) == identity(&found);
    let database = if has_clone { clone_dir } else { found };
    Ok(Leftover::BetweenRenames(database))
}

/// Classifies the database `found` in the sibling directory, when `target` has a database too.
fn compare_with_target(found: PathBuf, target: &Path, wants_backup: bool) -> Leftover {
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
    if is_original && wants_backup {
        Leftover::Backup(found)
    } else {
        Leftover::Removable
    }
}

fn is_database(dir: &Path) -> io::Result<bool> {
    exists(&dir.join("CURRENT"))
}

/// The ID that RocksDB gave the database in `dir`. A clone has the same ID as its original.
fn identity(dir: &Path) -> Option<Vec<u8>> {
    let identity = fs::read(dir.join("IDENTITY")).ok();
    identity.filter(|id| !id.is_empty())
}

fn manifest_number(dir: &Path) -> Option<u64> {
    Some(rocksdb_logs::read_manifest(dir).ok()?.number)
}

/// Returns the reason, if any, why the sibling directory prevents a restore. Either [`finish`] has
/// not been called, or the directory contains an unknown database.
pub(in crate::restore) fn obstacle(target: &Path) -> Result<Option<Finding>, RestoreError> {
    let keep_old = false;
    let leftover = find_leftover(target, keep_old).map_err(cannot("read", target))?;
    let path = target.to_path_buf();
    Ok(match leftover {
        Leftover::BetweenRenames(_) => Some(PathProblem::Interrupted.at(&sibling_dir(target))),
        Leftover::Unknown(old) => Some(Finding::Displaced { path, old }),
        Leftover::Nothing | Leftover::Removable | Leftover::Backup(_) => None,
    })
}

/// Whether a swap stopped between its two renames, so that `target` does not exist and its database
/// is in the sibling directory.
pub(in crate::restore) fn is_between_renames(target: &Path) -> Result<bool, RestoreError> {
    let keep_old = false;
    let leftover = find_leftover(target, keep_old).map_err(cannot("read", target))?;
    Ok(matches!(leftover, Leftover::BetweenRenames(_)))
}

/// Completes or abandons an interrupted swap, and removes the sibling directory unless it contains
/// an unknown database. Fails if a running restore has locked the marker.
pub(in crate::restore) fn finish(target: &Path, keep_old: bool) -> Result<(), RestoreError> {
    let dir = sibling_dir(target);
    let unreadable = cannot("read", &dir);

    // NFS locks only files that are open for writing.
    let marker = if_exists(File::options().write(true).open(dir.join(UNFINISHED_FILE)));
    let Some(marker) = marker.map_err(&unreadable)? else {
        // A run that was killed before it made the marker left an empty directory. A directory
        // that is not empty stays, because `remove_dir` fails for it.
        let _ = fs::remove_dir(&dir);
        return Ok(());
    };
    marker.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => PathProblem::Busy.at(&dir).into(),
        TryLockError::Error(source) => cannot("lock", &dir)(source),
    })?;

    if let Leftover::BetweenRenames(database) =
        find_leftover(target, keep_old).map_err(&unreadable)?
    {
        publish::publish_dir(&database, target)?;
    }

    // Examine the directory again, because a database may just have moved out of it.
    match find_leftover(target, keep_old).map_err(&unreadable)? {
        Leftover::Backup(old) => old_database::rename(&old, &TargetLock::take(target)?)?,
        Leftover::Removable => {}
        Leftover::Nothing | Leftover::BetweenRenames(_) | Leftover::Unknown(_) => return Ok(()),
    }

    // NFS and FUSE keep a removed file in its directory until the file is closed.
    drop(marker);
    remove_closed_tree(&dir).map_err(cannot("remove", &dir))
}
