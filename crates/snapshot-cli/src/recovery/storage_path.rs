//! Notices a restore to a directory that the node's configuration does not name.
//!
//! An operator rehearses a recovery in that way, so it is allowed. But a node that is started
//! afterwards does not use the restored database, and may create an empty one.

use std::fs;
use std::path::{Path, PathBuf};

use snapshot_file::filesystem::{is_same_file, parent};

use super::Reporter;
use crate::advice::mount::resolved;
use crate::error::Result;
use crate::input::ChainArgs;
use crate::output::Escaped;

/// The node's `storage_path`, if that is not the restored directory.
pub(crate) struct OtherStoragePath {
    pub(crate) path: PathBuf,
    db: PathBuf,
    /// A path that does not exist on this host may be the container's name for `db`.
    exists: bool,
}

impl OtherStoragePath {
    /// Compares `db` with the configuration in `chain`. `None` if there is no configuration, or if
    /// its path is relative, seems to be a container's, or cannot be examined.
    pub(crate) fn find(chain: &ChainArgs, db: &Path) -> Result<Option<Self>> {
        let Some(config) = chain.config()? else {
            return Ok(None);
        };
        let Some(path) = config.known_storage_path() else {
            return Ok(None);
        };
        let Ok(exists) = path.try_exists() else {
            return Ok(None);
        };
        if is_same_directory(&follow_symlinks(&path), &follow_symlinks(db)) {
            return Ok(None);
        }

        let db = resolved(db);
        Ok(Some(Self { path, db, exists }))
    }

    pub(super) fn report(&self, reporter: Reporter<'_>) {
        let path = Escaped(self.path.display());
        let db = Escaped(self.db.display());
        if self.exists {
            reporter.warn(format_args!(
                "the node's storage_path is {path}, so the node does not use {db}"
            ));
        } else {
            reporter.note(format_args!(
                "the node's storage_path is {path}, not {db}; that path does not exist on this host"
            ));
        }
    }

    /// The last step of the result, in place of starting the node.
    pub(crate) fn next_step(&self) -> String {
        let path = Escaped(self.path.display());
        let db = Escaped(self.db.display());
        let exceptions = if self.exists {
            "unless this was a rehearsal"
        } else {
            "unless this was a rehearsal, or the node's container has that directory at its \
             storage_path"
        };
        format!(
            "{exceptions}, set storage_path to {db}, or move or mount the database at {path}; only \
             then continue with docs/recovery.md"
        )
    }
}

/// The path that `path` leads to, also through symlinks whose target the restore has yet to create.
fn follow_symlinks(path: &Path) -> PathBuf {
    /// Linux's limit, which ends a loop of symlinks.
    const MAX_SYMLINKS: usize = 40;

    let mut path = resolved(path);
    for _ in 0..MAX_SYMLINKS {
        let Ok(target) = fs::read_link(&path) else {
            break;
        };
        path = resolved(&parent(&path).join(target));
    }
    path
}

/// Whether two paths without symlinks name one directory, or will. A bind mount has two such paths.
fn is_same_directory(one: &Path, other: &Path) -> bool {
    let has_same_name = one.file_name() == other.file_name();
    is_same_file(one, other)
        || (has_same_name && is_same_file(parent(one), parent(other)))
        || one == other
}
