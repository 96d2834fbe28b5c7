//! Finds out what an output path names, before anything is read or written. So no command mixes its
//! messages into a snapshot on standard output, or overwrites its own input.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use super::error::PublishError;
use crate::filesystem::{end_of_links, if_exists, leads_through_descriptor};
use crate::os;

/// What an output path names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Standard output: `-`, `/dev/stdout`, `/dev/fd/1`, a link to these, or the file that standard
    /// output is redirected to.
    Stdout,
    /// A device, pipe or socket. It is written directly, and cannot be read back.
    Special,
    /// An existing file.
    File,
    /// A file that does not exist yet, or a link to one.
    New,
}

impl Destination {
    /// Finds out what `path` names.
    ///
    /// # Errors
    ///
    /// If `path` names a directory, a descriptor other than standard output that is a file or not
    /// open, or something inaccessible.
    pub fn of(path: &Path) -> Result<Self, PublishError> {
        if path.as_os_str() == "-" {
            return Ok(Self::Stdout);
        }
        let metadata = match if_exists(fs::metadata(path)) {
            Ok(Some(metadata)) => metadata,
            // The process may open another file under that number before it writes.
            Ok(None) if leads_through_descriptor(path) => {
                return Err(PublishError::NotOpen { path: path.into() });
            }
            // A path such as `new/` means a directory, even if it does not exist.
            _ if path.as_os_str().as_bytes().ends_with(b"/") => {
                return Err(PublishError::IsDirectory { path: path.into() });
            }
            Ok(None) => return Ok(Self::New),
            Err(source) => return Err(PublishError::classify("look at", path, 0, source)),
        };
        // If output and standard output are both /dev/null, results may go there too.
        let is_null = metadata.file_type().is_char_device() && !io::stdout().is_terminal();
        if is_stdout(&metadata) && !is_null {
            return Ok(Self::Stdout);
        }
        if metadata.is_dir() {
            return Err(PublishError::IsDirectory { path: path.into() });
        }
        if !metadata.is_file() {
            return Ok(Self::Special);
        }
        if leads_through_descriptor(path) {
            return Err(PublishError::Descriptor { path: path.into() });
        }
        Ok(Self::File)
    }
}

/// Whether `file`, which was examined by its path, is standard output.
fn is_stdout(file: &fs::Metadata) -> bool {
    let descriptor = io::stdout().as_fd().try_clone_to_owned();
    let by_descriptor = descriptor.and_then(|stdout| fs::File::from(stdout).metadata());
    // On macOS, `stat` reports another inode for a pipe than `fstat` does.
    let by_path = fs::metadata("/dev/fd/1");

    [by_descriptor, by_path]
        .iter()
        .flatten()
        .any(|stdout| os::is_same_file(stdout, file))
}

/// What happens to an existing file with the path of the output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replace {
    /// The output fails, even if the file appears while the output is written.
    #[default]
    Refuse,
    /// The output replaces the file atomically.
    Allow,
}

/// The path that the output will be renamed to, without links.
pub(super) fn final_path(path: &Path, replace: Replace) -> Result<PathBuf, PublishError> {
    if path.is_dir() {
        return Err(PublishError::IsDirectory { path: path.into() });
    }
    // The descriptor's number may by now stand for an input file.
    if leads_through_descriptor(path) {
        return Err(PublishError::Descriptor { path: path.into() });
    }
    if replace == Replace::Refuse && path.symlink_metadata().is_ok() {
        return Err(PublishError::Exists { path: path.into() });
    }
    let resolved = match path.canonicalize() {
        // If a link leads to a missing file, the link remains and the file is created.
        Err(error) if error.kind() == io::ErrorKind::NotFound => end_of_links(path),
        resolved => resolved,
    };
    resolved.map_err(PublishError::creating(path))
}

pub(super) fn file_name(path: &Path) -> Result<&OsStr, PublishError> {
    path.file_name()
        .ok_or_else(|| PublishError::no_directory(path))
}
