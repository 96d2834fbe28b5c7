//! Checks that a directory holds a database that can be read by itself: it has `CURRENT`, no
//! restore of it is unfinished, and its write-ahead logs are not elsewhere. Nothing here writes.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::error::{OpenError, OptionsFileError, unreadable};
use crate::files::{exists, numbered_files};

/// Refuses a directory that is not a database, with advice for the usual mistakes.
pub(super) fn require_database(path: &Path) -> Result<(), OpenError> {
    let is_dir = |name: &str| path.join(name).is_dir();
    let is_backup_repository =
        || is_dir("meta") && (is_dir("private") || is_dir("shared") || is_dir("shared_checksum"));
    let given = path.to_path_buf();
    if path.to_str().is_none() {
        return Err(OpenError::NotUtf8 { path: given });
    }
    let entries = fs::read_dir(path).map_err(unreadable(path))?;
    if exists(&path.join("CURRENT")).map_err(unreadable(path))? {
        return Ok(());
    }
    if exists(&path.join(WORKING)).map_err(unreadable(path))? {
        return Err(OpenError::Unrestored { path: given });
    }
    if is_backup_repository() {
        return Err(OpenError::BackupRepository { path: given });
    }
    let inner: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    let is_named = |path: &Path, start: &str| {
        path.file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(start.as_bytes()))
    };
    // A database that has only lost `CURRENT` is the one that was meant. A node keeps its event
    // databases inside it.
    let is_meant = inner.iter().any(|it| is_named(it, "MANIFEST-"));
    let others = inner
        .into_iter()
        .filter(|it| !is_meant && !is_named(it, "event"));
    Err(OpenError::NotADatabase {
        path: given,
        found: others
            .filter(|it| exists(&it.join("CURRENT")).unwrap_or(false))
            .max(),
    })
}

/// The file that marks a database in which an interrupted restore left tables without their rows.
/// It has the digest of the snapshot. Only the first version of this program left such databases,
/// which RocksDB reads as if complete.
pub(crate) const UNFINISHED_FILE: &str = "RESTORE-UNFINISHED";

/// The column family that marks such a database, and keeps a node from opening it.
pub(crate) const UNFINISHED_FAMILY: &str = "restore_unfinished";

/// The working directory of a restore inside a database. Without `CURRENT` beside it, there is no
/// database yet.
pub(crate) const WORKING: &str = snapshot_file::RestoreRecord::WORKING;

/// Rejects a database in which an interrupted restore of an old release left tables without their
/// rows. Only the manifest is read. The temporary directory `restore.tmp` does not count: it exists
/// before the first table is dropped, and after the last one is complete.
///
/// # Errors
///
/// [`OpenError::Unfinished`], or if the directory cannot be read.
pub fn require_finished(path: &Path) -> Result<(), OpenError> {
    let file = path.join(UNFINISHED_FILE);
    let is_guarded = || {
        // A manifest that cannot be read is reported later.
        let manifest = rocksdb_logs::read_manifest(path);
        manifest.is_ok_and(|manifest| manifest.family(UNFINISHED_FAMILY).is_some())
    };
    if !exists(&file).map_err(unreadable(&file))? && !is_guarded() {
        return Ok(());
    }
    // The file counts as a mark even if it cannot be read.
    let mut text = String::new();
    let _ = File::open(&file).and_then(|file| file.take(1024).read_to_string(&mut text));
    let digest = text.lines().find_map(|line| line.strip_prefix("digest "));
    Err(OpenError::Unfinished {
        path: path.to_path_buf(),
        digest: digest.and_then(|digest| digest.parse().ok()),
    })
}

/// Refuses a database whose newest `OPTIONS-*` file names another directory for the write-ahead
/// logs. RocksDB would read the tables without these logs. A checkpoint has its own logs, whatever
/// the node's options say.
pub(super) fn require_own_logs(path: &Path) -> Result<(), OpenError> {
    if rocksdb_logs::opened_for_writing(path).is_none() {
        return Ok(());
    }
    let failed = |path: &Path, source| OptionsFileError::Io {
        path: path.to_path_buf(),
        source,
    };
    let is_options = |name: &[u8]| name.starts_with(b"OPTIONS-") && !name.contains(&b'.');
    let mut files = numbered_files(path).map_err(|source| failed(path, source))?;
    files.retain(|(_, name)| is_options(name.as_encoded_bytes()));
    let Some((_, newest)) = files.pop() else {
        return Ok(());
    };
    let options = path.join(newest);
    let text = fs::read(&options).map_err(|source| failed(&options, source))?;
    let own = fs::canonicalize(path).map_err(unreadable(path))?;
    match wal_dir(&String::from_utf8_lossy(&text)) {
        Some(wal_dir) if fs::canonicalize(&wal_dir).ok() != Some(own) => {
            Err(OpenError::LogsElsewhere {
                path: path.to_path_buf(),
                wal_dir,
                options,
            })
        }
        _ => Ok(()),
    }
}

/// The directory for logs in the section `[DBOptions]` of an options file. RocksDB 8.10 writes none
/// if the logs are in the database's own directory.
fn wal_dir(text: &str) -> Option<PathBuf> {
    let lines = text.lines().map(str::trim);
    let section = lines.skip_while(|line| *line != "[DBOptions]").skip(1);
    let mut options = section.take_while(|line| !line.starts_with('['));
    let escaped = options.find_map(|line| line.strip_prefix("wal_dir="))?;
    let (mut dir, mut chars) = (String::new(), escaped.chars());
    while let Some(char) = chars.next() {
        // RocksDB puts a backslash before some characters.
        let escaped = (char == '\\').then(|| chars.next()).flatten();
        dir.push(match escaped {
            Some('n') => '\n',
            Some('r') => '\r',
            escaped => escaped.unwrap_or(char),
        });
    }
    (!dir.is_empty()).then(|| dir.into())
}
