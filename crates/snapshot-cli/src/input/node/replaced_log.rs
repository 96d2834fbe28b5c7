//! Finds a log that was replaced with a copy while its node kept running.
//!
//! The node continues to write to the deleted original. The copy looks like an intact log, but the
//! later writes are lost when the node exits. Only the node's open files show that.

use std::fs;
use std::path::Path;

use snapshot_file::lock::{self, LockState};

use crate::advice::procedure::Procedure;
use crate::error::{CliError, FailureKind, ReplacedLog, Result};

/// Fails if the node has a deleted log open that is longer than the file of that name in `db`.
/// Finds nothing if this user may not list the node's open files.
pub(super) fn require_none(db: &Path) -> Result<()> {
    let Some(replaced) = find(db) else {
        return Ok(());
    };
    let advice = Procedure::for_damaged_log(db).to_string();
    Err(CliError::new(FailureKind::Database, replaced).advise(advice))
}

fn find(db: &Path) -> Option<ReplacedLog> {
    let Ok(LockState::Held { pid: Some(pid) }) = lock::holder(db) else {
        return None;
    };
    let db = db.canonicalize().ok()?;
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
    descriptors
        .flatten()
        .find_map(|descriptor| compare_with_copy(&descriptor.path(), &db))
}

/// `descriptor` is the link in `/proc` to one of the node's open files.
fn compare_with_copy(descriptor: &Path, db: &Path) -> Option<ReplacedLog> {
    let target = fs::read_link(descriptor).ok()?;
    let name = target.strip_prefix(db).ok()?.to_str()?;
    let number = name.strip_suffix(".log (deleted)")?;

    // RocksDB never uses a number again, so a log that it has deleted itself has no such file.
    let path = db.join(format!("{number}.log"));
    let copy_length = fs::metadata(&path).ok()?.len();
    let original_length = fs::metadata(descriptor).ok()?.len();
    (copy_length < original_length).then_some(ReplacedLog { path })
}
