//! Reads what a directory claims about its database. A command does this once for each input.

use std::io::ErrorKind;
use std::path::Path;

use snapshot_file::BoundaryRecord;
use snapshot_file::labels::Labels;

use crate::advice::hint::advice_on_access;
use crate::advice::storage_dir::has_database;
use crate::error::{CliError, FailureKind, Result};
use crate::output::{Escaped, Output, one_line};

/// A corrupt `BOUNDARY` file causes a warning. Fails if the file may be intact, but cannot be read
/// or is newer than this release.
pub(crate) fn read_labels(path: &Path, out: &mut Output) -> Result<Labels> {
    // Opening the database reports why `path` is not one.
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
        ErrorKind::Unsupported if error.raw_os_error().is_none() => {
            "upgrade blob-snapshot".to_owned()
        }
        kind => advice_on_access(&file, kind),
    };
    Err(CliError::new(FailureKind::Database, error)
        .context(format_args!("cannot read {}", file.display()))
        .advise(advice))
}
