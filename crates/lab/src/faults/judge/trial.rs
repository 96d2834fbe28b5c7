//! A run that is being judged, and the requirements that every command must meet.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::sync::PoisonError;

use anyhow::Result;
use nix::sys::signal::Signal;

use super::baseline::Baseline;
use crate::faults::commands::{Command, FaultKind, Promise, STATE_DIR};
use crate::faults::supervise::{Exit, Run};
use crate::faults::worker::{Tree, Worker};

/// A message for each guarantee that a command has broken.
pub(crate) type Violations = Vec<String>;

/// A command that ran with a fault, and the violations found so far.
pub(crate) struct Trial<'a> {
    pub(crate) worker: &'a Worker<'a>,
    pub(crate) baseline: &'a Baseline,
    pub(crate) command: &'a Command,
    pub(crate) kind: FaultKind,
    pub(crate) run: &'a Run,
    pub(crate) violations: Violations,
}

impl Trial<'_> {
    /// Records a violation unless `condition` holds.
    pub(super) fn require(&mut self, condition: bool, message: impl FnOnce() -> String) {
        if !condition {
            self.violations.push(message());
        }
    }

    /// Records a violation for each of these paths.
    pub(super) fn report_each<'p>(&mut self, paths: impl Iterator<Item = &'p Path>, problem: &str) {
        for path in paths {
            self.violations
                .push(format!("{} {problem}", path.display()));
        }
    }

    pub(super) fn tests_hook(&self) -> bool {
        matches!(self.command.promise, Promise::Hook(_))
    }

    /// Requires a documented exit code, and no panic.
    pub(super) fn judge_exit(&mut self) {
        let run = self.run;
        let is_expected = match run.exit {
            Exit::Signal(Signal::SIGKILL) => self.kind.kills(),
            // A kill at a random moment is implemented as a short time limit.
            Exit::Hangs => self.kind == FaultKind::Random,
            // A command may report the fault as an error, but the hook must not fail its node.
            Exit::Code(3) => !self.tests_hook(),
            _ => self.has_succeeded(),
        };
        self.require(is_expected || self.hook_refused_to_start(), || {
            run.exit_summary()
        });

        let panic_texts = ["panicked at", "terminate called", "core dumped"];
        let has_panicked = panic_texts.iter().any(|text| run.stderr.contains(text));
        self.require(!has_panicked, || format!("panic: {}", run.exit_summary()));
    }

    /// Whether the hook failed to start after an injected EACCES. That is allowed, because it tests
    /// for hard links at startup.
    pub(super) fn hook_refused_to_start(&self) -> bool {
        let refusal = "cannot make the hook for blob info snapshots";
        let is_refused = self.run.exit == Exit::Code(1) && self.run.stderr.contains(refusal);
        self.kind == FaultKind::Eacces && is_refused
    }

    /// Runs a program that must succeed, and returns whether it did.
    pub(super) fn require_success(
        &mut self,
        context: &str,
        program: &Path,
        arguments: &str,
    ) -> Result<bool> {
        let run = self.worker.run(program, arguments)?;
        let succeeded = run.exit == Exit::Code(0);
        self.require(succeeded, || format!("{context}: {}", run.exit_summary()));
        Ok(succeeded)
    }

    /// Whether the command has exited as it does without a fault.
    pub(super) fn has_succeeded(&self) -> bool {
        self.run.exit == self.command.normal_exit()
    }

    /// Requires that the baseline has changed only the files that are its job.
    pub(super) fn judge_scope(&mut self) {
        let command = self.command;
        let may_change = |path: &Path| match command.promise {
            // The arguments do not name the files of a split snapshot or of the hook.
            Promise::Chunks | Promise::Hook(_) => true,
            Promise::NewDatabase | Promise::Repair => path.starts_with("db"),
            Promise::Verdict(_) => path.starts_with(STATE_DIR),
            _ => command
                .arguments
                .split(' ')
                .any(|name| path.starts_with(name)),
        };
        let changed = self.baseline.before.changed(&self.baseline.after);
        self.report_each(changed.filter(|path| !may_change(path)), "changed");
    }

    /// Calls `judge_rerun`, unless it has already passed on the files `now`. Many faults leave
    /// exactly the same files, and the rerun is the most costly part of a case.
    pub(super) fn once_per_tree(
        &mut self,
        now: &Tree,
        judge_rerun: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let mut hasher = DefaultHasher::new();
        // The recovery after a kill can differ from the recovery after an error.
        (now, self.kind.kills()).hash(&mut hasher);
        let hash = hasher.finish();
        let recovered = &self.baseline.recovered_trees;
        let recovered = || recovered.lock().unwrap_or_else(PoisonError::into_inner);
        if recovered().contains(&hash) {
            return Ok(());
        }

        judge_rerun(self)?;
        if self.violations.is_empty() {
            recovered().insert(hash);
        }
        Ok(())
    }
}
