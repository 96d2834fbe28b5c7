//! Creates a realistic database from several epochs of events and garbage collection. The node
//! stops at a boundary, with entries in compacted files, in level 0 and in the WAL.
//!
//! `workload` decides which events happen, and this file when the node flushes, compacts and stops.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Serialize;
use snapshot_file::BoundaryRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, FormatVersion, PerTable, TransactionDigest};
use snapshot_store::node::create_checkpoint;

use crate::node::families::{Tuning, of_shard};
use crate::node::gc::Collected;
use crate::node::tables::Tables;
use crate::node::{Boundary, Handled, NodeConfig, ReferenceNode};
use crate::workload::{Mix, Workload};

/// The database within the directory that was asked for.
pub const DATABASE: &str = "db";

/// The minimum number of live rows. With fewer, the compacted files, level 0 or the WAL could be
/// empty.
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

/// Creates `dir` if it is missing, and requires it to be empty. Hidden files are allowed, because
/// callers use them as markers.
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

/// Makes a database and a checkpoint of it in `dir`, which must be empty or missing. After an
/// error, its files stay.
pub fn make_db(dir: &Path, plan: &DemoPlan) -> Result<DemoDb> {
    let (entries, epochs) = (plan.entries, plan.epochs);
    ensure!(
        entries >= MIN_ENTRIES && epochs >= MIN_EPOCHS,
        "at least {MIN_ENTRIES} entries and {MIN_EPOCHS} epochs are needed, got {entries} and \
         {epochs}"
    );
    take_empty_dir(dir)?;
    let database = dir.join(DATABASE);
    // Without automatic compaction, entries stay in level 0.
    let config = NodeConfig {
        tuning: Tuning::uncompacted(),
        ..NodeConfig::default()
    };
    let mut node = ReferenceNode::open(&database, config)?;
    let Boundary { at, collected, .. } = run(&mut node, plan)?;
    let checkpoint = ArtifactName::finished(ArtifactKind::Checkpoint, at.epoch);
    let tables = node.tables();
    let made = DemoDb {
        epoch: at.epoch,
        database,
        checkpoint: dir.join(checkpoint.to_string()),
        event_tx_digest: at.event_id.tx_digest,
        event_seq: at.event_id.event_seq,
        next_event_index: at.event_index + 1,
        latest_handled_event_index: tables.latest_handled_event_index(),
        tables: tables.count_rows()?,
        seed: plan.seed,
        collected,
    };
    // Dropping the node closes the database as a crash would: its write-ahead log stays.
    drop(node);
    // The checkpoint is made of a copy, because opening the database itself would flush that log.
    let copy = tempfile::tempdir_in(dir)?;
    crate::copy(&made.database, copy.path(), crate::is_immutable)?;
    let tables = Tables::open(copy.path(), config.tuning)?;
    create_checkpoint(&**tables.database(), &made.checkpoint)?;

    let record = BoundaryRecord {
        epoch: at.epoch,
        event_id: at.event_id,
        event_index: at.event_index,
    };
    fs::write(
        made.checkpoint.join(BoundaryRecord::FILE),
        record.encode_versioned(FormatVersion::V1)?,
    )?;
    Ok(made)
}

/// Processes all epochs and stops at the last boundary, before the node finishes it. Returns that
/// boundary, with the rows that garbage collection deleted in all epochs.
fn run(node: &mut ReferenceNode, plan: &DemoPlan) -> Result<Boundary> {
    let (mut workload, epochs) = (Workload::new(plan.seed, Mix::NETWORK), plan.epochs.into());
    let share = |part: u64, parts: u64| plan.entries * part / parts;
    let mut earlier = Vec::new();
    for epoch in 1..epochs {
        grow_to(node, &mut workload, share(epoch, epochs))?;
        if let Handled::Boundary(boundary, _) = node.handle_now(&workload.begin_epoch())? {
            earlier.push(boundary.collected);
        }
        if epoch == epochs / 2 {
            node.tables().compact()?;
        } else if epoch > epochs / 2 {
            // A family that is rarely flushed keeps old logs alive, as on a node.
            flush(node.tables(), epoch + 1 == epochs)?;
        }
    }
    // The events of the second half of the last epoch are only in the log.
    grow_to(node, &mut workload, share(2 * epochs - 1, 2 * epochs))?;
    flush(node.tables(), true)?;
    grow_to(node, &mut workload, plan.entries)?;
    let mut boundary = node.reach_boundary(&workload.begin_epoch())?;
    for (table, rows) in earlier.iter().flat_map(Collected::iter) {
        boundary.collected[table] += rows;
    }
    Ok(boundary)
}

/// Handles events until garbage collection would leave `rows` rows.
fn grow_to(node: &mut ReferenceNode, workload: &mut Workload, rows: u64) -> Result<()> {
    while workload.rows_after(1) < rows {
        node.handle_now(&workload.next_event())?;
    }
    Ok(())
}

fn flush(tables: &Tables, keep_old_logs: bool) -> Result<()> {
    let [slivers, ..] = of_shard(0);
    let flushed = tables.families().into_iter();
    tables.flush(flushed.filter(|name| !(keep_old_logs && *name == slivers)))
}
