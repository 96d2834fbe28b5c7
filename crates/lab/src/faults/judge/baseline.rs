//! Runs a command without a fault, and records the results with which its cases are compared.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::rows::ReplacedRows;
use crate::faults::commands::{Command, FaultKind, Promise};
use crate::faults::supervise::{Exit, Operation, Run, TIME_LIMIT};
use crate::faults::syscalls::Class;
use crate::faults::worker::{Tree, Worker};
use crate::node::families::Contents;

/// The result of a command without a fault.
pub(crate) struct Baseline {
    pub(super) before: Tree,
    pub(super) after: Tree,
    /// The run, with all its file operations, reads included.
    pub(crate) run: Run,
    /// The digest of the restored database, or empty if the command restores none.
    pub(crate) digest: String,
    /// The rows that the command has restored, if any.
    pub(super) rows: ReplacedRows,
    /// For a repair, the column families that it must not change, such as the slivers.
    pub(crate) other_families: Option<Contents>,
    /// How long a repair takes when no system call is intercepted.
    pub(crate) duration: Duration,
    /// The hashes of the trees on which a rerun of the command has passed.
    pub(super) recovered_trees: Mutex<HashSet<u64>>,
}

impl Baseline {
    /// Runs `command`, and leaves its files in the worker's directory.
    pub(super) fn new(worker: &Worker<'_>, command: &Command) -> Result<Self> {
        let name = &command.name;
        let mut other_families = None;
        let mut duration = Duration::ZERO;
        if command.promise == Promise::Repair {
            worker.prepare_case(command)?;
            other_families = Some(match worker.fixtures.damaged_wal(command) {
                Some(damaged) => damaged.other_families.clone(),
                None => worker.other_families()?,
            });

            let start = Instant::now();
            let run = worker.run_with_time_limit(command, TIME_LIMIT)?;
            ensure!(run.exit == Exit::Code(0), "{name}: {}", run.exit_summary());
            duration = start.elapsed();
        }

        worker.prepare_case(command)?;
        let before = worker.tree()?;
        let run = worker.run_command(command, Class::ALL, None)?;
        ensure!(
            run.exit == command.normal_exit(),
            "{name}: {}",
            run.exit_summary()
        );
        let after = worker.tree()?;
        let (digest, rows) = match command.promise {
            Promise::Repair | Promise::NewDatabase => {
                (worker.digest(command)?, ReplacedRows::read(worker)?)
            }
            _ => Default::default(),
        };
        Ok(Self {
            before,
            after,
            run,
            digest,
            rows,
            other_families,
            duration,
            recovered_trees: Mutex::default(),
        })
    }

    /// The command's operations to which this kind of fault applies.
    pub(crate) fn operations(&self, command: &Command, kind: FaultKind) -> Vec<&Operation> {
        let classes = kind.classes();
        let watched_path = command.watched_path(Some(&kind.fault()));
        let can_get_fault = |operation: &&Operation| {
            let mut ancestors = operation.path.ancestors();
            classes.contains(&operation.class) && ancestors.any(|dir| dir.ends_with(watched_path))
        };
        self.run.operations.iter().filter(can_get_fault).collect()
    }

    /// The signature of number `at` of those operations, and its number among the operations with
    /// that signature. These find the operation in a run whose threads take other turns.
    pub(crate) fn identify(&self, command: &Command, kind: FaultKind, at: usize) -> (&str, usize) {
        let operations = self.operations(command, kind);
        let signature = &operations[at - 1].signature;
        let so_far = operations[..at].iter();
        let occurrence = so_far.filter(|other| other.signature == *signature).count();
        (signature, occurrence)
    }
}
