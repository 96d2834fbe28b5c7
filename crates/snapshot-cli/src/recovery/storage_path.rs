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
    /// Whether `path` exists on this host. If not, the node may run in a container that has `db`
    /// mounted at `path`.
    exists: bool,
}

impl OtherStoragePath {
    /// Compares `db` with the `storage_path` in the node's configuration, which `args` names.
    ///
    /// Returns `None` if both are the same directory, or if they cannot be compared: there is no
    /// configuration, or its path is relative, seems to be inside a container, or cannot be read.
    pub(crate) fn find(args: &ChainArgs, db: &Path) -> Result<Option<Self>> {
        let Some(config) = args.config()? else {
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

    /// Returns the step that must precede a start of the node.
    pub(crate) fn next_step(&self) -> String {
        let path = Escaped(self.path.display());
        let db = Escaped(self.db.display());
        let exceptions = if self.exists {
            "unless this was a rehearsal"
        } else {
            "unless this was a rehearsal, or the node's container has that directory at its \
             storage_path"
        };
        format!("{exceptions}, set storage_path to {db}, or move or mount the database at {path}")
    }
}

/// Resolves the symlinks in `path`, including those whose target the restore has yet to create.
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

/// Whether two paths without symlinks name the same directory, which may not exist yet. Different
/// paths can do so through a bind mount.
fn is_same_directory(one: &Path, other: &Path) -> bool {
    let has_same_name = one.file_name() == other.file_name();
    is_same_file(one, other)
        || (has_same_name && is_same_file(parent(one), parent(other)))
        || one == other
}
