//! Judges a node that has passed a boundary with its hook.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use nix::errno::Errno;
use snapshot_file::naming::{ArtifactKind, ArtifactName, invalid_blobs_path};
use snapshot_format::Epoch;

use super::trial::Trial;
use crate::faults::commands::{GUIDE_LIVE, HOOK_DIR, HookSetUp, STREAM};
use crate::faults::supervise::{Exit, Fault};
use crate::faults::worker::{Entry, FOREIGN_FILE, Tree};
use crate::node::guide::NO_FILE;
use crate::simulation::{EventStream, Oracle};

/// The epoch that the boundary with the fault begins. The first boundary begins epoch 2.
const EPOCH: Epoch = Epoch(STREAM.epochs + 2);

/// The number of boundaries that the node has passed in the end: one more follows the fault.
const BOUNDARIES: u32 = STREAM.epochs + 2;

impl Trial<'_> {
    /// Requires that the node reaches its last event, and that a valid *artifact*, a checkpoint or
    /// snapshot of the hook, stays until a newer artifact is complete. Then tests restarts.
    pub(super) fn judge_hook(&mut self, set_up: HookSetUp) -> Result<()> {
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
        let stream = EventStream {
            epochs: BOUNDARIES,
            ..STREAM
        };
        let oracle = Oracle::new(stream).map_err(|error| anyhow!("{error}"))?;
        if matches!(set_up, HookSetUp::Guide(_)) {
            self.judge_node_file(&oracle)?;
        }
        if !self.kind.kills() && self.run.faulted_operation.is_none() {
            self.judge_undisturbed_hook(set_up, &now);
        }
        self.judge_restarts(set_up, &oracle, newest)
    }

    /// Requires that the hook does its work if there is no fault. Otherwise the node's writer could
    /// hide a hook that always fails.
    fn judge_undisturbed_hook(&mut self, set_up: HookSetUp, now: &Tree) {
        let stdout = &self.run.stdout;
        self.require(!stdout.contains(r#""outcome":"failed"#), || {
            format!("the hook failed: {stdout}")
        });
        let output = match set_up {
            HookSetUp::Guide("checkpoint") => artifact_path(ArtifactKind::Checkpoint),
            GUIDE_LIVE => invalid_blobs_path(&artifact_path(ArtifactKind::Snapshot)),
            _ => artifact_path(ArtifactKind::Snapshot),
        };
        self.require(now.entries.contains_key(&output), || {
            format!("{} is missing", output.display())
        });
        for path in now.paths().filter(|path| path.starts_with(&output)) {
            self.require_durable(path, self.run.operations.len());
        }
    }

    /// Requires that the node has read the right file at its boundary, that the file was durable by
    /// then, and that it still exists. A node that was killed must get the file after a restart.
    fn judge_node_file(&mut self, oracle: &Oracle) -> Result<()> {
        let run = self.run;
        let file = artifact_path(ArtifactKind::Snapshot);
        let name = file.display();
        let full_path = self.worker.case_dir().join(&file);
        let is_right =
            || fs::read(&full_path).is_ok_and(|bytes| oracle.counted_file(EPOCH) == Some(&bytes));

        let has_passed_boundary = run.stdout.contains(&format!(r#""epoch":{EPOCH},"#));
        // The node also replays the previous boundary.
        for error in run.stderr.lines().filter(|line| line.contains(NO_FILE)) {
            self.require(self.has_hit_node(error), || error.to_owned());
        }
        let has_given_up = run.stderr.contains(&format!("{NO_FILE} of epoch {EPOCH}"));
        if (has_passed_boundary || self.has_succeeded()) && !has_given_up {
            self.require(is_right(), || format!("{name} is missing or wrong"));
            match run.opened_after.get(&full_path) {
                Some(&count) if self.has_traced_all_changes() => self.require_durable(&file, count),
                Some(_) => {}
                None => self
                    .violations
                    .push(format!("the node has not read {name}")),
            }
        }

        if self.kind.kills() {
            // Walrus does not wait for the hook's startup before it replays the boundary.
            let arguments = self.command.arguments.replace(" --settle", "");
            let rerun = self
                .worker
                .run(&self.worker.fixtures.reference_node, &arguments)?;
            let has_read = rerun.exit == Exit::Code(0) && !rerun.stderr.contains(NO_FILE);
            self.require(has_read && is_right(), || {
                format!(
                    "{name} is missing or wrong after a restart: {}",
                    rerun.exit_summary()
                )
            });
        }
        Ok(())
    }

    /// Whether the fault has hit the node's own code, which runs on the main thread, and has caused
    /// its `error`. Nothing else excuses a missing file.
    fn has_hit_node(&self, error: &str) -> bool {
        let errno = match self.kind.fault() {
            Fault::Error(errno) => errno,
            Fault::DiskFull => Errno::ENOSPC,
            _ => return false,
        };
        let reports = |errno: Errno| error.contains(&format!("(os error {})", errno as i32));
        self.run.operations.iter().any(|operation| {
            // `create_dir_all` reports EEXIST if it cannot examine the existing directory.
            let has_hidden_dir = operation.path.ends_with(HOOK_DIR) && reports(Errno::EEXIST);
            operation.is_on_main_thread
                && operation.has_injected_error
                && (reports(errno) || has_hidden_dir)
        })
    }

    /// Requires that the artifacts match an in-memory model, the [`Oracle`], after the node
    /// restarts. `newest` is the epoch of the newest artifact so far.
    fn judge_restarts(&mut self, set_up: HookSetUp, oracle: &Oracle, newest: Epoch) -> Result<()> {
        // First the node only starts again. Then it also processes one more epoch.
        for (epochs, min_epoch) in [(0, newest), (BOUNDARIES, Epoch(newest.0 + 1))] {
            let started = format!("started again with {epochs} epochs");
            let program = &self.worker.fixtures.reference_node;
            if !self.require_success(&started, program, &set_up.node_arguments(epochs, "node"))? {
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

/// The path of an artifact of the boundary with the fault.
fn artifact_path(kind: ArtifactKind) -> PathBuf {
    Path::new(HOOK_DIR).join(ArtifactName::finished(kind, EPOCH).to_string())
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
