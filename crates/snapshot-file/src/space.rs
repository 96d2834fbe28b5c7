//! Finds out how much space a file system has left.

use std::io;
use std::path::{Path, PathBuf};

use crate::filesystem::parent;

/// Why there may not be enough space.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum SpaceError {
    #[error(
        "{path} needs {needed} bytes, but its file system has {available} free; free some space, \
         or choose a path on another file system"
    )]
    TooLittle {
        path: PathBuf,
        needed: u64,
        available: u64,
    },

    #[error("cannot determine the free space at {path}")]
    Io { path: PathBuf, source: io::Error },
}

/// Returns the number of bytes that this user can still write to the file system of `path`.
///
/// If `path` does not exist, its parent directory is used instead.
///
/// # Errors
///
/// If neither exists, or the file system cannot be queried.
pub fn available(path: &Path) -> io::Result<u64> {
    let stat = match rustix::fs::statvfs(path) {
        Err(rustix::io::Errno::NOENT) => rustix::fs::statvfs(parent(path))?,
        other => other?,
    };
    // `f_bfree` would include blocks that are reserved for root.
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Checks that `needed` bytes can still be written to the file system of `path`.
///
/// This reserves nothing, unlike [`AtomicFile::reserve`](crate::publish::AtomicFile::reserve).
///
/// # Errors
///
/// If there is too little space, or the file system cannot be queried.
pub fn require(path: &Path, needed: u64) -> Result<(), SpaceError> {
    let available = available(path).map_err(|source| SpaceError::Io {
        path: path.to_path_buf(),
        source,
    })?;
    if available < needed {
        return Err(SpaceError::TooLittle {
            path: path.to_path_buf(),
            needed,
            available,
        });
    }
    Ok(())
}
