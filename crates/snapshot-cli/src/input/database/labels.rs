//! Reads a checkpoint's *labels*, which say at which epoch boundary it was taken. They are its
//! name, `checkpoint_epoch_<N>`, and the `BOUNDARY` file that the hook writes into it.

use std::io::ErrorKind;
use std::path::Path;

use snapshot_file::BoundaryRecord;
use snapshot_file::labels::Labels;

use crate::advice::hint::advice_on_access;
use crate::advice::storage_dir::has_database;
use crate::error::{CliError, FailureKind, Result};
use crate::output::{Escaped, Output, one_line};

/// Reads the labels of the database in `path`. A command does this once for each input.
///
/// A corrupt `BOUNDARY` file is ignored with a warning. A file that is unreadable or from a newer
/// release is an error, because it may be intact.
pub(crate) fn read_labels(path: &Path, out: &mut Output) -> Result<Labels> {
    // If `path` is not a database, the caller gets the error when it opens `path`.
    if !has_database(path) {
        return Ok(Labels::default());
    }
    let error = match Labels::read(path) {
        Ok(labels) => return Ok(labels),
        Err(error) => error,
    };

    let file = path.join(BoundaryRecord::FILE);
    if error.kind() == ErrorKind::InvalidData {
        out.warn_once(format!(
            "{}: {}; its event cursor and format version are not used",
            Escaped(file.display()),
            one_line(&error)
        ));
        return Ok(Labels::of_name(path));
    }

    let advice = match error.kind() {
        // Without an OS error code, this means that the file is from a newer release.
        ErrorKind::Unsupported if error.raw_os_error().is_none() => {
            "upgrade blob-snapshot".to_owned()
        }
        kind => advice_on_access(&file, kind),
    };
    Err(CliError::new(FailureKind::Database, error)
        .context(format_args!("cannot read {}", file.display()))
        .advise(advice))
}
