//! Temporary copies, for inputs that must be read more than once.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use snapshot_file::filesystem::in_temporary_dir;

use crate::error::{CliError, FailureKind, Result};
use crate::output::FALLBACK_TEMP_DIR;

/// Creates an anonymous temporary file, which the system removes when the process ends. Also
/// returns the directory in which it was created.
pub(crate) fn temporary_file() -> Result<(File, PathBuf)> {
    let fallback_dir = FALLBACK_TEMP_DIR.get().cloned();
    let created = in_temporary_dir(fallback_dir, |dir| tempfile::tempfile_in(dir));
    let context = "cannot create a temporary file: set TMPDIR to a writable directory";
    created.map_err(|error| CliError::new(FailureKind::Scratch, error).context(context))
}

/// A reader that writes everything it reads to a temporary copy.
pub(super) struct Tee<R, W> {
    pub(super) reader: R,
    pub(super) copy: W,
}

impl<R: Read, W: Write> Read for Tee<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(buffer)?;
        let bytes = buffer.get(..read).unwrap_or_default();
        self.copy.write_all(bytes).map_err(|error| {
            io::Error::other(format!(
                "cannot write a temporary copy: {error}; set TMPDIR to a directory with more space"
            ))
        })?;
        Ok(read)
    }
}
