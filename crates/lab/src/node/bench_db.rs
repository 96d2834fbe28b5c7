//! Creates large databases for benchmarks quickly, without processing events. The databases pass `check`.
//!
//! Every row is a function of the seed and its number, so threads write SST files in parallel.

use std::path::{Path, PathBuf};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use nix::libc::{SYS_fdatasync, SYS_fsync};
use node_tables::merge::{
    BlobInfoOperand, ChangeInfo, ChangeType, PooledInfo, StoragePoolOperand, merge,
};
use node_tables::{ColumnFamily, LATEST_HANDLED_EVENT_INDEX_KEY, NodeStatus};
use rand::{RngCore as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rocksdb::{IngestExternalFileOptions, Options, SstFileWriter};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use serde::Serialize;
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, PerTable, Table, TransactionDigest};
use snapshot_store::merge::MergeFailures;
use snapshot_store::options;

use crate::node::families::{self, Tuning};
use crate::node::make_db::{DATABASE, take_empty_dir};
use crate::node::shards::ShardStatus;
use crate::node::tables::{NodeDb, Tables};
use crate::node::writes::{of_object, of_pooled_object};

/// The epoch that has just started: all objects were registered before it, and end after it.
pub const EPOCH: Epoch = Epoch(21);

const ROWS_PER_FILE: u64 = 500_000;

/// Rows of `per_object_blob_info` for each pooled object, and pooled objects for each storage pool.
const ROWS_PER_POOLED: u64 = 20;
const POOLED_PER_POOL: u64 = 50;

/// One blob in this many is invalid.
const BLOBS_PER_INVALID: u64 = 10_000;

/// A large node has more table files than a process may open.
const MAX_OPEN_FILES: i32 = 256;

/// 32-bit words of the ChaCha stream that one row takes.
const WORDS_PER_ROW: u128 = 32;

/// Each object is certified in the epoch in which it is registered.
pub(crate) const LIFE: [ChangeType; 2] = [ChangeType::Register, ChangeType::Certify];

#[derive(Clone, Copy, Debug, PartialEq, clap::Args)]
pub struct BenchPlan {
    /// Rows of per_object_blob_info, all of them certified; the other two tables have fewer
    #[arg(long, default_value_t = 2_000_000)]
    pub rows: u64,
    /// Seed of the rows
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Number of shards, each with five column families; a large node has 100
    #[arg(long, default_value_t = 0)]
    pub shards: u16,
    /// Number of table files with slivers, spread over the shards; a large node has 50000
    #[arg(long, default_value_t = 0)]
    pub sliver_files: usize,
}

impl BenchPlan {
    /// A compacted database without shards.
    pub const fn new(rows: u64, seed: u64) -> Self {
        Self {
            rows,
            seed,
            shards: 0,
            sliver_files: 0,
        }
    }

    const fn counts(&self) -> PerTable<u64> {
        let pooled = self.rows / ROWS_PER_POOLED;
        PerTable {
            per_object_blob_info: self.rows,
            per_object_pooled_blob_info: pooled,
            storage_pool_info: pooled.div_ceil(POOLED_PER_POOL),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BenchDb {
    /// The database, closed; its write-ahead log holds nothing.
    pub database: PathBuf,
    pub rows: u64,
    pub tables: PerTable<u64>,
    pub seed: u64,
}

/// Creates a database in `dir`, which must be empty or missing. After an error, the files written so far stay.
pub fn make_bench_db(dir: &Path, plan: &BenchPlan) -> Result<BenchDb> {
    ensure!(plan.rows > 0, "the number of rows must be at least 1");
    ensure!(
        plan.shards > 0 || plan.sliver_files == 0,
        "sliver files need at least one shard; add --shards"
    );
    take_empty_dir(dir)?;
    let tuning = Tuning {
        auto_compaction: false,
        ..Tuning::default()
    };
    let tables = Tables::open(&dir.join(DATABASE), tuning)?;
    let counts = plan.counts();
    for (table, &rows) in counts.iter() {
        ingest(&tables, table.into(), rows, plan, |rows, number| {
            let row = rows.row(table, number);
            (row.key, merged(table.into(), &row.life()))
        })?;
    }
    ingest_aggregate(&tables, plan)?;
    write_cursor(&tables, plan)?;
    tables.set_status(NodeStatus::Active)?;
    tables.flush(tables.families())?;
    let created = BenchDb {
        database: tables.path().to_path_buf(),
        rows: plan.rows,
        tables: counts,
        seed: plan.seed,
    };
    drop(tables);
    if plan.shards > 0 {
        add_shards(&created.database, plan.shards, plan.sliver_files)?;
    }
    Ok(created)
}

/// Fills `family` with compacted files. `entry` returns the key and value for each number below `count`, in key order.
fn ingest(
    tables: &Tables,
    family: ColumnFamily,
    count: u64,
    plan: &BenchPlan,
    entry: impl Fn(&mut RowGenerator, u64) -> ([u8; 32], Vec<u8>) + Sync,
) -> Result<()> {
    let scratch = tempfile::tempdir_in(tables.path())?;
    let write_file = |first: u64| -> Result<PathBuf> {
        let mut rows = RowGenerator::new(plan);
        let numbers = first..count.min(first + ROWS_PER_FILE);
        let path = scratch.path().join(format!("{first}.sst"));
        let options = options::writer_options(family, &MergeFailures::new());
        write_sst(
            &path,
            &options,
            numbers.map(|number| entry(&mut rows, number)),
        )?;
        Ok(path)
    };
    let files = thread::scope(|scope| {
        let threads: Vec<_> = (0..count)
            .step_by(ROWS_PER_FILE as usize)
            .map(|first| scope.spawn(move || write_file(first)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("a writer does not panic"))
            .collect::<Result<_>>()
    })?;
    move_into(tables.database(), family.name(), files)
}

fn write_sst(
    path: &Path,
    options: &Options,
    entries: impl IntoIterator<Item = ([u8; 32], Vec<u8>)>,
) -> Result<()> {
    let mut writer = SstFileWriter::create(options);
    writer.open(path)?;
    for (key, value) in entries {
        writer.put(key, value)?;
    }
    Ok(writer.finish()?)
}

fn move_into(db: &NodeDb, family: &str, files: Vec<PathBuf>) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    let mut options = IngestExternalFileOptions::default();
    options.set_move_files(true);
    let family = db.cf_handle(family).context("a column family is missing")?;
    Ok(db.ingest_external_file_cf_opts(&family, &options, files)?)
}

/// Writes `aggregate_blob_info`. Each object has a different blob. Sorting the blobs takes 48 bytes of memory for each.
fn ingest_aggregate(tables: &Tables, plan: &BenchPlan) -> Result<()> {
    let mut rows = RowGenerator::new(plan);
    let mut blobs = Vec::new();
    for table in [Table::PerObjectBlobInfo, Table::PerObjectPooledBlobInfo] {
        for number in 0..plan.counts()[table] {
            blobs.push((rows.row(table, number).info.blob_id, table, number));
        }
    }
    blobs.sort_unstable_by_key(|&(blob_id, ..)| blob_id);
    let family = ColumnFamily::AggregateBlobInfo;
    ingest(tables, family, blobs.len() as u64, plan, |rows, index| {
        let (blob_id, table, number) = blobs[index as usize];
        let is_invalid = index % BLOBS_PER_INVALID == 0;
        let value = rows.row(table, number).aggregate_value(is_invalid);
        (*blob_id.as_bytes(), value)
    })
}

/// Adds active shards to the closed database in `path`, which has none, and spreads `files` table files over their sliver
/// families. Each file holds one small sliver, since no command reads slivers.
pub fn add_shards(path: &Path, shards: u16, files: usize) -> Result<()> {
    let mut options = Options::default();
    options.create_missing_column_families(true);
    options.set_max_open_files(MAX_OPEN_FILES);
    let tuning = Tuning {
        auto_compaction: false,
        ..Tuning::default()
    };
    let descriptors = families::descriptors(tuning, &(0..shards).collect(), &MergeFailures::new());
    let db = NodeDb::open_cf_descriptors(&options, path, descriptors)?;
    let mut sliver_families = Vec::new();
    for [primary, secondary, status, ..] in (0..shards).map(families::of_shard) {
        let status = db.cf_handle(&status).context("a shard has no status")?;
        db.put_cf(&status, b"", [ShardStatus::Active as u8])?;
        db.flush_cf(&status)?;
        sliver_families.extend([primary, secondary]);
    }

    let scratch = tempfile::tempdir_in(path)?;
    without_syncs(|| {
        for (first, family) in sliver_families.iter().enumerate() {
            let mut written = Vec::new();
            for number in (first..files).step_by(sliver_families.len()) {
                let mut key = [0; 32];
                key[..8].copy_from_slice(&(number as u64).to_be_bytes());
                let file = scratch.path().join(format!("{number}.sst"));
                write_sst(&file, &options, [(key, key.to_vec())])?;
                written.push(file);
            }
            move_into(&db, family, written)?;
        }
        Ok(())
    })?;
    Ok(rustix::fs::syncfs(fs::File::open(path)?)?)
}

/// Runs `work` on a thread whose `fsync` and `fdatasync` do nothing. RocksDB has no option for that, and syncs each file when it
/// writes it and again when it ingests it, which takes minutes for 50,000 files.
fn without_syncs(work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    let filter: BpfProgram = SeccompFilter::new(
        [(SYS_fsync, Vec::new()), (SYS_fdatasync, Vec::new())].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(0),
        std::env::consts::ARCH.try_into()?,
    )?
    .try_into()?;
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            seccompiler::apply_filter(&filter)?;
            work()
        });
        worker.join().expect("a writer does not panic")
    })
}

fn write_cursor(tables: &Tables, plan: &BenchPlan) -> Result<()> {
    // Two events were handled for every row.
    let events = plan.rows * 2;
    let (family, latest) = (ColumnFamily::LatestHandledEventIndex.name(), events - 1);
    let key = LATEST_HANDLED_EVENT_INDEX_KEY;
    tables.put(family, key, &latest.to_le_bytes())?;
    let last = RowGenerator::new(plan).row(Table::PerObjectBlobInfo, plan.rows - 1);
    Ok(tables.advance_cursor(last.info.status_event, events)?)
}

struct RowGenerator {
    rng: ChaCha8Rng,
    counts: PerTable<u64>,
}

/// A row of a certified object, or of a storage pool.
struct GeneratedRow {
    key: [u8; 32],
    table: Table,
    info: ChangeInfo,
    /// The pool of a pooled object.
    pool: Option<ObjectId>,
}

impl RowGenerator {
    fn new(plan: &BenchPlan) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(plan.seed),
            counts: plan.counts(),
        }
    }

    /// The row of `table` with this number; keys ascend with the numbers.
    fn row(&mut self, table: Table, number: u64) -> GeneratedRow {
        let pool = (table == Table::PerObjectPooledBlobInfo).then(|| {
            let pool = number % self.counts.storage_pool_info;
            ObjectId::new(self.row(Table::StoragePoolInfo, pool).key)
        });
        // Each table has a separate part of the stream, so no blob is in two tables.
        let position = (table as u128) << 48 | u128::from(number);
        self.rng.set_word_pos(position * WORDS_PER_ROW);
        let key = self.key(number, self.counts[table]);
        let blob_id = BlobId::new(self.bytes());
        let tx_digest = TransactionDigest::new(self.bytes());
        let epoch = 1 + self.rng.next_u32() % (EPOCH.0 - 1);
        let end_epoch = 1 + EPOCH.0 + self.rng.next_u32() % 40;
        let dice = self.rng.next_u32();
        let info = ChangeInfo {
            blob_id,
            deletable: dice & 1 == 0,
            epoch: Epoch(epoch),
            end_epoch: Epoch(end_epoch),
            status_event: EventId {
                tx_digest,
                event_seq: u64::from(dice >> 30),
            },
        };
        GeneratedRow {
            key,
            table,
            info,
            pool,
        }
    }

    /// The key space is divided evenly among the rows, and each row has a random key in its part.
    fn key(&mut self, number: u64, rows: u64) -> [u8; 32] {
        let mut key = self.bytes();
        let jitter = u128::from(self.rng.next_u64());
        let start = |number: u128| (number << 64) / u128::from(rows.max(1));
        let from = start(number.into());
        let part = start(u128::from(number) + 1) - from;
        // This is below 2^64, where the last part ends.
        let head = (from + ((jitter * part) >> 64)) as u64;
        key[..8].copy_from_slice(&head.to_be_bytes());
        key
    }

    fn bytes(&mut self) -> [u8; 32] {
        let mut bytes = [0; 32];
        self.rng.fill_bytes(&mut bytes);
        bytes
    }
}

impl GeneratedRow {
    /// The value of this object's blob in `aggregate_blob_info`.
    fn aggregate_value(&self, is_invalid: bool) -> Vec<u8> {
        let life = LIFE.map(|change| match self.pooled_info() {
            Some(info) => of_pooled_object(change, info).1,
            None => of_object(change, self.info).1,
        });
        let mark = is_invalid.then_some(BlobInfoOperand::MarkInvalid {
            epoch: self.info.epoch,
            status_event: self.info.status_event,
        });
        let operands: Vec<_> = life
            .iter()
            .chain(&mark)
            .map(BlobInfoOperand::encode)
            .collect();
        merged(ColumnFamily::AggregateBlobInfo, &operands)
    }

    fn pooled_info(&self) -> Option<PooledInfo> {
        Some(PooledInfo {
            blob_id: self.info.blob_id,
            epoch: self.info.epoch,
            storage_pool_id: self.pool?,
            status_event: self.info.status_event,
        })
    }

    /// All merge operands of the row, the oldest first.
    fn life(&self) -> Vec<Vec<u8>> {
        if self.table == Table::StoragePoolInfo {
            let operand = StoragePoolOperand::Create {
                start_epoch: self.info.epoch,
                end_epoch: self.info.end_epoch,
            };
            return vec![operand.encode()];
        }
        let operand = |change| match self.pooled_info() {
            Some(info) => of_pooled_object(change, info).0.encode(),
            None => of_object(change, self.info).0.encode(),
        };
        LIFE.map(operand).into()
    }
}

fn merged(family: ColumnFamily, operands: &[Vec<u8>]) -> Vec<u8> {
    merge(family, None, operands.iter().map(Vec::as_slice)).expect("the operands are valid")
}
