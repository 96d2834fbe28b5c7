//! Classifies a node's storage path (its database directory) by the names of the files in it.
//!
//! A RocksDB database has a *manifest*, which lists its files, and a file `CURRENT`, which names
//! the manifest.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path};

use snapshot_file::RestoreRecord;
use snapshot_file::filesystem::{is_io_failure, parent};
use snapshot_file::naming::{ArtifactKind, ArtifactName};

use crate::args::SNAPSHOTS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    Database,
    /// A restore of a new database is running, or was interrupted.
    UnfinishedRestore,
    /// A database that has its manifest, but has lost `CURRENT`.
    WithoutCurrent,
    /// There is no database, but a node, Walrus's tools or a recovery have left files here.
    Remains,
    Empty,
    /// Nothing shows that a node has used this path, which may not even exist.
    Unrelated,
    /// The directory cannot be listed or entered, so it may hold a database.
    Unreadable,
}

impl Contents {
    pub(crate) fn of(dir: &Path) -> Self {
        if has_database(dir) {
            return Self::Database;
        }
        let names = match names_in(dir).map_err(|error| error.kind()) {
            Ok(names) => names,
            Err(ErrorKind::NotFound | ErrorKind::NotADirectory) => return Self::Unrelated,
            Err(_) => return Self::Unreadable,
        };

        let can_enter = dir.join("CURRENT").try_exists().is_ok();
        if !can_enter {
            Self::Unreadable
        } else if names.iter().any(|name| name == RestoreRecord::WORKING) {
            Self::UnfinishedRestore
        } else if may_have_manifest(dir) {
            Self::WithoutCurrent
        } else if names.iter().any(|name| is_left_by_node(name)) {
            Self::Remains
        } else if names.iter().all(|name| name == "lost+found") {
            Self::Empty
        } else {
            Self::Unrelated
        }
    }

    /// Whether this is a database, or will be one again when `CURRENT` is rewritten.
    pub(crate) const fn is_database(self) -> bool {
        matches!(self, Self::Database | Self::WithoutCurrent)
    }

    /// Whether the files show that this is a node's storage path.
    pub(crate) const fn is_of_node(self) -> bool {
        !matches!(self, Self::Empty | Self::Unrelated | Self::Unreadable)
    }
}

/// Whether RocksDB would take `dir` for an existing database, which may be corrupt.
pub(crate) fn has_database(dir: &Path) -> bool {
    match fs::metadata(dir.join("CURRENT")) {
        Ok(current) => current.is_file(),
        Err(error) if is_io_failure(&error) => {
            names_in(dir).is_ok_and(|names| names.iter().any(|name| name == "CURRENT"))
        }
        Err(_) => false,
    }
}

/// The ID of the user who owns the node's files in `dir`. `None` if nothing shows that user.
pub(super) fn owner(dir: &Path) -> Option<u32> {
    const ROOT_ID: u32 = 0;

    // Root also owns the top directory of a new disk, and `CURRENT` after `sudo ldb repair`. So
    // root is the answer only if it owns both.
    let owner_of = |path: &Path| Some(fs::metadata(path).ok()?.uid());
    let owner_of_current = owner_of(&dir.join("CURRENT"));
    let owners = [owner_of_current, owner_of(dir)];
    let other_user = owners.into_iter().flatten().find(|uid| *uid != ROOT_ID);
    other_user.or(owner_of_current)
}

/// Whether `path` has the name and the location of a snapshot that a node has written.
pub(crate) fn is_node_snapshot(path: &Path) -> bool {
    let Ok(path) = path::absolute(path) else {
        return false;
    };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let dir = parent(&path);
    ArtifactName::parse(&name).is_some_and(|name| name.kind == ArtifactKind::Snapshot)
        && dir.ends_with(SNAPSHOTS)
        && has_database(parent(dir))
}

/// Whether `dir` has a manifest, or cannot be examined. A dangling symlink does not count as a
/// manifest.
pub(crate) fn may_have_manifest(dir: &Path) -> bool {
    let Ok(names) = names_in(dir) else {
        return true;
    };
    let mut manifests = names.iter().filter(|name| name.starts_with("MANIFEST-"));
    manifests.any(|name| dir.join(name).try_exists().unwrap_or(true))
}

/// Whether only RocksDB gives a file this name.
pub(crate) fn is_rocksdb_file(name: &str) -> bool {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    ["CURRENT", "IDENTITY", "MANIFEST-", "OPTIONS-"].contains(&stem) || name.ends_with(".sst")
}

fn is_left_by_node(name: &str) -> bool {
    let is_node_file = ["events", "event_blob_writer", RestoreRecord::FILE].contains(&name);
    is_node_file || is_moved_aside(name) || is_rocksdb_file(name)
}

/// Whether a directory with this `name` holds the files of a discarded database.
pub(crate) fn is_moved_aside(name: &str) -> bool {
    name.starts_with("broken-") || name.starts_with("wiped-")
}

pub(crate) fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}
