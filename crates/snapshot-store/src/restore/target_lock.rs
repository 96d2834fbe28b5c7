//! Locks the *target*, the database directory of a restore, so that no node starts there. Also
//! chooses the owner of the files that the restore creates.
//!
//! The lock is RocksDB's own lock on the file `LOCK`. That file is created if it is missing, as in
//! a new directory or in a database from a backup. Every function that adds, moves or removes a
//! file in a database's directory takes a [`TargetLock`], and gets the path from it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use snapshot_file::filesystem::Owner;
use snapshot_file::lock::{self, HeldLock};
use snapshot_file::{filesystem, os, publish};

use super::error::{Finding, PathProblem, RestoreError, cannot};
use crate::database::OpenError;
use crate::files::{exists, if_exists};

const LOCK: &str = "LOCK";

/// The name of the lock file while it is being removed.
const REMOVED_LOCK: &str = ".blob-snapshot-lock";

/// A guard that keeps nodes from opening a database's directory.
///
/// When this is dropped, a lock file and a directory that were created for it are removed, unless a
/// new database needs them.
#[derive(Debug)]
pub struct TargetLock {
    target: PathBuf,
    /// `None` only before the lock is taken, and while this is dropped.
    held: Option<HeldLock>,
    /// If this is set, the lock file is removed on drop although the directory has a database,
    /// unless a node may have opened the file.
    had_database_without_lock_file: bool,
    created_target: bool,
    /// The owner that new files get. A directory that was created for the lock may lack that owner.
    pub(super) owner: Owner,
}

impl TargetLock {
    /// Locks the directory `target`, which is created if it does not exist.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Refused`] if another process has the lock or is writing to the database, or
    /// another error if the lock file cannot be created.
    pub fn take(target: &Path) -> Result<Self, RestoreError> {
        require_no_writer(target)?;

        let read_error = cannot("read", target);
        let has_database = exists(&target.join("CURRENT")).map_err(&read_error)?;
        let has_lock_file = exists(&target.join(LOCK)).map_err(&read_error)?;
        let mut lock = Self {
            target: target.to_path_buf(),
            held: None,
            had_database_without_lock_file: has_database && !has_lock_file,
            created_target: !exists(target).map_err(&read_error)?,
            owner: owner_of_new_files(target).map_err(&read_error)?,
        };

        if !has_lock_file {
            let create_error = cannot("create the lock file in", target);
            if lock.created_target {
                make_directory(target).map_err(&create_error)?;
            }
            lock::create(target).map_err(&create_error)?;
        }

        let held = hold(target)?;
        // Another restore may have removed the lock file in the meantime. `hold` then succeeds
        // without locking anything.
        if !exists(&target.join(LOCK)).map_err(&read_error)? || !held.is_held(target) {
            return Err(PathProblem::Busy.at(target).into());
        }
        lock.held = Some(held);
        Ok(lock)
    }

    /// Like [`Self::take`], but fails if `target` has a database. A database may have appeared
    /// since `target` was examined without a lock.
    pub(super) fn of_new_database(target: &Path) -> Result<Self, RestoreError> {
        let lock = Self::take(target)?;
        if exists(&target.join("CURRENT")).map_err(cannot("read", target))? {
            return Err(PathProblem::Exists.at(target).into());
        }
        Ok(lock)
    }

    /// Checks that the lock is still held, and returns the locked directory.
    ///
    /// # Errors
    ///
    /// If somebody has deleted the lock file, so that a node may have started.
    pub fn directory(&self) -> Result<&Path, RestoreError> {
        if !self.is_held() {
            return Err(PathProblem::Started.at(&self.target).into());
        }
        Ok(&self.target)
    }

    fn is_held(&self) -> bool {
        let held = self.held.as_ref();
        held.is_some_and(|held| held.is_held(&self.target))
    }

    /// Removes the lock file, unless a node may have opened it. Such a node would lock a file that
    /// no longer exists, and the next restore would not see it.
    ///
    /// A node writes `LOG` before it opens `LOCK`. So this function renames the lock file, and then
    /// looks for `LOG` again. If there is still no `LOG`, no node has the lock file open.
    fn remove_lock_file(&self) -> io::Result<()> {
        if has_info_log(&self.target)? {
            return Ok(());
        }

        let path = self.target.join(LOCK);
        let removed = self.target.join(REMOVED_LOCK);
        fs::rename(&path, &removed)?;
        if has_info_log(&self.target).unwrap_or(true) {
            // A node may be starting, so put the lock file back. This fails if the node has created
            // its own lock file since.
            let _ = fs::hard_link(&removed, &path);
        }
        fs::remove_file(removed)
    }
}

impl Drop for TargetLock {
    fn drop(&mut self) {
        let has_no_database = matches!(exists(&self.target.join("CURRENT")), Ok(false));
        if self.is_held() && (has_no_database || self.had_database_without_lock_file) {
            // An empty lock file that stays does no harm.
            let _ = self.remove_lock_file();
        }

        // Close the lock file first: NFS and FUSE keep a removed file in its directory until the
        // file is closed.
        self.held = None;
        if self.created_target {
            // This fails for a directory that is not empty.
            let _ = fs::remove_dir(&self.target);
        }
    }
}

/// Fails if a process is writing to a database in `target`. The lock does not show a node whose
/// lock file was deleted, replaced or moved aside.
pub(super) fn require_no_writer(target: &Path) -> Result<(), Finding> {
    match os::database_writer(target) {
        Some(pid) => Err(in_use_finding(target, Some(pid))),
        None => Ok(()),
    }
}

/// Whether `dir` has RocksDB's `LOG`, or one that was rotated.
fn has_info_log(dir: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(dir)? {
        if entry?.file_name().as_encoded_bytes().starts_with(b"LOG") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Takes the lock of `target`, without creating or removing its file.
fn hold(target: &Path) -> Result<HeldLock, Finding> {
    let held = lock::hold(target).map_err(OpenError::from)?;
    held.map_err(|pid| in_use_finding(target, pid))
}

/// Returns the finding which reports that the process `pid` holds the lock of `target`.
fn in_use_finding(target: &Path, pid: Option<u32>) -> Finding {
    // Recognize another restore by its program name. While that restore waits for its snapshot, it
    // has no working directory that would identify it.
    let program = pid.and_then(os::program_name);
    if program.is_some_and(|name| name.starts_with("blob-snapshot")) {
        return PathProblem::Busy.at(target);
    }

    let path = target.to_path_buf();
    OpenError::InUse { path, pid }.into()
}

/// Creates the directory `target`, unless another process has just done so.
fn make_directory(target: &Path) -> io::Result<()> {
    match fs::create_dir(target) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        Err(error) => return Err(error),
    }

    let parent = filesystem::parent(target);
    let is_for_dir = true;
    let owner = Owner::of_parent(&fs::metadata(parent)?, is_for_dir);
    owner.give_if_permitted(&File::open(target)?)?;
    filesystem::sync_dir(parent)
}

/// New files in `target` get the owner of the database there or, for a new database, the owner
/// of its directory.
fn owner_of_new_files(target: &Path) -> io::Result<Owner> {
    match fs::metadata(target.join("CURRENT")) {
        Ok(current) => return Ok(Owner::of(&current)),
        Err(error) if filesystem::is_io_failure(&error) => return Err(error),
        // The examination of the target reports a `CURRENT` that exists, but is unusable.
        Err(_) => {}
    }

    let dir = fs::metadata(target_or_parent(target)?)?;
    let is_for_dir = false;
    Ok(Owner::of_parent(&dir, is_for_dir))
}

/// The directory in which a restore makes its first file or directory: `target` if that exists,
/// otherwise its parent.
fn target_or_parent(target: &Path) -> io::Result<&Path> {
    match if_exists(fs::metadata(target))? {
        Some(metadata) if metadata.is_dir() => Ok(target),
        _ => Ok(filesystem::parent(target)),
    }
}

/// Whether this user may give new files the owner that they should have. This is tested on an
/// unnamed temporary file.
pub(super) fn may_give_owner(target: &Path, lock: Option<&TargetLock>) -> bool {
    let try_giving_owner = || {
        let owner = match lock {
            Some(lock) => lock.owner,
            None => owner_of_new_files(target)?,
        };
        owner.give_if_permitted(&publish::unnamed_file(target_or_parent(target)?)?)
    };
    // If no file can be created, the examination of the target reports that problem.
    try_giving_owner().unwrap_or(true)
}
