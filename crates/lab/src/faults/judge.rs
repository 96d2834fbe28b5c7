//! Checks that a command has kept its guarantees despite an injected fault.
//!
//! The *baseline* is a run of the command without a fault. The files that a fault leaves are
//! compared with the files before and after the baseline. The command is then rerun, and must
//! finish its work. Paths are relative to the command's working directory, where `db` is the
//! database.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use nix::sys::signal::Signal;
use snapshot_file::RestoreRecord;
use snapshot_file::naming::ArtifactName;
use snapshot_format::Epoch;

use super::commands::{
    Command, FaultKind, HOOK_DIR, Promise, SNAPSHOT_DIR, STREAM, node_arguments,
};
use super::supervise::{Exit, Operation, Run, THIS_BINARY, TIME_LIMIT};
use super::syscalls::Class;
use super::worker::{Entry, FOREIGN_FILE, Tree, Worker};
use crate::node::families::Contents;
use crate::simulation::{EventStream, Oracle};

const CURRENT: &str = "db/CURRENT";

/// A message for each guarantee that a command has broken.
pub(crate) type Violations = Vec<String>;

/// The result of a command without a fault.
pub(crate) struct Baseline {
    before: Tree,
    after: Tree,
    /// Its file operations, reads included.
    operations: Vec<Operation>,
    /// The digest of the restored database, or empty if the command restores none.
    pub(crate) digest: String,
    /// For a repair, the column families that it must not change, such as the slivers.
    pub(crate) other_families: Option<Contents>,
    /// How long `restore --replace-tables` takes when no system call is intercepted.
    pub(crate) duration: Duration,
}

impl Baseline {
    /// Runs a command without a fault. Also returns any violations in that run.
    pub(crate) fn new(worker: &Worker<'_>, command: &Command) -> Result<(Self, Violations)> {
        let name = &command.name;
        let promise = command.promise;
        let is_repair = promise == Promise::Repair;
        let read_other_families = || {
            if is_repair {
                worker.other_families().map(Some)
            } else {
                Ok(None)
            }
        };

        worker.prepare_case(command)?;
        let before = worker.tree()?;
        let others_before = if command.truncates_wal() {
            Some(worker.fixtures.damaged_wal.other_families.clone())
        } else {
            read_other_families()?
        };

        let run = worker.run_command(command, Class::ALL, None)?;
        ensure!(run.exit == Exit::Code(0), "{name}: {}", run.exit_summary());
        let mut baseline = Self {
            before,
            after: worker.tree()?,
            operations: run.operations,
            digest: match promise {
                Promise::Repair | Promise::NewDatabase => worker.digest()?,
                _ => String::new(),
            },
            other_families: read_other_families()?,
            duration: Duration::ZERO,
        };

        let mut violations = Violations::new();
        if baseline.other_families != others_before {
            violations.push("rows or files of other column families changed".to_owned());
        }
        // A command may change the database and the paths in its arguments. The arguments do not
        // name the files of a split snapshot or of the hook, so those commands are exempt.
        let may_change = |path: &Path| {
            let mut outputs = command.arguments.split(' ').chain(["db"]);
            matches!(promise, Promise::Chunks | Promise::Hook(_))
                || outputs.any(|name| path.starts_with(name))
        };
        for path in baseline.before.changed(&baseline.after) {
            if !may_change(path) {
                violations.push(format!("{} changed", path.display()));
            }
        }

        if is_repair {
            worker.prepare_case(command)?;
            let start = Instant::now();
            let exit = worker.run_with_time_limit(command, TIME_LIMIT)?.exit;
            ensure!(exit == Exit::Code(0), "{name}, not watched: {exit:?}");
            baseline.duration = start.elapsed();
        }
        Ok((baseline, violations))
    }

    /// The number of the command's operations to which this kind of fault applies.
    pub(crate) fn count_operations(&self, command: &Command, kind: FaultKind) -> usize {
        let classes = kind.classes();
        let watched_path = command.watched_path(Some(&kind.fault()));
        let can_get_fault = |operation: &&Operation| {
            classes.contains(&operation.class)
                && operation.path.to_string_lossy().contains(watched_path)
        };
        self.operations.iter().filter(can_get_fault).count()
    }
}

/// A command that ran with a fault, and the violations found so far.
pub(crate) struct Trial<'a> {
    pub(crate) worker: &'a Worker<'a>,
    pub(crate) baseline: &'a Baseline,
    pub(crate) command: &'a Command,
    pub(crate) kind: FaultKind,
    pub(crate) run: &'a Run,
    pub(crate) violations: Violations,
}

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

impl Trial<'_> {
    /// Checks the command's guarantees, and returns the violations.
    pub(crate) fn judge(mut self) -> Result<Violations> {
        self.judge_exit();
        self.judge_failed_sync();
        match self.command.promise {
            Promise::Files | Promise::Chunks => self.judge_files()?,
            Promise::NewDatabase | Promise::Repair => self.judge_database()?,
            Promise::Hook(mode) => self.judge_hook(mode)?,
            // `interleave` checks commands that only read.
            Promise::ConsistentRead => {}
        }
        Ok(self.violations)
    }

    /// Records a violation unless `condition` holds.
    fn require(&mut self, condition: bool, message: impl FnOnce() -> String) {
        if !condition {
            self.violations.push(message());
        }
    }

    /// Records a violation for each of these paths.
    fn report_each<'p>(&mut self, paths: impl Iterator<Item = &'p Path>, problem: &str) {
        for path in paths {
            self.violations
                .push(format!("{} {problem}", path.display()));
        }
    }

    fn tests_hook(&self) -> bool {
        matches!(self.command.promise, Promise::Hook(_))
    }

    /// Requires a documented exit code, and no panic.
    fn judge_exit(&mut self) {
        let run = self.run;
        let is_expected = match run.exit {
            Exit::Signal(Signal::SIGKILL) => self.kind.kills(),
            // A kill at a random moment is implemented as a short time limit.
            Exit::Hangs => self.kind == FaultKind::Random,
            Exit::Code(0) => true,
            // A command may report the fault as an error, but the hook must not fail its node.
            Exit::Code(3) => !self.tests_hook(),
            _ => false,
        };
        self.require(is_expected || self.hook_refused_to_start(), || {
            run.exit_summary()
        });

        let panic_texts = ["panicked at", "terminate called", "core dumped"];
        let has_panicked = panic_texts.iter().any(|text| run.stderr.contains(text));
        self.require(!has_panicked, || format!("panic: {}", run.exit_summary()));
    }

    /// Requires that the command does not succeed after the sync of an output has failed.
    fn judge_failed_sync(&mut self) {
        let run = self.run;
        if self.kind.kills() || self.tests_hook() || run.exit != Exit::Code(0) {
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
        let warns_of_copy = is_for_copy && run.stderr.contains("cannot keep the snapshot");
        // A warning is also enough for the cleanup, which begins when the switch is durable.
        let warns_of_cleanup = run.stderr.contains("the cleanup failed");
        let may_succeed = !self.is_output(*inode) || warns_of_copy || warns_of_cleanup;
        self.require(may_succeed, || {
            format!("success although the sync of {} failed", path.display())
        });
    }

    /// Whether the hook failed to start after an injected EACCES. That is allowed, because it tests
    /// for hard links at startup.
    fn hook_refused_to_start(&self) -> bool {
        let refusal = "cannot make the hook for blob info snapshots";
        let is_refused = self.run.exit == Exit::Code(1) && self.run.stderr.contains(refusal);
        self.kind == FaultKind::Eacces && is_refused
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

    /// Requires that each output is complete or unchanged, and that a rerun creates all outputs.
    fn judge_files(&mut self) -> Result<()> {
        let Baseline { before, after, .. } = self.baseline;
        let now = self.worker.tree()?;
        let run = self.run;
        let outputs: BTreeSet<&Path> = before.differences(after).collect();
        // Chunks are the files into which a command splits a snapshot.
        let writes_chunks = self.command.promise == Promise::Chunks;
        let non_outputs = before.changed(&now).filter(|path| !outputs.contains(path));
        self.report_each(non_outputs, "changed");

        for &output in &outputs {
            let found = now.entries.get(output);
            let is_new = found == after.entries.get(output);
            let is_old = found == before.entries.get(output);
            // A chunk may have another name for now. The whole set is checked below.
            let is_absent_chunk = writes_chunks && found.is_none();
            // If `report` cannot read an input, it still writes a complete page that names the
            // input.
            let is_page = |page: &[u8]| page.trim_ascii_end().ends_with(b"</html>");
            let is_page_with_error = self.kind == FaultKind::Read
                && run.exit == Exit::Code(3)
                && now.bytes(output).is_some_and(is_page);

            let output = output.display();
            let is_allowed = is_new || is_old || is_absent_chunk || is_page_with_error;
            self.require(is_allowed, || match found {
                Some(_) => format!("{output} is neither the old one nor the new one"),
                None => format!("{output} is gone"),
            });
            self.require(is_new || run.exit != Exit::Code(0), || {
                format!("success without {output}")
            });
        }

        if writes_chunks {
            self.judge_mixed_chunks(&now)?;
            let is_whole = contains_files_of(&now, before, &outputs)
                || contains_files_of(&now, after, &outputs);
            self.require(is_whole, || {
                "neither the old set nor the new one is there in whole, whatever the names".into()
            });
        }

        // Rerun the command if it has left its work unfinished.
        if now == *before || now == *after {
            return Ok(());
        }
        let has_output = outputs
            .iter()
            .any(|output| now.entries.contains_key(*output));
        let mut arguments = self.command.arguments.clone();
        if has_output && !arguments.contains(" --force") {
            arguments += " --force";
        }
        let program = &self.worker.fixtures.blob_snapshot;
        if self.require_success("the same command again", program, &arguments)? {
            let problem = "is left, missing or wrong after the same command again";
            self.report_each(self.worker.tree()?.differences(after), problem);
        }
        Ok(())
    }

    /// Runs a program that must succeed, and returns whether it did.
    fn require_success(&mut self, context: &str, program: &Path, arguments: &str) -> Result<bool> {
        let run = self.worker.run(program, arguments)?;
        let succeeded = run.exit == Exit::Code(0);
        self.require(succeeded, || format!("{context}: {}", run.exit_summary()));
        Ok(succeeded)
    }

    /// Requires that `join` rejects every set that mixes old and new chunks.
    fn judge_mixed_chunks(&mut self, now: &Tree) -> Result<()> {
        // Group the chunks by the total in their names, such as 3 in `out.chunk-0-of-3.bin`.
        let mut sets: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for name in now.entries.keys().filter_map(|path| path.to_str()) {
            if let Some((_, numbering)) = name.split_once("chunk-")
                && let Some((_, count)) = numbering.split_once("-of-")
                && !name.contains('/')
            {
                sets.entry(count).or_default().push(name);
            }
        }

        for (count, set) in sets {
            let is_entirely_from = |tree: &Tree| {
                let mut paths = set.iter().map(Path::new);
                paths.all(|path| now.entries.get(path) == tree.entries.get(path))
            };
            if is_entirely_from(&self.baseline.before) || is_entirely_from(&self.baseline.after) {
                continue;
            }
            let join = format!("join {} -o ../joined.bin -f", set.join(" "));
            let program = &self.worker.fixtures.blob_snapshot;
            let joins = self.worker.run(program, &join)?.exit == Exit::Code(0);
            self.require(!joins, || {
                format!("the chunks of {count} join to a snapshot that is neither")
            });
        }
        Ok(())
    }

    /// Requires that the database is complete or unchanged, and that a rerun completes it.
    fn judge_database(&mut self) -> Result<()> {
        let before = &self.baseline.before;
        let now = self.worker.tree()?;
        let current = Path::new(CURRENT);
        let damaged = &self.worker.fixtures.damaged_wal;
        let interrupted = InterruptedRestore {
            is_switched: now.entries.get(current) != before.entries.get(current),
            wal: if !self.command.truncates_wal() {
                WalState::Intact
            } else if now.bytes(&damaged.log) == Some(&damaged.intact_part) {
                WalState::Truncated
            } else {
                WalState::Corrupt
            },
            tree: now,
        };

        self.judge_switch(&interrupted);
        self.judge_stale_snapshots(&interrupted);
        self.judge_existing_files(&interrupted);
        if interrupted.tree == *before {
            return Ok(());
        }
        self.judge_restore_rerun(&interrupted)
    }

    /// Requires that the exit code, the rows and the WAL fit the restore's progress.
    fn judge_switch(&mut self, interrupted: &InterruptedRestore) {
        let is_failure = self.run.exit != Exit::Code(0);
        if !interrupted.is_switched {
            self.require(is_failure, || "success, and nothing was done".into());
            self.require(interrupted.wal != WalState::Truncated, || {
                "a node can start on old tables and a gap".into()
            });
        } else if interrupted.wal == WalState::Corrupt {
            // A repair truncates the WAL after the switch. Until then, RocksDB must refuse to open
            // the database, so that no node starts.
            self.require(is_failure, || "success, and the log is not cut".into());
            let open_fails = self.worker.other_families().is_err();
            self.require(open_fails, || "RocksDB accepts the corrupt log".into());
        } else {
            self.judge_rows("the database that is there");
        }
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
        self.require(contains_files_of(now, before, &stale), || {
            "a stale snapshot is lost".into()
        });

        if interrupted.is_switched {
            let not_renamed = stale
                .into_iter()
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
        let is_repair = self.command.promise == Promise::Repair;
        let damaged_log = &self.worker.fixtures.damaged_wal.log;
        let may_change = |path: &Path| {
            let is_truncated_log = interrupted.wal == WalState::Truncated && path == damaged_log;
            let is_in_new_database = !is_repair && path.starts_with("db");
            path == Path::new(CURRENT)
                || is_in_snapshot_dir(path)
                || is_truncated_log
                || is_in_new_database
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

        let may_differ = |path: &Path| {
            // This record must exist, but it contains the time of its run.
            let is_record_in_both = path.to_string_lossy().contains(RestoreRecord::FILE)
                && now.entries.contains_key(path)
                && after.entries.contains_key(path);
            let is_renamed_record = has_other_ids && record_kind(path).is_some();
            belongs_to_rocksdb(path) || is_record_in_both || is_renamed_record
        };
        let differences = now.differences(after).filter(|path| !may_differ(path));
        self.report_each(
            differences,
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

    /// Requires that the database has the snapshot's digest, and that its other column families are
    /// unchanged.
    fn judge_rows(&mut self, context: &str) {
        let Baseline {
            digest,
            other_families,
            ..
        } = self.baseline;
        let found = self.worker.digest();
        let is_right = found.as_ref().is_ok_and(|found| found == digest);
        self.require(is_right, || {
            format!("{context} has digest {found:?}, not {digest}")
        });
        if let Some(expected) = other_families {
            let found = self.worker.other_families();
            let is_same = found.as_ref().is_ok_and(|found| found == expected);
            self.require(is_same, || {
                format!(
                    "{context} has other column families than before: {found:?}, not {expected:?}"
                )
            });
        }
    }

    /// Requires that the node reaches its last event, and that a valid *artifact*, a checkpoint or
    /// snapshot of the hook, stays until a newer artifact is complete. Then tests restarts.
    fn judge_hook(&mut self, mode: &str) -> Result<()> {
        let may_end_early = self.kind.kills() || self.hook_refused_to_start();
        let reached_last_event = self.run.stdout.contains(r#""what":"ended""#);
        self.require(may_end_early || reached_last_event, || {
            "the node did not get to its last event".into()
        });

        let now = self.worker.tree()?;
        let existing = finished_artifacts(&self.baseline.before);
        let found = finished_artifacts(&now);
        for (name, content) in &existing {
            let is_replaced = found.keys().any(|other| other.epoch > name.epoch);
            self.require(is_replaced || found.get(name) == Some(content), || {
                format!("{name} is gone or changed, and nothing newer is there")
            });
        }

        let epochs = existing.keys().chain(found.keys()).map(|name| name.epoch);
        let newest = epochs.max().unwrap_or(Epoch(0));
        self.judge_restarts(mode, newest)
    }

    /// Requires that the artifacts match an in-memory model, the [`Oracle`], after the node
    /// restarts. `newest` is the epoch of the newest artifact so far.
    fn judge_restarts(&mut self, mode: &str, newest: Epoch) -> Result<()> {
        // The run with the fault had `STREAM.epochs + 1` epochs.
        let stream = EventStream {
            epochs: STREAM.epochs + 2,
            ..STREAM
        };
        let oracle = Oracle::new(stream).map_err(|error| anyhow!("{error}"))?;

        // First the node only starts again. Then it also processes one more epoch.
        for (epochs, min_epoch) in [(0, newest), (stream.epochs, Epoch(newest.0 + 1))] {
            let started = format!("started again with {epochs} epochs");
            let program = &self.worker.fixtures.reference_node;
            if !self.require_success(&started, program, &node_arguments(mode, epochs, "node"))? {
                return Ok(());
            }
            match oracle.check(&self.worker.case_dir().join("node")) {
                Err(finding) => self.violations.push(format!("{started}: {finding}")),
                Ok(names) => self.require(names.iter().any(|name| name.epoch >= min_epoch), || {
                    format!("{started}, only {names:?} is there")
                }),
            }
            let foreign = self.worker.case_dir().join(HOOK_DIR).join(FOREIGN_FILE);
            self.require(foreign.exists(), || {
                "a file of somebody else is gone".into()
            });
        }
        Ok(())
    }
}

fn is_in_snapshot_dir(path: &Path) -> bool {
    path.parent() == Some(SNAPSHOT_DIR.as_ref())
}

/// Whether `path` is inside the database, and is neither a restore's temporary file nor in the
/// snapshot directory.
fn belongs_to_rocksdb(path: &Path) -> bool {
    let db = Path::new("db");
    let is_inside_database = path.starts_with(db) && path != db;
    let is_temporary = path.to_string_lossy().contains("restore");
    is_inside_database && !is_temporary && !is_in_snapshot_dir(path)
}

/// Whether `tree` contains, under any name, each file that `source` has at one of these `paths`.
fn contains_files_of(tree: &Tree, source: &Tree, paths: &BTreeSet<&Path>) -> bool {
    paths
        .iter()
        .filter_map(|path| source.bytes(path))
        .all(|bytes| tree.has_file_with(bytes))
}

/// The hook's finished checkpoints and snapshots in `tree`, each with its files.
fn finished_artifacts(tree: &Tree) -> BTreeMap<ArtifactName, Vec<(&PathBuf, &Entry)>> {
    let mut finished: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (path, entry) in &tree.entries {
        if let Some(name) = artifact_of(path)
            && !name.unfinished
        {
            finished.entry(name).or_default().push((path, entry));
        }
    }
    finished
}

/// The name of the checkpoint or snapshot to which `path` belongs.
fn artifact_of(path: &Path) -> Option<ArtifactName> {
    let first_component = path.strip_prefix(HOOK_DIR).ok()?.iter().next()?;
    ArtifactName::parse(first_component.to_str()?)
}

/// Returns `KIND` if `path` is a record of a restore with the name `KIND-IDS`, where `IDS` are the
/// IDs of column families.
fn record_kind(path: &Path) -> Option<&str> {
    let name = path.strip_prefix(SNAPSHOT_DIR).ok()?.to_str()?;
    let (kind, _ids) = name.split_once('-')?;
    match kind {
        RestoreRecord::FILE | "MARKS_MISSING" => Some(kind),
        _ => None,
    }
}
