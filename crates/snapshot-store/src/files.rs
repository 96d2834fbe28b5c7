//! Helpers for the files in a database's directory: checking that they exist, copying them, and
//! listing them by the file number that RocksDB puts into their names.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::{fs, io};

use snapshot_file::filesystem;

/// Converts an error that means "no such file" to `None`. Any other error is returned, because the
/// file may exist and must not be treated as missing.
pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{InvalidFilename, NotADirectory, NotFound};

    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | InvalidFilename) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Whether anything exists at `path`, even if it is a dangling symlink.
pub(crate) fn exists(path: &Path) -> io::Result<bool> {
    Ok(if_exists(fs::symlink_metadata(path))?.is_some())
}

/// Whether this process may create files in `dir`. Fails if an I/O error leaves that unknown.
pub(crate) fn may_write_in(dir: &Path) -> io::Result<bool> {
    match filesystem::require_writable_dir(dir) {
        Ok(()) => Ok(true),
        Err(error) if filesystem::is_io_failure(&error) => Err(error),
        Err(_) => Ok(false),
    }
}

/// Returns an unused name for a backup of `path`: `<path>.before-restore`, or else
/// `<path>.before-restore-2`, and so on.
pub(crate) fn name_before_restore(path: &Path) -> io::Result<PathBuf> {
    let mut name = path.as_os_str().to_owned();
    name.push(".before-restore");
    let mut renamed = PathBuf::from(name);
    let mut number = 1;
    while exists(&renamed)? {
        number += 1;
        renamed.set_extension(format!("before-restore-{number}"));
    }
    Ok(renamed)
}

/// Copies `from` to the new file `to`, and returns its length. Unlike [`fs::copy`], this works on a
/// file system that refuses `chmod`.
pub(crate) fn copy_file(from: &Path, to: &Path) -> io::Result<u64> {
    let mut source = File::open(from)?;
    let mode = source.metadata()?.mode() & 0o777;
    let mut copy = File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(to)?;
    io::copy(&mut source, &mut copy)
}

/// The largest file number of the database in `db`, including its archived write-ahead logs.
pub(crate) fn largest_number(db: &Path) -> io::Result<u64> {
    let archive = numbered_files(&db.join("archive"))?;
    let files = numbered_files(db)?.into_iter().chain(archive);
    Ok(files.map(|(number, _)| number).max().unwrap_or(0))
}

/// The write-ahead logs in `dir`, oldest first.
pub(crate) fn logs_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for (_, name) in numbered_files(dir)? {
        if name.as_encoded_bytes().ends_with(b".log") {
            logs.push(dir.join(name));
        }
    }
    Ok(logs)
}

/// The `OPTIONS-*` file in which RocksDB last recorded the options of the database in `dir`.
pub(crate) fn newest_options_file(dir: &Path) -> io::Result<Option<PathBuf>> {
    // A name with an extension belongs to a temporary file.
    let is_options = |name: &[u8]| name.starts_with(b"OPTIONS-") && !name.contains(&b'.');
    let newest = numbered_files(dir)?
        .into_iter()
        .rfind(|(_, name)| is_options(name.as_encoded_bytes()));
    Ok(newest.map(|(_, name)| dir.join(name)))
}

/// Lists the number and name of each numbered file in `dir`, sorted by number. The list is empty if
/// `dir` does not exist.
pub(crate) fn numbered_files(dir: &Path) -> io::Result<Vec<(u64, OsString)>> {
    let Some(entries) = if_exists(fs::read_dir(dir))? else {
        return Ok(Vec::new());
    };

    let mut files = Vec::new();
    for entry in entries {
        let name = entry?.file_name();
        if let Some(number) = number(&name) {
            files.push((number, name));
        }
    }
    files.sort_unstable();
    Ok(files)
}

/// Parses the file number in a name such as `000012.sst`, `MANIFEST-000012` or
/// `OPTIONS-000012.dbtmp`.
pub(crate) fn number(name: &OsStr) -> Option<u64> {
    let name = name.to_str()?;
    for prefix in ["MANIFEST-", "OPTIONS-"] {
        if let Some(rest) = name.strip_prefix(prefix) {
            let digits = rest.split('.').next()?;
            return digits.parse().ok();
        }
    }

    let (digits, _extension) = name.split_once('.')?;
    digits.parse().ok()
}
