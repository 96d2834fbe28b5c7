//! Creates a realistic database from several epochs of events and garbage collection. The node stops at a boundary, with entries
//! in compacted files, in level 0 and in the WAL.
//!
//! `workload` decides which events happen, and this file when the node flushes, compacts and stops.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Serialize;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, PerTable, TransactionDigest};
use snapshot_store::node::create_checkpoint;

use crate::node::families::{Tuning, of_shard};
use crate::node::gc::Collected;
use crate::node::tables::Tables;
use crate::node::{Boundary, Handled, NodeConfig, ReferenceNode};
use crate::workload::{Mix, Workload};

/// The database within the directory that was asked for.
pub const DATABASE: &str = "db";

/// The minimum number of live rows. With fewer, the compacted files, level 0 or the WAL could be empty.
const MIN_ENTRIES: u64 = 100;

/// The minimum number of epochs: one each for the compacted files, level 0 and the WAL.
const MIN_EPOCHS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::Args)]
pub struct DemoPlan {
    /// Rows of the three tables at the end, or a few more
    #[arg(long, default_value_t = 20_000)]
    pub entries: u64,
    /// Seed of the events
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Number of epochs
    #[arg(long, default_value_t = 6)]
    pub epochs: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DemoDb {
    pub epoch: Epoch,
    /// The node's database as it was closed, with a write-ahead log. Same rows as the checkpoint.
    pub database: PathBuf,
    pub checkpoint: PathBuf,
    pub event_tx_digest: TransactionDigest,
    pub event_seq: u64,
    /// The index of the event after the one that began the epoch.
    pub next_event_index: u64,
    pub latest_handled_event_index: Option<u64>,
    pub tables: PerTable<u64>,
    pub seed: u64,
    pub collected: Collected,
}

/// Creates `dir` if it is missing, and requires it to be empty. Hidden files are allowed, because callers use them as markers.
pub fn take_empty_dir(dir: &Path) -> Result<()> {
    let cannot = || format!("cannot make or list {}", dir.display());
    fs::create_dir_all(dir).with_context(cannot)?;
    for entry in fs::read_dir(dir).with_context(cannot)? {
        let name = entry.with_context(cannot)?.file_name();
        if !name.as_encoded_bytes().starts_with(b".") {
            bail!(
                "{} is not empty; choose another directory, or empty this one",
                dir.display()
            );
        }
    }
    Ok(())
}

/// Makes a database and a checkpoint of it in `dir`, which must be empty or missing. After an error, its files stay.
pub fn make_db(dir: &Path, plan: &DemoPlan) -> Result<DemoDb> {
    let (entries, epochs) = (plan.entries, plan.epochs);
    ensure!(
        entries >= MIN_ENTRIES && epochs >= MIN_EPOCHS,
        "at least {MIN_ENTRIES} entries and {MIN_EPOCHS} epochs are needed, got {entries} and {epochs}"
    );
    take_empty_dir(dir)?;
    let database = dir.join(DATABASE);
    let mut history = History {
        node: ReferenceNode::open(&database, config())?,
        workload: Workload::new(plan.seed, Mix::default()),
        collected: Collected::default(),
    };
    let boundary = history.run(plan)?;
    let checkpoint = ArtifactName::finished(ArtifactKind::Checkpoint, boundary.epoch);
    let tables = history.node.tables();
    let made = DemoDb {
        epoch: boundary.epoch,
        database,
        checkpoint: dir.join(checkpoint.to_string()),
        event_tx_digest: boundary.event_id.tx_digest,
        event_seq: boundary.event_id.event_seq,
        next_event_index: boundary.next_event_index(),
        latest_handled_event_index: tables.latest_handled_event_index(),
        tables: tables.count_rows()?,
        seed: plan.seed,
        collected: history.collected,
    };
    // Dropping the node closes the database as a crash would: its write-ahead log stays.
    drop(history.node);
    make_checkpoint(&made.database, &made.checkpoint)?;
    Ok(made)
}

/// A node, its events, and how many rows garbage collection deleted.
struct History {
    node: ReferenceNode,
    workload: Workload,
    collected: Collected,
}

impl History {
    /// Processes all epochs and stops at the last boundary, before the node finishes it.
    fn run(&mut self, plan: &DemoPlan) -> Result<Boundary> {
        let epochs = u64::from(plan.epochs);
        let share = |part: u64, parts: u64| {
            let entries = u128::from(plan.entries) * u128::from(part);
            (entries / u128::from(parts)) as u64
        };
        let compacted_epochs = epochs / 2;
        for epoch in 1..epochs {
            self.grow_to(share(epoch, epochs))?;
            let event = self.workload.begin_epoch();
            if let Handled::Boundary(boundary, _) = self.node.handle_now(&event)? {
                self.count(boundary.collected);
            }
            if epoch == compacted_epochs {
                self.node.tables().compact()?;
            } else if epoch > compacted_epochs {
                // A family that is rarely flushed keeps old logs alive, as on a node.
                self.flush(epoch + 1 == epochs)?;
            }
        }
        // The events of the second half of the last epoch are only in the log.
        self.grow_to(share(2 * epochs - 1, 2 * epochs))?;
        self.flush(true)?;
        self.grow_to(plan.entries)?;
        let event = self.workload.begin_epoch();
        let boundary = self.node.reach_boundary(&event)?;
        self.count(boundary.collected);
        Ok(boundary)
    }

    /// Handles events until garbage collection would leave `rows` rows.
    fn grow_to(&mut self, rows: u64) -> Result<()> {
        while self.workload.surviving_rows() < rows {
            let event = self.workload.next_event();
            self.node.handle_now(&event)?;
        }
        Ok(())
    }

    fn flush(&self, keep_old_logs: bool) -> Result<()> {
        let tables = self.node.tables();
        let [slivers, ..] = of_shard(0);
        let flushed = tables.families().into_iter();
        Ok(tables.flush(flushed.filter(|name| !(keep_old_logs && *name == slivers)))?)
    }

    fn count(&mut self, collected: Collected) {
        for (table, rows) in collected.iter() {
            self.collected[table] += rows;
        }
    }
}

/// Turns automatic compaction off, so that entries stay in level 0.
fn config() -> NodeConfig {
    NodeConfig {
        tuning: Tuning {
            auto_compaction: false,
            ..Tuning::default()
        },
        ..NodeConfig::default()
    }
}

/// Makes a checkpoint of a copy of a closed database: opening the database itself would flush its write-ahead log.
fn make_checkpoint(database: &Path, checkpoint: &Path) -> Result<()> {
    let copy = tempfile::tempdir_in(checkpoint.parent().unwrap_or(checkpoint))?;
    for entry in fs::read_dir(database)? {
        let (from, to) = entry.map(|entry| (entry.path(), copy.path().join(entry.file_name())))?;
        // RocksDB never changes these files, so a link is enough.
        let copied = match from.extension().and_then(OsStr::to_str) {
            Some("sst" | "blob") => fs::hard_link(&from, &to),
            _ => fs::copy(&from, &to).map(drop),
        };
        copied.with_context(|| format!("cannot copy {}", from.display()))?;
    }
    let tables = Tables::open(copy.path(), config().tuning)?;
    Ok(create_checkpoint(&**tables.database(), checkpoint)?)
}
