//! The directory for the temporary files of `bench`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use snapshot_file::filesystem;
use tempfile::TempDir;

use super::disk::DatabaseDisk;
use crate::error::{CliError, FailureKind, Result};
use crate::output::enclosing_database;

/// A temporary directory, deleted when this is dropped. The next run deletes what a killed run left
/// behind.
pub(super) struct Scratch {
    /// The lock tells other runs that the directory is in use. It must be dropped before `dir`,
    /// because NFS and FUSE cannot delete a directory that contains an open file.
    lock: File,
    pub(super) dir: TempDir,
}

/// The start of each temporary directory's name.
const PREFIX: &str = ".blob-snapshot-bench-";

const LOCK_FILE: &str = "lock";

impl Scratch {
    /// Creates the directory in the first of `parents` that is usable and has room for `needed`
    /// bytes.
    pub(super) fn new(parents: &[PathBuf], needed: u64, disk: DatabaseDisk) -> Result<Self> {
        let mut tried = Vec::new();
        for parent in parents {
            match Self::in_dir(parent, needed, disk) {
                Ok(scratch) => return Ok(scratch),
                Err(error) => tried.push(format!("{} ({error})", parent.display())),
            }
        }

        let tried = tried.join(", ");
        let message = format!(
            "the benchmark needs a writable directory with {needed} bytes free, and found none: \
             {tried}"
        );
        Err(CliError::new(FailureKind::Scratch, message)
            .advise("choose another directory with --scratch-dir"))
    }

    fn in_dir(parent: &Path, needed: u64, disk: DatabaseDisk) -> io::Result<Self> {
        if enclosing_database(&parent.canonicalize()?).is_some() {
            return Err(io::Error::other("inside a database"));
        }
        remove_leftovers(parent);
        disk.require_space(parent, needed)?;

        let dir = tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        filesystem::inherit_owner(&File::open(&dir)?, parent);

        // The lock file is locked before it is renamed into place, because other runs delete
        // directories whose lock file is unlocked.
        let new_lock = dir.path().join("new-lock");
        let lock = File::create_new(&new_lock)?;
        filesystem::inherit_owner(&lock, parent);
        lock.try_lock()?;
        fs::rename(new_lock, dir.path().join(LOCK_FILE))?;
        Ok(Self { lock, dir })
    }

    /// Deletes the directory. Unlike dropping it, this reports a failure.
    pub(super) fn delete(self) -> io::Result<()> {
        drop(self.lock);
        match self.dir.close() {
            // Another run may have deleted the directory as soon as it was unlocked.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

/// Deletes the directories that killed runs left in `parent`: those whose lock file no process has
/// locked.
fn remove_leftovers(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else {
        return;
    };
    for entry in entries.flatten() {
        let name = entry.file_name();
        if !name.as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
            continue;
        }
        // NFS locks only files that are open for writing.
        let lock = File::options()
            .write(true)
            .open(entry.path().join(LOCK_FILE));
        if lock.is_ok_and(|lock| lock.try_lock().is_ok()) {
            // A failure only wastes space, and the caller checks the free space afterwards.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
