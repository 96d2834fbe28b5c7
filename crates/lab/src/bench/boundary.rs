//! Measures how long a node waits for its file at an epoch boundary, with the hook and with the
//! baseline, and how much memory the hook adds. The node's wait for its encoder is not measured.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, anyhow, ensure};
use node_hook::{DurableSnapshot, Mode, Outcome};
use rand::{RngCore as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use snapshot_format::{CountedHeader, FormatVersion};

use crate::bench::measure::{Samples, Usage, in_rounds, time};
use crate::bench::node::{BenchNode, SHARDS, STORAGE, VALUE};
use crate::bench::report::Row;
use crate::bench::report::Unit::{Mib, Millis};
use crate::bench::tasks::Task;
use crate::bench::{Bench, baseline, database_plan, machine, remove};
use crate::node::bench_db::add_operands;
use crate::node::families::of_shard;

/// Bytes of slivers in the memtables of a busy node, for each of `--rows`: 256 MB by default.
const UNFLUSHED_PER_ROW: u64 = 128;

/// The client of a busy node writes one sliver in this time, which is 25 MiB/s.
const WRITE_INTERVAL: Duration = Duration::from_micros(2500);

/// In the case with unmerged rows, one row in this many has a merge operand.
const ROWS_PER_OPERAND: usize = 10;

/// Released nodes write this version.
const VERSION: FormatVersion = FormatVersion::V1;

/// The writer that is measured, and the place at which the node waits for its file.
#[derive(Clone, Copy)]
enum Side {
    Baseline,
    Handler(Mode),
    Task(Mode),
}

const SIDES: [Side; 5] = [
    Side::Baseline,
    Side::Handler(Mode::Live),
    Side::Task(Mode::Live),
    Side::Handler(Mode::Snapshot),
    Side::Task(Mode::Snapshot),
];

impl Bench {
    pub(super) fn boundary(&self) -> Result<Vec<Row>> {
        let node = BenchNode::new(self.rows, false)?;
        let mut table = self.pauses(&node, None)?;
        let client = Client::new(&node, self.rows * UNFLUSHED_PER_ROW);
        table.extend(self.pauses(&node, Some(&client))?);

        // The next process must not replay the client's writes.
        node.tables.flush(node.tables.families())?;
        let database = node.tables.path().to_path_buf();
        drop(node);
        for mode in [Mode::Live, Mode::Snapshot] {
            let task = Task::HookMemory(database.clone(), mode);
            let added = task.run_in_child()?.peak_mib;
            let row = Row::new(format!("memory that mode {mode} adds"), added, Mib);
            table.push(row.target(64.0));
        }

        table.push(self.pause_with_operands()?);
        Ok(table)
    }

    /// Compacted tables are the hook's best case, because both sides pay the same for a merge.
    fn pause_with_operands(&self) -> Result<Row> {
        let node = BenchNode::new(self.rows, false)?;
        add_operands(&node.tables, &database_plan(self.rows), ROWS_PER_OPERAND)?;

        let sides = [Side::Baseline, Side::Handler(Mode::Live)];
        let samples = self.sample_pauses(&node, None, &sides)?;
        let what = "10% unmerged: live in the handler vs baseline";
        Ok(Row::as_long(what, &samples[1], &samples[0]))
    }

    /// Measures `sides` in alternation, and fails unless they write the same file.
    fn sample_pauses(
        &self,
        node: &BenchNode,
        client: Option<&Client<'_>>,
        sides: &[Side],
    ) -> Result<Vec<Samples>> {
        let mut digests = BTreeSet::new();
        let samples = in_rounds(sides.len(), self.runs, |side| {
            remove(STORAGE.as_ref())?;
            fs::create_dir(STORAGE)?;
            if let Some(client) = client {
                client.fill_memtables()?;
            }
            machine::sync()?;
            warm_tables(node)?;

            let pass = || pass_boundary(node, sides[side]);
            let (pause, digest) = match client {
                Some(client) => client.writing_during(pass)?,
                None => pass()?,
            };
            digests.insert(digest);
            Ok(pause)
        })?;
        ensure!(digests.len() == 1, "the writers disagree: {digests:x?}");
        Ok(samples)
    }

    /// Compares all sides on one node, which is busy if it has a `client`.
    fn pauses(&self, node: &BenchNode, client: Option<&Client<'_>>) -> Result<Vec<Row>> {
        let samples = self.sample_pauses(node, client, &SIDES)?;

        let load = if client.is_some() { "busy" } else { "idle" };
        let against_baseline = |side: usize, what: &str| {
            let what = format!("{load}: {what} vs baseline");
            Row::as_long(what, &samples[side], &samples[0])
        };
        let in_handler = against_baseline(1, "live in the handler");
        let in_handler = match client {
            Some(_) => in_handler.target(0.5).stretch(1.0 / 3.0),
            None => in_handler.target(0.22),
        };
        let in_task = samples[2].seconds() * 1e3;
        Ok(vec![
            in_handler,
            Row::new(format!("{load}: live in a task"), in_task, Millis).target(1.0),
            against_baseline(3, "snapshot in the handler"),
            against_baseline(4, "snapshot in a task"),
        ])
    }
}

/// Reads the files of the blob info tables into the page cache. Sliver files are not read.
fn warm_tables(node: &BenchNode) -> Result<()> {
    for file in node.tables.database().live_files()? {
        if !file.column_family_name.starts_with("shard-") {
            let name = file.name.trim_start_matches('/');
            machine::warm(&node.tables.path().join(name))?;
        }
    }
    Ok(())
}

/// Returns the pause of event processing, and the digest of the file.
fn pass_boundary(node: &BenchNode, side: Side) -> Result<(Usage, u64)> {
    let boundary = node.next_boundary();
    let mut digest = None;
    let mut keep = |file: DurableSnapshot| digest = Some(file.digest);

    let pause = match side {
        Side::Baseline => {
            let header = CountedHeader {
                epoch: boundary.epoch,
                event_id: boundary.event_id,
                next_event_index: boundary.event_index + 1,
            };
            let path = Path::new(STORAGE).join("baseline.bin");
            time(|| {
                digest = Some(baseline::write_at_boundary(&node.tables, &header, &path)?);
                Ok(())
            })?
        }
        Side::Handler(mode) => {
            let hook = node.hook(mode)?;
            let pause = time(|| {
                keep(
                    node.runtime
                        .block_on(hook.write_snapshot(boundary, VERSION))?,
                );
                Ok(())
            })?;
            // The list and the digest must not disturb the next measurement.
            node.runtime.block_on(hook.idle());
            pause
        }
        Side::Task(mode) => {
            let hook = node.hook(mode)?;
            let pause = time(|| {
                let outcome = hook.on_epoch_boundary_versioned(boundary, VERSION);
                let outcome = node.runtime.block_on(outcome);
                ensure!(outcome == Outcome::Taken, "the hook answered {outcome:?}");
                Ok(())
            })?;
            let file = hook.snapshot_file(boundary.epoch, Duration::MAX);
            keep(node.runtime.block_on(file)?);
            node.runtime.block_on(hook.idle());
            pause
        }
    };
    Ok((pause, digest.expect("each side has returned a file")))
}

/// Writes slivers that do not compress into all column families of the node's shards.
struct Client<'a> {
    node: &'a BenchNode,
    families: Vec<String>,
    sliver: Vec<u8>,
    written: AtomicU64,
    /// The bytes that the memtables have at a boundary, at least.
    unflushed: u64,
}

impl<'a> Client<'a> {
    fn new(node: &'a BenchNode, unflushed: u64) -> Self {
        let mut sliver = vec![0; VALUE];
        ChaCha8Rng::seed_from_u64(1).fill_bytes(&mut sliver);
        Self {
            node,
            families: (0..SHARDS).flat_map(of_shard).collect(),
            sliver,
            written: AtomicU64::new(0),
            unflushed,
        }
    }

    fn write(&self) -> Result<()> {
        let number = self.written.fetch_add(1, Ordering::Relaxed);
        let name = &self.families[number as usize % self.families.len()];
        let family = self.node.tables.family(name)?;
        let database = self.node.tables.database();
        Ok(database.put_cf(&family, number.to_be_bytes(), &self.sliver)?)
    }

    /// Gives each side the same memtables, whatever the previous side has flushed.
    fn fill_memtables(&self) -> Result<()> {
        let tables = &self.node.tables;
        tables.flush(&self.families)?;
        for _ in 0..self.unflushed / VALUE as u64 {
            self.write()?;
        }
        // Deleting a row of the aggregate changes no snapshot of version 1.
        self.node
            .rows
            .iter()
            .try_for_each(|row| self.node.write(row))
    }

    /// Writes at a steady rate while `work` runs.
    #[expect(
        clippy::disallowed_methods,
        reason = "the pauses set the client's rate"
    )]
    fn writing_during<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let client = scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    self.write()?;
                    thread::sleep(WRITE_INTERVAL);
                }
                anyhow::Ok(())
            });
            let result = work();
            is_over.store(true, Ordering::Relaxed);
            client
                .join()
                .map_err(|_| anyhow!("the client panicked"))??;
            result
        })
    }
}
