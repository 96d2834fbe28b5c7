//! The rules that each step of a random test sequence must keep.
//!
//! A step runs a restore or a node on a database, possibly with an injected fault, or copies or
//! damages the database. [`judge`] compares the [`State`] before the step with the state after it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use nix::sys::signal::Signal;
use snapshot_file::RestoreRecord;

use super::observe::{
    Metadata, Outcome, check_files, find_obstacle_to_recovery, intact_slivers, is_wal_file,
    start_node, status,
};
use super::step::{Restore, Step};
use super::{advice, operator};
use crate::faults::supervise::{Exit, Run};
use crate::faults::worker::{Tree, Worker};

const CURRENT: &str = "db/CURRENT";
/// This file exists once a repair with `--keep-old` has saved the old database as `db.old`.
const OLD_DATABASE_CURRENT: &str = "db.old/CURRENT";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// If a node can start before a step, it can start afterwards, unless the step is destructive.
    NodeStarts,
    /// No sliver is lost, unless the step is destructive.
    SliversStay,
    /// A repair *revives* a node that could not start because of a corrupt WAL. A revived node has
    /// all slivers that were flushed or are in an intact log, and will fetch the data that it
    /// lacks. This holds however the repair ends.
    RevivedNodeIsSound,
    /// `check --files` passes if and only if a node starts. As an exception, it may fail if writes
    /// may be lost: with a corrupt WAL, or in a backup with an empty info log (`LOG`).
    CheckAgrees,
    /// `status` fails if no node starts on the database. A crash alone does not make it fail.
    StatusAgrees,
    /// No message advises discarding a database in which RocksDB still reads slivers.
    AdviceKeepsSlivers,
    /// A restore without a fault succeeds, and a node starts after it, unless more than the WAL
    /// is damaged.
    RestoreSucceeds,
    /// A dry run changes none of the database's files.
    DryRunOnlyReads,
    /// If a repair truncates the WAL and then fails, its error mentions the truncation.
    CutIsReported,
    /// A repair with `--keep-old` destroys no byte of the WAL, however it ends.
    WalIsKept,
    /// If a restore creates `db.old`, its output mentions that directory.
    OldDatabaseIsNamed,
    /// After any repair, each flag `is_metadata_stored` matches `metadata`. If the repair succeeds,
    /// it prints a command that lists each certified blob without metadata.
    RepairShowsLostMetadata,
    /// After lost writes and a repair for any reason, an operator who follows only the messages has
    /// a node that starts, has the slivers of all intact logs, has no wrong flag
    /// `is_metadata_stored`, and passes `status`, also after a boundary. That operator has been
    /// shown each certified blob without metadata.
    AdviceLeadsToRepair,
}

/// The state of the directory between two steps.
#[derive(Clone)]
pub(super) struct State {
    /// All files, with their contents.
    tree: Tree,
    /// A hash of each sliver that a node has when it starts, or why no node starts.
    pub(super) slivers: Outcome<BTreeSet<u64>>,
    metadata: Outcome<Metadata>,
    /// The result of `check --files`.
    check: Outcome<()>,
    pub(super) status: Outcome<()>,
    /// The messages that break [`Rule::AdviceKeepsSlivers`].
    wasteful_advice: Option<String>,
    /// The slivers that a revived node must have. This is set while only a corrupt WAL keeps the
    /// node from starting.
    stranded_slivers: Option<BTreeSet<u64>>,
    /// A description of how this state breaks [`Rule::RevivedNodeIsSound`], if it does.
    unsound_revival: Option<String>,
    /// Whether a step has corrupted the WAL, and neither a node nor a repair has dropped that part.
    pub(super) has_corrupt_wal: bool,
}

impl State {
    pub(super) fn observe(worker: &Worker<'_>) -> Result<Self> {
        let (slivers, metadata) = start_node(worker);
        Ok(Self {
            tree: worker.tree()?,
            slivers,
            metadata,
            check: check_files(worker)?,
            status: status(worker)?,
            stranded_slivers: None,
            unsound_revival: None,
            wasteful_advice: None,
            has_corrupt_wal: false,
        })
    }

    /// The state after `step`. To save time, no node is started if it would see the same files.
    pub(super) fn observe_after(&self, worker: &Worker<'_>, step: &Step) -> Result<Self> {
        let tree = worker.tree()?;
        if tree == self.tree {
            return Ok(self.clone());
        }

        let is_seen_by_node = |path: &Path| {
            path.parent() == Some("db".as_ref()) && !path.ends_with(RestoreRecord::WORKING)
        };
        let is_changed_for_node = tree.differences(&self.tree).any(is_seen_by_node);
        let mut next = Self {
            tree,
            slivers: self.slivers.clone(),
            metadata: self.metadata.clone(),
            check: check_files(worker)?,
            status: self.status.clone(),
            stranded_slivers: None,
            unsound_revival: None,
            wasteful_advice: None,
            has_corrupt_wal: false,
        };
        if is_changed_for_node {
            (next.slivers, next.metadata) = start_node(worker);
            next.status = status(worker)?;
            let errors: Vec<String> = [&next.check, &next.status]
                .into_iter()
                .filter_map(|outcome| outcome.clone().err())
                .collect();
            next.wasteful_advice = advice::find_wasteful(worker, &errors)?;
        }

        let may_be_corrupt = self.has_corrupt_wal || step.corrupts_wal();
        next.has_corrupt_wal = may_be_corrupt && next.has_database() && next.check.is_err();

        next.track_revival(worker, step, self)?;
        Ok(next)
    }

    /// Sets `stranded_slivers` and `unsound_revival`, given the state `before` the `step`.
    fn track_revival(&mut self, worker: &Worker<'_>, step: &Step, before: &Self) -> Result<()> {
        match (&before.stranded_slivers, &self.slivers) {
            // The step has revived the node.
            (Some(intact), Ok(found)) => {
                self.unsound_revival = if found.is_superset(intact) {
                    find_obstacle_to_recovery(worker)?
                } else {
                    Some("intact slivers are gone".to_owned())
                };
            }
            // The node still cannot start.
            (Some(intact), Err(_)) if self.has_database() => {
                self.stranded_slivers = Some(intact.clone());
            }
            // The step has corrupted the WAL so that the node no longer starts. Damage to the
            // newest log does not have that effect, so the step has damaged the oldest log.
            (None, Err(_)) if step.corrupts_wal() && before.node_starts() => {
                let oldest = self.logs().first().and_then(|(log, _)| log.file_name());
                let slivers = intact_slivers(worker, |file| file.file_name() == oldest)?;
                self.stranded_slivers = Some(slivers);
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn node_starts(&self) -> bool {
        self.slivers.is_ok()
    }

    pub(super) fn has_database(&self) -> bool {
        self.file(CURRENT).is_some()
    }

    fn is_backup_with_empty_info_log(&self) -> bool {
        let is_backup = self.file("db/IDENTITY").is_none();
        is_backup && self.file("db/LOG").is_some_and(<[u8]>::is_empty)
    }

    fn file(&self, path: &str) -> Option<&[u8]> {
        self.tree.bytes(path.as_ref())
    }

    /// The database's WAL files that have records, oldest first, with their contents.
    fn logs(&self) -> Vec<(&Path, &[u8])> {
        let mut logs = Vec::new();
        for path in self.tree.paths() {
            let bytes = self.tree.bytes(path).unwrap_or_default();
            if is_wal_of_database(path) && !bytes.is_empty() {
                logs.push((path, bytes));
            }
        }
        logs
    }
}

fn is_wal_of_database(path: &Path) -> bool {
    is_wal_file(path) && path.parent() == Some("db".as_ref())
}

/// The first rule that `step` has broken, with details. `run` is the result of the step's program.
pub(super) fn judge(
    step: &Step,
    run: Option<&Run>,
    before: &State,
    after: &State,
) -> Option<(Rule, String)> {
    if !step.is_destructive()
        && let Ok(slivers_before) = &before.slivers
    {
        match &after.slivers {
            Err(cause) => return Some((Rule::NodeStarts, cause.clone())),
            Ok(slivers_after) if !slivers_after.is_superset(slivers_before) => {
                let lost = slivers_before.difference(slivers_after).count();
                return Some((Rule::SliversStay, format!("{lost} are gone")));
            }
            Ok(_) => {}
        }
    }

    // A node that is killed before it logs its first line leaves an empty `LOG`. `check` cannot
    // tell that from a `LOG` that was emptied, so it may fail although a node starts.
    let may_have_lost_writes = after.has_corrupt_wal || after.is_backup_with_empty_info_log();
    match (&after.check, &after.slivers) {
        (Ok(()), Err(cause)) => {
            return Some((Rule::CheckAgrees, format!("it passes, but {cause}")));
        }
        (Err(cause), Ok(_)) if !may_have_lost_writes => {
            return Some((Rule::CheckAgrees, format!("a node starts, but {cause}")));
        }
        _ => {}
    }

    if let Some(details) = judge_status(step, before, after) {
        return Some((Rule::StatusAgrees, details));
    }
    if let Some(messages) = &after.wasteful_advice {
        return Some((Rule::AdviceKeepsSlivers, messages.clone()));
    }

    let (Step::Restore(restore), Some(run)) = (step, run) else {
        return None;
    };
    if let Some(details) = &after.unsound_revival {
        return Some((Rule::RevivedNodeIsSound, details.clone()));
    }
    judge_restore(restore, run, before, after)
}

/// Describes how `step` has broken [`Rule::RepairShowsLostMetadata`], if it has. Runs the command
/// that the repair has printed.
pub(super) fn judge_metadata(
    worker: &Worker<'_>,
    step: &Step,
    run: Option<&Run>,
    before: &State,
    after: &State,
) -> Result<Option<String>> {
    let (Step::Restore(restore), Some(run)) = (step, run) else {
        return Ok(None);
    };
    let has_succeeded = run.exit == Exit::Code(0);
    let is_switched = before.file(CURRENT) != after.file(CURRENT);
    let is_repair = before.has_database() && !restore.is_dry_run;
    // A repair that ends between its switch and the truncation of a log leaves no node that starts.
    let has_taken_effect = has_succeeded || (is_switched && after.node_starts());
    if !is_repair || !has_taken_effect {
        return Ok(None);
    }

    let metadata = match &after.metadata {
        Ok(metadata) => metadata,
        Err(cause) => return Ok(Some(cause.clone())),
    };
    if metadata.wrong_flag.is_some() || !has_succeeded {
        return Ok(metadata.wrong_flag.clone());
    }
    let shown = operator::blobs_shown_after(worker, &run.stdout)?;
    Ok(metadata.find_hidden_loss(&shown))
}

fn judge_status(step: &Step, before: &State, after: &State) -> Option<String> {
    let was_healthy = before.status.is_ok() && before.node_starts();
    let must_succeed = was_healthy && matches!(step, Step::Node { .. }) && after.check.is_ok();
    match (&after.status, &after.slivers) {
        // Without a database, `status` may succeed: it takes the directory for a copy of the
        // snapshots, and compares only those.
        (Ok(()), Err(cause)) if after.has_database() => Some(format!("it succeeds, but {cause}")),
        (Err(cause), Ok(_)) if must_succeed => Some(format!("a node starts, but {cause}")),
        _ => None,
    }
}

fn judge_restore(
    restore: &Restore,
    run: &Run,
    before: &State,
    after: &State,
) -> Option<(Rule, String)> {
    let printed = format!("{}{}", run.stdout, run.stderr);
    let is_killed = run.exit == Exit::Signal(Signal::SIGKILL);
    let is_switched = before.file(CURRENT) != after.file(CURRENT);

    let is_repairable = before.check.is_ok() || !before.has_database() || before.has_corrupt_wal;
    // `--keep-old` refuses to overwrite the `db.old` of an earlier step.
    let is_name_taken = restore.keeps_old && printed.contains("cannot be kept there");
    let must_succeed = run.faulted_operation.is_none() && is_repairable && !is_name_taken;
    if must_succeed && run.exit != Exit::Code(0) {
        return Some((Rule::RestoreSucceeds, printed));
    }

    let has_restored = run.exit == Exit::Code(0) && !restore.is_dry_run;
    if has_restored && let Err(cause) = &after.slivers {
        return Some((Rule::RestoreSucceeds, cause.clone()));
    }
    if has_restored && let Err(cause) = &after.check {
        return Some((Rule::RestoreSucceeds, cause.clone()));
    }

    if restore.is_dry_run {
        // A dry run removes its temporary files and its lock, even if a killed run left them.
        let may_be_removed = |path: &Path| {
            let is_unneeded_lock = path.ends_with("LOCK") && !before.has_database();
            is_unneeded_lock || path.to_string_lossy().contains(".blob-snapshot-")
        };
        let mut changed = before.tree.changed(&after.tree);
        if let Some(path) = changed.find(|path| !may_be_removed(path)) {
            return Some((Rule::DryRunOnlyReads, path.display().to_string()));
        }
    }

    for (log, bytes) in before.logs() {
        let is_truncated = after.tree.bytes(log) != Some(bytes);
        let is_reported = run.stderr.contains("WAL may be truncated");
        if is_truncated && !is_switched && !is_killed && !is_reported {
            return Some((Rule::CutIsReported, run.exit_summary()));
        }
        if restore.keeps_old && !after.tree.has_file_with(bytes) {
            return Some((Rule::WalIsKept, log.display().to_string()));
        }
    }

    let has_saved_old_database =
        before.file(OLD_DATABASE_CURRENT).is_none() && after.file(OLD_DATABASE_CURRENT).is_some();
    let is_ended_by_signal = matches!(run.exit, Exit::Signal(_));
    if has_saved_old_database && !is_ended_by_signal && !printed.contains("db.old") {
        return Some((Rule::OldDatabaseIsNamed, printed));
    }
    None
}
