//! Checks that the log and the manifest that a running node has open are the files of those names
//! in its directory.
//!
//! The node continues to write to a file that was deleted, renamed or replaced, or that a mount has
//! hidden. The directory can look intact, but the next start will not find those writes. Only the
//! node's open files show that.

use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use snapshot_file::filesystem::is_same_file;
use snapshot_file::os;

use crate::advice::command_line::{as_owner_of, quoted_command};
use crate::advice::hint::quoted_path;
use crate::advice::procedure::Procedure;
use crate::error::{CliError, FailureKind, ReplacedFile, Result};

/// Fails if the node of `db` writes to a log or manifest that is not in `db`. Finds nothing if this
/// user may not list the node's open files.
pub(super) fn require_in_directory(db: &Path) -> Result<()> {
    let Some(pid) = os::database_writer(db) else {
        return Ok(());
    };
    let mut files = OpenFile::all_of(pid);

    // RocksDB keeps its directory open. The node's path to it differs from `db` in a container, and
    // tells its files from the files of the node's other databases.
    let open_dir = files.iter().find(|file| is_same_file(&file.link, db));
    let has_directory_open = open_dir.is_some();
    let node_dir = match open_dir {
        Some(dir) => dir.path.clone(),
        None => db.canonicalize().unwrap_or_default(),
    };
    files.retain(|file| file.path.parent() == Some(&node_dir));

    // A deleted directory is handled below, because the node then has the only copy of its files.
    if !has_directory_open && !files.iter().any(OpenFile::is_deleted_manifest) {
        // The list of files proves nothing if the node has stopped meanwhile.
        if os::database_writer(db) != Some(pid) {
            return Ok(());
        }
        return Err(other_directory(db, pid));
    }

    // The manifest is reported first, because its loss is worse. Otherwise the newest log is.
    let replaced = files
        .iter()
        .filter_map(|file| file.compare_with_name_in(db));
    let Some(replaced) = replaced.max_by_key(|file| file.log.unwrap_or(u64::MAX)) else {
        return Ok(());
    };
    let procedure = match replaced.log {
        Some(_) => Procedure::for_damaged_log(db),
        None => Procedure::KeepRunning,
    };
    Err(CliError::new(FailureKind::Database, replaced).advise(procedure.to_string()))
}

/// The error for the node `pid`, whose database is intact, but is no longer at the path `db`.
fn other_directory(db: &Path, pid: u32) -> CliError {
    let message = format!(
        "the node (process {pid}) does not use the database in {}: a disk was mounted over the \
         directory that it has open, or that directory was moved",
        db.display()
    );
    let check = format!(
        "{} check {} --files",
        as_owner_of(Some(db)),
        quoted_path(db)
    );
    CliError::new(FailureKind::Database, message).advise(format!(
        "stop the node, because it creates and deletes files at that path, and would mix the two \
         databases; keep both, put the right one at that path, and before you start the node, run \
         {}",
        quoted_command(&check)
    ))
}

/// A file that the node has open.
struct OpenFile {
    /// The symlink in `/proc/PID/fd`.
    link: PathBuf,
    /// The file's present path. The kernel appends ` (deleted)` if the file has none.
    path: PathBuf,
}

impl OpenFile {
    fn all_of(pid: u32) -> Vec<Self> {
        let Ok(entries) = fs::read_dir(format!("/proc/{pid}/fd")) else {
            return Vec::new();
        };

        let mut files = Vec::new();
        for entry in entries.map_while(Result::ok) {
            let link = entry.path();
            if let Ok(path) = fs::read_link(&link) {
                files.push(Self { link, path });
            }
        }
        files
    }

    fn name(&self) -> &str {
        let name = self.path.file_name().unwrap_or_default();
        name.to_str().unwrap_or_default()
    }

    fn is_deleted_manifest(&self) -> bool {
        self.name().starts_with("MANIFEST-") && self.name().ends_with(" (deleted)")
    }

    /// If the node writes to this file as its log or manifest, compares it with the file in `db`
    /// that has its original name. Returns the difference, if the node still needs that file.
    fn compare_with_name_in(&self, db: &Path) -> Option<ReplacedFile> {
        let (name, log) = original_name(self.name())?;
        let path = db.join(name);
        let named = match fs::metadata(&path) {
            Ok(named) => Some(named),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(_) => return None,
        };

        // RocksDB closes a file before it deletes or archives it. So the open file is examined
        // last: if it is still open, RocksDB has not removed the name.
        let open = self.metadata_if_open_for_writing()?;
        if named.is_some_and(|named| named.dev() == open.dev() && named.ino() == open.ino()) {
            return None;
        }

        if let Some(log) = log
            && rocksdb_logs::read_manifest(db).is_ok_and(|manifest| manifest.first_log() > log)
        {
            return None;
        }
        Some(ReplacedFile { path, log })
    }

    fn metadata_if_open_for_writing(&self) -> Option<Metadata> {
        // The permissions of the symlink show how the file was opened.
        let link = fs::symlink_metadata(&self.link).ok()?;
        let is_writable = !link.permissions().readonly();
        let metadata = fs::metadata(&self.link).ok()?;

        // The node may have closed the file, and reused the descriptor for another one.
        let is_still_open = fs::read_link(&self.link).ok()? == self.path;
        (is_writable && is_still_open).then_some(metadata)
    }
}

/// The name that RocksDB gave to the log or manifest `name`, which may since have got a suffix,
/// such as `.1` or ` (deleted)`. Also returns the number of a log.
fn original_name(name: &str) -> Option<(String, Option<u64>)> {
    if let Some(rest) = name.strip_prefix("MANIFEST-") {
        let digits = rest.split(|char: char| !char.is_ascii_digit()).next()?;
        return Some((format!("MANIFEST-{digits}"), None));
    }

    let (digits, _suffix) = name.split_once(".log")?;
    let number = digits.parse().ok()?;
    Some((format!("{digits}.log"), Some(number)))
}
