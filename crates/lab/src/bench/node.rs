//! Measures how the hook affects a node: how long event processing pauses at an epoch boundary, how long a shutdown waits,
//! how much slower writes are while a snapshot is written, and what both cost while a client writes as fast as it can.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, anyhow, ensure};
use node_hook::{
    BlobInfoSnapshotConfig, EpochBoundary, Mode, NodeStore as _, Outcome, SnapshotHook,
};
use node_tables::ColumnFamily;
use prometheus::Registry;
use rocksdb::{IteratorMode, WriteBatch, WriteOptions};
use snapshot_file::filesystem::sync_dir;
use snapshot_format::Epoch;
use tokio::runtime::{Builder, Runtime};

use crate::bench::measure::{Samples, Took, percentile, take_turns, time};
use crate::bench::report::Unit::{Millis, TimesAsLong};
use crate::bench::report::{Figure, Row};
use crate::bench::{Bench, machine, remove, steps, tasks};
use crate::node::families::{Tuning, of_shard};
use crate::node::tables::Tables;

/// The pause is measured with the number of rows divided by each of these.
const PARTS: [u64; 3] = [200, 20, 2];

/// The pause lies near its bar, and single pauses differ by a fifth, so it is measured on this many nodes for
/// each of `--runs`. One node would not do: each checkpoint adds table files, which make later ones slower and the hook's share
/// look smaller.
const NODES_PER_RUN: usize = 3;

/// Shards of the node, which have five column families each.
const SHARDS: u16 = 20;

/// Bytes that each column family of a shard has in memory, limited by the number of rows asked for.
const UNFLUSHED: [usize; 3] = [100 << 10, 4 << 20, 16 << 20];
const BYTES_PER_ROW: usize = 8;

/// Bytes of a value, which stands for a sliver.
const VALUE: usize = 64 << 10;

/// Boundaries in mode `live`. Each comes while the file of the one before is written.
const BOUNDARIES: u32 = 200;

const CHECKPOINTS: usize = 3;

/// Nodes that stop while they write a file.
const SHUTDOWNS: usize = 20;

/// Rows that the node writes again and again, one a batch.
const ROWS: usize = 10_000;

/// Batches that the node writes in a second, and the length of a round with or without snapshots.
const BATCHES_A_SECOND: u32 = 2000;
const ROUND: Duration = Duration::from_secs(4);

/// Values that a client writes again and again into each column family of a shard.
const SLIVERS: u64 = 256;

/// The time for which a client has written at full rate when a boundary comes, and for which `prepare` comes earlier. With few
/// rows it is shorter.
const LEAD: Duration = Duration::from_secs(10);
const LEAD_PER_ROW: Duration = Duration::from_micros(5);

/// The sides of the pause: the two modes that take a checkpoint, and what they are compared with.
const PAUSES: [&str; 3] = ["mode checkpoint", "mode snapshot", "checkpoint alone"];

type DbRow = (Box<[u8]>, Box<[u8]>);

/// The times of a client's writes in one round, in seconds.
struct Writes {
    /// From the first write to the end of the last one.
    all: f64,
    slow: f64,
    worst: f64,
}

/// A node: its tables, and what the hook needs.
struct Node {
    tables: Tables,
    dir: PathBuf,
    runtime: Runtime,
    epoch: AtomicU32,
    /// Rows that the node writes again as they are, so that the tables stay the same.
    rows: Vec<DbRow>,
}

impl Node {
    /// A node that never compacts: that would hit one side of a comparison or the other.
    fn new(bench: &Bench, rows: u64) -> Result<Self> {
        let tuning = Tuning {
            auto_compaction: false,
            ..Tuning::default()
        };
        Self::with_tuning(bench, rows, tuning)
    }

    fn with_tuning(bench: &Bench, rows: u64, tuning: Tuning) -> Result<Self> {
        let database = bench.database(rows, 0.0)?;
        let tables = Tables::open_with(&database, tuning, (0..SHARDS).collect())?;
        let objects = tables.family(ColumnFamily::PerObjectBlobInfo.name())?;
        let rows = tables.database().iterator_cf(&objects, IteratorMode::Start);
        let rows = rows.take(ROWS).collect::<Result<_, _>>()?;
        drop(objects);
        let dir = bench.dir.join("storage");
        remove(&dir)?;
        fs::create_dir(&dir)?;
        Ok(Self {
            tables,
            dir,
            runtime: Builder::new_current_thread().enable_time().build()?,
            epoch: AtomicU32::new(0),
            rows,
        })
    }

    /// The hook in one mode, with a storage directory for it.
    fn hook(&self, mode: Mode) -> Result<SnapshotHook> {
        let storage = self.dir.join(format!("{mode:?}"));
        fs::create_dir_all(&storage)?;
        let config = BlobInfoSnapshotConfig {
            enabled: true,
            mode,
            // A wait that is given up would be measured as a short one.
            checkpoint_timeout_secs: NonZeroU64::MAX,
            ..BlobInfoSnapshotConfig::default()
        };
        let store = self.tables.database().clone();
        Ok(SnapshotHook::builder(config, &storage, &Registry::new(), store).build()?)
    }

    fn next_boundary(&self) -> EpochBoundary {
        let latest = self.tables.latest_handled_event_index();
        EpochBoundary {
            epoch: Epoch(self.epoch.load(Ordering::Relaxed) + 1),
            event_id: tasks::EVENT,
            event_index: latest.unwrap_or(0) + 1,
            catching_up: false,
        }
    }

    /// The next boundary, as the node's handler waits for it.
    fn boundary(&self, hook: &SnapshotHook) -> Result<Took> {
        let boundary = self.next_boundary();
        self.epoch.fetch_add(1, Ordering::Relaxed);
        time(|| {
            let outcome = self.runtime.block_on(hook.on_epoch_boundary(boundary));
            ensure!(outcome == Outcome::Taken, "the hook answered {outcome:?}");
            Ok(())
        })
    }

    /// Writes a row as an event does.
    fn write(&self, (key, value): &DbRow) -> Result<()> {
        let family = |family: ColumnFamily| self.tables.family(family.name());
        let mut batch = WriteBatch::default();
        batch.put_cf(&family(ColumnFamily::PerObjectBlobInfo)?, key, value);
        batch.delete_cf(&family(ColumnFamily::AggregateBlobInfo)?, key);
        Ok(self.tables.write(batch)?)
    }

    /// Fills memtables and the write-ahead log as at the end of an epoch, after the disk has come to rest.
    fn end_epoch(&self) -> Result<()> {
        machine::settle(&self.dir)?;
        self.rows.iter().try_for_each(|row| self.write(row))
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
    fn checkpoint(&self) -> Result<Took> {
        let path = self.dir.join("checkpoint");
        let took = time(|| {
            self.tables.database().create_checkpoint(&path)?;
            // RocksDB syncs the checkpoint, but not the directory that has its name.
            Ok(sync_dir(&self.dir)?)
        })?;
        remove(&path)?;
        Ok(took)
    }

    /// The pauses of `runs` boundaries in each mode that takes a checkpoint, and the times of as many checkpoints alone.
    fn pauses(&self, runs: usize) -> Result<Vec<Samples>> {
        let hooks = [self.hook(Mode::Checkpoint)?, self.hook(Mode::Snapshot)?];
        take_turns(&PAUSES, runs, |side| {
            self.end_epoch()?;
            let Some(hook) = hooks.get(side) else {
                return self.checkpoint();
            };
            let took = self.boundary(hook)?;
            // The hook's work in the background must not disturb the next measurement.
            self.runtime.block_on(hook.idle());
            Ok(took)
        })
    }

    /// Seconds of a checkpoint with `bytes` bytes in memory for each column family. If `prepared`, the node has begun to
    /// flush them before, as `SnapshotHook::prepare` does.
    fn checkpoint_of_full(&self, bytes: usize, prepared: bool) -> Result<f64> {
        self.fill_shards(bytes)?;
        if prepared {
            self.tables.database().begin_flush(&|| true)?;
            // Waits for that flush; nothing is written meanwhile.
            self.tables.flush((0..SHARDS).flat_map(of_shard))?;
        }
        machine::settle(&self.dir)?;
        Ok(self.checkpoint()?.wall)
    }

    /// Writes at the node's pace, for one round.
    #[expect(
        clippy::disallowed_methods,
        reason = "the time between batches is what is asked for"
    )]
    fn write_at_pace(&self) -> Result<Writes> {
        let between = Duration::from_secs(1) / BATCHES_A_SECOND;
        let (start, mut took) = (Instant::now(), Vec::new());
        for (number, row) in (0..).zip(self.rows.iter().cycle()) {
            let due = between * number;
            if due >= ROUND {
                break;
            }
            // A node that is late catches up.
            thread::sleep(due.saturating_sub(start.elapsed()));
            took.push(time(|| self.write(row))?.wall);
        }
        Ok(Writes {
            all: start.elapsed().as_secs_f64(),
            slow: percentile(&took, 0.99),
            worst: percentile(&took, 1.0),
        })
    }

    /// Writes at most `writes` incompressible values into all column families of the shards without a pause, until `is_over`.
    /// Returns the seconds that the slowest write took.
    fn write_at_full_rate(&self, writes: u64, is_over: &AtomicBool) -> Result<f64> {
        let (sliver, mut slowest) = (steps::without_pattern(VALUE as u64), 0.0);
        let names: Vec<String> = (0..SHARDS).flat_map(of_shard).collect();
        let places = (0..SLIVERS).flat_map(|key| names.iter().map(move |name| (key, name)));
        for (key, name) in places.cycle().take(writes as usize) {
            if is_over.load(Ordering::Relaxed) {
                break;
            }
            let (family, key) = (self.tables.family(name)?, key.to_be_bytes());
            let write = || Ok(self.tables.database().put_cf(&family, key, &sliver)?);
            slowest = f64::max(slowest, time(write)?.wall);
        }
        Ok(slowest)
    }

    /// The seconds of a boundary that comes after a client has written at full rate for `lead`, and of the client's slowest
    /// write. If `prepared`, `SnapshotHook::prepare` is called that long before the boundary.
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
            Ok((boundary?.wall, slowest))
        })
    }
}

impl Bench {
    /// The pause at a boundary against a checkpoint alone, with as many rows in memory each time.
    pub(super) fn pause(&self) -> Result<Vec<Row>> {
        let mut table = Vec::new();
        let runs = usize::from(self.runs);
        for part in PARTS {
            let rows = self.rows / part;
            let mut measured = Node::new(self, rows)?.pauses(runs)?;
            for _ in 1..NODES_PER_RUN * runs {
                let more = Node::new(self, rows)?.pauses(runs)?;
                for (side, more) in measured.iter_mut().zip(more) {
                    side.wall_seconds.extend(more.wall_seconds);
                    side.cpu_seconds.extend(more.cpu_seconds);
                }
            }
            let on = format!("{rows} rows");
            for side in [0, 1] {
                let what = format!("pause at the boundary, {}", PAUSES[side]);
                // The hook may take 10% longer than the checkpoint alone, since times on a disk vary by that much.
                let figure = Figure::new(&what, TimesAsLong).bar(1.1);
                table.push(figure.compare(&measured, [side, 2], &on, 0.0));
            }
        }
        Ok(table)
    }

    /// The pause in mode `live` of a node with many column families, against checkpoints, and the end of such a node.
    pub(super) fn live(&self) -> Result<Vec<Row>> {
        let node = Node::new(self, self.rows / 10)?;
        let mut table = Vec::new();
        for bytes in UNFLUSHED {
            // With few rows, less is written, to keep the run short.
            let bytes = bytes.min(self.rows as usize * BYTES_PER_ROW);
            let (families, kib) = (SHARDS * 5, bytes >> 10);
            let on = format!("{families} families, {kib} KiB each in memory");
            eprintln!("{on}");
            node.fill_shards(bytes)?;
            let hook = node.hook(Mode::Live)?;
            let pauses = (0..BOUNDARIES).map(|_| Ok(node.boundary(&hook)?.wall * 1e3));
            let pauses = pauses.collect::<Result<Vec<f64>>>()?;
            node.runtime.block_on(hook.idle());
            let checkpoint = |prepared| -> Result<f64> {
                let taken = (0..CHECKPOINTS).map(|_| node.checkpoint_of_full(bytes, prepared));
                Ok(percentile(&taken.collect::<Result<Vec<f64>>>()?, 0.5) * 1e3)
            };
            let (checkpoint, prepared) = (checkpoint(false)?, checkpoint(true)?);
            let [median, slow, worst] = [0.5, 0.99, 1.0].map(|share| percentile(&pauses, share));
            let cells = [
                format!("median {median:.2} ms, worst {worst:.1} ms"),
                format!("{checkpoint:.0} ms checkpoint, {prepared:.0} ms after `prepare`"),
                "the scheduler in mode live, the bytes in memory for a checkpoint".to_owned(),
            ];
            let figures = [
                Figure::new("pause in mode live, median", Millis).goal(1.0, 0.2),
                Figure::new("  99th percentile", Millis).goal(25.0, 5.0),
                Figure::new("  median vs. a checkpoint", TimesAsLong).goal(0.001, 0.0001),
                Figure::new("pause of a checkpoint after `prepare`", TimesAsLong).goal(0.5, 0.1),
            ];
            let ratios = [median, slow, median / checkpoint, prepared / checkpoint];
            for (figure, ratio) in figures.into_iter().zip(ratios) {
                table.push(figure.row(&on, ratio, cells.clone()));
            }
        }
        let mut shutdowns = Vec::new();
        for _ in 0..SHUTDOWNS {
            let hook = node.hook(Mode::Live)?;
            node.boundary(&hook)?;
            let start = Instant::now();
            node.runtime.block_on(hook.shutdown());
            shutdowns.push(start.elapsed().as_secs_f64() * 1e3);
        }
        let figure = Figure::new("shutdown in mode live, worst", Millis).goal(100.0, 10.0);
        let cells = [
            format!("median {:.2} ms", percentile(&shutdowns, 0.5)),
            "-".to_owned(),
            "the piece of the file that is being written".to_owned(),
        ];
        table.push(figure.row(
            "while a file is written",
            percentile(&shutdowns, 1.0),
            cells,
        ));
        Ok(table)
    }

    /// A node's writes while snapshots are written in mode `live`, one after the other, against writes alone.
    pub(super) fn writer(&self) -> Result<Vec<Row>> {
        let node = Node::new(self, self.rows)?;
        let hook = node.hook(Mode::Live)?;
        let (mut snapshots, mut alone, mut beside) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..self.runs {
            machine::settle(&self.dir)?;
            alone.push(node.write_at_pace()?);
            machine::settle(&self.dir)?;
            let mut written = 0.0;
            let writes = thread::scope(|scope| {
                let writing = scope.spawn(|| node.write_at_pace());
                while !writing.is_finished() {
                    node.boundary(&hook)?;
                    node.runtime.block_on(hook.idle());
                    written += 1.0;
                }
                writing.join().map_err(|_| anyhow!("the writer panicked"))?
            })?;
            beside.push(writes);
            snapshots.push(written);
        }
        let on = format!("{} rows, {BATCHES_A_SECOND} batches/s", self.rows);
        // The median over all rounds in milliseconds, with snapshots and without.
        let medians = |seconds: fn(&Writes) -> f64| {
            let rounds = [&beside, &alone].map(|it| it.iter().map(seconds).collect::<Vec<_>>());
            rounds.map(|seconds| percentile(&seconds, 0.5) * 1e3)
        };
        let [worst, worst_alone] = medians(|writes| writes.worst);
        let bound_by = format!(
            "{:.0} snapshots in each round; worst write {worst:.1} ms, without them {worst_alone:.1} ms",
            percentile(&snapshots, 0.5)
        );
        let row = |figure: Figure<'_>, [ours, other]: [f64; 2]| {
            let without = format!("{other:.3} ms without snapshots");
            let cells = [format!("{ours:.3} ms"), without, bound_by.clone()];
            figure.row(&on, ours / other, cells)
        };
        let all = Figure::new("writes beside mode live: all of them", TimesAsLong).bar(1.01);
        let slow = Figure::new("  99th percentile of a write", TimesAsLong).goal(3.0, 1.5);
        Ok(vec![
            row(all, medians(|it| it.all)),
            row(slow, medians(|it| it.slow)),
        ])
    }

    /// The pause at a boundary while a client writes as fast as it can, and the client's slowest write. That of mode `live`,
    /// whose boundary is over at once, is the slowest one without a boundary.
    pub(super) fn full_rate(&self) -> Result<Vec<Row>> {
        let lead = LEAD.min(LEAD_PER_ROW * self.rows as u32);
        let mut table = Vec::new();
        for (what, mode, prepared) in [
            ("mode live", Mode::Live, None),
            ("mode snapshot", Mode::Snapshot, None),
            ("mode snapshot, after `prepare`", Mode::Snapshot, Some(lead)),
        ] {
            let (mut pauses, mut writes) = (Vec::new(), Vec::new());
            for _ in 0..CHECKPOINTS {
                // The client writes gigabytes, so each boundary has a node of its own, which replaces the one before.
                let node = Node::with_tuning(self, self.rows / 10, Tuning::default())?;
                let hook = node.hook(mode)?;
                let (pause, write) =
                    node.boundary_at_full_rate(&hook, self.rows, lead, prepared)?;
                pauses.push(pause * 1e3);
                writes.push(write * 1e3);
            }
            let range =
                |of: &[f64]| [0.0, 1.0].map(|share| format!("{:.0}", percentile(of, share)));
            let cells = [
                range(&pauses).join(" to ") + " ms",
                "slowest write: ".to_owned() + &range(&writes).join(" to ") + " ms",
                "RocksDB, which flushes only when that slows down no write".to_owned(),
            ];
            let what = format!("pause beside writes at full rate, {what}");
            let on = format!("{} families, values of {} KiB", SHARDS * 5, VALUE >> 10);
            table.push(Figure::new(&what, Millis).row(&on, percentile(&pauses, 0.5), cells));
        }
        Ok(table)
    }
}
