//! Creates large databases for benchmarks quickly, without processing events. The databases pass
//! `blob-snapshot check`.
//!
//! Every row is a function of the seed and its number, so threads write SST files in parallel.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use node_tables::merge::{BlobInfoOperand, ChangeType, StoragePoolOperand, merge};
use node_tables::{ColumnFamily, LATEST_HANDLED_EVENT_INDEX_KEY, NodeStatus};
use rand::RngCore;
use rocksdb::{IngestExternalFileOptions, Options, SstFileWriter, WriteBatch};
use serde::Serialize;
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, PerTable, Table, TransactionDigest};
use snapshot_store::merge::MergeFailures;
use snapshot_store::options;

use crate::event::{BlobObject, Storage};
use crate::node::families::{self, METADATA, Tuning};
use crate::node::make_db::{DATABASE, take_empty_dir};
use crate::node::shards::ShardStatus;
use crate::node::tables::{NodeDb, Tables};

/// The epoch that has just started: all objects were registered before it, and end after it.
pub const EPOCH: Epoch = Epoch(21);

const ROWS_PER_FILE: u64 = 500_000;

/// The number of rows of `per_object_blob_info` for each pooled object.
const ROWS_PER_POOLED: u64 = 20;

/// The number of objects in each storage pool.
const POOLED_PER_POOL: u64 = 50;

/// One blob in this many is invalid.
const BLOBS_PER_INVALID: u64 = 10_000;

/// The size of a blob's metadata with 1,000 shards: two hashes of 32 bytes for each shard.
pub(crate) const METADATA_BYTES: usize = 64_000;

/// This gives files of about RocksDB's default size, 64 MiB.
const METADATA_ROWS_PER_FILE: usize = 1024;

/// A large node has more SST files than a process may open.
const MAX_OPEN_FILES: i32 = 256;

/// Each row draws from its own section of the seed's random stream, of this many 32-bit words.
const WORDS_PER_ROW: u128 = 32;

/// The changes in the life of each object. Both happen in the same epoch.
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

/// The random values from which one row is built. The row of a storage pool uses only the object's
/// ID, the object's epoch as its start, and `end_epoch`.
struct RowValues {
    object: BlobObject,
    /// The last event that changed the object.
    event: EventId,
    end_epoch: Epoch,
}

impl BenchPlan {
    /// The plan for a compacted database without shards.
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

    /// Generates the row of `table` with this number. Object IDs ascend with the numbers.
    fn row(&self, table: Table, number: u64) -> RowValues {
        let counts = self.counts();
        let mut rng = crate::random(self.seed, 0);
        // Each table has a separate part of the stream, so no blob is in two tables.
        let section = ((table as u128) << 48) | u128::from(number);
        rng.set_word_pos(section * WORDS_PER_ROW);

        let key = ascending_key(&mut rng, number, counts[table]);
        let mut blob_id = [0; 32];
        rng.fill_bytes(&mut blob_id);
        let mut tx_digest = [0; 32];
        rng.fill_bytes(&mut tx_digest);
        let epoch = Epoch(1 + rng.next_u32() % (EPOCH.0 - 1));
        let end_epoch = Epoch(1 + EPOCH.0 + rng.next_u32() % 40);
        let random_bits = rng.next_u32();

        let storage = if table == Table::PerObjectPooledBlobInfo {
            let pool = self.row(Table::StoragePoolInfo, number % counts.storage_pool_info);
            Storage::Pool(pool.object.object_id)
        } else {
            Storage::Own {
                end_epoch,
                deletable: random_bits & 1 == 0,
            }
        };
        let object = BlobObject {
            object_id: ObjectId::new(key),
            blob_id: BlobId::new(blob_id),
            epoch,
            storage,
        };
        let event = EventId {
            tx_digest: TransactionDigest::new(tx_digest),
            event_seq: u64::from(random_bits >> 30),
        };
        RowValues {
            object,
            event,
            end_epoch,
        }
    }
}

/// Draws a random key for the row `number` of `rows`, such that keys ascend with the numbers.
///
/// The 2^64 values of a key's first eight bytes are divided into one range for each row.
fn ascending_key(rng: &mut impl RngCore, number: u64, rows: u64) -> [u8; 32] {
    let mut key = [0; 32];
    rng.fill_bytes(&mut key);

    let range_start = |number: u64| (u128::from(number) << 64) / u128::from(rows.max(1));
    let range_length = range_start(number + 1) - range_start(number);
    let offset = (u128::from(rng.next_u64()) * range_length) >> 64;
    // The sum fits, because the last range ends at 2^64.
    let prefix = (range_start(number) + offset) as u64;
    key[..8].copy_from_slice(&prefix.to_be_bytes());
    key
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BenchDb {
    /// The database, closed; its write-ahead log holds nothing.
    pub database: PathBuf,
    pub rows: u64,
    pub tables: PerTable<u64>,
}

/// Creates a database in `dir`, which must be empty or missing. After an error, the files written
/// so far stay.
pub fn make_bench_db(dir: &Path, plan: &BenchPlan) -> Result<BenchDb> {
    ensure!(plan.rows > 0, "the number of rows must be at least 1");
    ensure!(
        plan.shards > 0 || plan.sliver_files == 0,
        "sliver files need at least one shard; add --shards"
    );
    take_empty_dir(dir)?;
    let tables = Tables::open(&dir.join(DATABASE), Tuning::uncompacted())?;

    let counts = plan.counts();
    for (table, &rows) in counts.iter() {
        ingest(&tables, table.into(), rows, |number| {
            table_entry(plan, table, number)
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
    };
    drop(tables);
    if plan.shards > 0 {
        add_shards(&created.database, plan.shards, plan.sliver_files)?;
    }
    Ok(created)
}

/// The key and the stored value of the row of `table` with this number.
fn table_entry(plan: &BenchPlan, table: Table, number: u64) -> ([u8; 32], Vec<u8>) {
    let RowValues {
        object,
        event,
        end_epoch,
    } = plan.row(table, number);
    let operands = if table == Table::StoragePoolInfo {
        let create = StoragePoolOperand::Create {
            start_epoch: object.epoch,
            end_epoch,
        };
        vec![create.encode()]
    } else {
        Vec::from(LIFE.map(|change| {
            let (_table, operand) = object.own_operand(change, event);
            operand
        }))
    };
    let value = merged(table.into(), &operands);
    (*object.object_id.as_bytes(), value)
}

/// Fills `family` with compacted files. `entry` returns the key and value for each number below
/// `count`, in key order.
fn ingest(
    tables: &Tables,
    family: ColumnFamily,
    count: u64,
    entry: impl Fn(u64) -> ([u8; 32], Vec<u8>) + Sync,
) -> Result<()> {
    let scratch = tempfile::tempdir_in(tables.path())?;
    let file_count = count.div_ceil(ROWS_PER_FILE) as usize;
    let threads = file_count;
    let files = crate::in_parallel(threads, file_count, |_, file_index| {
        let first = file_index as u64 * ROWS_PER_FILE;
        let entries = (first..count.min(first + ROWS_PER_FILE)).map(&entry);
        let path = scratch.path().join(format!("{first}.sst"));
        let options = options::writer_options(family, &MergeFailures::new());
        write_sst(&path, &options, entries).map(|()| path)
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

/// Writes `aggregate_blob_info`. Each object has a different blob. Sorting the blobs takes 48 bytes
/// of memory for each.
fn ingest_aggregate(tables: &Tables, plan: &BenchPlan) -> Result<()> {
    let mut blobs = Vec::new();
    for table in [Table::PerObjectBlobInfo, Table::PerObjectPooledBlobInfo] {
        for number in 0..plan.counts()[table] {
            blobs.push((plan.row(table, number).object.blob_id, table, number));
        }
    }
    blobs.sort_unstable_by_key(|&(blob_id, ..)| blob_id);
    let family = ColumnFamily::AggregateBlobInfo;
    ingest(tables, family, blobs.len() as u64, |index| {
        let (blob_id, table, number) = blobs[index as usize];
        let RowValues { object, event, .. } = plan.row(table, number);
        let mut operands =
            Vec::from(LIFE.map(|change| object.aggregate_operand(change, event).encode()));
        if index % BLOBS_PER_INVALID == 0 {
            let mark = BlobInfoOperand::MarkInvalid {
                epoch: object.epoch,
                status_event: event,
            };
            operands.push(mark.encode());
        }
        (*blob_id.as_bytes(), merged(family, &operands))
    })
}

/// Adds a merge operand to every `interval`-th row of `per_object_blob_info`, in a new SST file, so
/// that each scan has to merge. The operand extends an object to the end epoch that it already has,
/// so no row changes.
pub(crate) fn add_operands(tables: &Tables, plan: &BenchPlan, interval: usize) -> Result<()> {
    let table = Table::PerObjectBlobInfo;
    let family = tables.family(table.name())?;
    for number in (0..plan.rows).step_by(interval) {
        let RowValues { object, event, .. } = plan.row(table, number);
        let (_, operand) = object.own_operand(ChangeType::Extend, event);
        tables
            .database()
            .merge_cf(&family, object.object_id, operand)?;
    }
    tables.flush([table.name()])
}

/// Adds active shards to the closed database in `path`, which has none, and spreads `files` SST
/// files over their sliver families. Each file holds one small sliver, since no command reads
/// slivers.
pub fn add_shards(path: &Path, shards: u16, files: usize) -> Result<()> {
    let mut options = Options::default();
    options.create_missing_column_families(true);
    options.set_max_open_files(MAX_OPEN_FILES);
    let tuning = Tuning::uncompacted();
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
    Ok(crate::sync_file_system(path)?)
}

/// Stores metadata for the first `count` valid blobs of the closed database in `path`, which has
/// none. Returns the SST files of the metadata.
pub(crate) fn add_metadata(path: &Path, count: usize) -> Result<Vec<PathBuf>> {
    let tables = Tables::open(path, Tuning::uncompacted())?;
    let mut blobs = tables.blobs(|row| !row.is_invalid())?;
    blobs.truncate(count);

    // Hashes do not compress. A block has two rows, which must therefore differ.
    let mut rng = crate::random(1, 0);
    let values: [Vec<u8>; 2] = std::array::from_fn(|_| {
        let mut value = vec![0; METADATA_BYTES];
        rng.fill_bytes(&mut value);
        value
    });

    let options = families::other_options(METADATA, tables.tuning);
    let scratch = tempfile::tempdir_in(path)?;
    let mut written = Vec::new();
    for (number, blobs) in blobs.chunks(METADATA_ROWS_PER_FILE).enumerate() {
        let file = scratch.path().join(format!("{number}.sst"));
        let keys = blobs.iter().map(|blob_id| *blob_id.as_bytes());
        write_sst(&file, &options, keys.zip(values.iter().cycle().cloned()))?;
        written.push(file);
    }
    move_into(tables.database(), METADATA, written)?;

    for blob_id in &blobs {
        let mut batch = WriteBatch::default();
        let operand = BlobInfoOperand::MarkMetadataStored(true);
        tables.merge_aggregate(&mut batch, blob_id, &operand)?;
        tables.write(batch)?;
    }
    tables.flush(tables.families())?;

    let mut files = Vec::new();
    for file in tables.database().live_files()? {
        if file.column_family_name == METADATA {
            files.push(path.join(file.name.trim_start_matches('/')));
        }
    }
    Ok(files)
}

/// Runs `work` on a thread whose `fsync` and `fdatasync` do nothing. RocksDB syncs each file when
/// it writes it and again when it ingests it, which takes minutes for 50,000 files. It has no
/// option to skip these syncs.
#[cfg(target_os = "linux")]
fn without_syncs(work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    use nix::libc::{SYS_fdatasync, SYS_fsync};
    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

    // The two listed system calls return 0 without running. All others are allowed.
    let filter: BpfProgram = SeccompFilter::new(
        [(SYS_fsync, Vec::new()), (SYS_fdatasync, Vec::new())].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(0),
        std::env::consts::ARCH.try_into()?,
    )?
    .try_into()?;
    let worker = || {
        seccompiler::apply_filter(&filter)?;
        work()
    };
    std::thread::scope(|scope| scope.spawn(worker).join().expect("a writer does not panic"))
}

#[cfg(not(target_os = "linux"))]
fn without_syncs(work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    work()
}

fn write_cursor(tables: &Tables, plan: &BenchPlan) -> Result<()> {
    // Two events were handled for every row.
    let events = plan.rows * 2;
    let latest = events - 1;
    let family = ColumnFamily::LatestHandledEventIndex.name();
    let key = LATEST_HANDLED_EVENT_INDEX_KEY;
    tables.put(family, key, &latest.to_le_bytes())?;
    let last_row = plan.row(Table::PerObjectBlobInfo, plan.rows - 1);
    tables.advance_cursor(last_row.event, events)
}

/// The value of a new row after `operands` have been merged into it.
fn merged(family: ColumnFamily, operands: &[Vec<u8>]) -> Vec<u8> {
    merge(family, None, operands.iter().map(Vec::as_slice)).expect("the operands are valid")
}
