//! The fallbacks for other Unix systems. `linux.rs` says what each item is for.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit, setrlimit};

pub(crate) const DESCRIPTORS: &str = "/dev/fd";

#[cfg(target_os = "linux")]
pub(crate) const NO_ATTRIBUTE: Errno = Errno::NODATA;
#[cfg(not(target_os = "linux"))]
pub(crate) const NO_ATTRIBUTE: Errno = Errno::NOATTR;

/// A file that is examined through `/dev/fd` may report the device of that directory.
pub(crate) fn is_same_file(one: &Metadata, other: &Metadata) -> bool {
    let changed = |file: &Metadata| (file.ctime(), file.ctime_nsec());
    one.ino() == other.ino() && (one.dev() == other.dev() || changed(one) == changed(other))
}

pub(crate) fn is_process_directory(dir: &Path) -> bool {
    match (fs::canonicalize(dir), fs::canonicalize(DESCRIPTORS)) {
        (Ok(dir), Ok(descriptors)) => dir == descriptors,
        _ => false,
    }
}

/// Unknown, so the caller compares devices.
pub(crate) fn is_mount_root(_path: &Path) -> io::Result<Option<bool>> {
    Ok(None)
}

/// Unknown, so the operation that the attribute forbids reports the error.
pub(crate) fn is_immutable(_path: &Path) -> bool {
    false
}

/// Unknown.
#[must_use]
pub fn is_read_only_mount_of_writable_disk(_path: &Path) -> bool {
    false
}

/// Unsupported, so the caller uses a hidden name.
pub(crate) fn anonymous_file(_dir: &File, _flags: OFlags) -> io::Result<Option<File>> {
    Ok(None)
}

pub(crate) fn link_anonymous(_file: &File, _path: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Creates an anonymous temporary file instead.
///
/// # Errors
///
/// If the file cannot be created.
pub fn memory_file() -> io::Result<File> {
    tempfile::tempfile()
}

/// Unsupported, so the caller checks the free space.
pub(crate) fn reserve(_file: &File, _bytes: u64) -> Result<(), Errno> {
    Err(Errno::NOTSUP)
}

pub(crate) fn start_writeback(_file: &File, _offset: u64, _length: u64) {}

pub(crate) fn enlarge_pipe(_pipe: &File) {}

/// Does nothing, because `setpriority` would slow down the whole process.
pub fn lower_thread_priority() {}

/// Raises macOS's default of 256 open files, which is too low for a database.
pub fn raise_default_file_limit() {
    /// macOS rejects a higher soft limit, even if the hard limit is unlimited.
    const OPEN_MAX: u64 = 10_240;

    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX);
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        // If the limit stays too low, opening a database reports that.
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

/// Unknown.
#[must_use]
pub fn is_signal_ignored(_signal: i32) -> bool {
    false
}

/// Unknown.
#[must_use]
pub fn program_name(_pid: u32) -> Option<String> {
    None
}

/// Unknown, so only the lock file shows that a node is running.
#[must_use]
pub fn database_writer(_dir: &Path) -> Option<u32> {
    None
}

/// Unknown, so the lock of a killed process counts as held until the kernel releases it.
pub(crate) fn is_dying(_pid: u32) -> bool {
    false
}
