//! The last steps of a random sequence, its *incident*: the node accepts new blobs, and one of its
//! logs is corrupted or deleted. The node may start, or even pass an epoch boundary, before anyone
//! looks. An operator then follows the messages, and this module checks where they have led.
//!
//! Every incident ends with a repair. If no command shows the damage, the operator repairs the
//! database anyway, as one might for an unrelated reason.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::observe::{Metadata, intact_slivers, open_copy, read_slivers};
use super::operator::{Look, Message, Operator};
use super::peers::Networks;
use super::play::{corrupt_log, logs_with_records};
use super::step::choose;
use crate::faults::supervise::{Exit, THIS_BINARY};
use crate::faults::worker::Worker;

/// The actions of `fault-injection node` that end a log, and keep it in use. The empty action
/// continues the same log.
const PARTIAL_FLUSHES: [&str; 5] = [
    "",
    "flush-primary",
    "flush-metadata-flag",
    "flush-objects",
    "flush-tables",
];

/// The commands with which the operator looks for damage. After a boundary they run in this order,
/// because the alert of `status` is what makes an operator look then.
const LOOKS: [Look; 3] = [Look::Status, Look::CheckFiles, Look::Check];

/// The share of incidents that lose *whole uploads*: one log has all writes of the new blobs, and
/// is deleted. No other log contradicts that loss, so often only a snapshot shows it. Independent
/// choices would rarely produce this case.
const SHARE_OF_WHOLE_UPLOADS: f64 = 0.3;

const FORGOTTEN_ALARM: &str = "`status` has raised an alarm, but no command repeats it";

#[derive(Debug)]
pub(super) struct Incident {
    /// The node's actions before the damage, as arguments of `fault-injection node`.
    actions: Vec<&'static str>,
    /// Selects one of the logs, of which 0 is the oldest.
    log_choice: usize,
    /// Whether that log is deleted, instead of corrupted.
    is_deleted: bool,
    /// Whether the timer of `status` runs right after the damage. Nobody reads its output.
    timer_runs: bool,
    first_look: FirstLook,
    /// The commands that the operator tries before the boundary, until one shows damage.
    looks: [Look; 3],
}

/// When the operator first examines the damaged node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FirstLook {
    BeforeStart,
    AfterStart,
    AfterBoundary,
}

/// Why the operator repairs the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// A command has failed or has mentioned damage, with another verdict than `differs`.
    Alarm,
    /// `status` has found that the node differs from its peers.
    Differs,
    /// No command has shown the damage, even after a boundary.
    Unrelated,
}

pub(super) enum Ending {
    Repaired(Reason),
    /// The messages have not led to a complete repair, for this cause.
    Misled(String),
}

impl Incident {
    pub(super) fn of_seed(seed: u64) -> Self {
        use FirstLook::{AfterBoundary, AfterStart, BeforeStart};

        // The other steps use stream 0.
        let rng = &mut crate::random(seed, 1);
        let loses_whole_uploads = rng.random_bool(SHARE_OF_WHOLE_UPLOADS);

        // Otherwise, each of the blobs' three writes may be in its own log. The slivers of `store`
        // make each log long enough to have intact records on both sides of a corruption.
        let mut actions = vec!["store", "register", "store"];
        for write in ["upload", "certify"] {
            if !loses_whole_uploads {
                actions.push(choose(rng, &PARTIAL_FLUSHES));
            }
            actions.extend([write, "store"]);
        }
        actions.extend([choose(rng, &PARTIAL_FLUSHES), "register-later", "store"]);
        actions.retain(|action| !action.is_empty());

        let mut looks = LOOKS;
        looks.shuffle(rng);
        let incident = Self {
            actions,
            // Each number of logs, from 1 to 4, divides 12.
            log_choice: rng.random_range(0..12),
            is_deleted: rng.random(),
            timer_runs: rng.random_bool(0.25),
            first_look: choose(rng, &[BeforeStart, BeforeStart, AfterStart, AfterBoundary]),
            looks,
        };
        if !loses_whole_uploads {
            return incident;
        }
        Self {
            log_choice: 0,
            is_deleted: true,
            first_look: choose(rng, &[BeforeStart, AfterStart, AfterBoundary]),
            ..incident
        }
    }

    /// Plays the incident on a database on which a node starts.
    pub(super) fn play(
        &self,
        worker: &Worker<'_>,
        networks: &Networks,
        is_verbose: bool,
    ) -> Result<Ending> {
        if is_verbose {
            println!("{self:?}");
        }
        let network = networks.of(&worker.case_dir().join("db"))?;
        let mut operator = Operator::new(worker, network, is_verbose)?;

        self.accept_blobs(worker)?;
        // The timer has run while the node was intact. The state that it saves must hide nothing.
        operator.look(Look::Status)?;
        let damaged_log = self.damage_log(worker)?;
        let has_timer_alarm = self.timer_runs && operator.find_alarm(&[Look::Status])?.is_some();

        if self.first_look == FirstLook::AfterStart {
            operator.start_node()?;
        }
        if self.first_look != FirstLook::AfterBoundary {
            if let Some(alarm) = operator.find_alarm(&self.looks)? {
                return repair(worker, &mut operator, Some(alarm), &damaged_log);
            }
            if has_timer_alarm {
                return Ok(misled(FORGOTTEN_ALARM, &operator));
            }
            if !self.is_deleted && self.first_look == FirstLook::BeforeStart {
                return Ok(misled("no command sees the corrupt log", &operator));
            }
        }

        operator.pass_boundary()?;
        let alarm = operator.find_alarm(&LOOKS)?;
        if alarm.is_none() && has_timer_alarm {
            return Ok(misled(FORGOTTEN_ALARM, &operator));
        }
        repair(worker, &mut operator, alarm, &damaged_log)
    }

    fn accept_blobs(&self, worker: &Worker<'_>) -> Result<()> {
        let arguments = format!("node db {}", self.actions.join(" "));
        let run = worker.run(THIS_BINARY.as_ref(), &arguments)?;
        ensure!(run.exit == Exit::Code(0), run.exit_summary());
        Ok(())
    }

    /// Damages one of the node's logs, and returns its path.
    fn damage_log(&self, worker: &Worker<'_>) -> Result<PathBuf> {
        let mut logs = logs_with_records(&worker.case_dir().join("db"))?;
        let log = logs.swap_remove(self.log_choice % logs.len());
        if self.is_deleted {
            fs::remove_file(&log)?;
        } else {
            corrupt_log(&log)?;
        }
        Ok(log)
    }
}

fn misled(cause: &str, operator: &Operator<'_>) -> Ending {
    Ending::Misled(format!("{cause}\n{}", operator.transcript))
}

/// Lets the `operator` follow the `alarm`, or else the manual, and checks the result.
fn repair(
    worker: &Worker<'_>,
    operator: &mut Operator<'_>,
    alarm: Option<Message>,
    damaged_log: &Path,
) -> Result<Ending> {
    // A start may already have dropped the later logs, which is not the messages' fault.
    let slivers = intact_slivers(worker, |file| file == damaged_log)?;

    let (reason, first_message) = match alarm {
        Some(alarm) if alarm.is_differs() => (Reason::Differs, alarm),
        Some(alarm) => (Reason::Alarm, alarm),
        None => (Reason::Unrelated, operator.start_repair()?),
    };
    operator.follow(first_message)?;

    // A node that fails to start, or has a row that cannot be read, is a violation too.
    let fault = match find_fault(worker, operator, &slivers) {
        Ok(None) => return Ok(Ending::Repaired(reason)),
        Ok(Some(fault)) => fault,
        Err(error) => format!("{error:#}"),
    };
    Ok(misled(
        &format!("{fault} (reason for the repair: {reason:?})"),
        operator,
    ))
}

/// Checks the database that the `operator` has left. It must have the `intact_slivers`.
fn find_fault(
    worker: &Worker<'_>,
    operator: &mut Operator<'_>,
    intact_slivers: &BTreeSet<u64>,
) -> Result<Option<String>> {
    if !operator.has_repaired {
        return Ok(Some("the messages have led to no repair".to_owned()));
    }

    let node = open_copy(worker)?;
    node.count_rows()?;
    if !read_slivers(&node)?.is_superset(intact_slivers) {
        return Ok(Some("intact slivers are gone".to_owned()));
    }
    let metadata = Metadata::read(worker, &node)?;
    if metadata.wrong_flag.is_some() {
        return Ok(metadata.wrong_flag);
    }
    if let Some(hidden_loss) = metadata.find_hidden_loss(&operator.listed_blobs) {
        return Ok(Some(hidden_loss));
    }

    if !operator.does_status_pass()? {
        return Ok(Some("`status` still fails".to_owned()));
    }
    if operator.has_passed_boundary {
        return Ok(None);
    }
    operator.pass_boundary()?;
    if !operator.does_status_pass()? {
        return Ok(Some("`status` fails after the next boundary".to_owned()));
    }
    Ok(None)
}
