//! The last steps of a random sequence, its *incident*: the node accepts new blobs, one of its logs
//! is corrupted or deleted, and the node may start before anyone looks. An operator then follows
//! the messages, and this module checks where they have led.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use rand::Rng as _;
use rand::seq::SliceRandom as _;
use snapshot_format::Epoch;
use snapshot_store::Db;

use super::observe::{
    blobs_without_metadata, find_false_flag, intact_slivers, open_copy, read_slivers,
};
use super::operator::{Look, Operator};
use super::play::{corrupt_log, logs_with_records};
use super::step::choose;
use crate::faults::node_writes::NEW_BLOBS;
use crate::faults::supervise::{Exit, THIS_BINARY};
use crate::faults::worker::Worker;
use crate::node::families::{METADATA, db_options};

/// The actions of `fault-injection node` that end a log, and keep it in use. The empty action
/// continues the same log.
const PARTIAL_FLUSHES: [&str; 5] = [
    "",
    "flush-primary",
    "flush-metadata-flag",
    "flush-objects",
    "flush-tables",
];

#[derive(Debug)]
pub(super) struct Incident {
    /// The node's actions before the damage, as arguments of `fault-injection node`.
    actions: Vec<&'static str>,
    /// Selects one of the logs.
    log_choice: usize,
    /// Whether that log is deleted, instead of corrupted.
    is_deleted: bool,
    /// Whether the timer of `status` runs right after the damage. Nobody reads its output.
    timer_runs: bool,
    /// Whether the node then starts before the operator looks.
    node_starts_first: bool,
    /// The commands that the operator tries, until one shows damage.
    looks: [Look; 3],
}

pub(super) enum Ending {
    Repaired,
    /// No command has seen the damage.
    Unseen {
        /// Whether the node has lost the metadata of a new blob.
        lacks_metadata: bool,
    },
    /// The messages have not led to a complete repair, for this reason.
    Misled(String),
}

impl Incident {
    pub(super) fn of_seed(seed: u64) -> Self {
        // The other steps use stream 0.
        let rng = &mut crate::random(seed, 1);

        // Each of the blobs' three writes may be in its own log. The slivers of `store` make each
        // log long enough to have intact records on both sides of a corruption.
        let mut actions = vec!["store", "register", "store"];
        for write in ["upload", "certify"] {
            actions.extend([choose(rng, &PARTIAL_FLUSHES), write, "store"]);
        }
        actions.retain(|action| !action.is_empty());

        let mut looks = [Look::Status, Look::CheckFiles, Look::Check];
        looks.shuffle(rng);
        Self {
            actions,
            log_choice: rng.random_range(0..6),
            is_deleted: rng.random(),
            timer_runs: rng.random_bool(0.25),
            node_starts_first: rng.random(),
            looks,
        }
    }

    /// Plays the incident on a database on which a node starts.
    pub(super) fn play(&self, worker: &Worker<'_>, is_verbose: bool) -> Result<Ending> {
        if is_verbose {
            println!("{self:?}");
        }
        let damaged_log = self.lose_writes(worker)?;
        let mut operator = Operator::new(worker, is_verbose)?;

        let has_timer_seen_damage = self.timer_runs && operator.look(Look::Status)?.is_some();
        if self.node_starts_first {
            operator.start_node()?;
        }
        // A start may already have dropped the later logs, which is not the messages' fault.
        let slivers = intact_slivers(worker, |file| file == damaged_log.as_path())?;

        for look in self.looks {
            if let Some(message) = operator.look(look)? {
                operator.follow(message)?;
                return judge_repair(worker, &mut operator, &slivers);
            }
        }
        if has_timer_seen_damage {
            let cause = "`status` has seen the damage, but no command shows it after the start";
            return Ok(Ending::Misled(cause.to_owned()));
        }
        if !self.is_deleted && !self.node_starts_first {
            return Ok(Ending::Misled("no command sees the corrupt log".to_owned()));
        }
        let lacks_metadata = lacks_new_metadata(worker)?;
        Ok(Ending::Unseen { lacks_metadata })
    }

    /// Runs the node, and damages one of its logs. Returns the path of that log.
    fn lose_writes(&self, worker: &Worker<'_>) -> Result<PathBuf> {
        let arguments = format!("node db {}", self.actions.join(" "));
        let run = worker.run(THIS_BINARY.as_ref(), &arguments)?;
        ensure!(run.exit == Exit::Code(0), run.exit_summary());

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

/// Checks the database that the `operator` has left. It must have the `intact_slivers`.
fn judge_repair(
    worker: &Worker<'_>,
    operator: &mut Operator<'_>,
    intact_slivers: &BTreeSet<u64>,
) -> Result<Ending> {
    // A node that fails to start, or has a row that cannot be read, is a violation too.
    let fault = match find_fault(worker, operator, intact_slivers) {
        Ok(None) => return Ok(Ending::Repaired),
        Ok(Some(fault)) => fault,
        Err(error) => format!("{error:#}"),
    };
    Ok(Ending::Misled(format!("{fault}\n{}", operator.transcript)))
}

fn find_fault(
    worker: &Worker<'_>,
    operator: &mut Operator<'_>,
    intact_slivers: &BTreeSet<u64>,
) -> Result<Option<String>> {
    let node = open_copy(worker)?;
    node.count_rows()?;
    if !read_slivers(&node)?.is_superset(intact_slivers) {
        return Ok(Some("intact slivers are gone".to_owned()));
    }
    if let Some(false_flag) = find_false_flag(&node)? {
        return Ok(Some(false_flag));
    }

    // This is the latest epoch of the fixtures, so these blobs have not expired for any database.
    let epoch = Epoch(worker.fixtures.restored_epoch);
    for blob_id in blobs_without_metadata(&node, |row| row.is_certified_at(epoch))? {
        if !operator.listed_blobs.contains(&blob_id) {
            return Ok(Some(format!(
                "no command has shown that {blob_id} lacks its metadata"
            )));
        }
    }

    if !operator.does_status_pass()? {
        return Ok(Some("`status` still fails".to_owned()));
    }
    Ok(None)
}

/// Whether the metadata of a new blob is lost. Only that column family is opened, because the
/// others may keep a node from starting.
fn lacks_new_metadata(worker: &Worker<'_>) -> Result<bool> {
    let db = worker.case_dir().join("db");
    let db = Db::open_cf_for_read_only(&db_options(), db, [METADATA], false)?;
    let metadata = db.cf_handle(METADATA).context("there is no metadata")?;
    for blob_id in NEW_BLOBS {
        if db.get_cf(metadata, blob_id)?.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}
