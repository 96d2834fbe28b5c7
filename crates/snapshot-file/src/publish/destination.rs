//! Classifies an output path before anything is read or written. Commands need this to avoid mixing
//! their messages into a snapshot on standard output, and to avoid overwriting their own input
//! through a descriptor path such as `/dev/fd/5`.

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
    /// If `path` is inaccessible or names a directory. A descriptor path such as `/dev/fd/5` is
    /// also rejected if the descriptor is closed, or refers to a regular file that is not standard
    /// output.
    pub fn of(path: &Path) -> Result<Self, PublishError> {
        if path.as_os_str() == "-" {
            return Ok(Self::Stdout);
        }
        let metadata = match if_exists(fs::metadata(path)) {
            Ok(Some(metadata)) => metadata,
            // The descriptor is closed. Its number may be assigned to another file before the
            // output is written.
            Ok(None) if leads_through_descriptor(path) => {
                return Err(PublishError::NotOpen { path: path.into() });
            }
            // A path such as `new/` means a directory, even if it does not exist.
            _ if path.as_os_str().as_bytes().ends_with(b"/") => {
                return Err(PublishError::IsDirectory { path: path.into() });
            }
            Ok(None) => return Ok(Self::New),
            Err(source) => {
                let bytes_written = 0;
                return Err(PublishError::classify(
                    "look at",
                    path,
                    bytes_written,
                    source,
                ));
            }
        };

        // If the output and standard output are both /dev/null, messages cannot corrupt the output,
        // so it is treated like any other device.
        let is_null_device = metadata.file_type().is_char_device() && !io::stdout().is_terminal();
        if is_stdout(&metadata) && !is_null_device {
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

    let is_same = |stdout: fs::Metadata| os::is_same_file(&stdout, file);
    by_descriptor.is_ok_and(is_same) || by_path.is_ok_and(is_same)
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

/// Checks that an output may be created at `path`, and resolves symlinks. Returns the path that the
/// finished file will be renamed to.
pub(super) fn final_path(path: &Path, replace: Replace) -> Result<PathBuf, PublishError> {
    if path.is_dir() {
        return Err(PublishError::IsDirectory { path: path.into() });
    }
    // A path such as `/dev/fd/5` may refer to an input file that this process has opened.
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
