//! Checks, from a command's system calls, that it has synced what it reports as done.
//!
//! A real power failure cannot show every missing sync. On ext4, for example, the sync of any file
//! also makes all earlier renames durable.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::Result;

use super::trial::Trial;
use crate::faults::commands::{FaultKind, Promise, SNAPSHOT_DIR};
use crate::faults::supervise::{Exit, Operation};
use crate::faults::syscalls::Class;

/// The warning of a restore that is complete, but has not saved a copy of its snapshot.
pub(super) const COPY_FAILED: &str = "cannot keep the snapshot";

/// The warning of a restore that is complete, but has left its working directory.
pub(super) const CLEANUP_FAILED: &str = "the cleanup failed";

/// The warning of a `status` that has saved its digests, but not its comparison of the rows.
const COMPARISON_NOT_SAVED: &str = "cannot save the comparison";

impl Trial<'_> {
    /// Requires that a successful command has synced each added, changed or removed file.
    pub(super) fn judge_durability(&mut self) -> Result<()> {
        let has_warned = [COPY_FAILED, CLEANUP_FAILED]
            .iter()
            .any(|text| self.run.stderr.contains(text));
        if !self.has_traced_all_changes()
            || !self.has_succeeded()
            || self.tests_hook()
            || has_warned
        {
            return Ok(());
        }

        let before = &self.baseline.before;
        let after = &self.baseline.after;
        let now = self.worker.tree()?;
        // A temporary file that the fault has left need not be durable.
        let is_result = |path: &&Path| before.is_file(path) || after.entries.contains_key(*path);
        for path in before.differences(&now).filter(is_result) {
            if path.ends_with("status.json") && self.run.stderr.contains(COMPARISON_NOT_SAVED) {
                continue;
            }
            self.require_durable(path, self.run.operations.len());
        }
        Ok(())
    }

    /// Whether the run has recorded all its writes, renames and syncs, and was not killed.
    pub(super) fn has_traced_all_changes(&self) -> bool {
        self.kind == FaultKind::Eio
    }

    /// Requires that the first `count` operations have made the contents and the name of `path`
    /// durable, or its removal.
    pub(super) fn require_durable(&mut self, path: &Path, count: usize) {
        let full_path = self.worker.case_dir().join(path);
        let inode_of = |path: &Path| path.symlink_metadata().ok().map(|found| found.ino());
        let operations = &self.run.operations[..count];

        let has_contents = full_path
            .metadata()
            .is_ok_and(|found| found.is_file() && found.len() > 0);
        if has_contents && let Some(file) = inode_of(&full_path) {
            let writes =
                |operation: &Operation| matches!(operation.class, Class::Write | Class::Change);
            self.require(is_synced(operations, file, writes), || {
                format!("the contents of {} are not synced", path.display())
            });
        }
        if let Some(dir) = full_path.parent().and_then(inode_of) {
            let changes_name =
                |operation: &Operation| operation.path.file_name() == path.file_name();
            self.require(is_synced(operations, dir, changes_name), || {
                format!("the name of {} is not synced", path.display())
            });
        }
    }

    /// Requires that the command does not succeed after the sync of an output has failed.
    pub(super) fn judge_failed_sync(&mut self) {
        let run = self.run;
        // The node's writer makes up for a failed hook, and `status` writes its metrics twice.
        let writes_again = matches!(self.command.promise, Promise::Hook(_) | Promise::Verdict(_));
        if self.kind.kills() || writes_again || run.exit != Exit::Code(0) {
            return;
        }
        let Some(Operation {
            name: "fsync" | "fdatasync",
            path,
            inode: Some(inode),
            ..
        }) = &run.faulted_operation
        else {
            return;
        };

        // A restore saves a copy of its snapshot, and syncs `db` to make the copy's directory
        // durable. The restore is complete without that copy, so a warning is enough.
        let is_for_copy =
            path.ends_with("db") || path.ancestors().any(|dir| dir.ends_with(SNAPSHOT_DIR));
        let warns_of_copy = is_for_copy && run.stderr.contains(COPY_FAILED);
        // A warning is also enough for the cleanup, which begins when the switch is durable.
        let warns_of_cleanup = run.stderr.contains(CLEANUP_FAILED);
        let may_succeed = !self.is_output(*inode) || warns_of_copy || warns_of_cleanup;
        self.require(may_succeed, || {
            format!("success although the sync of {} failed", path.display())
        });
    }

    /// Whether the file with this inode number is an output of the command, or the output's
    /// directory.
    fn is_output(&self, inode: u64) -> bool {
        let case = self.worker.case_dir();
        let paths = self.baseline.after.entries.keys();
        let mut paths = paths.map(|path| case.join(path)).chain([case.clone()]);
        paths.any(|path| {
            let found = path.symlink_metadata();
            found.is_ok_and(|found| found.ino() == inode)
        })
    }
}

/// Whether a successful sync of `inode` follows the last change to it that `is_change` selects.
fn is_synced(operations: &[Operation], inode: u64, is_change: impl Fn(&Operation) -> bool) -> bool {
    let is_sync = |operation: &Operation| matches!(operation.name, "fsync" | "fdatasync");
    operations
        .iter()
        .filter(|operation| operation.inode == Some(inode) && !operation.has_injected_error)
        .rfind(|operation| is_sync(operation) || is_change(operation))
        .is_none_or(is_sync)
}
