//! The lock that keeps a node from starting during a restore, and the owner of new files.
//!
//! This is RocksDB's own lock. In a directory without a database it is created first, because a
//! node that starts there would create an empty database.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use snapshot_file::filesystem::Owner;
use snapshot_file::lock::{self, HeldLock};
use snapshot_file::{filesystem, publish};

use super::error::{Finding, Obstacle, RestoreError, cannot};
use crate::database::OpenError;
use crate::files::exists;

/// The lock of a restore's target. If the target still has no database when this is dropped, the
/// lock file is removed, and so is a directory that was created for it.
#[derive(Debug)]
pub(super) struct TargetLock {
    target: PathBuf,
    /// `None` only while this is dropped.
    held: Option<HeldLock>,
    made_target: bool,
}

impl TargetLock {
    /// Locks the database in `target`. A database that was never opened for writing has no lock
    /// file, so only [`Self::is_held`] protects it.
    pub(super) fn of_database(target: &Path) -> Result<Self, Finding> {
        Ok(Self {
            held: Some(hold(target)?),
            target: target.to_path_buf(),
            made_target: false,
        })
    }

    /// Creates and takes the lock of a new database in `target`.
    pub(super) fn of_new_database(target: &Path) -> Result<Self, RestoreError> {
        let read = cannot("read", target);
        let made_target = !exists(target).map_err(&read)?;
        let owner = owner(target).map_err(&read)?;
        make_lock(target, owner).map_err(cannot("create", target))?;

        let mut lock = Self::of_database(target)?;
        lock.made_target = made_target;

        // The target was examined without a lock, so a node may have created a database since.
        if exists(&target.join("CURRENT")).map_err(&read)? {
            return Err(Obstacle::Exists.at(target).into());
        }
        Ok(lock)
    }

    /// Whether nobody has opened the target for writing since it was locked.
    pub(super) fn is_held(&self) -> bool {
        let held = self.held.as_ref();
        held.is_some_and(|held| held.is_held(&self.target))
    }
}

impl Drop for TargetLock {
    fn drop(&mut self) {
        let has_no_database = matches!(exists(&self.target.join("CURRENT")), Ok(false));
        if !has_no_database || !self.is_held() {
            return;
        }

        let _ = fs::remove_file(self.target.join("LOCK"));
        // NFS and FUSE keep a removed file in its directory until the file is closed.
        self.held = None;
        if self.made_target {
            let _ = fs::remove_dir(&self.target);
        }
    }
}

/// Takes the lock of `target`, without creating or removing its file.
pub(super) fn hold(target: &Path) -> Result<HeldLock, Finding> {
    let held = lock::hold(target).map_err(OpenError::from)?;
    held.map_err(|pid| held_by(target, pid))
}

/// The obstacle if the process `pid` holds the lock of `target`.
fn held_by(target: &Path, pid: Option<u32>) -> Finding {
    // A restore that still waits for its snapshot has no working directory that would identify it.
    let program = pid.and_then(|pid| fs::read_to_string(format!("/proc/{pid}/comm")).ok());
    if program.is_some_and(|name| name.starts_with("blob-snapshot")) {
        return Obstacle::Busy.at(target);
    }

    let path = target.to_path_buf();
    OpenError::InUse { path, pid }.into()
}

/// Gives the database in `target` a lock file if it has lost its own, as after going back to a kept
/// database. A checkpoint or backup gets none: the absence of `LOCK`, and of the `LOG` that a
/// refused node would write, tells readers which checks apply to it.
pub(super) fn recreate_lock_file(target: &Path) -> io::Result<()> {
    if rocksdb_logs::opened_for_writing(target).is_none() {
        return Ok(());
    }
    make_lock(target, owner(target)?)
}

/// Makes a lock file in `target`, and that directory if it is missing.
fn make_lock(target: &Path, owner: Owner) -> io::Result<()> {
    let parent = filesystem::parent(target);
    match fs::create_dir(target) {
        Ok(()) => {
            let like = Owner::of_parent(&fs::metadata(parent)?, true);
            like.give_if_permitted(&File::open(target)?)?;
            filesystem::sync_dir(parent)?;
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    match File::create_new(target.join("LOCK")) {
        Ok(file) => owner.give_if_permitted(&file).map(drop),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

/// New files in `target` get the owner of the database there or, for a new database, the owner
/// of its directory.
pub(super) fn owner(target: &Path) -> io::Result<Owner> {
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
pub(super) fn may_give_owner(target: &Path) -> bool {
    let given = || owner(target)?.give_if_permitted(&publish::unnamed_file(first_dir(target))?);
    // A file that cannot be made is reported by the preflight.
    given().unwrap_or(true)
}
