//! Fallbacks for Unix systems other than Linux, such as macOS. Most of them do nothing or return a
//! fixed answer. `linux.rs` has the full implementations.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit, setrlimit};

/// The directory that lists the open files of this process.
pub(crate) const DESCRIPTORS: &str = "/dev/fd";

#[cfg(target_os = "linux")]
pub(crate) const NO_ATTRIBUTE: Errno = Errno::NODATA;
#[cfg(not(target_os = "linux"))]
pub(crate) const NO_ATTRIBUTE: Errno = Errno::NOATTR;

/// A file that is examined through `/dev/fd` may report the device of `/dev/fd` instead of its own.
/// So equal change times are accepted in place of equal devices.
pub(crate) fn is_same_file(one: &Metadata, other: &Metadata) -> bool {
    let change_time = |file: &Metadata| (file.ctime(), file.ctime_nsec());
    one.ino() == other.ino() && (one.dev() == other.dev() || change_time(one) == change_time(other))
}

/// Whether both paths exist and lead to the same file. This may wait for a network mount.
pub(crate) fn lead_to_same_file(one: &Path, other: &Path) -> bool {
    match (fs::metadata(one), fs::metadata(other)) {
        (Ok(one), Ok(other)) => is_same_file(&one, &other),
        _ => false,
    }
}

/// Whether `dir` is [`DESCRIPTORS`], the nearest equivalent of Linux's `/proc`.
pub(crate) fn is_process_directory(dir: &Path) -> bool {
    match (fs::canonicalize(dir), fs::canonicalize(DESCRIPTORS)) {
        (Ok(dir), Ok(descriptors)) => dir == descriptors,
        _ => false,
    }
}

/// Returns `None` for unknown. The caller then compares the devices of the path and its parent.
pub(crate) fn is_mount_root(_path: &Path) -> io::Result<Option<bool>> {
    Ok(None)
}

/// Always returns `false`. If the file is immutable, the attempt to change it reports the error.
pub(crate) fn is_immutable(_path: &Path) -> bool {
    false
}

/// Always returns `false`, because the mount options are unknown.
#[must_use]
pub fn is_read_only_mount_of_writable_disk(_path: &Path) -> bool {
    false
}

/// Always returns `None`. The caller then creates a file with a hidden name.
pub(crate) fn anonymous_file(_dir: &File, _flags: OFlags) -> io::Result<Option<File>> {
    Ok(None)
}

pub(crate) fn link_anonymous(_file: &File, _path: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Creates an anonymous temporary file, in place of a file in memory.
///
/// # Errors
///
/// If the file cannot be created.
pub fn memory_file() -> io::Result<File> {
    tempfile::tempfile()
}

/// Always fails. The caller then checks the free space without reserving it.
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

/// Always returns `false`, because the set of ignored signals is unknown.
#[must_use]
pub fn is_signal_ignored(_signal: i32) -> bool {
    false
}

/// Always returns `None`, because the names of processes are unknown.
#[must_use]
pub fn program_name(_pid: u32) -> Option<String> {
    None
}

/// Always returns `None`, so only the lock file shows that a node is running.
#[must_use]
pub fn database_writer(_dir: &Path) -> Option<u32> {
    None
}

/// Always returns `false`, so the lock of a killed process counts as held until the kernel releases
/// it.
pub(crate) fn is_dying(_pid: u32) -> bool {
    false
}
