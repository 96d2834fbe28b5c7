//! The lock that keeps overlapping runs of `status` from overwriting each other's state.

use std::fs::{File, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use snapshot_file::filesystem::{inherit_owner, parent};

use crate::error::{CliError, Result};
use crate::interrupt::cancellable_progress;

/// A run holds the lock only to replace one small file. The limit keeps a suspended run from
/// withholding the verdicts of all other runs.
const MAX_WAIT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// An exclusive lock, which ends when this is dropped or the process exits.
pub(super) struct StateLock {
    _file: Option<File>,
}

impl StateLock {
    /// Waits for the lock on the file `path`. If that file cannot be created, or its file system
    /// has no locks, nothing is locked: a record that is not saved is certainly lost.
    #[expect(
        clippy::disallowed_methods,
        reason = "a wait for a lock cannot be interrupted"
    )]
    pub(super) fn take(path: &Path) -> Result<Self> {
        let Ok(file) = open(path) else {
            return Ok(Self { _file: None });
        };

        let deadline = Instant::now() + MAX_WAIT;
        while let Err(TryLockError::WouldBlock) = file.try_lock() {
            cancellable_progress().check()?;
            if Instant::now() > deadline {
                let cause = io::Error::other("another process does not release it");
                let advice = "resume or end the other run of `status`";
                return Err(CliError::scratch("lock", path, cause).advise(advice));
            }
            thread::sleep(RETRY_INTERVAL);
        }
        Ok(Self { _file: Some(file) })
    }
}

fn open(path: &Path) -> io::Result<File> {
    match File::create_new(path) {
        Ok(file) => {
            // All users who share the directory must be able to open the file, whatever the umask.
            let _ = file.set_permissions(Permissions::from_mode(0o644));
            inherit_owner(&file, parent(path));
            Ok(file)
        }
        // NFS locks only files that are open for writing, but other users may only read this file.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            let for_writing = File::options().write(true).open(path);
            for_writing.or_else(|_| File::open(path))
        }
        Err(error) => Err(error),
    }
}
