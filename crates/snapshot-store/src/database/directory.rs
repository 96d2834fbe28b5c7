//! Checks that a directory holds a database that can be read by itself: it has `CURRENT`, no
//! restore of it is unfinished, and its write-ahead logs are not elsewhere. Nothing here writes.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rocksdb_logs::Manifest;
use snapshot_file::backup_repository;

use super::error::{OpenError, OptionsFileError, unreadable};
use crate::files::{exists, if_exists, numbered_files};

/// Refuses a directory that is not a database, with advice for the usual mistakes.
pub(super) fn require_database(path: &Path) -> Result<(), OpenError> {
    let given = path.to_path_buf();
    if path.to_str().is_none() {
        return Err(OpenError::NotUtf8 { path: given });
    }

    let children = children(path).map_err(unreadable(path))?;
    if let Some(path) = backup_repository(path) {
        return Err(OpenError::BackupRepository { path });
    }
    if exists(&path.join("CURRENT")).map_err(unreadable(path))? {
        return Ok(());
    }

    if exists(&path.join(WORKING)).map_err(unreadable(path))? {
        return Err(OpenError::Unrestored { path: given });
    }
    Err(OpenError::NotADatabase {
        path: given,
        found: suggest_database(children),
    })
}

/// Describes a directory without a database, if its contents suggest that the user meant another
/// one.
pub(crate) fn find_unusual_contents(path: &Path) -> io::Result<Option<OpenError>> {
    if let Some(path) = backup_repository(path) {
        return Ok(Some(OpenError::BackupRepository { path }));
    }
    let children = if_exists(children(path))?.unwrap_or_default();
    Ok(
        suggest_database(children).map(|found| OpenError::NotADatabase {
            path: path.to_path_buf(),
            found: Some(found),
        }),
    )
}

fn children(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}

/// The database among the `children` of a directory that the user may have meant instead.
fn suggest_database(mut children: Vec<PathBuf>) -> Option<PathBuf> {
    // A directory with a manifest is the intended database, which has only lost `CURRENT`.
    if children
        .iter()
        .any(|child| name_starts_with(child, "MANIFEST-"))
    {
        return None;
    }

    children
        .retain(|child| !is_set_aside(child) && exists(&child.join("CURRENT")).unwrap_or(false));
    let is_copy = |child: &&PathBuf| children.iter().any(|other| is_named_after(child, other));
    children
        .iter()
        .filter(|child| !is_copy(child))
        .max()
        .cloned()
}

/// Whether a node or the manual keeps a database of this name below a storage path.
fn is_set_aside(path: &Path) -> bool {
    const PREFIXES: [&str; 5] = [".", "broken-", "discarded", "event", "wiped-"];

    let is_kept = path.extension().is_some_and(|extension| extension == "old");
    is_kept || PREFIXES.iter().any(|prefix| name_starts_with(path, prefix))
}

/// Whether `copy` is `original` with a suffix, as in `db-backup`. A longer number is no suffix.
fn is_named_after(copy: &Path, original: &Path) -> bool {
    let original = original.as_os_str().as_encoded_bytes();
    let suffix = copy.as_os_str().as_encoded_bytes().strip_prefix(original);
    suffix.is_some_and(|suffix| suffix.first().is_some_and(|first| !first.is_ascii_digit()))
}

fn name_starts_with(path: &Path, prefix: &str) -> bool {
    path.file_name()
        .is_some_and(|name| name.as_encoded_bytes().starts_with(prefix.as_bytes()))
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
    let has_unfinished_family = || {
        // A manifest that cannot be read is reported later.
        let manifest = rocksdb_logs::read_manifest(path);
        manifest.is_ok_and(|manifest| manifest.family(UNFINISHED_FAMILY).is_some())
    };
    if !exists(&file).map_err(unreadable(&file))? && !has_unfinished_family() {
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

/// Whether a restore has added files to the database in `path`, or has begun to.
pub(super) fn has_restored_files(path: &Path) -> io::Result<bool> {
    Ok(exists(&path.join(WORKING))? || exists(&path.join(snapshot_file::RestoreRecord::FILE))?)
}

/// Whether RocksDB's own repair has written the `manifest` of `path`, and no node has run since.
/// The repair moves the real manifest to `lost`, and starts a new one with a low number.
pub(super) fn has_manifest_of_repair(path: &Path, manifest: &Manifest) -> io::Result<bool> {
    // `lost` outlives its database, so the manifest decides. The repair gives every column family
    // the log number 0 (`Repairer::AddTables`), unlike a restore or a running node.
    if manifest.max_log_number() > 0 {
        return Ok(false);
    }

    // A node that creates a database among the files of a killed restore begins such a manifest
    // too. But no node has ever opened that database, so it has no slivers to lose.
    if newest_options_file(path)?.is_none() && rocksdb_logs::has_only_failed_starts(path) {
        return Ok(false);
    }

    let lost = numbered_files(&path.join("lost"))?;
    let is_later_manifest = |(number, name): &(u64, OsString)| {
        name.as_encoded_bytes().starts_with(b"MANIFEST-") && *number >= manifest.number
    };
    Ok(lost.iter().any(is_later_manifest))
}

/// Refuses a database whose newest `OPTIONS-*` file names another directory for the write-ahead
/// logs. RocksDB would read the tables without these logs. A checkpoint has its own logs, whatever
/// the node's options say.
pub(super) fn require_own_logs(path: &Path) -> Result<(), OpenError> {
    if rocksdb_logs::is_checkpoint(path) {
        return Ok(());
    }

    let failed = |path: &Path, source| OptionsFileError::Io {
        path: path.to_path_buf(),
        source,
    };
    let Some(options) = newest_options_file(path).map_err(|source| failed(path, source))? else {
        return Ok(());
    };
    let text = fs::read(&options).map_err(|source| failed(&options, source))?;
    let own_dir = fs::canonicalize(path).map_err(unreadable(path))?;

    let Some(wal_dir) = wal_dir(&String::from_utf8_lossy(&text)) else {
        return Ok(());
    };
    if fs::canonicalize(&wal_dir).is_ok_and(|dir| dir == own_dir) {
        return Ok(());
    }
    Err(OpenError::LogsElsewhere {
        path: path.to_path_buf(),
        wal_dir,
        options,
    })
}

fn newest_options_file(dir: &Path) -> io::Result<Option<PathBuf>> {
    // A name with an extension belongs to a temporary file.
    let is_options = |name: &[u8]| name.starts_with(b"OPTIONS-") && !name.contains(&b'.');
    let newest = numbered_files(dir)?
        .into_iter()
        .rfind(|(_, name)| is_options(name.as_encoded_bytes()));
    Ok(newest.map(|(_, name)| dir.join(name)))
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
