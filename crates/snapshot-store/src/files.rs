//! Files of a database: whether they are there, and the numbers in the names that RocksDB gives
//! them.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::{fs, io};

/// Converts the error for a file that does not exist to `None`. All other errors stay: the file may
/// exist then, and must not be taken for missing.
pub(crate) fn if_exists<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound
                    | io::ErrorKind::NotADirectory
                    | io::ErrorKind::InvalidFilename
            ) =>
        {
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// Whether anything exists at `path`, even if it is a link that leads nowhere.
pub(crate) fn exists(path: &Path) -> io::Result<bool> {
    Ok(if_exists(fs::symlink_metadata(path))?.is_some())
}

/// The largest number in a name that RocksDB gives a file of the database in `target`, old logs
/// included.
pub(crate) fn largest_number(target: &Path) -> io::Result<u64> {
    let archive = numbered_files(&target.join("archive"))?;
    let files = numbered_files(target)?.into_iter().chain(archive);
    Ok(files.map(|(number, _)| number).max().unwrap_or(0))
}

/// The files in `dir` whose names RocksDB numbers, in the order of these numbers. A directory that
/// is missing has none.
pub(crate) fn numbered_files(dir: &Path) -> io::Result<Vec<(u64, OsString)>> {
    let mut files = Vec::new();
    for entry in if_exists(fs::read_dir(dir))?.into_iter().flatten() {
        let name = entry?.file_name();
        files.extend(number(&name).map(|number| (number, name)));
    }
    files.sort_unstable();
    Ok(files)
}

/// The number in a name that RocksDB gives a file.
pub(crate) fn number(name: &OsStr) -> Option<u64> {
    let name = name.to_str()?;
    let kinds = ["MANIFEST-", "OPTIONS-"].iter();
    match kinds.filter_map(|kind| name.strip_prefix(kind)).next() {
        Some(rest) => rest.split('.').next()?.parse().ok(),
        None => name.split_once('.')?.0.parse().ok(),
    }
}
