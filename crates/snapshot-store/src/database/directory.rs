//! Checks that a directory holds a database that can be read by itself: it has `CURRENT`, no
//! restore of it is unfinished, and its write-ahead logs are not elsewhere. Nothing here writes.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rocksdb_logs::Manifest;
use snapshot_file::backup_repository;

use super::error::{OpenError, OptionsFileError, unreadable};
use super::rocksdb_repair;
use crate::files::{exists, if_exists, newest_options_file};

/// The marker file of an interrupted restore by the first release of this program. Such a restore
/// can leave tables without their rows, which RocksDB reads as if they were complete. The file
/// contains the digest of the snapshot.
pub(crate) const UNFINISHED_FILE: &str = "RESTORE-UNFINISHED";

/// A column family that is a second marker of such a restore. It keeps a node from opening the
/// database.
pub(crate) const UNFINISHED_FAMILY: &str = "restore_unfinished";

/// The name of a restore's working directory, which is inside the database's directory.
pub(crate) const WORKING_DIR: &str = snapshot_file::RestoreRecord::WORKING;

/// Refuses a directory that is not a database, with advice for the usual mistakes.
pub(super) fn require_database(path: &Path) -> Result<(), OpenError> {
    if path.to_str().is_none() {
        return Err(OpenError::NotUtf8 { path: path.into() });
    }

    let children = children(path).map_err(unreadable(path))?;
    if let Some(path) = backup_repository(path) {
        return Err(OpenError::BackupRepository { path });
    }
    if exists(&path.join("CURRENT")).map_err(unreadable(path))? {
        return Ok(());
    }

    // A working directory without `CURRENT` means that a restore has yet to create the database.
    if exists(&path.join(WORKING_DIR)).map_err(unreadable(path))? {
        return Err(OpenError::Unrestored { path: path.into() });
    }
    Err(OpenError::NotADatabase {
        path: path.into(),
        found: suggest_database(children),
    })
}

/// Looks for signs that the user chose `path`, a directory without a database, by mistake: it is a
/// backup repository, or has a database in a subdirectory. Returns the error that says so.
pub(crate) fn find_unusual_contents(path: &Path) -> io::Result<Option<OpenError>> {
    if let Some(path) = backup_repository(path) {
        return Ok(Some(OpenError::BackupRepository { path }));
    }
    let children = if_exists(children(path))?.unwrap_or_default();
    let Some(database) = suggest_database(children) else {
        return Ok(None);
    };
    Ok(Some(OpenError::NotADatabase {
        path: path.to_path_buf(),
        found: Some(database),
    }))
}

fn children(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}

/// Picks the database among the `children` of a directory that the user may have meant instead. If
/// several qualify, picks the last by name, but orders checkpoints by their epochs.
fn suggest_database(mut children: Vec<PathBuf>) -> Option<PathBuf> {
    // A directory with a manifest is the intended database, which has only lost `CURRENT`.
    if children
        .iter()
        .any(|child| name_starts_with(child, "MANIFEST-"))
    {
        return None;
    }

    children.retain(|child| {
        !is_secondary_database(child) && exists(&child.join("CURRENT")).unwrap_or(false)
    });
    let is_copy = |child: &&PathBuf| children.iter().any(|other| is_named_after(child, other));
    children
        .iter()
        .filter(|child| !is_copy(child))
        .max_by_key(|child| natural_sort_key(child))
        .cloned()
}

/// Orders paths by name, but compares a trailing number by its value: `epoch_9` is before
/// `epoch_10`.
fn natural_sort_key(path: &Path) -> (String, Option<u64>) {
    let text = path.to_string_lossy();
    let stem = text.trim_end_matches(|char: char| char.is_ascii_digit());
    (stem.to_owned(), text[stem.len()..].parse().ok())
}

/// Whether the name of `path` shows that it is not a node's main database: it is hidden, is one of
/// the node's event databases, or was moved aside during a recovery (`docs/recovery.md`).
fn is_secondary_database(path: &Path) -> bool {
    const PREFIXES: [&str; 5] = [".", "broken-", "discarded", "event", "wiped-"];

    let is_backup = path.extension().is_some_and(|extension| extension == "old");
    is_backup || PREFIXES.iter().any(|prefix| name_starts_with(path, prefix))
}

/// Whether `copy` is `original` with a suffix, as `db-backup` is for `db`. The suffix must not
/// start with a digit, because `epoch_10` is not a copy of `epoch_1`.
fn is_named_after(copy: &Path, original: &Path) -> bool {
    let original = original.as_os_str().as_encoded_bytes();
    let suffix = copy.as_os_str().as_encoded_bytes().strip_prefix(original);
    suffix.is_some_and(|suffix| suffix.first().is_some_and(|first| !first.is_ascii_digit()))
}

fn name_starts_with(path: &Path, prefix: &str) -> bool {
    path.file_name()
        .is_some_and(|name| name.as_encoded_bytes().starts_with(prefix.as_bytes()))
}

/// Rejects a database in which an interrupted restore of an old release left tables without their
/// rows. This looks for that restore's marker file and marker column family, and reads no rows.
///
/// A leftover working directory `restore.tmp` is not a marker, because it also exists while the
/// tables are complete.
///
/// # Errors
///
/// [`OpenError::Unfinished`], or if the directory cannot be read.
pub fn require_finished(path: &Path) -> Result<(), OpenError> {
    let file = path.join(UNFINISHED_FILE);
    let has_unfinished_family = || {
        // A manifest that cannot be read is reported later.
        let manifest = rocksdb_logs::read_manifest(path);
        manifest.is_ok_and(|manifest| manifest.family(UNFINISHED_FAMILY).is_some())
    };
    if !exists(&file).map_err(unreadable(&file))? && !has_unfinished_family() {
        return Ok(());
    }

    // The digest only adds detail to the error, so a failure to read it is ignored.
    let mut text = String::new();
    let _ = File::open(&file).and_then(|file| file.take(1024).read_to_string(&mut text));
    let digest = text.lines().find_map(|line| line.strip_prefix("digest "));
    Err(OpenError::Unfinished {
        path: path.to_path_buf(),
        digest: digest.and_then(|digest| digest.parse().ok()),
    })
}

/// Whether a restore has added files to the database in `path`, or has begun to.
pub(super) fn has_restored_files(path: &Path) -> io::Result<bool> {
    Ok(exists(&path.join(WORKING_DIR))? || exists(&path.join(snapshot_file::RestoreRecord::FILE))?)
}

/// Refuses a database whose `manifest` RocksDB's own repair has written without some of its data.
/// A node's start would make that loss permanent.
pub(super) fn require_no_dropped_files(path: &Path, manifest: &Manifest) -> Result<(), OpenError> {
    let files = rocksdb_repair::dropped_files(path, manifest).map_err(unreadable(path))?;
    if files.is_empty() {
        return Ok(());
    }
    let path = path.to_path_buf();
    Err(OpenError::UnfinishedRepair { path, files })
}

/// Refuses a database whose newest `OPTIONS-*` file names another directory for the write-ahead
/// logs. RocksDB would read the tables without these logs. A checkpoint has its own logs, whatever
/// the node's options say.
pub(super) fn require_own_logs(path: &Path) -> Result<(), OpenError> {
    if rocksdb_logs::is_checkpoint(path) {
        return Ok(());
    }

    let options_error = |path: &Path, source| OptionsFileError::Io {
        path: path.to_path_buf(),
        source,
    };
    let Some(options) = newest_options_file(path).map_err(|source| options_error(path, source))?
    else {
        return Ok(());
    };
    let text = fs::read(&options).map_err(|source| options_error(&options, source))?;
    let database_dir = fs::canonicalize(path).map_err(unreadable(path))?;

    let Some(wal_dir) = wal_dir(&String::from_utf8_lossy(&text)) else {
        return Ok(());
    };
    if fs::canonicalize(&wal_dir).is_ok_and(|dir| dir == database_dir) {
        return Ok(());
    }
    Err(OpenError::LogsElsewhere {
        path: path.to_path_buf(),
        wal_dir,
        options,
    })
}

/// The directory for logs in the section `[DBOptions]` of an options file. RocksDB 8.10 writes none
/// if the logs are in the database's own directory.
fn wal_dir(text: &str) -> Option<PathBuf> {
    let escaped = text
        .lines()
        .map(str::trim)
        .skip_while(|line| *line != "[DBOptions]")
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .find_map(|line| line.strip_prefix("wal_dir="))?;
    if escaped.is_empty() {
        return None;
    }
    Some(unescape(escaped).into())
}

/// Decodes a value of an options file, in which RocksDB puts a backslash before some characters.
fn unescape(escaped: &str) -> String {
    let mut value = String::new();
    let mut chars = escaped.chars();
    while let Some(char) = chars.next() {
        if char != '\\' {
            value.push(char);
            continue;
        }
        value.push(match chars.next() {
            Some('n') => '\n',
            Some('r') => '\r',
            Some(other) => other,
            None => '\\',
        });
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_for_a_wrong_database_path_suggests_the_newest_of_several_checkpoints() {
        let dir = tempfile::tempdir().unwrap();
        let checkpoint = |epoch: u32| dir.path().join(format!("checkpoint_epoch_{epoch}"));
        let checkpoints = [8, 10, 9].map(checkpoint);
        for path in &checkpoints {
            fs::create_dir(path).unwrap();
            fs::write(path.join("CURRENT"), "").unwrap();
        }
        assert_eq!(suggest_database(checkpoints.into()), Some(checkpoint(10)));
    }
}
