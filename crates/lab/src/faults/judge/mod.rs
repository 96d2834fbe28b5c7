//! Checks that a command has kept its guarantees despite an injected fault.
//!
//! The *baseline* is a run of the command without a fault. The files that a fault leaves are
//! compared with the files before and after the baseline. The command is then rerun, and must
//! finish its work. Paths are relative to the command's working directory, where `db` is the
//! database.
//!
//! The baseline itself is judged by the same rules, which also compare it with the fixtures.

mod baseline;
mod database;
mod durability;
mod files;
mod hook;
mod rows;
mod status;
mod store;
mod trial;

use anyhow::Result;

pub(crate) use self::baseline::Baseline;
pub(crate) use self::trial::{Trial, Violations};
use super::commands::{Command, FaultKind, Promise};
use super::worker::Worker;

/// Runs a command without a fault. Also returns any violations in that run.
pub(crate) fn run_baseline(
    worker: &Worker<'_>,
    command: &Command,
) -> Result<(Baseline, Violations)> {
    let baseline = Baseline::new(worker, command)?;
    let mut trial = Trial {
        worker,
        baseline: &baseline,
        command,
        // This kind excuses nothing in a run that succeeds.
        kind: FaultKind::Eio,
        run: &baseline.run,
        violations: Violations::new(),
    };
    trial.judge_scope();
    if matches!(command.promise, Promise::NewDatabase | Promise::Repair) {
        trial.judge_against_healthy_node();
    }
    let violations = trial.judge()?;
    Ok((baseline, violations))
}

impl Trial<'_> {
    /// Checks the command's guarantees, and returns the violations.
    pub(crate) fn judge(mut self) -> Result<Violations> {
        self.judge_exit();
        self.judge_failed_sync();
        self.judge_durability()?;
        match self.command.promise {
            Promise::Files | Promise::Chunks => self.judge_files()?,
            Promise::NewDatabase | Promise::Repair => self.judge_database()?,
            Promise::DryRun => self.judge_dry_run()?,
            Promise::Store(epochs) => self.judge_store(epochs)?,
            Promise::Verdict(verdict) => self.judge_status(verdict)?,
            Promise::Hook(set_up) => self.judge_hook(set_up)?,
            // `interleave` checks commands that only read.
            Promise::ConsistentRead => {}
        }
        Ok(self.violations)
    }
}
