//! The work that is measured. Each task runs in a separate process, which reports its time, peak memory and reads.
//!
//! A task opens its database or prepares its input before its clock starts, unless it runs `blob-snapshot`.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::hint::black_box;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, thread};

use anyhow::{Context as _, Result, ensure};
use nix::sys::resource::{UsageWho, getrusage};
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
use snapshot_trust::{BlobMetadata, ShardCount};
use test_support::plain_blob_id;

use crate::bench::measure::{Usage, time};
use crate::bench::{baseline, machine, upstream};
use crate::node::bench_db::EPOCH;

/// An event ID for headers. No measurement depends on it.
pub(super) const EVENT: EventId = EventId {
    tx_digest: TransactionDigest::new([1; 32]),
    event_seq: 0,
};

pub(super) const MIB: f64 = (1 << 20) as f64;

/// A task with two paths reads the first one and creates the second one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Task {
    Nothing,
    Open(PathBuf),
    Create(PathBuf, PathBuf),
    BaselineCreate(PathBuf, PathBuf),
    ScanAggregate(PathBuf),
    /// Writes and syncs a file of the same size.
    Write(PathBuf, PathBuf),
    Verify(PathBuf),
    /// Restores the three tables of a snapshot.
    Load(PathBuf, PathBuf),
    BaselineLoad(PathBuf, PathBuf),
    /// Restores all tables, and reads them back.
    Restore(PathBuf, PathBuf),
    UpstreamLoad(PathBuf, PathBuf, BlobId),
    PlainBlobId(PathBuf),
    Program(Program),
}

/// A run of `blob-snapshot --json`, which must succeed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Program {
    args: Vec<OsString>,
    /// A database that the program modifies, and the path to which it is cloned first.
    pub(super) clone: Option<(PathBuf, PathBuf)>,
    /// Text in the output that shows that the program did the intended work.
    pub(super) expected_output: String,
}

impl Program {
    pub(super) fn new(args: &[&dyn AsRef<OsStr>]) -> Self {
        Self {
            args: args.iter().map(|arg| arg.as_ref().into()).collect(),
            ..Self::default()
        }
    }

    fn run(&self) -> Result<Usage> {
        if let Some((from, to)) = &self.clone {
            crate::copy(from, to, crate::is_immutable)?;
            machine::sync(to)?;
        }
        let mut command = Command::new(env::current_exe()?.with_file_name("blob-snapshot"));
        command.arg("--json").args(&self.args);
        let read_before = read_mib()?;
        let usage = time(|| {
            let output = command
                .output()
                .with_context(|| format!("cannot run {command:?}"))?;
            ensure!(
                output.status.success()
                    && String::from_utf8_lossy(&output.stdout).contains(&self.expected_output),
                "unexpected result of {command:?}: {output:?}"
            );
            Ok(())
        })?;
        Ok(Usage {
            peak_mib: getrusage(UsageWho::RUSAGE_CHILDREN)?.max_rss() as f64 / 1024.0,
            read_mib: read_mib()? - read_before,
            ..usage
        })
    }
}

impl Task {
    pub(super) fn program(args: &[&dyn AsRef<OsStr>]) -> Self {
        Self::Program(Program::new(args))
    }

    pub(super) fn run_in_child(&self) -> Result<Usage> {
        let mut child = Command::new(env::current_exe()?);
        child.arg("child").arg(serde_json::to_string(self)?);
        Ok(serde_json::from_str(&crate::output(&mut child)?)?)
    }

    fn run(&self) -> Result<Usage> {
        let progress = Progress::new();
        let usage = match self {
            Self::Program(program) => return program.run(),
            Self::Nothing => time(|| Ok(())),
            Self::Open(db) => time(|| Ok(Database::open(db, &OpenOptions::default())?)),
            Self::Create(db, to) => create_snapshot(db, Framing::Sealed, FormatVersion::V1, to),
            Self::BaselineCreate(db, to) => {
                let db = baseline::open(db)?;
                time(|| baseline::create(&db, &SealedHeader::offline(EPOCH), to))
            }
            Self::ScanAggregate(db) => scan(db, ColumnFamily::AggregateBlobInfo),
            Self::Write(from, to) => write_and_sync(from, to),
            Self::Verify(file) => time(|| Ok(verify_file_versioned(file, &progress)?)),
            Self::Load(file, db) => time(|| Ok(bulk_load(file, db, &progress)?)),
            Self::BaselineLoad(file, db) => time(|| baseline::load(file, db)),
            Self::Restore(file, db) => {
                let files = [file.clone()];
                time(|| Ok(restore(&files, db, &RestoreOptions::default(), &progress)?))
            }
            Self::UpstreamLoad(file, db, blob_id) => time(|| upstream::load(file, blob_id, db)),
            Self::PlainBlobId(file) => {
                let shards = ShardCount::MAINNET.get().into();
                time(|| Ok(plain_blob_id::blob_id(&fs::read(file)?, shards)))
            }
        }?;
        let peak_mib = machine::proc_value("/proc/self/status", "VmHWM:")? / 1024.0;
        Ok(Usage { peak_mib, ..usage })
    }
}

/// Runs a task, given as JSON. This process must do nothing else, since its peak memory is reported.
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
    to: &Path,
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
    families.extend(
        version
            .has_marks()
            .then_some(ColumnFamily::AggregateBlobInfo),
    );
    let db = Database::open_column_families(db, &families, &OpenOptions::default())?;
    let options = CreateOptions {
        replace: Replace::Allow,
        ..CreateOptions::default()
    };
    let progress = Progress::new();
    time(|| {
        Ok(create_file_versioned(
            &db, &header, version, to, &options, &progress,
        )?)
    })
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

/// Writes the first MiB of `from` repeatedly, so that the task needs no memory besides the page cache.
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

/// Encodes a file for Mainnet's number of shards.
pub(super) fn blob_metadata(blob: &Path) -> Result<BlobMetadata> {
    let scratch = blob.parent().context("the file has no directory")?;
    let file = File::open(blob)?;
    let threads = thread::available_parallelism()?;
    Ok(encode_blob(
        &file,
        ShardCount::MAINNET,
        scratch,
        threads,
        &Progress::new(),
    )?)
}
