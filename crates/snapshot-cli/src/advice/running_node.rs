//! Finds out whether a node is running on a database.
//!
//! The lock alone does not show that. A repair holds it too, and so does a start that will fail,
//! while it replays the WAL. Neither has any writes in memory.

use std::fs;
use std::path::Path;

use snapshot_file::lock::{self, LockState};
use snapshot_file::os;

/// Whether a process has the database in `db` open for writing. If this user may not see the open
/// files of the lock's holder, that process counts as a node.
pub(crate) fn may_be_running(db: &Path) -> bool {
    os::database_writer(db).is_some() || has_hidden_holder(db)
}

/// Whether a process holds the lock of `db`, and this user may not see its open files.
pub(crate) fn has_hidden_holder(db: &Path) -> bool {
    let Ok(LockState::Held { pid }) = lock::holder(db) else {
        return false;
    };
    // This link needs the same permission as the links to the open files.
    let is_visible = pid.is_some_and(|pid| fs::read_link(format!("/proc/{pid}/cwd")).is_ok());
    !is_visible
}

/// Whether any process uses the database in `db`. Advice for that case must have a condition,
/// because the process may be no running node.
pub(crate) fn is_in_use(db: &Path) -> bool {
    let is_locked = matches!(lock::holder(db), Ok(LockState::Held { .. }));
    is_locked || os::database_writer(db).is_some()
}

/// Whether it is evident that no process uses the database in `db`. A missing file `LOCK` is
/// evidence only if the database `may_lack_lock`, because it may have been deleted under a node
/// that this user cannot see.
pub(crate) fn is_stopped(db: &Path, may_lack_lock: bool) -> bool {
    let is_unlocked = match lock::holder(db) {
        Ok(LockState::Free) => true,
        Ok(LockState::Absent) => may_lack_lock,
        Ok(LockState::Held { .. }) | Err(_) => false,
    };
    is_unlocked && os::database_writer(db).is_none()
}
