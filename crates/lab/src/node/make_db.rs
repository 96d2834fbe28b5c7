//! Creates a realistic database from several epochs of events and garbage collection. The node
//! stops at a boundary, with entries in compacted files, in level 0 and in the WAL.
//!
//! The `workload` module generates the events. This file decides when the node flushes, compacts
//! and stops.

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

/// The name of the database's directory within the output directory.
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
    /// The number of rows that garbage collection deleted in all epochs.
    pub collected: Collected,
}

/// Creates `dir` if it is missing, and requires it to be empty. Hidden files are allowed, because
/// callers use them as markers.
pub fn take_empty_dir(dir: &Path) -> Result<()> {
    let error_context = || format!("cannot make or list {}", dir.display());
    fs::create_dir_all(dir).with_context(error_context)?;
    for entry in fs::read_dir(dir).with_context(error_context)? {
        let name = entry.with_context(error_context)?.file_name();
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
    let DemoPlan {
        entries, epochs, ..
    } = *plan;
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
    let demo = DemoDb {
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
    crate::copy(&demo.database, copy.path(), crate::is_immutable)?;
    let tables = Tables::open(copy.path(), config.tuning)?;
    create_checkpoint(&**tables.database(), &demo.checkpoint)?;

    let record = BoundaryRecord {
        epoch: at.epoch,
        event_id: at.event_id,
        event_index: at.event_index,
    };
    fs::write(
        demo.checkpoint.join(BoundaryRecord::FILE),
        record.encode_versioned(FormatVersion::V1)?,
    )?;
    Ok(demo)
}

/// Processes all epochs and stops at the last boundary, before the node finishes it. Returns that
/// boundary, with the rows that garbage collection deleted in all epochs.
fn run(node: &mut ReferenceNode, plan: &DemoPlan) -> Result<Boundary> {
    let mut workload = Workload::new(plan.seed, Mix::NETWORK);
    let epochs = u64::from(plan.epochs);

    // The tables grow by the same number of rows in each epoch. The first half of the epochs ends
    // up in compacted files, and the later epochs in level 0.
    let mut collected_earlier = Vec::new();
    for epoch in 1..epochs {
        grow_to(node, &mut workload, plan.entries * epoch / epochs)?;
        if let Handled::Boundary(boundary, _) = node.handle_now(&workload.begin_epoch())? {
            collected_earlier.push(boundary.collected);
        }
        if epoch == epochs / 2 {
            node.tables().compact()?;
        } else if epoch == epochs - 1 {
            flush_keeping_wal_files(node.tables())?;
        } else if epoch > epochs / 2 {
            node.tables().flush(node.tables().families())?;
        }
    }

    // The events of the second half of the last epoch are only in the WAL.
    let rows_at_mid_epoch = plan.entries * (2 * epochs - 1) / (2 * epochs);
    grow_to(node, &mut workload, rows_at_mid_epoch)?;
    flush_keeping_wal_files(node.tables())?;
    grow_to(node, &mut workload, plan.entries)?;

    let mut boundary = node.reach_boundary(&workload.begin_epoch())?;
    for (table, rows) in collected_earlier.iter().flat_map(Collected::iter) {
        boundary.collected[table] += rows;
    }
    Ok(boundary)
}

/// Handles events until the next garbage collection would leave `rows` rows.
fn grow_to(node: &mut ReferenceNode, workload: &mut Workload, rows: u64) -> Result<()> {
    while workload.rows_after(1) < rows {
        node.handle_now(&workload.next_event())?;
    }
    Ok(())
}

/// Flushes all column families but one. RocksDB must then keep the old WAL files, as it does on a
/// real node with a family that is rarely flushed.
fn flush_keeping_wal_files(tables: &Tables) -> Result<()> {
    let [primary_slivers, ..] = of_shard(0);
    let mut families = tables.families();
    families.retain(|name| *name != primary_slivers);
    tables.flush(families)
}
