//! Recognizes a backup *repository*, the directory in which RocksDB's `BackupEngine` stores its
//! backups. Parts of a repository look like a database, but a backup must be restored before
//! anything can read it.

use std::path::{Path, PathBuf};

/// The directory with one subdirectory for each backup. That subdirectory has a `CURRENT` file, as
/// a database does, but no table files.
const PRIVATE: &str = "private";

/// The directory with one text file for each backup.
const META: &str = "meta";

/// A repository has one or more of these directories for RocksDB's files.
const DATA_DIRS: [&str; 3] = [PRIVATE, "shared", "shared_checksum"];

/// Returns the root of the backup repository, if the directory `dir` is that root or a part of the
/// repository.
#[must_use]
pub fn backup_repository(dir: &Path) -> Option<PathBuf> {
    if is_repository(dir) {
        return Some(dir.to_path_buf());
    }

    let dir = dir.canonicalize().ok()?;
    let parent = dir.parent()?;
    let has_subdirectory_name =
        dir.ends_with(META) || DATA_DIRS.iter().any(|name| dir.ends_with(name));
    let repository = if parent.ends_with(PRIVATE) && !has_subdirectory_name {
        // `dir` may be `<repository>/private/<backup>`.
        parent.parent()?
    } else if has_subdirectory_name && !dir.join("CURRENT").exists() {
        // `dir` may be `<repository>/shared`, for example. With a `CURRENT` file, it would be a
        // database that happens to have such a name.
        parent
    } else {
        return None;
    };
    is_repository(repository).then(|| repository.to_path_buf())
}

fn is_repository(dir: &Path) -> bool {
    let has_dir = |name: &str| dir.join(name).is_dir();
    has_dir(META) && DATA_DIRS.into_iter().any(has_dir)
}
