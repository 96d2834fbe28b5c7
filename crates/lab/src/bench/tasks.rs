//! The work that is measured. Each task runs in a separate process, which reports its time, peak
//! memory and reads.
//!
//! A task opens its database or prepares its input before its clock starts, unless it runs
//! `blob-snapshot`.

use std::fs::{self, File};
use std::hint::black_box;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, thread};

use anyhow::{Result, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use node_hook::{EpochBoundary, Mode, SnapshotHook, SnapshotHookConfig};
use node_tables::ColumnFamily;
use rocksdb::ReadOptions;
use serde::{Deserialize, Serialize};
use snapshot_file::publish::Replace;
use snapshot_file::{Progress, encode_blob, verify_file_versioned};
use snapshot_format::{
    BlobId, CountedHeader, EventId, FormatVersion, Framing, Header, SealedHeader, Table,
    TransactionDigest,
};
use snapshot_store::load::bulk_load;
use snapshot_store::restore::{RestoreOptions, restore};
use snapshot_store::{CreateOptions, Database, OpenOptions, create_file_versioned, options};
use snapshot_trust::ShardCount;
use test_support::plain_blob_id;

use crate::bench::measure::{Usage, time};
use crate::bench::{baseline, logs, machine, upstream};
use crate::node::bench_db::EPOCH;
use crate::node::families::Tuning;
use crate::node::tables::Tables;

/// An event ID for headers. No measurement depends on it.
pub(super) const EVENT: EventId = EventId {
    tx_digest: TransactionDigest::new([1; 32]),
    event_seq: 0,
};

pub(super) const MIB: f64 = (1 << 20) as f64;

/// The path to which tasks write their file or directory.
pub(super) const OUTPUT: &str = "./output";

/// The database that [`Task::Restore`] creates.
pub(super) const RESTORED: &str = "./restored";

/// A task reads its path, and most tasks create [`OUTPUT`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Task {
    Nothing,
    Open(PathBuf),
    Create(PathBuf),
    BaselineCreate(PathBuf),
    ScanAggregate(PathBuf),
    /// Writes and syncs a file of the same size.
    Write(PathBuf),
    Verify(PathBuf),
    /// Loads the snapshot's rows into a database, from which no node can start.
    Load(PathBuf),
    BaselineLoad(PathBuf),
    /// Restores all tables, and reads them back.
    Restore(PathBuf),
    UpstreamLoad(PathBuf, BlobId),
    PlainBlobId(PathBuf),
    /// Runs `blob-snapshot` with these arguments.
    Program(String),
    /// Runs `blob-snapshot status` with these arguments.
    Status(String),
    /// Clones a database, and replaces the clone's tables with a snapshot's tables.
    Replace(PathBuf, String),
    /// Publishes the node with this configuration file to an empty store.
    Publish(String),
    /// Reads the logs of a database, and computes their checksums.
    ReadWal(PathBuf),
    /// Passes a boundary of a node on this database. Only the memory that the hook adds counts.
    HookMemory(PathBuf, Mode),
}

/// Runs `blob-snapshot --json`, which must succeed. `expected` is text in the output that shows
/// that it did the intended work.
fn program(line: &str, expected: &str) -> Result<Usage> {
    let mut command = Command::new(env::current_exe()?.with_file_name("blob-snapshot"));
    command.arg("--json").args(line.split(' '));
    let read_before = read_mib()?;
    let usage = time(|| {
        let output = crate::output(&mut command)?;
        ensure!(output.contains(expected), "{line} printed {output}");
        Ok(())
    })?;
    Ok(Usage {
        peak_mib: getrusage(UsageWho::RUSAGE_CHILDREN)?.max_rss() as f64 / 1024.0,
        read_mib: read_mib()? - read_before,
        ..usage
    })
}

impl Task {
    /// The command `create`, which unlike [`Task::Create`] also opens the database and reads the
    /// file back.
    pub(super) fn create_command(db: &str, version: u8) -> Self {
        let options = format!("--epoch={EPOCH} --format-version={version}");
        Self::Program(format!("create {db} {options} -o {OUTPUT}"))
    }

    pub(super) fn run_in_child(&self) -> Result<Usage> {
        let mut child = Command::new(env::current_exe()?);
        child.arg("--child").arg(serde_json::to_string(self)?);
        Ok(serde_json::from_str(&crate::output(&mut child)?)?)
    }

    fn run(&self) -> Result<Usage> {
        let (progress, to) = (Progress::new(), Path::new(OUTPUT));
        let usage = match self {
            Self::Program(line) => return program(line, ""),
            Self::Status(line) => return program(&format!("status {line}"), r#""agrees""#),
            Self::Replace(db, file) => {
                // A restore does not change intact logs.
                crate::copy(db, to, |file| {
                    crate::is_immutable(file) || logs::is_log(file)
                })?;
                machine::sync()?;
                let line = format!("restore {file} --replace-tables --db {OUTPUT}");
                return program(&line, r#""replace""#);
            }
            Self::Publish(config) => {
                fs::create_dir(to)?;
                return program(&format!("publish --config {config} --to {OUTPUT}"), "");
            }
            Self::HookMemory(db, mode) => return hook_memory(db, *mode),
            Self::ReadWal(db) => time(|| logs::read_with_checksums(db)),
            Self::Nothing => time(|| Ok(())),
            Self::Open(db) => time(|| Ok(Database::open(db, &OpenOptions::default())?)),
            Self::Create(db) => create_snapshot(db, Framing::Sealed, FormatVersion::V1, OUTPUT),
            Self::BaselineCreate(db) => {
                let db = baseline::open(db)?;
                time(|| baseline::create(&db, &SealedHeader::offline(EPOCH), to))
            }
            Self::ScanAggregate(db) => scan(db, ColumnFamily::AggregateBlobInfo),
            Self::Write(from) => write_and_sync(from, to),
            Self::Verify(file) => time(|| Ok(verify_file_versioned(file, &progress)?)),
            Self::Load(file) => time(|| Ok(bulk_load(file, to, &progress)?)),
            Self::BaselineLoad(file) => time(|| baseline::load(file, to)),
            Self::Restore(file) => {
                let (files, db) = ([file.clone()], Path::new(RESTORED));
                time(|| Ok(restore(&files, db, &RestoreOptions::default(), &progress)?))
            }
            Self::UpstreamLoad(file, blob_id) => time(|| upstream::load(file, blob_id, to)),
            Self::PlainBlobId(file) => {
                let shards = ShardCount::MAINNET.get().into();
                time(|| Ok(plain_blob_id::blob_id(&fs::read(file)?, shards)))
            }
        }?;
        let peak_mib = machine::proc_value("/proc/self/status", "VmHWM:")? / 1024.0;
        Ok(Usage { peak_mib, ..usage })
    }
}

/// Runs a task, given as JSON. This process must do nothing else, since its peak memory is
/// reported.
pub fn run(task: &str) -> Result<Usage> {
    serde_json::from_str::<Task>(task)?.run()
}

/// All reads of this process and of the children that it has waited for.
fn read_mib() -> Result<f64> {
    Ok(machine::proc_value("/proc/self/io", "rchar:")? / MIB)
}

pub(super) fn create_snapshot(
    db: &Path,
    framing: Framing,
    version: FormatVersion,
    to: &str,
) -> Result<Usage> {
    let header = match framing {
        Framing::Sealed => Header::Sealed(SealedHeader::offline(EPOCH)),
        Framing::Counted => Header::Counted(CountedHeader {
            epoch: EPOCH,
            event_id: EVENT,
            // Later than the cursor of any database here, so that a restore always has work to do.
            next_event_index: 1 << 40,
        }),
    };
    let mut families = Table::ALL.map(ColumnFamily::from).to_vec();
    if version.has_marks() {
        families.push(ColumnFamily::AggregateBlobInfo);
    }
    let db = Database::open_column_families(db, &families, &OpenOptions::default())?;
    let options = CreateOptions {
        replace: Replace::Allow,
        ..CreateOptions::default()
    };
    let (to, progress) = (Path::new(to), Progress::new());
    let create = || create_file_versioned(&db, &header, version, to, &options, &progress);
    time(|| Ok(create()?))
}

/// The peak memory that all of the hook's work for one boundary adds to a node on `db`.
fn hook_memory(db: &Path, mode: Mode) -> Result<Usage> {
    let mib = |label| anyhow::Ok(machine::proc_value("/proc/self/status", label)? / 1024.0);
    let tables = Tables::open(db, Tuning::uncompacted().reading_like_a_node())?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    crate::remove(OUTPUT.as_ref())?;
    fs::create_dir(OUTPUT)?;
    // This resets the peak to the present size.
    fs::write("/proc/self/clear_refs", "5")?;
    let before = mib("VmRSS:")?;

    let mut settings = SnapshotHookConfig::default();
    settings.mode = mode;
    let settings = settings.for_node(true, ShardCount::MAINNET.get());
    let registry = prometheus::Registry::new();
    let store = tables.database().clone();
    let hook = SnapshotHook::builder(settings, OUTPUT.as_ref(), &registry, store).build()?;
    let boundary = EpochBoundary {
        epoch: EPOCH,
        event_id: EVENT,
        event_index: tables.latest_handled_event_index().unwrap_or(0) + 1,
        catching_up: false,
    };
    let usage = time(|| {
        runtime.block_on(hook.write_snapshot(boundary, FormatVersion::V1))?;
        runtime.block_on(hook.idle());
        Ok(())
    })?;

    let peak_mib = mib("VmHWM:")? - before;
    Ok(Usage { peak_mib, ..usage })
}

/// The least work that reads a column family: one thread that touches each key and value.
fn scan(db: &Path, family: ColumnFamily) -> Result<Usage> {
    let db = baseline::open_with(db, &[family], options::reader_options)?;
    time(|| {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let mut iterator = db.raw_iterator_cf_opt(baseline::handle(&db, family)?, options);
        iterator.seek_to_first();
        while let Some((key, value)) = iterator.item() {
            black_box((key.first(), value.last()));
            iterator.next();
        }
        Ok(iterator.status()?)
    })
}

/// Writes the first MiB of `from` repeatedly, so that the task needs no memory besides the page
/// cache.
fn write_and_sync(from: &Path, to: &Path) -> Result<Usage> {
    let length = fs::metadata(from)?.len() as usize;
    let mut piece = Vec::new();
    File::open(from)?.take(1 << 20).read_to_end(&mut piece)?;
    time(|| {
        let mut file = File::create_new(to)?;
        for start in (0..length).step_by(piece.len()) {
            file.write_all(&piece[..piece.len().min(length - start)])?;
        }
        Ok(file.sync_all()?)
    })
}

/// The blob ID of a file for Mainnet's number of shards.
pub(super) fn blob_id(blob: &str) -> Result<BlobId> {
    let (file, threads) = (File::open(blob)?, thread::available_parallelism()?);
    let (scratch, progress) = (Path::new("."), Progress::new());
    Ok(encode_blob(&file, ShardCount::MAINNET, scratch, threads, &progress)?.blob_id())
}
