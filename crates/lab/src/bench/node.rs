//! The benchmark steps `pause`, `live` and `full-rate`, and the node on which they run. They
//! measure how long the hook stops a node's event processing at an epoch boundary (the *pause*).
//!
//! In modes `checkpoint` and `snapshot`, the hook takes a RocksDB checkpoint, which must flush all
//! memtables. In mode `live`, it reads the open database instead.

use std::num::NonZeroU64;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, anyhow, ensure};
use node_hook::{
    BlobInfoSnapshotConfig, EpochBoundary, Mode, NodeStore as _, Outcome, SnapshotHook,
    SnapshotHookConfig,
};
use node_tables::ColumnFamily;
use prometheus::Registry;
use rand::RngCore as _;
use rocksdb::{IteratorMode, WriteBatch, WriteOptions};
use snapshot_file::filesystem::sync_dir;
use snapshot_format::{Epoch, FormatVersion};
use tokio::runtime::{Builder, Runtime};

use crate::bench::measure::{Usage, in_rounds, median, percentile, time};
use crate::bench::report::Row;
use crate::bench::report::Unit::{Millis, Times};
use crate::bench::{Bench, machine, new_database, remove, tasks};
use crate::node::families::{Tuning, of_shard};
use crate::node::tables::Tables;

/// Shards of the node, which have five column families each.
pub(super) const SHARDS: u16 = 20;

/// In the step `live`, each column family of a shard has this many bytes in its memtable, times
/// `--rows`: 16 MB by default.
const UNFLUSHED_BYTES_PER_ROW: usize = 8;

pub(super) const SLIVER_BYTES: usize = 64 << 10;

/// The number of boundaries in the step `live`. Each boundary arrives while the hook is still
/// writing the previous boundary's file.
const LIVE_BOUNDARIES: u32 = 200;

/// The number of runs of the measurements that must first fill the memtables.
const SLOW_RUNS: usize = 3;

/// The number of rows that [`BenchNode::rewrite_rows`] writes.
const REWRITTEN_ROWS: usize = 10_000;

/// In the step `full-rate`, the client keeps overwriting this many slivers in each column family.
const SLIVERS_PER_FAMILY: u64 = 256;

/// In the step `full-rate`, the client writes at most this many bytes, times `--rows`: 16 GB by
/// default. RocksDB deletes no files during a checkpoint, and the client can delay a checkpoint
/// until the disk is full.
const MAX_CLIENT_BYTES_PER_ROW: u64 = 8_000;

/// The limit of the warm-up, during which the client of the step `full-rate` fills the memtables.
const MAX_WARM_UP: Duration = Duration::from_secs(10);
/// The warm-up lasts this long, times `--rows`.
const WARM_UP_PER_ROW: Duration = Duration::from_micros(5);

/// The directory for checkpoints and for the files of hooks.
pub(super) const STORAGE_DIR: &str = "./storage";

type KeyValue = (Box<[u8]>, Box<[u8]>);

/// Returns a sliver that does not compress, like the erasure-coded data of a real node. It fills a
/// whole block of an SST file, so repeating it does not help the compression either.
pub(super) fn random_sliver() -> Vec<u8> {
    let mut sliver = vec![0; SLIVER_BYTES];
    crate::random(1, 0).fill_bytes(&mut sliver);
    sliver
}

/// Whether RocksDB compacts in the background. Most steps disable that, because a compaction would
/// slow down whichever measurement happens to be running.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Compaction {
    Automatic,
    Disabled,
}

/// The state of the memtables when a checkpoint starts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Memtables {
    Full,
    /// The memtables were filled and then flushed, as `SnapshotHook::prepare` flushes them.
    Flushed,
}

/// The times of one boundary during which a client writes at full rate.
struct FullRateTimes {
    pause_seconds: f64,
    client: ClientRun,
}

/// The result of a client that has written at full rate.
struct ClientRun {
    slowest_write_seconds: f64,
    /// Whether the client used up its writes before it was told to stop.
    reached_limit: bool,
}

/// The parts of a storage node that the hook needs: an open database, and an async runtime.
pub(super) struct BenchNode {
    pub(super) tables: Tables,
    pub(super) runtime: Runtime,
    epoch: AtomicU32,
    /// The first rows of `per_object_blob_info`.
    rows_to_rewrite: Vec<KeyValue>,
}

impl BenchNode {
    /// Creates a node with `rows` rows. Its files replace the previous node's files.
    pub(super) fn new(rows: u64, compaction: Compaction) -> Result<Self> {
        let tuning = Tuning {
            auto_compaction: compaction == Compaction::Automatic,
            flushes_like_a_node: true,
            ..Tuning::default().reading_like_a_node()
        };
        let database = new_database("./scratch", rows)?;
        let tables = Tables::open_with(database.as_ref(), tuning, (0..SHARDS).collect())?;

        let objects = tables.family(ColumnFamily::PerObjectBlobInfo.name())?;
        let rows_to_rewrite = tables
            .database()
            .iterator_cf(&objects, IteratorMode::Start)
            .take(REWRITTEN_ROWS)
            .collect::<Result<_, _>>()?;
        drop(objects);

        remove(STORAGE_DIR.as_ref())?;
        fs::create_dir(STORAGE_DIR)?;
        Ok(Self {
            tables,
            runtime: Builder::new_current_thread().enable_time().build()?,
            epoch: AtomicU32::new(0),
            rows_to_rewrite,
        })
    }

    /// Builds a hook in `mode`. Each mode has its own directory.
    pub(super) fn hook(&self, mode: Mode) -> Result<SnapshotHook> {
        let storage = Path::new(STORAGE_DIR).join(format!("{mode:?}"));
        fs::create_dir_all(&storage)?;
        let config = BlobInfoSnapshotConfig {
            // A timeout would make a long pause look short.
            checkpoint_timeout_secs: NonZeroU64::MAX,
            ..SnapshotHookConfig::new(mode).for_node(true, 1000)
        };
        let store = self.tables.database().clone();
        Ok(SnapshotHook::builder(config, &storage, &Registry::new(), store).build()?)
    }

    pub(super) fn next_boundary(&self) -> EpochBoundary {
        let latest = self.tables.latest_handled_event_index();
        EpochBoundary {
            epoch: Epoch(self.epoch.load(Ordering::Relaxed) + 1),
            event_id: tasks::EVENT,
            event_index: latest.unwrap_or(0) + 1,
            catching_up: false,
        }
    }

    /// Advances to the next epoch, and measures how long the node's event handler waits for `hook`.
    fn time_boundary(&self, hook: &SnapshotHook) -> Result<Usage> {
        let boundary = self.next_boundary();
        self.epoch.fetch_add(1, Ordering::Relaxed);
        time(|| {
            let outcome = hook.on_epoch_boundary_versioned(boundary, FormatVersion::V1);
            let outcome = self.runtime.block_on(outcome);
            ensure!(outcome == Outcome::Taken, "the hook answered {outcome:?}");
            Ok(())
        })
    }

    /// Simulates the writes of events: one batch for each row, which touches two tables. The rows
    /// keep their values, so that all snapshots are equal.
    pub(super) fn rewrite_rows(&self) -> Result<()> {
        let family = |family: ColumnFamily| self.tables.family(family.name());
        for (key, value) in &self.rows_to_rewrite {
            let mut batch = WriteBatch::default();
            batch.put_cf(&family(ColumnFamily::PerObjectBlobInfo)?, key, value);
            batch.delete_cf(&family(ColumnFamily::AggregateBlobInfo)?, key);
            self.tables.write(batch)?;
        }
        Ok(())
    }

    /// Writes `bytes` bytes into the memtable of each of the shards' column families, bypassing the
    /// WAL.
    fn fill_shards(&self, bytes: usize) -> Result<()> {
        let sliver = random_sliver();
        let value = &sliver[..SLIVER_BYTES.min(bytes)];

        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        for name in (0..SHARDS).flat_map(of_shard) {
            let family = self.tables.family(&name)?;
            for key in 0..(bytes / SLIVER_BYTES).max(1) {
                let database = self.tables.database();
                database.put_cf_opt(&family, key.to_be_bytes(), value, &unlogged)?;
            }
        }
        Ok(())
    }

    /// Measures the creation of a durable checkpoint, without the hook.
    fn time_checkpoint(&self) -> Result<Usage> {
        let path = Path::new(STORAGE_DIR).join("checkpoint");
        let usage = time(|| {
            self.tables.database().create_checkpoint(&path)?;
            // RocksDB syncs the checkpoint, but not its parent directory.
            Ok(sync_dir(STORAGE_DIR.as_ref())?)
        })?;
        remove(&path)?;
        Ok(usage)
    }

    /// Measures a checkpoint after writing `bytes` bytes to each of the shards' column families.
    fn median_checkpoint_millis(&self, bytes: usize, memtables: Memtables) -> Result<f64> {
        let mut millis = Vec::new();
        for _ in 0..SLOW_RUNS {
            self.fill_shards(bytes)?;
            if memtables == Memtables::Flushed {
                let should_continue = || true;
                self.tables.database().begin_flush(&should_continue)?;
                // Waits for that flush.
                self.tables.flush((0..SHARDS).flat_map(of_shard))?;
            }
            machine::sync()?;
            millis.push(self.time_checkpoint()?.seconds * 1e3);
        }
        Ok(median(millis))
    }

    /// Writes incompressible slivers to the shards' column families as fast as possible, until
    /// `should_stop` is set or `max_writes` is reached.
    fn write_at_full_rate(&self, max_writes: u64, should_stop: &AtomicBool) -> Result<ClientRun> {
        let sliver = random_sliver();

        let mut slowest = 0.0;
        let names: Vec<String> = (0..SHARDS).flat_map(of_shard).collect();
        let keys =
            (0..SLIVERS_PER_FAMILY).flat_map(|key| names.iter().map(move |name| (key, name)));
        for (key, name) in keys.cycle().take(max_writes as usize) {
            if should_stop.load(Ordering::Relaxed) {
                return Ok(ClientRun {
                    slowest_write_seconds: slowest,
                    reached_limit: false,
                });
            }
            let family = self.tables.family(name)?;
            let key = key.to_be_bytes();
            let write = || Ok(self.tables.database().put_cf(&family, key, &sliver)?);
            slowest = f64::max(slowest, time(write)?.seconds);
        }
        Ok(ClientRun {
            slowest_write_seconds: slowest,
            reached_limit: true,
        })
    }

    /// Lets a client write at full rate for `warm_up`, and then measures a boundary while the
    /// client continues.
    ///
    /// With `wait_after_prepare`, the node calls `SnapshotHook::prepare` after the warm-up, and
    /// waits that long before the boundary.
    #[expect(
        clippy::disallowed_methods,
        reason = "the client needs time to fill the memtables"
    )]
    fn boundary_at_full_rate(
        &self,
        hook: &SnapshotHook,
        max_writes: u64,
        warm_up: Duration,
        wait_after_prepare: Option<Duration>,
    ) -> Result<FullRateTimes> {
        let should_stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let client = scope.spawn(|| self.write_at_full_rate(max_writes, &should_stop));
            thread::sleep(warm_up);
            if let Some(wait) = wait_after_prepare {
                let _runtime = self.runtime.enter();
                hook.prepare(self.next_boundary());
                thread::sleep(wait);
            }
            let pause = self.time_boundary(hook);

            should_stop.store(true, Ordering::Relaxed);
            let client = client
                .join()
                .map_err(|_| anyhow!("the client panicked"))??;
            self.runtime.block_on(hook.idle());
            Ok(FullRateTimes {
                pause_seconds: pause?.seconds,
                client,
            })
        })
    }
}

impl Bench {
    /// The pause in the two modes that take a checkpoint, against a checkpoint alone, at three
    /// sizes.
    pub(super) fn pause(&self) -> Result<Vec<Row>> {
        let mut table = Vec::new();
        for rows in [self.rows / 200, self.rows / 20, self.rows / 2] {
            let node = BenchNode::new(rows, Compaction::Disabled)?;
            let hooks = [node.hook(Mode::Checkpoint)?, node.hook(Mode::Snapshot)?];
            // The sides of the comparison are the hooks and, last, a checkpoint without a hook.
            let samples = in_rounds(hooks.len() + 1, self.runs, |side| {
                machine::sync()?;
                // Fills the memtables and the WAL, as at the end of an epoch.
                node.rewrite_rows()?;
                let Some(hook) = hooks.get(side) else {
                    return node.time_checkpoint();
                };
                let pause = node.time_boundary(hook)?;
                // The hook's background work must not disturb the next measurement.
                node.runtime.block_on(hook.idle());
                Ok(pause)
            })?;

            let checkpoint_alone = &samples[hooks.len()];
            for (mode, pauses) in ["checkpoint", "snapshot"].iter().zip(&samples) {
                let what = format!("pause in mode {mode} vs a checkpoint, {rows} rows");
                table.push(Row::as_long(what, pauses, checkpoint_alone).target(1.1));
            }
        }
        Ok(table)
    }

    /// The pause in mode `live` of a node with full memtables, against checkpoints.
    pub(super) fn live(&self) -> Result<Vec<Row>> {
        let node = BenchNode::new(self.rows / 10, Compaction::Disabled)?;
        let bytes = self.rows as usize * UNFLUSHED_BYTES_PER_ROW;
        node.fill_shards(bytes)?;
        let hook = node.hook(Mode::Live)?;
        let pauses = (0..LIVE_BOUNDARIES)
            .map(|_| Ok(node.time_boundary(&hook)?.seconds * 1e3))
            .collect::<Result<Vec<f64>>>()?;
        node.runtime.block_on(hook.idle());

        // This checkpoint only empties the memtables, because the next call fills them again.
        node.time_checkpoint()?;
        let checkpoint_millis = node.median_checkpoint_millis(bytes, Memtables::Full)?;

        let median_pause = median(pauses.clone());
        let p99_pause = percentile(pauses, 0.99);
        let ratio = median_pause / checkpoint_millis;
        let memtables = format!("{} memtables of {} kB", SHARDS * 5, bytes / 1000);

        let mut table = vec![
            Row::new("pause in mode live, median", median_pause, Millis)
                .details(memtables)
                .target(1.0)
                .stretch(0.2),
            Row::new("pause in mode live, 99th percentile", p99_pause, Millis)
                .target(25.0)
                .stretch(5.0),
            Row::new("pause in mode live vs a checkpoint", ratio, Times)
                .details(format!("checkpoint: {checkpoint_millis:.0} ms"))
                .target(0.001)
                .stretch(0.0001),
        ];
        if self.is_thorough() {
            let prepared_millis = node.median_checkpoint_millis(bytes, Memtables::Flushed)?;
            let what = "checkpoint after prepare vs without";
            let row = Row::new(what, prepared_millis / checkpoint_millis, Times);
            table.push(
                row.details(format!("{prepared_millis:.0} ms"))
                    .target(0.5)
                    .stretch(0.1),
            );
        }
        Ok(table)
    }

    /// The pause at a boundary while a client writes as fast as it can, and the client's slowest
    /// write.
    pub(super) fn full_rate(&self) -> Result<Vec<Row>> {
        let warm_up = MAX_WARM_UP.min(WARM_UP_PER_ROW * self.rows as u32);
        let max_writes = self.rows * MAX_CLIENT_BYTES_PER_ROW / SLIVER_BYTES as u64;

        let mut table = Vec::new();
        for (what, mode, wait_after_prepare) in [
            ("mode live", Mode::Live, None),
            ("mode snapshot", Mode::Snapshot, None),
            ("mode snapshot after prepare", Mode::Snapshot, Some(warm_up)),
        ] {
            let mut pauses = Vec::new();
            let mut slowest_write: f64 = 0.0;
            let mut runs_at_limit = 0;
            for _ in 0..SLOW_RUNS {
                // The client writes gigabytes, so each boundary gets a new node, which replaces the
                // previous one.
                let node = BenchNode::new(self.rows / 10, Compaction::Automatic)?;
                let hook = node.hook(mode)?;
                let times =
                    node.boundary_at_full_rate(&hook, max_writes, warm_up, wait_after_prepare)?;
                pauses.push(times.pause_seconds * 1e3);
                slowest_write = slowest_write.max(times.client.slowest_write_seconds * 1e3);
                if times.client.reached_limit {
                    runs_at_limit += 1;
                }
            }

            let mut details = format!("slowest write: {slowest_write:.0} ms");
            if runs_at_limit > 0 {
                details = format!(
                    "{details}; the pause is a lower bound, because the client reached its write \
                     limit in {runs_at_limit} of {SLOW_RUNS} runs"
                );
            }
            let what = format!("pause during writes at full rate, {what}");
            table.push(Row::new(what, median(pauses), Millis).details(details));
        }
        Ok(table)
    }
}
