//! The state of the directory between two steps, and the rules that each step must keep.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use rocksdb::IteratorMode;
use snapshot_file::RestoreRecord;

use super::step::{Restore, Step};
use crate::faults::supervise::{Exit, Run};
use crate::faults::worker::{Tree, Worker};
use crate::node::families::Tuning;
use crate::node::tables::Tables;

const CURRENT: &str = "db/CURRENT";
const KEPT: &str = "db.old/CURRENT";

/// The result of running a program on the directory, or its error message.
type Outcome<T> = Result<T, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// A node that started before a step starts after it.
    NodeStarts,
    SliversStay,
    /// `check --files` passes if and only if a node starts. It may reject a corrupt WAL.
    CheckAgrees,
    /// A restore without a mishap succeeds, if `check --files` has passed or there is no database.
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
    /// Whether a step has corrupted the WAL, and neither a node nor a repair has dropped that part.
    pub(super) has_corrupt_wal: bool,
}

impl State {
    pub(super) fn observe(worker: &Worker<'_>) -> Result<Self> {
        Ok(Self {
            tree: worker.tree()?,
            slivers: start_node(worker),
            check: check_files(worker)?,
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
        let slivers = if tree.differences(&self.tree).any(is_seen_by_node) {
            start_node(worker)
        } else {
            self.slivers.clone()
        };
        let mut next = Self {
            tree,
            slivers,
            check: check_files(worker)?,
            has_corrupt_wal: false,
        };
        let may_be_corrupt = self.has_corrupt_wal || matches!(step, Step::CorruptWal);
        next.has_corrupt_wal = may_be_corrupt && next.has_database() && next.check.is_err();
        Ok(next)
    }

    pub(super) fn has_database(&self) -> bool {
        self.file(CURRENT).is_some()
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

pub(super) fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// The files in `dir` without its directories, in the order of their names.
pub(super) fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Starts a node on a copy of the database, because a start changes the files.
pub(super) fn open_copy(worker: &Worker<'_>) -> Result<Tables> {
    let db = worker.case().join("db");
    ensure!(db.join("CURRENT").exists(), "there is no database");
    // Root could open the file anyway.
    if let Ok(lock) = fs::metadata(db.join("LOCK")) {
        let mode = lock.permissions().mode() & 0o777;
        ensure!(mode & 0o600 == 0o600, "LOCK has the mode {mode:o}");
    }

    let copy = worker.case().with_file_name("node");
    crate::remove(&copy)?;
    fs::create_dir(&copy)?;
    for file in files_in(&db)? {
        fs::copy(&file, copy.join(file.strip_prefix(&db)?))?;
    }
    Tables::open(&copy, Tuning::uncompacted())
}

/// Runs `check --files`.
fn check_files(worker: &Worker<'_>) -> Result<Outcome<()>> {
    let mut command = Command::new(&worker.fixtures.blob_snapshot);
    command.args(["check", "db", "--files"]);
    let output = command.current_dir(worker.case()).output()?;
    if output.status.success() {
        return Ok(Ok(()));
    }
    let printed = [output.stdout, output.stderr].concat();
    Ok(Err(String::from_utf8_lossy(&printed).trim().to_owned()))
}

fn start_node(worker: &Worker<'_>) -> Outcome<BTreeSet<u64>> {
    read_slivers(worker).map_err(|error| format!("{error:#}"))
}

fn read_slivers(worker: &Worker<'_>) -> Result<BTreeSet<u64>> {
    let node = open_copy(worker)?;
    let mut slivers = BTreeSet::new();
    for name in node.families() {
        if !name.ends_with("-slivers") {
            continue;
        }
        let family = node.family(&name)?;
        for row in node.database().iterator_cf(&family, IteratorMode::Start) {
            let mut hasher = DefaultHasher::new();
            (&name, row?).hash(&mut hasher);
            slivers.insert(hasher.finish());
        }
    }
    Ok(slivers)
}

/// The first rule that `step` has broken, with details. `ran` is the run of its program.
pub(super) fn judge(
    step: &Step,
    ran: Option<&Run>,
    before: &State,
    after: &State,
) -> Option<(Rule, String)> {
    let is_destructive = matches!(step, Step::CorruptWal | Step::Lose { .. });
    if !is_destructive && let Ok(had) = &before.slivers {
        match &after.slivers {
            Err(cause) => return Some((Rule::NodeStarts, cause.clone())),
            Ok(has) if !has.is_superset(had) => {
                let lost = had.difference(has).count();
                return Some((Rule::SliversStay, format!("{lost} are gone")));
            }
            Ok(_) => {}
        }
    }

    match (&after.check, &after.slivers) {
        (Ok(()), Err(cause)) => {
            return Some((Rule::CheckAgrees, format!("it passes, but {cause}")));
        }
        (Err(cause), Ok(_)) if !after.has_corrupt_wal => {
            return Some((Rule::CheckAgrees, format!("a node starts, but {cause}")));
        }
        _ => {}
    }

    let (Step::Restore(restore), Some(ran)) = (step, ran) else {
        return None;
    };
    judge_restore(restore, ran, before, after)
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

    let is_repairable = before.check.is_ok() || !before.has_database();
    let is_name_taken = restore.keeps_old && printed.contains("cannot be kept there");
    if ran.hit.is_none() && ran.ended != Exit::Code(0) && is_repairable && !is_name_taken {
        return Some((Rule::RestoreSucceeds, printed));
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
