//! The partial file of a download, from which an interrupted run resumes.

use std::fs::File;
use std::io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
use std::path::{Path, PathBuf};

use crate::advice::hint::advice_on_access;
use crate::error::{CliError, FailureKind, Result};

/// The path of the partial download of `output`.
pub(super) fn partial_path(output: &Path) -> PathBuf {
    let mut part = output.as_os_str().to_owned();
    part.push(".part");
    part.into()
}

/// Fails if the partial download of `output` exists, but this user cannot read and write it. That
/// can happen after a run with sudo.
pub(crate) fn require_resumable(output: &Path) -> Result<()> {
    let part = partial_path(output);
    match File::options().read(true).write(true).open(&part) {
        Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem) => {
            let advice = advice_on_access(&part, error.kind());
            Err(CliError::new(FailureKind::Transport, error)
                .context(format_args!("cannot resume {}", part.display()))
                .advise(advice))
        }
        // Usually the file does not exist. The download reports any other error.
        _ => Ok(()),
    }
}
