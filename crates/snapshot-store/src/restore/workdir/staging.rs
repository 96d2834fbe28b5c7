//! The working directory of a restore. It is inside the database's own directory, which may be a
//! mount point. It holds everything that the restore makes until the database switches to that, and
//! the old database if it is to be kept.
//!
//! RocksDB finds the files of a database through `CURRENT` alone, and ignores this directory. The
//! files that a restore moves into the database are in a [journal](added), so the next run removes
//! the files of a killed run.
//!
//! 1. [`Staging::make`] creates the directory with its [`MARKER`].
//! 2. [`old_database::keep`] puts the old database into it, if that is to be kept.
//! 3. [`Staging::switch`] renames `CURRENT`. From then on, the database has the new tables.
//! 4. [`clear`] removes the directory: after the switch, after a failure, or in the next run if
//!    this one is killed. So it learns from the files alone whether the switch has happened.
//!
//! A directory that cannot be removed is only a warning. The next run retries, and renames it if
//! the removal fails again. Root gives its directories to the owner of the database, who can
//! therefore remove them.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rocksdb_logs::{Manifest, TableFiles};

use super::{added, old_database, renames};
use crate::database::{OpenError, WORKING};
use crate::files::{exists, if_exists, largest_number, number, numbered_files};
use crate::restore::error::{Finding, Obstacle, RestoreError, cannot};
use crate::restore::report::RestoreWarning;
use crate::restore::state::is_replaced;
use crate::restore::target_lock::TargetLock;
use snapshot_file::filesystem::Owner;
use snapshot_file::{Progress, RestoreRecord, filesystem, publish};

/// The file in the working directory that a run keeps locked. Its first line is the smallest number
/// of a file that the run adds to the database. If tables are replaced, the second line has the ID
/// and name of one of the old column families, or [`NO_TABLES`]. RocksDB never uses the ID again,
/// so the next run can tell whether the database had switched when this one was killed.
const MARKER: &str = "restore";

/// The second line of a [`MARKER`] in a database that has no column family to replace.
const NO_TABLES: &str = "none";

/// The name of the old database in the working directory, once it is complete.
pub(in crate::restore) const OLD: &str = "old";

/// The working directory of a restore. Dropping this removes all that the run made, unless the
/// database has switched.
#[derive(Debug)]
pub(in crate::restore) struct Staging {
    pub(in crate::restore) path: PathBuf,
    /// The smallest number of a file that this run adds to the database.
    pub(in crate::restore) first: u64,
    target: PathBuf,
    marker: Option<File>,
    /// The owner, group and mode that new files get.
    owner: Owner,
    lock: Arc<TargetLock>,
    is_switched: bool,
    /// Files of the old database that are removed after the switch.
    obsolete: Vec<PathBuf>,
}

/// Whether `file` is in the working directory of a restore to `target`, which will be removed.
pub(in crate::restore) fn contains(target: &Path, file: &Path) -> bool {
    file.canonicalize()
        .is_ok_and(|file| file.starts_with(target.join(WORKING)))
}

/// Whether a restore to `target` is running.
pub(in crate::restore) fn is_held(target: &Path) -> Result<bool, RestoreError> {
    let marker = target.join(WORKING).join(MARKER);
    let read = cannot("read", &marker);
    let file = match if_exists(File::open(&marker)) {
        Ok(Some(file)) => file,
        Ok(None) => return Ok(false),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
        Err(error) => return Err(read(error)),
    };

    match file.try_lock_shared() {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => Err(read(error)),
    }
}

/// Whether a killed restore has left its working directory in `target`.
pub(in crate::restore) fn is_left(target: &Path) -> io::Result<bool> {
    exists(&target.join(WORKING))
}

/// The old database that an earlier restore of `target` has kept, but not yet renamed.
pub(in crate::restore) fn unrenamed_database(target: &Path) -> Option<PathBuf> {
    let path = target.join(WORKING);
    let marker = fs::read_to_string(path.join(MARKER)).ok()?;
    let manifest = rocksdb_logs::read_manifest(target).ok()?;

    let old = path.join(OLD);
    (has_switched(&marker, &manifest) && old.exists()).then_some(old)
}

/// The obstacle if this user may not remove the working directory that another user's killed
/// restore left in `target`.
pub(in crate::restore) fn find_foreign_leftover(target: &Path) -> Option<Finding> {
    let path = target.join(WORKING);
    let error = filesystem::require_writable_dir(&path).err()?;
    let is_empty = fs::read_dir(&path).is_ok_and(|mut files| files.next().is_none());
    if error.kind() != io::ErrorKind::PermissionDenied || is_empty {
        return None;
    }
    Some(Obstacle::NoPermission.at(&path))
}

/// Finds an obstacle to a new database in `target`, which has no `CURRENT`. That is a file of
/// another database, unless a killed restore left it, or any other file: the directory is then used
/// for something else. Hidden files do not count, nor do other files in the root of a file system.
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
            return Ok(Some(Obstacle::NoCurrent.at(&entry.path())));
        }

        let is_hidden = name.as_encoded_bytes().starts_with(b".");
        if !is_hidden && !entry.file_type()?.is_dir() {
            has_other_files = true;
        }
    }

    if has_other_files && !filesystem::is_mount_point(target).unwrap_or(false) {
        return Ok(Some(Obstacle::NotEmpty.at(target)));
    }
    Ok(None)
}

/// Renames and removes an empty file in the target, which some FUSE file systems refuse.
pub(in crate::restore) fn try_renaming(lock: &TargetLock) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let first = target.join(".blob-snapshot-trial-1");
    let second = target.join(".blob-snapshot-trial-2");

    // A killed run may have left the file. Other checks report a missing directory or a full disk.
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
        let path = target.join(WORKING);

        if let Cleared::Partly(_) = clear(&lock)? {
            set_aside(&path).map_err(cannot("remove or rename", &path))?;
        }
        let first = 1 + largest_number(target).map_err(cannot("read", target))?;
        let manifest = read_manifest_if_any(target)?.unwrap_or_default();

        // The value exists before the directory does, so that a failure below cleans up.
        let mut staging = Self {
            marker: None,
            path,
            first,
            target: target.to_path_buf(),
            owner: lock.owner,
            lock,
            is_switched: false,
            obsolete: Vec::new(),
        };
        let marker = staging
            .mark(&manifest)
            .map_err(cannot("write into", &staging.path))?;
        staging.marker = Some(marker);
        Ok(staging)
    }

    /// Makes the working directory with its marker, durably. `manifest` is the target's.
    fn mark(&self, manifest: &Manifest) -> io::Result<File> {
        filesystem::create_dirs(&self.path)?;
        added::start(&self.path)?;
        let mut marker = File::create_new(self.path.join(MARKER))?;
        filesystem::inherit_owner(&marker, &self.path);
        marker.try_lock()?;

        writeln!(marker, "{}", self.first)?;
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

    /// Has [`Self::finish`] remove these `files` of the target. They stay if the run fails.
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

    /// Switches the database to `manifest`, which is durable in its directory together with all
    /// files that it names. The same rename makes `record` valid. The stale files in `warnings` are
    /// renamed first.
    pub(in crate::restore) fn switch(
        &mut self,
        manifest: &str,
        record: Option<RestoreRecord>,
        warnings: &[RestoreWarning],
    ) -> Result<(), RestoreError> {
        let obsolete = obsolete_tables(&self.target).unwrap_or_default();
        self.remove_after_switch(obsolete.iter().map(|name| self.target.join(name)).collect());

        let next = self.path.join("CURRENT");
        let write = |path: &Path, content: &[u8]| -> io::Result<()> {
            let mut file = File::create_new(path)?;
            file.write_all(content)?;
            self.owner.give_if_permitted(&file)?;
            file.sync_all()?;
            filesystem::sync_dir(&self.path)
        };
        write(&next, format!("{manifest}\n").as_bytes()).map_err(cannot("write", &next))?;
        if let Some(record) = record {
            let path = self.path.join(RestoreRecord::FILE);
            let written = record.encode().and_then(|bytes| write(&path, &bytes));
            written.map_err(cannot("write", &path))?;
        }

        // Stale files go first, so that a node never finds them next to the new tables. The journal
        // lets `clear` undo this if the switch does not happen.
        let journal = renames::journal(warnings);
        if !journal.is_empty() {
            let path = self.path.join(RestoreRecord::RENAMES);
            write(&path, journal.as_bytes()).map_err(cannot("write", &path))?;
        }
        renames::rename(&self.lock, warnings)?;

        let current = self.lock.directory()?.join("CURRENT");
        fs::rename(&next, &current).map_err(cannot("replace", &current))?;
        self.is_switched = true;
        filesystem::sync_dir(&self.target).map_err(|source| RestoreError::NotDurable {
            path: self.target.clone(),
            source: Box::new(cannot("sync", &self.target)(source)),
        })
    }

    /// Called after the switch. Renames the old database if it is kept, and removes the working
    /// directory.
    pub(in crate::restore) fn finish(mut self) -> Result<(), RestoreError> {
        self.lock.directory()?;
        for file in &self.obsolete {
            // A file that cannot be removed leads to a warning, but to no wrong row.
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

/// Removes what a killed or failed run made in the target. If that run had switched the database
/// and was to keep the old one, the old one is renamed first, as is the record of the restore.
pub(in crate::restore) fn clear(lock: &TargetLock) -> Result<Cleared, RestoreError> {
    let target = lock.directory()?;
    let read = cannot("read", target);
    if !is_left(target).map_err(&read)? {
        return Ok(Cleared::Completely);
    }
    let manifest = read_manifest_if_any(target)?;
    // A database that has lost its `CURRENT` does not show whether that run had switched it.
    if manifest.is_none()
        && let Some(finding @ Finding::Path { what, .. }) = find_obstacle(target).map_err(&read)?
        && what == Obstacle::NoCurrent
    {
        return Ok(Cleared::Partly(finding.into()));
    }

    renames::undo_renames(lock)?;
    let marker = read_marker(target).map_err(&read)?;
    move_or_remove_record(lock, manifest.is_some())?;
    remove_added_files(lock, &marker, manifest.as_ref())?;

    // If the database was moved aside, its manifest is empty, and so the old one is kept too.
    let is_switched = has_switched(&marker, &manifest.unwrap_or_default());
    Ok(match remove_working_directory(lock, is_switched) {
        Ok(()) => Cleared::Completely,
        Err(cause) => Cleared::Partly(cause),
    })
}

/// The text of the [`MARKER`] in `target`; empty if there is none.
fn read_marker(target: &Path) -> io::Result<String> {
    let marker = if_exists(fs::read_to_string(target.join(WORKING).join(MARKER)))?;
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
    let path = target.join(WORKING);
    let old = path.join(OLD);
    if is_switched && exists(&old).map_err(cannot("read", &old))? {
        old_database::rename(&old, lock)?;
    } else if is_switched {
        old_database::sync_name(target)?;
    }

    remove_closed_tree(&path).map_err(cannot("remove", &path))?;
    filesystem::sync_dir(target).map_err(cannot("sync", target))
}

/// Removes a directory whose files were just closed. FUSE learns of that a moment later, and keeps
/// the files under hidden names until then.
#[expect(
    clippy::disallowed_methods,
    reason = "no event tells when FUSE has released a file"
)]
fn remove_closed_tree(path: &Path) -> io::Result<()> {
    const RETRIES: u32 = 10;

    for _ in 0..RETRIES {
        match filesystem::remove_tree(path) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                thread::sleep(Duration::from_millis(20));
            }
            result => return result,
        }
    }
    filesystem::remove_tree(path)
}

/// Renames a working directory that cannot be removed. It may contain the old database, so only
/// the operator deletes it afterwards.
fn set_aside(path: &Path) -> io::Result<()> {
    let numbered = |number: u32| path.with_file_name(format!("{WORKING}.{number}"));
    let mut number = 1;
    while exists(&numbered(number))? {
        number += 1;
    }
    if_exists(fs::rename(path, numbered(number))).map(drop)
}

/// A warning for each working directory in `target`, including those that were set aside, and for
/// each log that a failed run has kept.
pub(in crate::restore) fn leftovers(target: &Path) -> Vec<RestoreWarning> {
    let mut warnings = Vec::new();
    for entry in fs::read_dir(target).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(WORKING) || name.contains(".log.before-restore") {
            let path = entry.path();
            let old_database = Some(path.join(OLD)).filter(|old| old.join("CURRENT").exists());
            warnings.push(RestoreWarning::Leftover { path, old_database });
        }
    }
    warnings
}

/// Moves the [`RestoreRecord`] from the working directory into the database if the switch has made
/// it valid, and otherwise removes it.
fn move_or_remove_record(lock: &TargetLock, has_current: bool) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let path = target.join(WORKING);
    let read = cannot("read", target);
    let record = path.join(RestoreRecord::FILE);
    if has_current && RestoreRecord::unmoved(target).map_err(&read)?.is_some() {
        fs::rename(&record, target.join(RestoreRecord::FILE)).map_err(cannot("rename", &record))?;
        filesystem::sync_dir(target).map_err(cannot("sync", target))?;
    } else if exists(&record).map_err(&read)? {
        // The record would become valid if the unused `CURRENT` were removed before it.
        fs::remove_file(&record).map_err(cannot("remove", &record))?;
        filesystem::sync_dir(&path).map_err(cannot("sync", &path))?;
    }
    Ok(())
}

/// Whether the run that wrote `marker` has replaced the tables: the old column family that it names
/// is gone from the database's `manifest`, or a database that had no tables has some now.
fn has_switched(marker: &str, manifest: &Manifest) -> bool {
    if marker.lines().nth(1) == Some(NO_TABLES) {
        let mut families = manifest.families.values();
        return manifest.families.is_empty() || families.any(|family| is_replaced(&family.name));
    }

    let Some((id, name)) = replaced_family(marker) else {
        return false;
    };
    let family = manifest.families.get(&id);
    family.is_none_or(|family| family.name != name)
}

/// The files that the run with this `marker` has added to `target`.
fn added_files(target: &Path, marker: &str) -> io::Result<BTreeSet<OsString>> {
    match first_number(marker) {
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
    let read = cannot("read", target);
    // A manifest with a higher number is the new one of that run, or of a node that has removed all
    // other files.
    let may_be_needed = manifest
        .is_some_and(|manifest| first_number(marker).is_none_or(|first| manifest.number >= first));
    if may_be_needed {
        return Ok(());
    }

    let mut needed = BTreeSet::new();
    if let Some(manifest) = manifest {
        needed = live_tables(manifest);
        // A node replays every log that it finds, so it may have read the empty log of that run
        // before it failed to start. Without that log, the database would seem to have lost writes.
        needed.extend(rocksdb_logs::reported_logs(target));
    }
    for name in added_files(target, marker).map_err(&read)? {
        if number(&name).is_some_and(|number| !needed.contains(&number)) {
            let file = target.join(name);
            fs::remove_file(&file).map_err(cannot("remove", &file))?;
        }
    }
    // The journal must outlast the files that it names.
    filesystem::sync_dir(target).map_err(cannot("sync", target))
}

/// The table files in `target` that its manifest knows as deleted, or as those of a dropped column
/// family. RocksDB removes such files when it opens the database for writing. The manifest after
/// the switch does not mention them, and a reader would conclude that it was cut.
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

fn live_tables(manifest: &Manifest) -> BTreeSet<u64> {
    let families = manifest.families.values();
    families
        .flat_map(|family| family.tables.keys())
        .copied()
        .collect()
}

/// The number in the first line of a [`MARKER`].
fn first_number(marker: &str) -> Option<u64> {
    marker.strip_suffix('\n')?.lines().next()?.parse().ok()
}

/// The ID and name of the old column family in the second line of a [`MARKER`].
fn replaced_family(marker: &str) -> Option<(u32, &str)> {
    let line = marker.strip_suffix('\n')?.lines().nth(1)?;
    let (id, name) = line.split_once(' ')?;
    Some((id.parse().ok()?, name))
}
