//! The benchmark step `wal`. It measures the time and memory that a large WAL adds to `publish
//! --config` and to a repair.
//!
//! Each command runs on an *idle* database, and on a *busy* copy whose WAL is full of slivers.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use node_tables::{ColumnFamily, LATEST_HANDLED_EVENT_INDEX_KEY};
use rocksdb::Options;
use serde_json::json;
use snapshot_format::Framing;
use snapshot_store::merge::MergeFailures;

use crate::bench::measure::{Samples, minimum};
use crate::bench::node::random_sliver;
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, Task};
use crate::bench::{Bench, List, new_database};
use crate::node::bench_db::{EPOCH, add_shards};
use crate::node::families::{self, Tuning};
use crate::node::tables::NodeDb;

const SLIVERS_PER_MIB: u64 = 16;

/// This step divides `--rows` by this number. Its snapshots are small, so that variations in the
/// time for the rows do not hide the time for the WAL.
const SNAPSHOT_DIVISOR: u64 = 100;

/// The measurements for one command.
struct WalSamples {
    on_busy: Samples,
    on_idle: Samples,
    /// A single pass over the busy database's WAL, for comparison.
    read: Samples,
}

impl Bench {
    pub(super) fn wal(&self) -> Result<Vec<Row>> {
        let mib = self.mib_or_default(self.wal_mib);

        let idle = &new_database("./idle", self.rows / SNAPSHOT_DIVISOR)?;
        let shards = 1;
        let sliver_files = 0;
        add_shards(idle.as_ref(), shards, sliver_files)?;
        let snapshot = "./small.bin";
        tasks::create_snapshot(idle.as_ref(), Framing::Counted, snapshot)?;
        let inputs = List::of(idle)?.repair_inputs(snapshot)?;

        // The snapshot to publish has no list of invalid blobs, so `publish` must read the list
        // from the node's database.
        let snapshot_dir = format!("{idle}/{}", node_hook::DIRECTORY);
        fs::create_dir(&snapshot_dir)?;
        let to_publish = format!("{snapshot_dir}/snapshot_epoch_{EPOCH}.bin");
        tasks::create_snapshot(idle.as_ref(), Framing::Sealed, &to_publish)?;

        let busy = "./busy";
        crate::copy(idle.as_ref(), busy.as_ref(), crate::is_immutable)?;
        fill_wal(busy.as_ref(), mib)?;

        let compare = |busy_task, idle_task| {
            let tasks = [busy_task, idle_task, Task::ReadWal(busy.into())];
            let [on_busy, on_idle, read] = self.compare(busy, &tasks)?;
            anyhow::Ok(WalSamples {
                on_busy,
                on_idle,
                read,
            })
        };
        let repair_task = |db: &str| Task::Replace(db.into(), inputs.clone());
        let publishing = compare(publish_task(busy)?, publish_task(idle)?)?;
        let repairing = compare(repair_task(busy), repair_task(idle))?;
        crate::remove(busy.as_ref())?;

        let memory = |command, samples: &WalSamples| {
            let what = format!("memory of {command} with that WAL");
            let details = format!("{:.0} MiB without it", samples.on_idle.peak_mib());
            Row::new(what, samples.on_busy.peak_mib(), Unit::Mib).details(details)
        };
        Ok(vec![
            added_time("publish --config", mib, &publishing)?.target(1.5),
            memory("publish --config", &publishing).target(256.0),
            added_time("repair", mib, &repairing)?.target(4.0),
            memory("a repair", &repairing),
        ])
    }
}

/// The time that `mib` of WAL add to `command`, as a multiple of the time to read them.
fn added_time(command: &str, mib: u64, samples: &WalSamples) -> Result<Row> {
    let WalSamples {
        on_busy,
        on_idle,
        read,
    } = samples;
    let min_read_mib = |runs: &Samples| minimum(runs.0.iter().map(|run| run.read_mib));
    let passes = (min_read_mib(on_busy) - min_read_mib(on_idle)) / mib as f64;
    ensure!(passes > 0.5, "{command} did not read the WAL");

    let what = format!("{command}, added by {mib} MiB of WAL vs one read");
    let busy_minus_idle = on_busy.plus(-1.0, on_idle);
    let row = Row::as_long(what, &busy_minus_idle, read);
    Ok(row.details(format!(
        "{on_busy} - {on_idle} vs {read}; read {passes:.1} times"
    )))
}

/// Writes a configuration file for the node that uses `db`, and returns the task that publishes it.
fn publish_task(db: &str) -> Result<Task> {
    let config = format!("{db}.yaml");
    let settings = json!({ "storage_path": fs::canonicalize(db)? });
    fs::write(&config, settings.to_string())?;
    Ok(Task::Publish(config))
}

/// Writes `mib` of slivers to the database in `path`, and leaves them in its WAL.
///
/// As on a node, RocksDB flushes the slivers, but cannot delete any WAL file: each file also has
/// writes to a small column family, which is never flushed.
pub(super) fn fill_wal(path: &Path, mib: u64) -> Result<()> {
    let mut options = Options::default();
    options.set_max_total_wal_size(u64::MAX);
    let shard = 0;
    let descriptors =
        families::descriptors(Tuning::default(), &[shard].into(), &MergeFailures::new());
    let db = NodeDb::open_cf_descriptors(&options, path, descriptors)?;

    let family = |name: &str| db.cf_handle(name).context("a column family is missing");
    let [_, secondary_slivers, ..] = families::of_shard(shard);
    let slivers = family(&secondary_slivers)?;
    let small_family = family(ColumnFamily::LatestHandledEventIndex.name())?;
    let index = db.get_cf(&small_family, LATEST_HANDLED_EVENT_INDEX_KEY)?;
    let index = index.context("the node has handled no event")?;

    let sliver = random_sliver();
    for number in 0..mib * SLIVERS_PER_MIB {
        db.put_cf(&small_family, LATEST_HANDLED_EVENT_INDEX_KEY, &index)?;
        // Slivers overwrite each other, so that the SST files take no space.
        db.put_cf(&slivers, [(number % SLIVERS_PER_MIB) as u8; 32], &sliver)?;
    }
    Ok(())
}
