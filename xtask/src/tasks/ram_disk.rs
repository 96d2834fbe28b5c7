//! Provides a temporary directory in memory for tests.
//!
//! The tests create and sync thousands of small databases. On a disk, that writes gigabytes, and
//! takes about a tenth of their CPU time.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use rustix::fs::{Access, access, statvfs};
use tempfile::{NamedTempFile, TempDir};

const RAM_DISK: &str = "/dev/shm";

/// The room that the tests need, with a margin for many cores. A container may have only 64 MiB.
const MIN_FREE_BYTES: u64 = 3 << 30;

/// Creates a directory that every user can use like `/tmp`. Returns `None` if the machine has no
/// RAM disk that is large enough and can run the programs that tests write.
pub(super) fn temporary_directory() -> Option<TempDir> {
    let disk = statvfs(RAM_DISK).ok()?;
    if disk.f_bavail * disk.f_frsize < MIN_FREE_BYTES {
        return None;
    }

    let dir = tempfile::tempdir_in(RAM_DISK).ok()?;
    fs::set_permissions(&dir, Permissions::from_mode(0o1777)).ok()?;

    // This fails if the disk is mounted with `noexec`.
    let program = NamedTempFile::new_in(&dir).ok()?;
    fs::set_permissions(&program, Permissions::from_mode(0o700)).ok()?;
    access(program.path(), Access::EXEC_OK).ok()?;
    Some(dir)
}
