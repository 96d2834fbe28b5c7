//! The benchmark step `later-status`. It measures the runs of `status` that find the snapshot's
//! blob ID in the saved state, as most runs of the timer do.
//!
//! Each of these runs reads the WAL and scans `aggregate_blob_info`. So does `invalid-blobs`, which
//! is the yardstick. Unlike that command, they also read the snapshot and its tables.

use std::fs;

use anyhow::Result;
use node_tables::{COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY};
use serde_json::json;

use crate::bench::Bench;
use crate::bench::recovery::publish_to_peers;
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{OUTPUT, Task};
use crate::bench::wal::fill_wal;
use crate::node::bench_db::{EPOCH, add_shards};
use crate::node::families::Tuning;
use crate::node::tables::Tables;

const DB: &str = "./monitored";
const CONFIG: &str = "./monitored.yaml";

/// The three tables and the snapshot together may take twice as long as the yardstick's one table.
const MAX_RATIO: f64 = 3.0;

/// The limit `MemoryMax` of `blob-snapshot-status.service`.
const UNIT_MEMORY_MIB: f64 = 1024.0;

impl Bench {
    pub(super) fn later_status(&self) -> Result<Vec<Row>> {
        let snapshot = &self.node_snapshot()?;
        publish_to_peers(snapshot, &self.node_list()?)?;
        create_node(self.database()?, snapshot)?;
        let status = Task::Status(format!(
            "--config {CONFIG} --peer peer-b --peer peer-c --state ./monitored-state"
        ));

        // The first run saves the state.
        let first = status.run_in_child()?;

        let list = Task::Program(format!("invalid-blobs {DB} --epoch={EPOCH} -o {OUTPUT}"));
        let tasks = [status, list];
        let [idle, idle_list] = self.compare(DB, &tasks)?;
        let wal_mib = self.mib_or_default(self.wal_mib);
        fill_wal(DB.as_ref(), wal_mib)?;
        let [busy, busy_list] = self.compare(DB, &tasks)?;
        crate::remove(DB.as_ref())?;

        let against_list = "status, later runs vs invalid-blobs";
        let with_wal = format!("{against_list}, {wal_mib} MiB of WAL");
        let peak = idle.peak_mib().max(busy.peak_mib());
        Ok(vec![
            Row::as_long(against_list, &idle, &idle_list).target(MAX_RATIO),
            Row::as_long(with_wal, &busy, &busy_list).target(MAX_RATIO),
            Row::new("memory of status, later runs", peak, Unit::Mib)
                .details(format!("{:.0} MiB in the first run", first.peak_mib))
                .target(UNIT_MEMORY_MIB),
        ])
    }
}

/// Creates [`DB`] and [`CONFIG`]: a node with the rows of `database` that has written `snapshot`.
fn create_node(database: &str, snapshot: &str) -> Result<()> {
    crate::copy(database.as_ref(), DB.as_ref(), crate::is_immutable)?;
    let shards = 1;
    let sliver_files = 0;
    add_shards(DB.as_ref(), shards, sliver_files)?;

    // Its garbage collection shows that the node has reached the snapshot's boundary.
    let tables = Tables::open(DB.as_ref(), Tuning::uncompacted())?;
    for key in [COLLECTION_STARTED_KEY, COLLECTION_COMPLETED_KEY] {
        tables.set_gc_epoch(key, EPOCH)?;
    }
    drop(tables);

    let snapshot_dir = format!("{DB}/{}", node_hook::DIRECTORY);
    fs::create_dir(&snapshot_dir)?;
    fs::hard_link(
        snapshot,
        format!("{snapshot_dir}/snapshot_epoch_{EPOCH}.bin"),
    )?;
    let config = json!({ "storage_path": fs::canonicalize(DB)? });
    Ok(fs::write(CONFIG, config.to_string())?)
}
