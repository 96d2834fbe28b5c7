//! The state of the directory between two steps, and the rules that each step must keep.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use nix::sys::signal::Signal;
use snapshot_file::RestoreRecord;

use super::advice;
use super::observe::{
    Outcome, check_files, find_false_claim, intact_slivers, is_log, start_node, status,
};
use super::step::{Restore, Step};
use crate::faults::supervise::{Exit, Run};
use crate::faults::worker::{Tree, Worker};

const CURRENT: &str = "db/CURRENT";
const KEPT: &str = "db.old/CURRENT";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// A node that started before a step starts after it.
    NodeStarts,
    SliversStay,
    /// If a repair lets a node start on a WAL that RocksDB had refused, the node has the slivers
    /// that were flushed or are in an intact log, and claims no data that it lacks. This holds
    /// however the repair ends.
    RevivedNodeIsSound,
    /// `check --files` passes if and only if a node starts. It may reject a corrupt WAL, and
    /// a backup with an empty `LOG`.
    CheckAgrees,
    /// `status` fails if no node starts on the database. A crash alone does not make it fail.
    StatusAgrees,
    /// No message advises discarding a database in which RocksDB still reads slivers.
    AdviceKeepsSlivers,
    /// A restore without a mishap succeeds, and a node starts after it, unless more than the WAL
    /// is damaged.
    RestoreSucceeds,
    /// A dry run changes none of the database's files.
    DryRunOnlyReads,
    /// A repair that fails reports it if it has cut the WAL.
    CutIsReported,
    /// A repair with `--keep-old` destroys no byte of the WAL, however it ends.
    WalIsKept,
    /// A restore names the `db.old` that it creates.
    OldDatabaseIsNamed,
}

/// The state of the directory between two steps.
#[derive(Clone)]
pub(super) struct State {
    tree: Tree,
    /// A hash of each sliver that a node has when it starts, or why no node starts.
    pub(super) slivers: Outcome<BTreeSet<u64>>,
    /// The result of `check --files`.
    check: Outcome<()>,
    pub(super) status: Outcome<()>,
    /// The messages that break [`Rule::AdviceKeepsSlivers`].
    wasteful_advice: Option<String>,
    /// The intact slivers, while RocksDB refuses the database only because of its WAL.
    stranded_slivers: Option<BTreeSet<u64>>,
    /// What breaks [`Rule::RevivedNodeIsSound`].
    unsound_revival: Option<String>,
    /// Whether a step has corrupted the WAL, and neither a node nor a repair has dropped that part.
    pub(super) has_corrupt_wal: bool,
}

impl State {
    pub(super) fn observe(worker: &Worker<'_>) -> Result<Self> {
        Ok(Self {
            tree: worker.tree()?,
            slivers: start_node(worker),
            check: check_files(worker)?,
            status: status(worker)?,
            stranded_slivers: None,
            unsound_revival: None,
            wasteful_advice: None,
            has_corrupt_wal: false,
        })
    }

    /// The state after `step`. To save time, no node is started if it would see the same files.
    pub(super) fn next(&self, worker: &Worker<'_>, step: &Step) -> Result<Self> {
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
            check: check_files(worker)?,
            status: self.status.clone(),
            stranded_slivers: None,
            unsound_revival: None,
            wasteful_advice: None,
            has_corrupt_wal: false,
        };
        if is_changed_for_node {
            next.slivers = start_node(worker);
            next.status = status(worker)?;
            let alarms = [&next.check, &next.status].map(|outcome| outcome.as_ref().err());
            let alarms: Vec<&String> = alarms.into_iter().flatten().collect();
            next.wasteful_advice = advice::find_wasteful(worker, &alarms)?;
        }

        let may_be_corrupt = self.has_corrupt_wal || step.corrupts_wal();
        next.has_corrupt_wal = may_be_corrupt && next.has_database() && next.check.is_err();

        match (&self.stranded_slivers, &next.slivers) {
            (Some(intact), Ok(has)) if has.is_superset(intact) => {
                next.unsound_revival = find_false_claim(worker)?;
            }
            (Some(_), Ok(_)) => next.unsound_revival = Some("intact slivers are gone".to_owned()),
            (Some(intact), Err(_)) if next.has_database() => {
                next.stranded_slivers = Some(intact.clone());
            }
            (None, Err(_)) if step.corrupts_wal() && self.slivers.is_ok() => {
                // Only a corrupt older log keeps a node from starting, and the step damages the
                // oldest log that has records.
                let oldest = next.logs().first().and_then(|(log, _)| log.file_name());
                let slivers = intact_slivers(worker, |file| file.file_name() == oldest)?;
                next.stranded_slivers = Some(slivers);
            }
            _ => {}
        }
        Ok(next)
    }

    pub(super) fn has_database(&self) -> bool {
        self.file(CURRENT).is_some()
    }

    /// Whether the database is a backup in which RocksDB's report is empty.
    fn has_empty_report(&self) -> bool {
        let is_backup = self.file("db/IDENTITY").is_none();
        is_backup && self.file("db/LOG").is_some_and(<[u8]>::is_empty)
    }

    fn file(&self, path: &str) -> Option<&[u8]> {
        self.tree.bytes(path.as_ref())
    }

    /// The database's logs that have records, with their contents.
    fn logs(&self) -> Vec<(&Path, &[u8])> {
        let mut logs = Vec::new();
        for path in self.tree.0.keys() {
            let bytes = self.tree.bytes(path).unwrap_or_default();
            if is_own_log(path) && !bytes.is_empty() {
                logs.push((path.as_path(), bytes));
            }
        }
        logs
    }

    fn has_file_with(&self, bytes: &[u8]) -> bool {
        let mut paths = self.tree.0.keys();
        paths.any(|path| self.tree.bytes(path) == Some(bytes))
    }
}

fn is_own_log(path: &Path) -> bool {
    is_log(path) && path.parent() == Some("db".as_ref())
}

/// The first rule that `step` has broken, with details. `ran` is the run of its program.
pub(super) fn judge(
    step: &Step,
    ran: Option<&Run>,
    before: &State,
    after: &State,
) -> Option<(Rule, String)> {
    if !step.is_destructive()
        && let Ok(had) = &before.slivers
    {
        match &after.slivers {
            Err(cause) => return Some((Rule::NodeStarts, cause.clone())),
            Ok(has) if !has.is_superset(had) => {
                let lost = had.difference(has).count();
                return Some((Rule::SliversStay, format!("{lost} are gone")));
            }
            Ok(_) => {}
        }
    }

    // A node that is killed before its first line leaves the same `LOG` as one that was emptied.
    let may_have_lost_writes = after.has_corrupt_wal || after.has_empty_report();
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

    let (Step::Restore(restore), Some(ran)) = (step, ran) else {
        return None;
    };
    if let Some(details) = &after.unsound_revival {
        return Some((Rule::RevivedNodeIsSound, details.clone()));
    }
    judge_restore(restore, ran, before, after)
}

fn judge_status(step: &Step, before: &State, after: &State) -> Option<String> {
    let was_healthy = before.status.is_ok() && before.slivers.is_ok();
    let has_only_run = was_healthy && matches!(step, Step::Node { .. }) && after.check.is_ok();
    match (&after.status, &after.slivers) {
        // Without any trace of a database, `status` judges the snapshots as copies.
        (Ok(()), Err(cause)) if after.has_database() => Some(format!("it succeeds, but {cause}")),
        (Err(cause), Ok(_)) if has_only_run => Some(format!("a node starts, but {cause}")),
        _ => None,
    }
}

fn judge_restore(
    restore: &Restore,
    ran: &Run,
    before: &State,
    after: &State,
) -> Option<(Rule, String)> {
    let printed = format!("{}{}", ran.stdout, ran.stderr);
    let is_killed = ran.ended == Exit::Signal(Signal::SIGKILL);
    let is_switched = before.file(CURRENT) != after.file(CURRENT);

    let is_repairable = before.check.is_ok() || !before.has_database() || before.has_corrupt_wal;
    let is_name_taken = restore.keeps_old && printed.contains("cannot be kept there");
    if ran.hit.is_none() && ran.ended != Exit::Code(0) && is_repairable && !is_name_taken {
        return Some((Rule::RestoreSucceeds, printed));
    }

    let has_restored = ran.ended == Exit::Code(0) && !restore.is_dry_run;
    if has_restored && let Err(cause) = after.slivers.as_ref().and(after.check.as_ref()) {
        return Some((Rule::RestoreSucceeds, cause.clone()));
    }

    if restore.is_dry_run {
        // A dry run removes its own trial files and lock, also those that a killed run has left.
        let is_own = |path: &Path| {
            let is_unneeded_lock = path.ends_with("LOCK") && !before.has_database();
            is_unneeded_lock || path.to_string_lossy().contains(".blob-snapshot-")
        };
        let mut changed = before.tree.changed(&after.tree);
        if let Some(path) = changed.find(|path| !is_own(path)) {
            return Some((Rule::DryRunOnlyReads, path.display().to_string()));
        }
    }

    for (log, bytes) in before.logs() {
        let is_cut = after.tree.bytes(log) != Some(bytes);
        let is_reported = ran.stderr.contains("WAL may be truncated");
        if is_cut && !is_switched && !is_killed && !is_reported {
            return Some((Rule::CutIsReported, ran.last_line()));
        }
        if restore.keeps_old && !after.has_file_with(bytes) {
            return Some((Rule::WalIsKept, log.display().to_string()));
        }
    }

    let has_kept = before.file(KEPT).is_none() && after.file(KEPT).is_some();
    let is_cut_short = matches!(ran.ended, Exit::Signal(_));
    if has_kept && !is_cut_short && !printed.contains("db.old") {
        return Some((Rule::OldDatabaseIsNamed, printed));
    }
    None
}
