//! Recognizes the backups that RocksDB's `BackupEngine` writes. They look like a database in
//! places, but must be restored before anything can read them.

use std::path::{Path, PathBuf};

/// The directory with one directory for each backup. Each has a `CURRENT`, but no table files.
const PRIVATE: &str = "private";

/// The directory with one text file for each backup.
const META: &str = "meta";

/// A repository has one or more of these directories for RocksDB's files.
const WITH_FILES: [&str; 3] = [PRIVATE, "shared", "shared_checksum"];

/// The backup repository that the directory `dir` is, or is a part of.
#[must_use]
pub fn backup_repository(dir: &Path) -> Option<PathBuf> {
    if is_repository(dir) {
        return Some(dir.to_path_buf());
    }

    let dir = dir.canonicalize().ok()?;
    let parent = dir.parent()?;
    // The names are common ones, so a database may have one of them.
    let has_name_of_part = dir.ends_with(META) || WITH_FILES.iter().any(|name| dir.ends_with(name));
    let repository = if parent.ends_with(PRIVATE) && !has_name_of_part {
        parent.parent()?
    } else if has_name_of_part && !dir.join("CURRENT").exists() {
        parent
    } else {
        return None;
    };
    is_repository(repository).then(|| repository.to_path_buf())
}

fn is_repository(dir: &Path) -> bool {
    let has_dir = |name: &str| dir.join(name).is_dir();
    has_dir(META) && WITH_FILES.into_iter().any(has_dir)
}
