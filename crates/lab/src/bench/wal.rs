//! Measures what a busy node's WAL adds to `publish --config` and to a repair.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use node_tables::{ColumnFamily, LATEST_HANDLED_EVENT_INDEX_KEY};
use rand::RngCore as _;
use rocksdb::Options;
use serde_json::json;
use snapshot_format::{FormatVersion, Framing};
use snapshot_store::merge::MergeFailures;

use crate::bench::measure::{Samples, percentile};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, Task};
use crate::bench::{Bench, new_database};
use crate::node::bench_db::{EPOCH, add_shards};
use crate::node::families::{self, Tuning};
use crate::node::tables::NodeDb;

const SLIVER_BYTES: usize = 64 << 10;
const SLIVERS_PER_MIB: u64 = 16;

/// The snapshot has one row for this many of `--rows`. It is small, so that the variation of its
/// own time does not hide the time for the WAL.
const SNAPSHOT_DIVISOR: u64 = 100;

impl Bench {
    pub(super) fn wal(&self) -> Result<Vec<Row>> {
        let mib = self
            .wal_mib
            .unwrap_or((self.rows * 1024 / 1_000_000).max(1));
        let idle = &new_database("./idle", self.rows / SNAPSHOT_DIVISOR)?;
        add_shards(idle.as_ref(), 1, 0)?;
        let snapshot = "./small.bin";
        tasks::create_snapshot(idle.as_ref(), Framing::Counted, FormatVersion::V2, snapshot)?;
        // Only a snapshot of version 1 needs a list of invalid blobs, which is read from the node.
        let own = format!("{idle}/{}", node_hook::DIRECTORY);
        fs::create_dir(&own)?;
        let own = format!("{own}/snapshot_epoch_{EPOCH}.bin");
        tasks::create_snapshot(idle.as_ref(), Framing::Sealed, FormatVersion::V1, &own)?;

        let busy = "./busy";
        crate::copy(idle.as_ref(), busy.as_ref(), crate::is_immutable)?;
        fill_wal(busy.as_ref(), mib)?;

        let read = Task::ReadWal(busy.into());
        let repair = |db: &str| Task::Replace(db.into(), snapshot.to_owned());
        let publishing = self.compare(busy, &[publish(busy)?, publish(idle)?, read.clone()])?;
        let repairing = self.compare(busy, &[repair(busy), repair(idle), read])?;
        crate::remove(busy.as_ref())?;

        let memory = |what, [on_busy, on_idle, _]: &[Samples; 3]| {
            let what = format!("memory of {what} with that WAL");
            let details = format!("{:.0} MiB without it", on_idle.peak_mib());
            Row::new(what, on_busy.peak_mib(), Unit::Mib).details(details)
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
fn added_time(command: &str, mib: u64, [on_busy, on_idle, read]: &[Samples; 3]) -> Result<Row> {
    let least_read = |side: &Samples| percentile(side.0.iter().map(|run| run.read_mib), 0.0);
    let passes = (least_read(on_busy) - least_read(on_idle)) / mib as f64;
    ensure!(passes > 0.5, "{command} did not read the WAL");

    let what = format!("{command}, added by {mib} MiB of WAL vs one read");
    let row = Row::as_long(what, &on_busy.plus(-1.0, on_idle), read);
    Ok(row.details(format!(
        "{on_busy} - {on_idle} vs {read}; read {passes:.1} times"
    )))
}

/// Writes a configuration file for the node that uses `db`, and returns the task that publishes it.
fn publish(db: &str) -> Result<Task> {
    let config = format!("{db}.yaml");
    let keys = json!({ "storage_path": fs::canonicalize(db)? });
    fs::write(&config, keys.to_string())?;
    Ok(Task::Publish(config))
}

/// Writes `mib` of slivers to the database in `path`, and leaves them in its WAL.
///
/// As on a node, the slivers are flushed, and a small column family keeps all logs alive.
fn fill_wal(path: &Path, mib: u64) -> Result<()> {
    let mut options = Options::default();
    options.set_max_total_wal_size(u64::MAX);
    let descriptors = families::descriptors(Tuning::default(), &[0].into(), &MergeFailures::new());
    let db = NodeDb::open_cf_descriptors(&options, path, descriptors)?;
    let family = |name: &str| db.cf_handle(name).context("a column family is missing");
    let [_, secondary_slivers, ..] = families::of_shard(0);
    let slivers = family(&secondary_slivers)?;
    let handled = family(ColumnFamily::LatestHandledEventIndex.name())?;
    let index = db.get_cf(&handled, LATEST_HANDLED_EVENT_INDEX_KEY)?;
    let index = index.context("the node has handled no event")?;

    let mut sliver = vec![0; SLIVER_BYTES];
    crate::random(1, 0).fill_bytes(&mut sliver);
    for number in 0..mib * SLIVERS_PER_MIB {
        db.put_cf(&handled, LATEST_HANDLED_EVENT_INDEX_KEY, &index)?;
        // Slivers overwrite each other, so that the SST files take no space.
        db.put_cf(&slivers, [(number % SLIVERS_PER_MIB) as u8; 32], &sliver)?;
    }
    Ok(())
}
