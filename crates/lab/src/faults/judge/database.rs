//! Judges the commands that create a database or replace its tables.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;

use anyhow::Result;
use snapshot_file::RestoreRecord;

use super::baseline::Baseline;
use super::durability::{CLEANUP_FAILED, COPY_FAILED};
use super::rows::ReplacedRows;
use super::trial::Trial;
use crate::faults::commands::{FaultKind, Promise, SNAPSHOT_DIR};
use crate::faults::fixtures::damaged_wal::{DamagedWal, LogPosition};
use crate::faults::fixtures::lone_node::LoneNode;
use crate::faults::supervise::{Exit, THIS_BINARY};
use crate::faults::syscalls::Class;
use crate::faults::worker::Tree;

const CURRENT: &str = "db/CURRENT";

/// Where `--keep-old` puts the old database.
const BACKUP: &str = "db.old";

/// The copy of its snapshot that a restore saves for `publish --config`.
const SAVED_SNAPSHOT: &str = "db/blob_info_snapshots/RESTORED_SNAPSHOT";

/// The kind of record which says that the database may lack marks of invalid blobs.
const MARKS_MISSING: &str = "MARKS_MISSING";

/// The warning that goes with that record.
const NO_LIST: &str = "no list of invalid blobs";

/// The state in which a fault has left a restore.
struct InterruptedRestore {
    tree: Tree,
    /// Whether `CURRENT` has changed, which puts the new tables into effect.
    is_switched: bool,
    wal: WalState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WalState {
    /// The command's input had no corrupt WAL.
    Intact,
    /// The repair has yet to truncate the corrupt log.
    Corrupt,
    /// The repair has truncated the log at its corrupt record.
    Truncated,
}

impl<'a> Trial<'a> {
    /// Requires that a node of the network now has the rows and marks of a healthy node, and its
    /// snapshot. Other runs need not be checked like this, because they must equal the baseline.
    ///
    /// If nothing can restore the node's marks, the repair must record that they are missing.
    pub(super) fn judge_against_healthy_node(&mut self) {
        let fixtures = self.worker.fixtures;
        let Some(network) = fixtures.network(self.command) else {
            return;
        };
        let after = &self.baseline.after;
        let lone_node = self.lone_node();
        let snapshot = lone_node.map_or(&network.snapshot, |node| &node.snapshot);
        self.require(
            after.bytes(SAVED_SNAPSHOT.as_ref()) == Some(snapshot),
            || format!("{SAVED_SNAPSHOT} is not a healthy node's snapshot"),
        );

        let mut records = after
            .paths()
            .filter(|path| record_kind(path) == Some(MARKS_MISSING));
        if lone_node.is_some_and(|node| node.has_lost_marks) {
            let has_warned = self.run.stderr.contains(NO_LIST);
            self.require(records.next().is_some() && has_warned, || {
                "marks are lost without a record or without a warning".into()
            });
            return;
        }
        self.report_each(records, "exists, although the list is complete");
        self.require(self.baseline.digest == network.digest, || {
            "the rows or marks differ from a healthy node's".into()
        });
    }

    fn lone_node(&self) -> Option<&'a LoneNode> {
        self.worker.fixtures.lone_node(self.command)
    }

    fn damaged_wal(&self) -> Option<&'a DamagedWal> {
        self.worker.fixtures.damaged_wal(self.command)
    }

    /// Selects the node's list of invalid blobs under both its names, if the fault has made it
    /// unreadable. The repair cannot compare that list, and so renames it like a stale one.
    fn unread_list(&self) -> impl Fn(&Path) -> bool + use<> {
        let is_list = |path: &Path| {
            let path = path.to_string_lossy();
            path.contains(SNAPSHOT_DIR) && path.contains(".invalid-blobs")
        };
        let faulted = self.run.faulted_operation.as_ref();
        let is_unread =
            faulted.is_some_and(|read| read.class == Class::Read && is_list(&read.path));
        move |path| is_unread && is_list(path)
    }

    /// Whether `path` records missing marks, because a failed read has kept a repair without a list
    /// from confirming the node's own marks. The repair must have warned of that.
    fn records_unconfirmed_marks(&self, path: &Path) -> bool {
        record_kind(path) == Some(MARKS_MISSING)
            && self.lone_node().is_some_and(|node| !node.has_lost_marks)
            && self.kind == FaultKind::Read
            && self.run.stderr.contains(NO_LIST)
    }

    /// The path of the corrupt log, if it has this `position`.
    fn corrupt_log(&self, position: LogPosition) -> Option<&'a Path> {
        let damaged = self.damaged_wal()?;
        (damaged.position == position).then_some(&damaged.log)
    }

    /// Requires that the database is complete or unchanged, and that a rerun completes it.
    pub(super) fn judge_database(&mut self) -> Result<()> {
        let before = &self.baseline.before;
        let now = self.worker.tree()?;
        let current = Path::new(CURRENT);
        let interrupted = InterruptedRestore {
            is_switched: now.entries.get(current) != before.entries.get(current),
            wal: match self.damaged_wal() {
                None => WalState::Intact,
                Some(wal) if now.bytes(&wal.log) == Some(&wal.intact_part) => WalState::Truncated,
                Some(_) => WalState::Corrupt,
            },
            tree: now,
        };

        self.judge_switch(&interrupted);
        if self.lone_node().is_some() {
            self.judge_own_snapshot(&interrupted.tree);
        } else {
            self.judge_stale_snapshots(&interrupted);
        }
        self.judge_existing_files(&interrupted);
        self.judge_backup(&interrupted.tree);
        if self.has_succeeded() {
            self.judge_files_after_success(&interrupted.tree);
        }

        if interrupted.tree == *before {
            return Ok(());
        }
        if interrupted.is_switched {
            return self.judge_restore_rerun(&interrupted);
        }
        self.once_per_tree(&interrupted.tree, |trial| {
            trial.judge_restore_rerun(&interrupted)
        })
    }

    /// Requires that a restore that succeeds has the baseline's records, saved snapshot and backup,
    /// unless it has warned that they are missing.
    fn judge_files_after_success(&mut self, now: &Tree) {
        let stderr = &self.run.stderr;
        if stderr.contains(CLEANUP_FAILED) {
            return;
        }
        let has_backup = now.entries.contains_key(Path::new(BACKUP));
        self.require(
            has_backup == self.command.has_argument("--keep-old"),
            || format!("success, but {BACKUP} does not match the options"),
        );

        let after = &self.baseline.after;
        let is_unread_list = self.unread_list();
        let is_wrong = |path: &&Path| {
            if is_unread_list(path) || self.records_unconfirmed_marks(path) {
                return false;
            }
            if *path == Path::new(SAVED_SNAPSHOT) {
                return !stderr.contains(COPY_FAILED);
            }
            if is_restore_record(path) {
                return now.is_file(path) != after.is_file(path);
            }
            is_in_snapshot_dir(path) && (after.is_file(path) || record_kind(path).is_some())
        };
        let wrong: Vec<_> = after.differences(now).filter(is_wrong).collect();
        self.report_each(wrong.into_iter(), "is missing or wrong despite the success");
    }

    /// Requires that the backup is absent or has every file of the old database, and that no byte
    /// of a corrupt log is lost.
    fn judge_backup(&mut self, now: &Tree) {
        let before = &self.baseline.before;
        if let Some(damaged) = self.damaged_wal() {
            let is_kept = now.has_files_of(before, &[damaged.log.as_path()].into());
            self.require(is_kept, || "the complete corrupt log is lost".into());
        }
        if !now.entries.contains_key(Path::new(BACKUP)) {
            return;
        }

        // An interrupted repair can leave the complete newest log outside the backup.
        let newest_log = self.corrupt_log(LogPosition::Newest);
        let intact_part = self.damaged_wal().map(|wal| wal.intact_part.as_slice());
        let is_lost = |path: &&Path| {
            let copy = now.bytes(&Path::new(BACKUP).join(path.file_name().unwrap_or_default()));
            let is_truncated_log = Some(*path) == newest_log && copy == intact_part;
            copy != before.bytes(path) && !is_truncated_log
        };
        let old_files = before.paths().filter(|path| {
            path.parent() == Some("db".as_ref()) && before.is_file(path) && !path.ends_with("LOCK")
        });
        self.report_each(
            old_files.filter(is_lost),
            "is missing or wrong in the backup",
        );
    }

    /// Requires that the exit code, the rows and the WAL fit the restore's progress.
    fn judge_switch(&mut self, interrupted: &InterruptedRestore) {
        let is_failure = self.run.exit != Exit::Code(0);
        if !interrupted.is_switched {
            self.require(is_failure, || "success, and nothing was done".into());
            let has_later_log = self.corrupt_log(LogPosition::Older).is_some();
            self.require(
                interrupted.wal != WalState::Truncated || !has_later_log,
                || "a node can start on old tables and a gap".into(),
            );
        } else if interrupted.wal == WalState::Corrupt {
            // A repair truncates an older log after the switch. Until then, RocksDB must refuse to
            // open the database, so that no node starts.
            self.require(is_failure, || "success, and the log is not cut".into());
            let open_fails = self.worker.other_families().is_err();
            self.require(open_fails, || "RocksDB accepts the corrupt log".into());
        } else {
            self.judge_rows("the database that is there");
            if is_failure {
                // The program must be able to read the database that it has left unfinished.
                let digest = &self.baseline.digest;
                let found = self.worker.digest(self.command);
                let is_right = found.as_ref().is_ok_and(|found| found == digest);
                self.require(is_right, || {
                    format!("the database has digest {found:?}, not {digest}")
                });
            }
        }
    }

    /// Requires that a repair from the node's own snapshot leaves that file, and any list next to
    /// it, as they are. A copy is not enough: the next repair looks only for the file's own name.
    fn judge_own_snapshot(&mut self, now: &Tree) {
        let changed = self.baseline.before.changed(now);
        self.report_each(
            changed.filter(|path| is_in_snapshot_dir(path)),
            "is the node's only copy, but is gone or changed",
        );
    }

    /// Requires that no snapshot of the old tables is lost, and that all are renamed by the time of
    /// the switch.
    fn judge_stale_snapshots(&mut self, interrupted: &InterruptedRestore) {
        let before = &self.baseline.before;
        let now = &interrupted.tree;
        let stale = before
            .paths()
            .filter(|path| is_in_snapshot_dir(path))
            .collect();
        self.require(now.has_files_of(before, &stale), || {
            "a stale snapshot is lost".into()
        });

        if interrupted.is_switched {
            // The node's list of invalid blobs may stay, because it equals the peers' list.
            let not_renamed = stale
                .into_iter()
                .filter(|path| path.extension() == Some("bin".as_ref()))
                .filter(|path| now.entries.contains_key(*path));
            self.report_each(
                not_renamed,
                "is stale, but has its name next to the new tables",
            );
        }
    }

    /// Requires that the files from before the restore are unchanged.
    ///
    /// The check includes the files of the old tables, which only a node may remove. After a power
    /// failure, either the old or the new `CURRENT` can be the durable one.
    fn judge_existing_files(&mut self, interrupted: &InterruptedRestore) {
        let damaged_log = self.damaged_wal().map(|wal| wal.log.as_path());
        let may_change = |path: &Path| {
            let is_truncated_log =
                interrupted.wal == WalState::Truncated && Some(path) == damaged_log;
            path == Path::new(CURRENT) || is_in_snapshot_dir(path) || is_truncated_log
        };
        let changed = self.baseline.before.changed(&interrupted.tree);
        self.report_each(changed.filter(|path| !may_change(path)), "changed");
    }

    /// Reruns the restore without a fault, and requires that it leaves a complete database.
    fn judge_restore_rerun(&mut self, interrupted: &InterruptedRestore) -> Result<()> {
        let worker = self.worker;
        let rerun = worker.run_command(self.command, &[Class::Sync], None)?;
        let succeeded = rerun.exit == Exit::Code(0);
        self.require(succeeded, || {
            format!("the same command again: {}", rerun.exit_summary())
        });
        if !succeeded {
            return Ok(());
        }

        // If the first run switched but failed to sync a directory, the rerun must sync it.
        if let Some(failed) = &self.run.faulted_operation
            && failed.class == Class::Sync
            && failed.path.is_dir()
            && interrupted.is_switched
            && !self.kind.kills()
        {
            let is_synced = rerun.operations.iter().any(|sync| sync.path == failed.path);
            self.require(is_synced, || {
                format!(
                    "the same command again did not sync {}",
                    failed.path.display()
                )
            });
        }

        self.judge_rows("after the same command again the database");
        self.judge_files_after_rerun(interrupted)?;
        self.require_success("check", &worker.fixtures.blob_snapshot, "check --db db")?;
        if self.command.promise == Promise::Repair {
            let arguments = "node db write flush";
            self.require_success("a node does not start", THIS_BINARY.as_ref(), arguments)?;
            // Neither the rerun nor the node may have harmed the backup.
            self.judge_backup(&worker.tree()?);
        }
        Ok(())
    }

    /// Requires that all files except RocksDB's match the baseline, so no temporary file is left.
    fn judge_files_after_rerun(&mut self, interrupted: &InterruptedRestore) -> Result<()> {
        let Baseline { before, after, .. } = self.baseline;
        let now = self.worker.tree()?;
        // A restore records itself in files whose names end with the IDs of the new column
        // families. A rerun that finds the WAL still corrupt replaces the tables once more, so the
        // IDs differ from the baseline's.
        let has_other_ids = interrupted.is_switched && interrupted.wal == WalState::Corrupt;
        // If the first run has truncated the newest log, the complete log can stay under another
        // name. `judge_backup` checks both files.
        let truncated_log = self
            .corrupt_log(LogPosition::Newest)
            .and_then(Path::file_name);
        let truncated_log = truncated_log.map(OsStr::to_string_lossy);

        let is_unread_list = self.unread_list();
        let may_differ = |path: &Path| {
            let is_record_in_both = is_restore_record(path)
                && now.entries.contains_key(path)
                && after.entries.contains_key(path);
            let is_renamed_record = has_other_ids && record_kind(path).is_some();
            let is_copy_of_log = truncated_log
                .as_deref()
                .is_some_and(|log| path.to_string_lossy().contains(log));
            belongs_to_rocksdb(path)
                || is_record_in_both
                || is_renamed_record
                || is_copy_of_log
                || is_unread_list(path)
                || self.records_unconfirmed_marks(path)
        };
        let differences = now.differences(after).filter(|path| !may_differ(path));
        let differences: Vec<_> = differences.collect();
        self.report_each(
            differences.into_iter(),
            "is left or changed after the same command again",
        );

        if has_other_ids {
            // The rerun must have written the same kinds of records as the baseline.
            let expected: BTreeSet<_> = before.differences(after).map(record_kind).collect();
            let found: BTreeSet<_> = interrupted
                .tree
                .differences(&now)
                .filter(|path| now.entries.contains_key(*path))
                .map(record_kind)
                .collect();
            self.require(found == expected, || {
                format!("the same command again recorded {found:?}, not {expected:?}")
            });
        }
        Ok(())
    }

    /// Requires that the database has the baseline's rows, and that its other column families are
    /// unchanged.
    fn judge_rows(&mut self, context: &str) {
        match ReplacedRows::read(self.worker) {
            Ok(rows) => self.require(rows == self.baseline.rows, || {
                format!("{context} has other rows than without a fault")
            }),
            Err(error) => self.violations.push(format!("{context}: {error:#}")),
        }
        if let Some(expected) = &self.baseline.other_families {
            let found = self.worker.other_families();
            let is_same = found.as_ref().is_ok_and(|found| found == expected);
            self.require(is_same, || {
                format!(
                    "{context} has other column families than before: {found:?}, not {expected:?}"
                )
            });
        }
    }
}

/// Whether `path` is a record that contains the time of its restore, and so differs in each run.
fn is_restore_record(path: &Path) -> bool {
    path.to_string_lossy().contains(RestoreRecord::FILE)
}

fn is_in_snapshot_dir(path: &Path) -> bool {
    path.parent() == Some(SNAPSHOT_DIR.as_ref())
}

/// Whether `path` is inside the database, and is neither a restore's temporary file nor in the
/// snapshot directory.
fn belongs_to_rocksdb(path: &Path) -> bool {
    let db = Path::new("db");
    let is_inside_database = path.starts_with(db) && path != db;
    let is_temporary = ["restore", ".blob-snapshot-"]
        .iter()
        .any(|part| path.to_string_lossy().contains(part));
    is_inside_database && !is_temporary && !is_in_snapshot_dir(path)
}

/// Returns `KIND` if `path` is a record of a restore with the name `KIND-IDS`, where `IDS` are the
/// IDs of column families.
fn record_kind(path: &Path) -> Option<&str> {
    let name = path.strip_prefix(SNAPSHOT_DIR).ok()?.to_str()?;
    let (kind, _ids) = name.split_once('-')?;
    match kind {
        RestoreRecord::FILE | MARKS_MISSING => Some(kind),
        _ => None,
    }
}
