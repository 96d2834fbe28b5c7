//! The tasks that are measured. Each runs in a process of its own, which reports its time and peak memory.
//!
//! Inputs are read or opened before the time of a task begins.

use std::fs::{self, File};
use std::hash::Hasher as _;
use std::hint::black_box;
use std::io::{self, BufReader, Read as _, Write as _};
use std::num::NonZeroUsize;
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::thread;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use blake2b_simd::Params;
use blake2b_simd::many::{HashManyJob, hash_many};
use node_tables::ColumnFamily;
use reed_solomon_simd::ReedSolomonEncoder;
use rocksdb::ReadOptions;
use serde::{Deserialize, Serialize};
use snapshot_file::publish::Replace;
use snapshot_file::{
    Hashing, Progress, SnapshotSummary, VerifyError, decode_file, encode_blob, verify_file,
};
use snapshot_format::{
    CountedHeader, Epoch, EventId, Framing, Header, SealedHeader, Table, TransactionDigest,
};
use snapshot_store::check::{CheckOptions, Problem, check};
use snapshot_store::load::bulk_load;
use snapshot_store::restore::{RestoreOptions, restore as restore_files};
use snapshot_store::{
    CreateOptions, Database, Db, OpenOptions, create as create_stream, create_file, options,
};
use snapshot_tools::diff::{Collector, DiffSummary, diff as diff_rows};
use snapshot_tools::header::Origin;
use snapshot_tools::rows::{RowSender, side_by_side};
use snapshot_tools::side::Sides;
use snapshot_transport::{FetchOptions, Proof, fetch};
use snapshot_trust::{BlobMetadata, RowVerifier, ShardCount};
use twox_hash::XxHash64;

use crate::bench::measure::{Took, time};
use crate::bench::{baseline, machine, plain_blob_id};

/// An event ID for headers. No measurement depends on it.
pub(crate) const EVENT: EventId = EventId {
    tx_digest: TransactionDigest::new([1; 32]),
    event_seq: 0,
};

/// Bytes written or hashed at a time where only that is measured.
const PIECE: usize = 1 << 20;

/// The number of shards of Mainnet, and how many symbols of a row and of a column are the blob's own.
const SHARDS: usize = 1000;
const COLUMNS: usize = 667;
const ROWS: usize = 334;

/// The length in bytes of a node in a Merkle tree.
const NODE: usize = 65;

/// Time and peak memory of a task.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Measured {
    pub took: Took,
    pub peak_mib: f64,
}

/// Does a task in this process, which must do nothing else: the peak memory is that of the whole process.
pub fn run(task: &[String]) -> Result<Measured> {
    let words: Vec<&str> = task.iter().map(String::as_str).collect();
    let took = measure(&words)?;
    let status = fs::read_to_string("/proc/self/status")?;
    let peak = machine::kib(&status, "VmHWM:").context("/proc/self/status has no VmHWM")?;
    let peak_mib = peak as f64 / 1024.0;
    Ok(Measured { took, peak_mib })
}

fn measure(task: &[&str]) -> Result<Took> {
    let progress = Progress::new();
    match *task {
        ["nothing"] => time(|| Ok(())),
        ["open", db] => time(|| open(db)),
        ["create", framing, db, to, ref threads @ ..] => {
            let threads = threads.first().map(|count| count.parse()).transpose()?;
            let database = open(db)?;
            time(|| create(&database, framing.parse()?, to.as_ref(), threads))
        }
        ["baseline-create", db, to] => {
            let database = baseline::open(db.as_ref())?;
            time(|| baseline::create(&database, &header(), to.as_ref()))
        }
        ["iterate", db] => {
            let database = baseline::open_with(db.as_ref(), options::reader_options)?;
            time(|| iterate(&database))
        }
        ["write", from, to] => write_and_sync(from, to),
        ["write-again", from, to] => {
            // The first file leaves its memory to the second one.
            write_and_sync(from, to)?;
            fs::remove_file(to)?;
            machine::settle(Path::new(from))?;
            write_and_sync(from, to)
        }
        ["digest", db] => {
            let (database, header) = (open(db)?, Header::Sealed(header()));
            let options = CreateOptions {
                content: true,
                ..CreateOptions::default()
            };
            let digest = || create_stream(&database, &header, io::sink(), &options, &progress);
            time(|| Ok(digest()?))
        }
        ["check", db] => {
            let (db, options) = (Path::new(db), OpenOptions::default());
            let database = Database::open_column_families(db, &ColumnFamily::ALL, &options)?;
            time(|| check_all_rows(&database))
        }
        ["verify", file] => time(|| Ok(verify_file(file.as_ref(), &progress)?)),
        ["verify-content", file] => {
            let hashing = Hashing::FileAndContent;
            time(|| Ok(decode_file(file.as_ref(), hashing, &progress, |_| {})?))
        }
        ["baseline-read", file] => time(|| baseline::read(file.as_ref())),
        ["read", file] => time(|| read_through(file)),
        ["hash", file] => {
            let bytes = fs::read(file)?;
            time(|| {
                let mut hasher = XxHash64::with_seed(0);
                bytes.chunks(PIECE).for_each(|piece| hasher.write(piece));
                Ok(black_box(hasher.finish()))
            })
        }
        ["load", file, db] => time(|| Ok(bulk_load(file.as_ref(), db.as_ref(), &progress)?)),
        ["baseline-load", file, db] => {
            let tables = Table::ALL.map(ColumnFamily::from);
            time(|| baseline::load(file.as_ref(), db.as_ref(), &tables))
        }
        ["restore", file, db] => time(|| restore(file.as_ref(), db)),
        ["restore-pipe", file, db] => time(|| piped(file, |pipe| restore(pipe, db))),
        ["baseline-restore", file, db] => {
            time(|| baseline::load(file.as_ref(), db.as_ref(), &ColumnFamily::ALL))
        }
        ["diff", a, b] => time(|| diff(a.as_ref(), b.as_ref())),
        ["fetch", source, blob_id, to] => {
            let proof = Proof::BlobId {
                blob_id: blob_id.parse()?,
                shards: ShardCount::MAINNET,
            };
            let options = FetchOptions::new(vec![source.parse()?], proof);
            let replace = Replace::Refuse;
            time(|| Ok(fetch(&options, to.as_ref(), replace, &progress, &|_| {})?))
        }
        ["blob-id", blob] => time(|| blob_metadata(blob.as_ref())),
        ["plain-blob-id", blob] => {
            let bytes = fs::read(blob)?;
            time(|| Ok(plain_blob_id::blob_id(&bytes, SHARDS)))
        }
        ["blob-rows", blob] => {
            let (metadata, bytes) = (blob_metadata(blob.as_ref())?, fs::read(blob)?);
            time(|| verify_rows(&metadata, &bytes))
        }
        ["blob-id-bound", blob] => {
            let symbol = symbol(blob)?;
            time(|| {
                times(ROWS, encoding(COLUMNS, symbol)?)?;
                times(SHARDS, encoding(ROWS, symbol)?)?;
                // Each symbol is in two trees, but is hashed once.
                times(SHARDS, hashing(1 + symbol))?;
                times(2 * SHARDS, hashing(NODE))
            })
        }
        ["blob-rows-bound", blob] => {
            let symbol = symbol(blob)?;
            time(|| {
                times(ROWS, encoding(COLUMNS, symbol)?)?;
                times(ROWS, hashing(1 + symbol))?;
                times(ROWS, hashing(NODE))
            })
        }
        _ => bail!("{task:?} is no task"),
    }
}

pub(crate) fn header() -> SealedHeader {
    SealedHeader::offline(Epoch(31))
}

fn open(db: impl AsRef<Path>) -> Result<Database> {
    Ok(Database::open(db.as_ref(), &OpenOptions::default())?)
}

/// Writes a snapshot, with as many threads as the machine has processors unless told otherwise.
fn create(
    database: &Database,
    framing: Framing,
    to: &Path,
    threads: Option<NonZeroUsize>,
) -> Result<SnapshotSummary> {
    let header = match framing {
        Framing::Sealed => Header::Sealed(header()),
        Framing::Counted => Header::Counted(CountedHeader {
            epoch: header().epoch,
            event_id: EVENT,
            next_event_index: 1,
        }),
    };
    let options = CreateOptions {
        replace: Replace::Allow,
        threads,
        ..CreateOptions::default()
    };
    let progress = Progress::new();
    Ok(create_file(database, &header, to, &options, &progress)?)
}

pub(crate) fn create_sealed(db: &Path, to: &Path) -> Result<SnapshotSummary> {
    create(&open(db)?, Framing::Sealed, to, None)
}

/// Checks the tables of a restored database. Temporary files lie beside it.
fn check_all_rows(database: &Database) -> Result<()> {
    let options = CheckOptions {
        epoch: None,
        scratch: database.path().with_file_name(""),
    };
    let mut unexpected = 0;
    let report = check(database, &options, &Progress::new(), |violation| {
        // The pooled objects of the benchmark's databases name pools that do not exist.
        unexpected += u64::from(!matches!(violation.problem, Problem::NoPool { .. }));
    })?;
    ensure!(unexpected == 0, "the tables disagree: {report:?}");
    Ok(())
}

/// The least work that reads a database: one iterator for each table, which touches each key and value.
fn iterate(db: &Db) -> Result<()> {
    for table in Table::ALL {
        let family = db.cf_handle(table.name());
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let family = family.context("a table was not opened")?;
        let mut iterator = db.raw_iterator_cf_opt(family, options);
        iterator.seek_to_first();
        while let Some((key, value)) = iterator.item() {
            black_box((key.first(), value.last()));
            iterator.next();
        }
        iterator.status()?;
    }
    Ok(())
}

/// Measures writing and syncing a file as long as `from`, which repeats its first piece. Holding all of `from` would take the
/// free memory that is quickest to get, and then leave it to the other side of the comparison.
fn write_and_sync(from: &str, to: &str) -> Result<Took> {
    let (length, mut piece) = (fs::metadata(from)?.len() as usize, Vec::new());
    File::open(from)?
        .take(PIECE as u64)
        .read_to_end(&mut piece)?;
    time(|| {
        let mut file = File::create_new(to)?;
        for start in (0..length).step_by(PIECE) {
            file.write_all(&piece[..PIECE.min(length - start)])?;
        }
        Ok(file.sync_all()?)
    })
}

/// Reads a file as fast as the machine can. The buffer is aligned to pages: to where a large vector usually begins, 16 bytes
/// into a page, the kernel copies three times as slowly (AMD Zen 3).
fn read_through(path: &str) -> Result<()> {
    #[repr(align(4096))]
    struct Pages([u8; 256 << 10]);
    let mut pages = Box::new(Pages([0; 256 << 10]));
    let mut file = File::open(path)?;
    while file.read(&mut pages.0)? > 0 {}
    Ok(())
}

/// Restores a snapshot, which may be a pipe, to a new database with all its tables.
fn restore(snapshot: &Path, db: &str) -> Result<()> {
    let (files, options) = ([snapshot.to_path_buf()], RestoreOptions::default());
    restore_files(&files, db.as_ref(), &options, &Progress::new())?;
    Ok(())
}

/// Writes the file at `path` into a pipe, which `work` reads.
fn piped(path: &str, work: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let (reader, mut writer) = io::pipe()?;
    // `cat` writes pieces of this size.
    let mut file = BufReader::with_capacity(128 << 10, File::open(path)?);
    thread::scope(|scope| {
        let writing = scope.spawn(move || io::copy(&mut file, &mut writer));
        let done = work(format!("/dev/fd/{}", reader.as_raw_fd()).as_ref());
        // If `work` failed, the writer must not wait for the rest to be read.
        drop(reader);
        done?;
        let written = writing.join();
        written.map_err(|_| anyhow!("the writer panicked"))??;
        Ok(())
    })
}

/// Compares two sealed snapshot files row by row.
pub(crate) fn diff(a: &Path, b: &Path) -> Result<DiffSummary> {
    let feed = |path| {
        move |mut rows: RowSender| -> Result<SnapshotSummary, VerifyError> {
            let progress = Progress::new();
            let summary = decode_file(path, Hashing::File, &progress, |event| {
                rows.event(&event, &Table::ALL);
            })?;
            rows.finish();
            Ok(summary)
        }
    };
    let (read, result) = side_by_side(feed(a), feed(b), |a, b| -> Result<DiffSummary> {
        let headers = Sides {
            a: (a.header()?, Origin::Found),
            b: (b.header()?, Origin::Found),
        };
        let mut collector = Collector::new(headers, Framing::Sealed);
        diff_rows(a, b, Framing::Sealed, &mut collector, |_| {
            Ok::<(), io::Error>(())
        })?;
        Ok(collector.finish())
    })?;
    read.a?;
    read.b?;
    result
}

/// Encodes a file for Mainnet on all processors, the temporary space beside it.
pub(crate) fn blob_metadata(blob: &Path) -> Result<BlobMetadata> {
    let scratch = blob.parent().context("the file has no directory")?;
    let (file, threads) = (File::open(blob)?, thread::available_parallelism()?);
    let (shards, progress) = (ShardCount::MAINNET, Progress::new());
    Ok(encode_blob(&file, shards, scratch, threads, &progress)?)
}

fn verify_rows(metadata: &BlobMetadata, bytes: &[u8]) -> Result<()> {
    let mut verifier = RowVerifier::new(metadata);
    for row in 0..verifier.rows() {
        let range = verifier.range(row).context("a row")?;
        let bytes = bytes.get(range.start as usize..range.end as usize);
        verifier.verify(row, bytes.context("the file is short")?)?;
    }
    Ok(())
}

/// The length in bytes of a symbol of a blob.
fn symbol(blob: &str) -> Result<usize> {
    let symbols = (ROWS * COLUMNS) as u64;
    let length = fs::metadata(blob)?.len().div_ceil(symbols);
    Ok(length.next_multiple_of(2) as usize)
}

fn times(count: usize, mut work: impl FnMut() -> Result<()>) -> Result<()> {
    (0..count).try_for_each(|_| work())
}

/// Hashes one message of `length` bytes for each shard: always the same ones, which stay in the processor's cache.
fn hashing(length: usize) -> impl FnMut() -> Result<()> {
    let mut params = Params::new();
    params.hash_length(32);
    let messages = vec![1; SHARDS * length];
    move || {
        let jobs = messages.chunks(length);
        let mut jobs: Vec<_> = jobs.map(|job| HashManyJob::new(&params, job)).collect();
        hash_many(&mut jobs);
        black_box(&jobs);
        Ok(())
    }
}

/// Encodes `originals` symbols of `length` bytes to as many as there are shards.
fn encoding(originals: usize, length: usize) -> Result<impl FnMut() -> Result<()>> {
    let symbol = vec![1; length];
    let mut encoder = ReedSolomonEncoder::new(originals, SHARDS - originals, length)?;
    Ok(move || {
        for _ in 0..originals {
            encoder.add_original_shard(&symbol)?;
        }
        black_box(encoder.encode()?.recovery(0));
        Ok(())
    })
}
