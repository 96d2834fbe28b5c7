//! Measures how long the hook pauses a node's event processing at an epoch boundary, with and
//! without a writing client.

use std::num::NonZeroU64;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, anyhow, ensure};
use node_hook::{
    BlobInfoSnapshotConfig, EpochBoundary, Mode, NodeStore as _, Outcome, SnapshotHook,
};
use node_tables::ColumnFamily;
use prometheus::Registry;
use rand::{RngCore as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rocksdb::{IteratorMode, WriteBatch, WriteOptions};
use snapshot_file::filesystem::sync_dir;
use snapshot_format::{Epoch, FormatVersion, Framing};
use tokio::runtime::{Builder, Runtime};

use crate::bench::measure::{Usage, in_rounds, median, percentile, time};
use crate::bench::report::Row;
use crate::bench::report::Unit::{Millis, Times};
use crate::bench::{Bench, machine, new_database, remove, tasks};
use crate::node::families::{Tuning, of_shard};
use crate::node::tables::Tables;

/// Shards of the node, which have five column families each.
pub(super) const SHARDS: u16 = 20;

/// Bytes that each column family of a shard has in memory, for each of `--rows`: 16 MB by default.
const UNFLUSHED_PER_ROW: usize = 8;

/// Bytes of a value, which stands for a sliver.
pub(super) const VALUE: usize = 64 << 10;

/// Boundaries in mode `live`. Each comes while the file of the one before is written.
const BOUNDARIES: u32 = 200;

const CHECKPOINTS: usize = 3;

/// Rows that the node writes again and again, one a batch.
const ROWS: usize = 10_000;

/// Values that a client writes again and again into each column family of a shard.
const SLIVERS: u64 = 256;

/// The time for which a client has written at full rate when a boundary comes, and for which
/// `prepare` comes earlier. With few rows it is shorter.
const LEAD: Duration = Duration::from_secs(10);
const LEAD_PER_ROW: Duration = Duration::from_micros(5);

/// The directory for checkpoints and for the files of hooks.
pub(super) const STORAGE: &str = "./storage";

type DbRow = (Box<[u8]>, Box<[u8]>);

/// A node: its tables, and what the hook needs.
pub(super) struct BenchNode {
    pub(super) tables: Tables,
    pub(super) runtime: Runtime,
    epoch: AtomicU32,
    /// Rows that the node writes again as they are, so that the tables stay the same.
    pub(super) rows: Vec<DbRow>,
}

impl BenchNode {
    /// A node with `rows` rows. Compactions would disturb one side of a comparison or the other, so
    /// most nodes have none.
    pub(super) fn new(rows: u64, auto_compaction: bool) -> Result<Self> {
        let tuning = Tuning {
            auto_compaction,
            ..Tuning::default().reading_like_a_node()
        };
        let database = new_database("./scratch", rows)?;
        let tables = Tables::open_with(database.as_ref(), tuning, (0..SHARDS).collect())?;
        let objects = tables.family(ColumnFamily::PerObjectBlobInfo.name())?;
        let rows = tables.database().iterator_cf(&objects, IteratorMode::Start);
        let rows = rows.take(ROWS).collect::<Result<_, _>>()?;
        drop(objects);
        remove(STORAGE.as_ref())?;
        fs::create_dir(STORAGE)?;
        Ok(Self {
            tables,
            runtime: Builder::new_current_thread().enable_time().build()?,
            epoch: AtomicU32::new(0),
            rows,
        })
    }

    /// The hook in one mode, with a storage directory for it.
    pub(super) fn hook(&self, mode: Mode) -> Result<SnapshotHook> {
        let storage = Path::new(STORAGE).join(format!("{mode:?}"));
        fs::create_dir_all(&storage)?;
        let config = BlobInfoSnapshotConfig {
            enabled: true,
            mode,
            framing: Framing::Counted,
            // A wait that is given up would be measured as a short one.
            checkpoint_timeout_secs: NonZeroU64::MAX,
            ..BlobInfoSnapshotConfig::default()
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

    /// The next boundary, as the node's handler waits for it.
    fn boundary(&self, hook: &SnapshotHook) -> Result<Usage> {
        let boundary = self.next_boundary();
        self.epoch.fetch_add(1, Ordering::Relaxed);
        time(|| {
            let outcome = hook.on_epoch_boundary_versioned(boundary, FormatVersion::V1);
            let outcome = self.runtime.block_on(outcome);
            ensure!(outcome == Outcome::Taken, "the hook answered {outcome:?}");
            Ok(())
        })
    }

    /// Writes a row as an event does.
    pub(super) fn write(&self, (key, value): &DbRow) -> Result<()> {
        let family = |family: ColumnFamily| self.tables.family(family.name());
        let mut batch = WriteBatch::default();
        batch.put_cf(&family(ColumnFamily::PerObjectBlobInfo)?, key, value);
        batch.delete_cf(&family(ColumnFamily::AggregateBlobInfo)?, key);
        self.tables.write(batch)
    }

    /// Writes `bytes` bytes into each column family of a shard, without a log or flush.
    fn fill_shards(&self, bytes: usize) -> Result<()> {
        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        for name in (0..SHARDS).flat_map(of_shard) {
            let family = self.tables.family(&name)?;
            for key in 0..(bytes / VALUE).max(1) {
                let (key, value) = (key.to_be_bytes(), vec![key as u8; VALUE.min(bytes)]);
                let database = self.tables.database();
                database.put_cf_opt(&family, key, value, &unlogged)?;
            }
        }
        Ok(())
    }

    /// The time of a durable checkpoint alone.
    fn checkpoint(&self) -> Result<Usage> {
        let path = Path::new(STORAGE).join("checkpoint");
        let took = time(|| {
            self.tables.database().create_checkpoint(&path)?;
            // RocksDB syncs the checkpoint, but not the directory that has its name.
            Ok(sync_dir(STORAGE.as_ref())?)
        })?;
        remove(&path)?;
        Ok(took)
    }

    /// The median milliseconds of a checkpoint with `bytes` bytes in memory for each column family.
    /// If `prepared`, the node has flushed them before, as `SnapshotHook::prepare` does.
    fn checkpoint_of_full(&self, bytes: usize, prepared: bool) -> Result<f64> {
        let mut millis = Vec::new();
        for _ in 0..CHECKPOINTS {
            self.fill_shards(bytes)?;
            if prepared {
                self.tables.database().begin_flush(&|| true)?;
                // Waits for that flush.
                self.tables.flush((0..SHARDS).flat_map(of_shard))?;
            }
            machine::sync()?;
            millis.push(self.checkpoint()?.seconds * 1e3);
        }
        Ok(median(millis))
    }

    /// Writes at most `writes` incompressible values into all column families of the shards without
    /// a pause, until `is_over`. Returns the seconds that the slowest write took.
    fn write_at_full_rate(&self, writes: u64, is_over: &AtomicBool) -> Result<f64> {
        let mut sliver = vec![0; VALUE];
        ChaCha8Rng::seed_from_u64(1).fill_bytes(&mut sliver);
        let mut slowest = 0.0;
        let names: Vec<String> = (0..SHARDS).flat_map(of_shard).collect();
        let keys = (0..SLIVERS).flat_map(|key| names.iter().map(move |name| (key, name)));
        for (key, name) in keys.cycle().take(writes as usize) {
            if is_over.load(Ordering::Relaxed) {
                break;
            }
            let (family, key) = (self.tables.family(name)?, key.to_be_bytes());
            let write = || Ok(self.tables.database().put_cf(&family, key, &sliver)?);
            slowest = f64::max(slowest, time(write)?.seconds);
        }
        Ok(slowest)
    }

    /// The seconds of a boundary that comes after a client has written at full rate for `lead`, and
    /// of the client's slowest write. If `prepared`, `SnapshotHook::prepare` is called that long
    /// before the boundary.
    #[expect(
        clippy::disallowed_methods,
        reason = "the client needs time to fill the memtables"
    )]
    fn boundary_at_full_rate(
        &self,
        hook: &SnapshotHook,
        writes: u64,
        lead: Duration,
        prepared: Option<Duration>,
    ) -> Result<(f64, f64)> {
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let client = scope.spawn(|| self.write_at_full_rate(writes, &is_over));
            thread::sleep(lead);
            if let Some(before) = prepared {
                let _runtime = self.runtime.enter();
                hook.prepare(self.next_boundary());
                thread::sleep(before);
            }
            let boundary = self.boundary(hook);
            is_over.store(true, Ordering::Relaxed);
            let slowest = client.join();
            let slowest = slowest.map_err(|_| anyhow!("the client panicked"))??;
            self.runtime.block_on(hook.idle());
            Ok((boundary?.seconds, slowest))
        })
    }
}

impl Bench {
    /// The pause in the two modes that take a checkpoint, against a checkpoint alone, at three
    /// sizes.
    pub(super) fn pause(&self) -> Result<Vec<Row>> {
        let mut table = Vec::new();
        for rows in [self.rows / 200, self.rows / 20, self.rows / 2] {
            let node = BenchNode::new(rows, false)?;
            let hooks = [node.hook(Mode::Checkpoint)?, node.hook(Mode::Snapshot)?];
            let samples = in_rounds(hooks.len() + 1, self.runs, |side| {
                machine::sync()?;
                // Fills the memtables and the WAL, as at the end of an epoch.
                node.rows.iter().try_for_each(|row| node.write(row))?;
                let Some(hook) = hooks.get(side) else {
                    return node.checkpoint();
                };
                let pause = node.boundary(hook)?;
                // The hook's background work must not disturb the next measurement.
                node.runtime.block_on(hook.idle());
                Ok(pause)
            })?;
            for (mode, pauses) in ["checkpoint", "snapshot"].iter().zip(&samples) {
                let what = format!("pause in mode {mode} vs a checkpoint, {rows} rows");
                table.push(Row::as_long(what, pauses, &samples[2]).target(1.1));
            }
        }
        Ok(table)
    }

    /// The pause in mode `live` of a node with full memtables, against checkpoints.
    pub(super) fn live(&self) -> Result<Vec<Row>> {
        let node = BenchNode::new(self.rows / 10, false)?;
        let bytes = self.rows as usize * UNFLUSHED_PER_ROW;
        node.fill_shards(bytes)?;
        let hook = node.hook(Mode::Live)?;
        let pauses = (0..BOUNDARIES)
            .map(|_| Ok(node.boundary(&hook)?.seconds * 1e3))
            .collect::<Result<Vec<f64>>>()?;
        node.runtime.block_on(hook.idle());
        // The memtables must not be filled twice for the first checkpoint that is measured.
        node.checkpoint()?;
        let checkpoint = node.checkpoint_of_full(bytes, false)?;
        let [typical, slow] = [0.5, 0.99].map(|share| percentile(pauses.clone(), share));
        let share = typical / checkpoint;
        let memtables = format!("{} memtables of {} kB", SHARDS * 5, bytes / 1000);
        let mut table = vec![
            Row::new("pause in mode live, median", typical, Millis)
                .details(memtables)
                .target(1.0)
                .stretch(0.2),
            Row::new("pause in mode live, 99th percentile", slow, Millis)
                .target(25.0)
                .stretch(5.0),
            Row::new("pause in mode live vs a checkpoint", share, Times)
                .details(format!("checkpoint: {checkpoint:.0} ms"))
                .target(0.001)
                .stretch(0.0001),
        ];
        if self.is_thorough() {
            let prepared = node.checkpoint_of_full(bytes, true)?;
            let what = "checkpoint after prepare vs without";
            let row = Row::new(what, prepared / checkpoint, Times);
            table.push(
                row.details(format!("{prepared:.0} ms"))
                    .target(0.5)
                    .stretch(0.1),
            );
        }
        Ok(table)
    }

    /// The pause at a boundary while a client writes as fast as it can, and the client's slowest
    /// write.
    pub(super) fn full_rate(&self) -> Result<Vec<Row>> {
        let lead = LEAD.min(LEAD_PER_ROW * self.rows as u32);
        let mut table = Vec::new();
        for (what, mode, prepared) in [
            ("mode live", Mode::Live, None),
            ("mode snapshot", Mode::Snapshot, None),
            ("mode snapshot after prepare", Mode::Snapshot, Some(lead)),
        ] {
            let mut pauses = Vec::new();
            let mut slowest_write: f64 = 0.0;
            for _ in 0..CHECKPOINTS {
                // The client writes gigabytes, so each boundary gets a new node, which replaces the
                // previous one.
                let node = BenchNode::new(self.rows / 10, true)?;
                let hook = node.hook(mode)?;
                let (pause, write) =
                    node.boundary_at_full_rate(&hook, self.rows, lead, prepared)?;
                pauses.push(pause * 1e3);
                slowest_write = slowest_write.max(write * 1e3);
            }
            let what = format!("pause during writes at full rate, {what}");
            let row = Row::new(what, median(pauses), Millis);
            table.push(row.details(format!("slowest write: {slowest_write:.0} ms")));
        }
        Ok(table)
    }
}
