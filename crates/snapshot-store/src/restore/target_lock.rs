//! The lock that keeps a node from starting during a restore, and the owner of new files.
//!
//! This is RocksDB's own lock. Its file is created if it is missing, as in a new directory or in a
//! database from a backup. Every function that adds, moves or removes a file in a database's
//! directory takes a [`TargetLock`], and gets the path from it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use snapshot_file::filesystem::Owner;
use snapshot_file::lock::{self, HeldLock};
use snapshot_file::{filesystem, os, publish};

use super::error::{Finding, Obstacle, RestoreError, cannot};
use crate::database::OpenError;
use crate::files::exists;

const LOCK: &str = "LOCK";

/// The name of the lock file while it is being removed.
const REMOVED_LOCK: &str = ".blob-snapshot-lock";

/// The proof that no node uses a database's directory.
///
/// When this is dropped, a lock file and a directory that were created for it are removed, unless a
/// new database needs them.
#[derive(Debug)]
pub struct TargetLock {
    target: PathBuf,
    /// `None` only before the lock is taken, and while this is dropped.
    held: Option<HeldLock>,
    /// Whether the directory had a database without a lock file.
    had_unlockable_database: bool,
    made_target: bool,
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
        // If the lock file of a running node was deleted or replaced, the lock below is free.
        if let Some(pid) = os::database_writer(target) {
            return Err(held_by(target, Some(pid)).into());
        }

        let read = cannot("read", target);
        let has_database = exists(&target.join("CURRENT")).map_err(&read)?;
        let has_lock_file = exists(&target.join(LOCK)).map_err(&read)?;
        let mut lock = Self {
            target: target.to_path_buf(),
            held: None,
            had_unlockable_database: has_database && !has_lock_file,
            made_target: !exists(target).map_err(&read)?,
            owner: owner(target).map_err(&read)?,
        };

        if !has_lock_file {
            let failed = cannot("create the lock file in", target);
            if lock.made_target {
                make_directory(target).map_err(&failed)?;
            }
            lock::create(target).map_err(&failed)?;
        }
        let held = hold(target)?;
        // Another restore may have removed the file in between, and `hold` accepts a missing one.
        if !exists(&target.join(LOCK)).map_err(&read)? || !held.is_held(target) {
            return Err(Obstacle::Busy.at(target).into());
        }
        lock.held = Some(held);
        Ok(lock)
    }

    /// As [`Self::take`], for a `target` that had no database when it was examined without a lock.
    pub(super) fn of_new_database(target: &Path) -> Result<Self, RestoreError> {
        let lock = Self::take(target)?;
        if exists(&target.join("CURRENT")).map_err(cannot("read", target))? {
            return Err(Obstacle::Exists.at(target).into());
        }
        Ok(lock)
    }

    /// The locked directory, for changing it.
    ///
    /// # Errors
    ///
    /// If somebody has deleted the lock file, so that a node may have started.
    pub fn directory(&self) -> Result<&Path, RestoreError> {
        if !self.is_held() {
            return Err(Obstacle::Started.at(&self.target).into());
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
    /// A node writes `LOG` before it opens `LOCK`. So if there is no `LOG` after the file has lost
    /// its name, no node has it open.
    fn remove_file(&self) -> io::Result<()> {
        if has_info_log(&self.target)? {
            return Ok(());
        }

        let path = self.target.join(LOCK);
        let removed = self.target.join(REMOVED_LOCK);
        fs::rename(&path, &removed)?;
        if has_info_log(&self.target).unwrap_or(true) {
            // This fails if the node has created its own lock file since.
            let _ = fs::hard_link(&removed, &path);
        }
        fs::remove_file(removed)
    }
}

impl Drop for TargetLock {
    fn drop(&mut self) {
        let has_no_database = matches!(exists(&self.target.join("CURRENT")), Ok(false));
        if self.is_held() && (has_no_database || self.had_unlockable_database) {
            // An empty lock file that stays does no harm.
            let _ = self.remove_file();
        }

        // NFS and FUSE keep a removed file in its directory until the file is closed.
        self.held = None;
        if self.made_target {
            // This fails for a directory that is not empty.
            let _ = fs::remove_dir(&self.target);
        }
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
    held.map_err(|pid| held_by(target, pid))
}

/// The obstacle if the process `pid` holds the lock of `target`.
fn held_by(target: &Path, pid: Option<u32>) -> Finding {
    // A restore that still waits for its snapshot has no working directory that would identify it.
    let program = pid.and_then(os::program_name);
    if program.is_some_and(|name| name.starts_with("blob-snapshot")) {
        return Obstacle::Busy.at(target);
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
    let like = Owner::of_parent(&fs::metadata(parent)?, true);
    like.give_if_permitted(&File::open(target)?)?;
    filesystem::sync_dir(parent)
}

/// New files in `target` get the owner of the database there or, for a new database, the owner
/// of its directory.
fn owner(target: &Path) -> io::Result<Owner> {
    if let Ok(current) = fs::metadata(target.join("CURRENT")) {
        return Ok(Owner::of(&current));
    }
    let dir = fs::metadata(first_dir(target))?;
    Ok(Owner::of_parent(&dir, false))
}

/// The directory in which a restore makes its first file or directory: `target` if that exists,
/// otherwise its parent.
fn first_dir(target: &Path) -> &Path {
    if target.is_dir() {
        target
    } else {
        filesystem::parent(target)
    }
}

/// Whether this user may give new files the owner that they should have. A file without a name is
/// made to find out.
pub(super) fn may_give_owner(target: &Path, lock: Option<&TargetLock>) -> bool {
    let given = || {
        let owner = match lock {
            Some(lock) => lock.owner,
            None => owner(target)?,
        };
        owner.give_if_permitted(&publish::unnamed_file(first_dir(target))?)
    };
    // A file that cannot be made is reported by the preflight.
    given().unwrap_or(true)
}
