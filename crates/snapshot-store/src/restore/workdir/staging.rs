//! Creates and removes the working directory of a restore, and performs the switch.
//!
//! The working directory is inside the *target*, the database's own directory, because the target
//! may be a mount point. It holds the new files until the switch, and the backup of the old
//! database if a backup was requested.
//!
//! RocksDB ignores the working directory. It reads the file `CURRENT`, which names the *manifest*,
//! which lists the column families and their numbered files.
//!
//! 1. [`Staging::make`] creates the directory with its [`MARKER`].
//! 2. [`old_database::keep`] puts the backup into it, if requested.
//! 3. [`Staging::add_files`] moves the new files into the database. It lists them in a
//!    [journal](added) first, so that they can be removed if the switch does not happen.
//! 4. [`Staging::switch`] replaces `CURRENT`. From then on, the database has the new tables.
//! 5. [`clear`] removes the directory: after the switch, after a failure, or in the next run if
//!    this run is killed. So it must learn from the files alone whether the switch has happened.
//!
//! Failing to remove the directory causes only a warning. The next run retries, and renames the
//! directory if the removal fails again. A restore that runs as root gives its directories to the
//! owner of the database, so that the owner can remove them.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb_logs::{Manifest, TableFiles};

use super::removal::remove_closed_tree;
use super::{added, old_database, renames};
use crate::database::{OpenError, WORKING_DIR};
use crate::files::{exists, if_exists, largest_number, number, numbered_files};
use crate::restore::error::{Finding, PathProblem, RestoreError, cannot};
use crate::restore::report::RestoreWarning;
use crate::restore::state::is_replaced;
use crate::restore::target_lock::TargetLock;
use snapshot_file::filesystem::Owner;
use snapshot_file::{Progress, RestoreRecord, filesystem, publish};

/// The file in the working directory that a running restore keeps locked. It has up to two lines:
///
/// 1. The lowest number that a file which the run adds to the database can have.
/// 2. If a database exists, the ID and name of one column family that will be replaced, or
///    [`NO_TABLES`]. RocksDB never reuses an ID, so the switch has happened if that ID is gone.
const MARKER: &str = "restore";

/// The second line of a [`MARKER`] in a database that has no column family to replace.
const NO_TABLES: &str = "none";

/// The name of the complete backup in the working directory.
pub(in crate::restore) const OLD: &str = "old";

/// The working directory of a restore. Dropping this removes all that the run made, unless the
/// database has switched.
#[derive(Debug)]
pub(in crate::restore) struct Staging {
    pub(in crate::restore) path: PathBuf,
    /// The files that this run adds to the database have this number or higher.
    pub(in crate::restore) first_file_number: u64,
    target: PathBuf,
    /// The open [`MARKER`], which stays locked until it is closed.
    marker: Option<File>,
    /// The owner, group and mode that new files get.
    owner: Owner,
    lock: Arc<TargetLock>,
    is_switched: bool,
    /// Files of the old database that are removed after the switch.
    obsolete: Vec<PathBuf>,
}

/// Whether `file` is inside the working directory of `target`, so that the cleanup would delete it.
pub(in crate::restore) fn contains(target: &Path, file: &Path) -> bool {
    file.canonicalize()
        .is_ok_and(|file| file.starts_with(target.join(WORKING_DIR)))
}

/// Whether a restore to `target` is running.
pub(in crate::restore) fn is_restore_running(target: &Path) -> Result<bool, RestoreError> {
    let marker = target.join(WORKING_DIR).join(MARKER);
    let unreadable = cannot("read", &marker);
    let file = match if_exists(File::open(&marker)) {
        Ok(Some(file)) => file,
        Ok(None) => return Ok(false),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
        Err(error) => return Err(unreadable(error)),
    };

    match file.try_lock_shared() {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => Err(unreadable(error)),
    }
}

/// Whether a killed restore has left its working directory in `target`.
pub(in crate::restore) fn has_working_dir(target: &Path) -> io::Result<bool> {
    exists(&target.join(WORKING_DIR))
}

/// Returns the backup that an earlier restore left in the working directory after its switch.
pub(in crate::restore) fn unrenamed_database(target: &Path) -> Option<PathBuf> {
    let path = target.join(WORKING_DIR);
    let marker = fs::read_to_string(path.join(MARKER)).ok()?;
    let manifest = rocksdb_logs::read_manifest(target).ok()?;

    let old = path.join(OLD);
    if has_switched(&marker, &manifest) && old.exists() {
        return Some(old);
    }
    None
}

/// Returns an obstacle if another user's killed restore left a working directory in `target` that
/// this user may not remove.
pub(in crate::restore) fn find_foreign_leftover(target: &Path) -> Option<Finding> {
    let path = target.join(WORKING_DIR);
    let error = filesystem::require_writable_dir(&path).err()?;
    let is_empty = fs::read_dir(&path).is_ok_and(|mut files| files.next().is_none());
    if error.kind() != io::ErrorKind::PermissionDenied || is_empty {
        return None;
    }
    Some(PathProblem::NoPermission.at(&path))
}

/// Returns the reason, if any, not to create a database in `target`, which has no `CURRENT`:
///
/// - A numbered RocksDB file shows that a database there has lost its `CURRENT`.
/// - Any other file that is not hidden shows that the directory is used for something else, unless
///   the directory is a mount point.
///
/// Files from a killed restore or from a node's failed start are ignored.
pub(in crate::restore) fn find_obstacle(target: &Path) -> io::Result<Option<Finding>> {
    let added = added_files(target, &read_marker(target)?)?;
    let Some(entries) = if_exists(fs::read_dir(target))? else {
        return Ok(None);
    };

    let mut has_other_files = false;
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        if is_from_failed_start(&name) || added.contains(&name) {
            continue;
        }
        if number(&name).is_some() {
            return Ok(Some(PathProblem::NoCurrent.at(&entry.path())));
        }

        let is_hidden = name.as_encoded_bytes().starts_with(b".");
        if !is_hidden && !entry.file_type()?.is_dir() {
            has_other_files = true;
        }
    }

    if has_other_files && !filesystem::is_mount_point(target).unwrap_or(false) {
        return Ok(Some(PathProblem::NotEmpty.at(target)));
    }
    Ok(None)
}

/// Tests that files in the target can be renamed and removed. Some FUSE file systems refuse that.
pub(in crate::restore) fn try_renaming(lock: &TargetLock) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let first = target.join(".blob-snapshot-trial-1");
    let second = target.join(".blob-snapshot-trial-2");

    // Ignore a failure here: a killed run may have left the file, and other checks report a missing
    // directory or a full disk.
    let _ = File::create_new(&first);
    let renamed = if_exists(fs::rename(&first, &second));
    let trial = if renamed.is_ok() { second } else { first };
    let removed = if_exists(fs::remove_file(trial));

    let action = "rename and remove files, as RocksDB must, in";
    renamed.and(removed).map_err(cannot(action, target))?;
    Ok(())
}

/// Whether RocksDB creates a file of this name before it has a database. A node that finds the
/// directory locked has already written its `LOG`, and renamed the previous one. A node that was
/// killed may also have written the first manifest, which describes an empty database.
fn is_from_failed_start(name: &OsStr) -> bool {
    const FIRST_FILES: [&str; 6] = [
        "LOG",
        "LOCK",
        "000000.dbtmp",
        "IDENTITY",
        "MANIFEST-000001",
        "000001.dbtmp",
    ];

    let name = name.to_string_lossy();
    FIRST_FILES.contains(&&*name) || name.starts_with("LOG.old.")
}

impl Staging {
    /// Removes what a killed run left in the target, and makes the working directory.
    pub(in crate::restore) fn make(lock: Arc<TargetLock>) -> Result<Self, RestoreError> {
        let target = lock.directory()?;
        let path = target.join(WORKING_DIR);

        if let Cleared::Partly(_) = clear(&lock)? {
            set_aside(&path).map_err(cannot("remove or rename", &path))?;
        }
        let first_file_number = 1 + largest_number(target).map_err(cannot("read", target))?;
        let manifest = read_manifest_if_any(target)?.unwrap_or_default();

        // Construct `Staging` before the directory, so that its `Drop` cleans up after a failure.
        let mut staging = Self {
            marker: None,
            path,
            first_file_number,
            target: target.to_path_buf(),
            owner: lock.owner,
            lock,
            is_switched: false,
            obsolete: Vec::new(),
        };
        let marker = staging
            .create_dir_and_marker(&manifest)
            .map_err(cannot("write into", &staging.path))?;
        staging.marker = Some(marker);
        Ok(staging)
    }

    /// Creates the working directory durably, and returns its locked marker. `manifest` is the
    /// target's manifest, which is empty if there is no database.
    fn create_dir_and_marker(&self, manifest: &Manifest) -> io::Result<File> {
        filesystem::create_dirs(&self.path)?;
        added::start(&self.path)?;
        let mut marker = File::create_new(self.path.join(MARKER))?;
        filesystem::inherit_owner(&marker, &self.path);
        marker.try_lock()?;

        writeln!(marker, "{}", self.first_file_number)?;
        let mut families = manifest.families.iter();
        if let Some((id, family)) = families.find(|(_, family)| is_replaced(&family.name)) {
            writeln!(marker, "{id} {}", family.name)?;
        } else if !manifest.families.is_empty() {
            writeln!(marker, "{NO_TABLES}")?;
        }

        marker.sync_all()?;
        filesystem::sync_dir(&self.path)?;
        filesystem::sync_dir(&self.target)?;
        Ok(marker)
    }

    pub(in crate::restore) fn lock(&self) -> &TargetLock {
        &self.lock
    }

    /// Schedules these `files` of the target for removal by [`Self::finish`]. They stay if the run
    /// fails.
    pub(in crate::restore) fn remove_after_switch(&mut self, files: Vec<PathBuf>) {
        self.obsolete.extend(files);
    }

    /// Moves the files `names` from the directory `from` into the database, durably. Returns
    /// whether all of them got the right owner.
    pub(in crate::restore) fn add_files(
        &self,
        from: &Path,
        names: &[String],
        progress: &Progress,
    ) -> Result<bool, RestoreError> {
        let target = self.lock.directory()?;
        added::record(&self.path, from, names).map_err(cannot("write into", &self.path))?;
        publish::move_files(from, target, names, self.owner, progress)
            .map_err(cannot("move files into", target))
    }

    /// Switches the database to the manifest named `manifest`, by renaming a new `CURRENT` into the
    /// target. That manifest and all files that it lists must already be durable there.
    ///
    /// The same rename puts `record`, the description of this restore, into effect: readers ignore
    /// the record while the new `CURRENT` is still next to it. The node's stale snapshots, which
    /// `warnings` lists, are renamed before the switch.
    pub(in crate::restore) fn switch(
        &mut self,
        manifest: &str,
        record: Option<RestoreRecord>,
        warnings: &[RestoreWarning],
    ) -> Result<(), RestoreError> {
        let obsolete = obsolete_tables(&self.target).unwrap_or_default();
        self.remove_after_switch(obsolete.iter().map(|name| self.target.join(name)).collect());

        let new_current = self.path.join("CURRENT");
        let write_durably = |path: &Path, content: &[u8]| -> io::Result<()> {
            let mut file = File::create_new(path)?;
            file.write_all(content)?;
            self.owner.give_if_permitted(&file)?;
            file.sync_all()?;
            filesystem::sync_dir(&self.path)
        };
        write_durably(&new_current, format!("{manifest}\n").as_bytes())
            .map_err(cannot("write", &new_current))?;
        if let Some(record) = record {
            let path = self.path.join(RestoreRecord::FILE);
            record
                .encode()
                .and_then(|bytes| write_durably(&path, &bytes))
                .map_err(cannot("write", &path))?;
        }

        // Rename stale snapshots first, so that a node never finds them next to the new tables.
        // Their journal lets `clear` undo this if the switch does not happen.
        let journal = renames::journal(warnings);
        if !journal.is_empty() {
            let path = self.path.join(RestoreRecord::RENAMES);
            write_durably(&path, journal.as_bytes()).map_err(cannot("write", &path))?;
        }
        renames::rename(&self.lock, warnings)?;

        let current = self.lock.directory()?.join("CURRENT");
        fs::rename(&new_current, &current).map_err(cannot("replace", &current))?;
        self.is_switched = true;
        filesystem::sync_dir(&self.target).map_err(|source| RestoreError::NotDurable {
            path: self.target.clone(),
            source: Box::new(cannot("sync", &self.target)(source)),
        })
    }

    /// Cleans up after the switch: moves the backup, if any, to its final path, and removes the
    /// working directory.
    pub(in crate::restore) fn finish(mut self) -> Result<(), RestoreError> {
        // This fails if the lock has been lost.
        self.lock.directory()?;
        for file in &self.obsolete {
            // An obsolete file that remains can cause a warning later, but does not affect any row.
            let _ = fs::remove_file(file);
        }
        match self.close_and_clear()? {
            Cleared::Completely => Ok(()),
            Cleared::Partly(cause) => Err(cause),
        }
    }

    fn close_and_clear(&mut self) -> Result<Cleared, RestoreError> {
        // NFS and FUSE keep a removed file in its directory until the file is closed.
        self.marker = None;
        clear(&self.lock)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if self.is_switched {
            return;
        }
        // The next run removes what cannot be removed now.
        let _ = self.close_and_clear();
    }
}

/// The result of [`clear`]. In both cases, no node needs the working directory.
pub(in crate::restore) enum Cleared {
    Completely,
    /// The working directory may still exist, for this reason.
    Partly(RestoreError),
}

/// Cleans up after a finished, failed or killed run, and removes its working directory.
///
/// If the run has switched the database, its backup and its [`RestoreRecord`] move to their final
/// paths first. Otherwise the files that it added are removed, and its renames are undone.
pub(in crate::restore) fn clear(lock: &TargetLock) -> Result<Cleared, RestoreError> {
    let target = lock.directory()?;
    let unreadable = cannot("read", target);
    if !has_working_dir(target).map_err(&unreadable)? {
        return Ok(Cleared::Completely);
    }

    let manifest = read_manifest_if_any(target)?;
    // A database that has lost its `CURRENT` does not show whether that run had switched it.
    if manifest.is_none()
        && let Some(finding @ Finding::Path { what, .. }) =
            find_obstacle(target).map_err(&unreadable)?
        && what == PathProblem::NoCurrent
    {
        return Ok(Cleared::Partly(finding.into()));
    }

    renames::undo_renames(lock)?;
    let marker = read_marker(target).map_err(&unreadable)?;
    move_or_remove_record(lock, manifest.is_some())?;
    remove_added_files(lock, &marker, manifest.as_ref())?;

    // If the database was moved away, there is no manifest. The empty default counts as switched,
    // so the backup is preserved.
    let is_switched = has_switched(&marker, &manifest.unwrap_or_default());
    Ok(match remove_working_directory(lock, is_switched) {
        Ok(()) => Cleared::Completely,
        Err(cause) => Cleared::Partly(cause),
    })
}

/// The text of the [`MARKER`] in `target`; empty if there is none.
fn read_marker(target: &Path) -> io::Result<String> {
    let marker = if_exists(fs::read_to_string(target.join(WORKING_DIR).join(MARKER)))?;
    Ok(marker.unwrap_or_default())
}

/// The manifest of the database in `target`; `None` without `CURRENT`.
fn read_manifest_if_any(target: &Path) -> Result<Option<Manifest>, RestoreError> {
    if !exists(&target.join("CURRENT")).map_err(cannot("read", target))? {
        return Ok(None);
    }
    let manifest = rocksdb_logs::read_manifest(target).map_err(OpenError::from)?;
    Ok(Some(manifest))
}

/// Removes the working directory. After a switch, the old database is moved out of it first.
fn remove_working_directory(lock: &TargetLock, is_switched: bool) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let path = target.join(WORKING_DIR);
    let old = path.join(OLD);
    if is_switched && exists(&old).map_err(cannot("read", &old))? {
        old_database::rename(&old, lock)?;
    } else if is_switched {
        old_database::sync_earlier_rename(target)?;
    }

    remove_closed_tree(&path).map_err(cannot("remove", &path))?;
    filesystem::sync_dir(target).map_err(cannot("sync", target))
}

/// Renames a working directory that cannot be removed. It may contain the old database, so only
/// the operator deletes it afterwards.
fn set_aside(path: &Path) -> io::Result<()> {
    let numbered = |number: u32| path.with_file_name(format!("{WORKING_DIR}.{number}"));
    let mut number = 1;
    while exists(&numbered(number))? {
        number += 1;
    }
    if_exists(fs::rename(path, numbered(number))).map(drop)
}

/// Returns a warning for each working directory in `target`, including those that were set aside,
/// and for each write-ahead log that a failed run saved before truncating it.
pub(in crate::restore) fn leftovers(target: &Path) -> Vec<RestoreWarning> {
    let Ok(entries) = fs::read_dir(target) else {
        return Vec::new();
    };

    let mut warnings = Vec::new();
    for entry in entries.filter_map(Result::ok) {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(WORKING_DIR) || name.contains(".log.before-restore") {
            let path = entry.path();
            let old = path.join(OLD);
            let has_backup = old.join("CURRENT").exists();
            let old_database = if has_backup { Some(old) } else { None };
            warnings.push(RestoreWarning::Leftover { path, old_database });
        }
    }
    warnings
}

/// Moves the [`RestoreRecord`] from the working directory into the database if the switch has made
/// it valid, and otherwise removes it.
fn move_or_remove_record(lock: &TargetLock, has_current: bool) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let path = target.join(WORKING_DIR);
    let unreadable = cannot("read", target);
    let record = path.join(RestoreRecord::FILE);

    let is_valid = has_current
        && RestoreRecord::unmoved(target)
            .map_err(&unreadable)?
            .is_some();
    if is_valid {
        fs::rename(&record, target.join(RestoreRecord::FILE)).map_err(cannot("rename", &record))?;
        filesystem::sync_dir(target).map_err(cannot("sync", target))?;
    } else if exists(&record).map_err(&unreadable)? {
        // Remove the record before the rest of the working directory. Without the unused `CURRENT`
        // next to it, the record would look valid.
        fs::remove_file(&record).map_err(cannot("remove", &record))?;
        filesystem::sync_dir(&path).map_err(cannot("sync", &path))?;
    }
    Ok(())
}

/// Whether the run that wrote `marker` has replaced the tables: the old column family that it names
/// is gone from the database's `manifest`, or a database that had no tables has some now.
/// An empty manifest, which stands for a missing database, counts as switched in both cases.
fn has_switched(marker: &str, manifest: &Manifest) -> bool {
    if marker.lines().nth(1) == Some(NO_TABLES) {
        let mut families = manifest.families.values();
        return manifest.families.is_empty() || families.any(|family| is_replaced(&family.name));
    }

    let Some((id, name)) = parse_replaced_family(marker) else {
        return false;
    };
    let family = manifest.families.get(&id);
    family.is_none_or(|family| family.name != name)
}

/// The files that the run with this `marker` has added to `target`.
fn added_files(target: &Path, marker: &str) -> io::Result<BTreeSet<OsString>> {
    match parse_first_file_number(marker) {
        Some(first) => added::find(target, first),
        // A run adds no file before its marker is complete.
        None => Ok(BTreeSet::new()),
    }
}

/// Removes the files that the run with this `marker` has added, unless a database may need them.
/// `manifest` is the target's, if it has a `CURRENT`.
fn remove_added_files(
    lock: &TargetLock,
    marker: &str,
    manifest: Option<&Manifest>,
) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let unreadable = cannot("read", target);

    let mut needed = BTreeSet::new();
    if let Some(manifest) = manifest {
        let Some(first_file_number) = parse_first_file_number(marker) else {
            return Ok(());
        };
        // A manifest with such a number comes from the run's switch, so the added files are in use.
        // Or it comes from a node that has started since, and has removed the unused files itself.
        if manifest.number >= first_file_number {
            return Ok(());
        }

        needed = live_tables(manifest);
        // A node replays every log that it finds, so it may have read the empty log of that run
        // before it failed to start. Without that log, the database would seem to have lost writes.
        needed.extend(rocksdb_logs::reported_logs(target));
    }

    for name in added_files(target, marker).map_err(&unreadable)? {
        if number(&name).is_some_and(|number| !needed.contains(&number)) {
            let file = target.join(name);
            fs::remove_file(&file).map_err(cannot("remove", &file))?;
        }
    }
    // Make the removals durable before the caller removes the journal that lists these files.
    filesystem::sync_dir(target).map_err(cannot("sync", target))
}

/// Returns the SST files in `target` that its manifest records as deleted, or that belong to a
/// dropped column family. Returns `None` if that cannot be determined.
///
/// RocksDB would remove these files when it next opens the database for writing. A restore removes
/// them sooner, because the new manifest does not mention them, and an unknown SST file makes a
/// manifest look truncated.
fn obsolete_tables(target: &Path) -> Option<Vec<OsString>> {
    let live = live_tables(&rocksdb_logs::read_manifest(target).ok()?);
    let compared = rocksdb_logs::compare_table_files(target).ok()?;
    let TableFiles::Compared { unreferenced, .. } = compared else {
        return None;
    };

    let mut obsolete = Vec::new();
    for (number, name) in numbered_files(target).ok()? {
        let is_table = *name == *format!("{number:06}.sst");
        let file = target.join(&name);
        // A file that the manifest never knew may show that the manifest was truncated. It stays.
        if is_table && !live.contains(&number) && !unreferenced.contains(&file) {
            obsolete.push(name);
        }
    }
    Some(obsolete)
}

/// The numbers of the SST files that are in use according to `manifest`.
fn live_tables(manifest: &Manifest) -> BTreeSet<u64> {
    manifest
        .families
        .values()
        .flat_map(|family| family.tables.keys())
        .copied()
        .collect()
}

/// The number in the first line of a [`MARKER`].
fn parse_first_file_number(marker: &str) -> Option<u64> {
    marker.strip_suffix('\n')?.lines().next()?.parse().ok()
}

/// The ID and name of the old column family in the second line of a [`MARKER`].
fn parse_replaced_family(marker: &str) -> Option<(u32, &str)> {
    let line = marker.strip_suffix('\n')?.lines().nth(1)?;
    let (id, name) = line.split_once(' ')?;
    Some((id.parse().ok()?, name))
}
