//! `bench`: measures how fast this machine creates, verifies, loads and compresses a snapshot of a
//! database.
//!
//! No step holds a whole snapshot in memory.

use std::fmt::{self, Display, Formatter};
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, slice};

use clap::Args;
use serde::Serialize;
use snapshot_file::publish::Destination as Kind;
use snapshot_file::{Hashing, Progress, Unit, filesystem, space};
use snapshot_format::{PerTable, max_size};
use snapshot_store::{TableView as _, load};
use tempfile::TempDir;

use crate::args::{DatabaseArg, OpenArgs};
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{HeaderArgs, Source, open_database};
use crate::output::{
    Content, CountingWriter, Destination, Escaped, ForceArg, Output, SnapshotReport, WriteArgs,
    bytes, check_output, rate, require_outside, seconds,
};

pub(crate) const HELP: &str = with_exit_codes!(
    "Temporary files are created next to the output, next to the database or in $TMPDIR, whichever \
     has ",
    "enough space first, and are deleted at the end. The database may be read from the page cache: \
     run twice ",
    "for stable results.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot bench /data/checkpoint_epoch_11\n",
    "  blob-snapshot bench checkpoint_epoch_11 --zstd-levels 1,19 --skip-bulk-load"
);

#[derive(Debug, Args)]
pub(crate) struct BenchArgs {
    #[command(flatten)]
    db: DatabaseArg,
    /// Keep the snapshot in this file [default: a temporary file]
    #[arg(long, short, value_name = "FILE")]
    output: Option<Destination>,
    #[command(flatten)]
    force: ForceArg,
    /// Zstandard compression levels to measure, from 1 to 22, or none
    #[arg(long, value_name = "LEVELS", default_value = "1,3,9", value_parser = levels)]
    zstd_levels: Levels,
    /// Skip loading the snapshot into a temporary database
    #[arg(long)]
    skip_bulk_load: bool,
    /// Directory for temporary files
    #[arg(long, value_name = "DIR")]
    scratch_dir: Option<PathBuf>,
    #[command(flatten)]
    header: HeaderArgs,
    #[command(flatten)]
    open: OpenArgs,
}

#[derive(Clone, Debug)]
struct Levels(Vec<i32>);

fn levels(text: &str) -> Result<Levels, String> {
    let level = |text: &str| match text.trim().parse() {
        Ok(level @ 1..=22) => Ok(level),
        _ => Err(format!("`{text}` is not a level from 1 to 22")),
    };
    let levels = match text {
        "none" => Ok(Vec::new()),
        levels => levels.split(',').map(level).collect(),
    };
    levels.map(Levels)
}

#[derive(Debug, Serialize)]
struct BenchReport {
    database: String,
    /// The file that the snapshot is kept in; `null` if it was a temporary one.
    output: Option<String>,
    scratch: String,
    #[serde(flatten)]
    snapshot: SnapshotReport,
    bytes_per_row: Option<f64>,
    create: Step,
    verify: Step,
    bulk_load: Option<LoadStep>,
    zstd: Vec<ZstdStep>,
}

#[derive(Debug, Serialize)]
struct Step {
    seconds: f64,
    bytes_per_second: f64,
    rows_per_second: f64,
}

#[derive(Debug, Serialize)]
struct LoadStep {
    #[serde(flatten)]
    step: Step,
    files: PerTable<u64>,
    bytes: PerTable<u64>,
}

#[derive(Debug, Serialize)]
struct ZstdStep {
    level: i32,
    compressed: u64,
    ratio: f64,
    compress: Step,
    decompress: Step,
}

impl Step {
    fn new(time: Duration, snapshot: &SnapshotReport) -> Self {
        Self {
            seconds: time.as_secs_f64(),
            bytes_per_second: rate(snapshot.size, time),
            rows_per_second: rate(snapshot.rows, time),
        }
    }

    fn write(&self, name: &str, f: &mut Formatter<'_>) -> fmt::Result {
        let time = seconds(self.seconds);
        let rate = format!("{}/s", bytes(self.bytes_per_second as u64));
        let rows = self.rows_per_second;
        writeln!(f, "{name:27} {time:>12} {rate:>16} {rows:>14.0}")
    }
}

impl Display for BenchReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let size = self.snapshot.size;
        writeln!(f, "{}", self.snapshot)?;
        f.write_str(&self.snapshot.rows_by_table())?;
        write!(f, "  {size} bytes ({})", bytes(size))?;
        if let Some(per_row) = self.bytes_per_row {
            write!(f, ", {per_row:.1} bytes per row")?;
        }
        if let Some(path) = &self.output {
            write!(f, "\n  kept in {}", Escaped(path))?;
        }
        let [step, time, rate, rows] = ["step", "time", "snapshot bytes/s", "rows/s"];
        writeln!(f, "\n\n{step:27} {time:>12} {rate:>16} {rows:>14}")?;
        self.create.write("serialize + write + sync", f)?;
        self.verify.write("read + decode + verify", f)?;
        if let Some(load) = &self.bulk_load {
            load.step.write("bulk load into a database", f)?;
        }
        for zstd in &self.zstd {
            let name = format!("zstd level {}, ", zstd.level);
            zstd.compress.write(&format!("{name}compress"), f)?;
            zstd.decompress.write(&format!("{name}decompress"), f)?;
            let (ratio, compressed) = (zstd.ratio, zstd.compressed);
            writeln!(f, "  {ratio:.2} times smaller: {compressed} bytes")?;
        }
        Ok(())
    }
}

pub(crate) fn run(args: &BenchArgs, out: &mut Output) -> Result<()> {
    args.header.check()?;
    if let Some(dir) = &args.scratch_dir {
        require_outside(dir, dir, "--scratch-dir")?;
    }
    let db = args.db.path();
    let output = args.output.as_ref().map(|output| &*output.path);
    if let Some(output) = output {
        let source = Source::Database(db.to_path_buf());
        let kind = check_output(output, Content::Snapshot, slice::from_ref(&source))?;
        if matches!(kind, Kind::Stdout | Kind::Special) {
            return Err(CliError::not_a_file(output.display()));
        }
    }
    let database = open_database(db, args.header.version(db, None), &args.open, out)?;
    let header = args.header.resolve(db, out)?;
    // At the same time there are the loaded tables, one compressed file, and the snapshot itself if
    // it is not kept in an output file. None of them is larger than the snapshot.
    let files: u64 = if output.is_some() { 2 } else { 3 };
    let size = max_size(header.framing(), &database.opened.estimated_counts());
    let scratch = Scratch::new(args, size.saturating_mul(files).saturating_add(MARGIN))?;
    let dir = scratch.dir.path();
    out.note(format_args!("temporary files are in {}", dir.display()));

    let start = Instant::now();
    let temporary = || Destination::of(dir.join("snapshot.bin"));
    let file = args.output.clone().unwrap_or_else(temporary);
    let options = WriteArgs {
        force: args.force,
        no_verify: false,
    };
    let written = file.write(options, Unit::Rows, out, |sink, _, progress| {
        database.write(&header, sink, None, Hashing::FileAndContent, progress)
    })?;
    if output.is_none() {
        out.if_interrupted("interrupted: unfinished output was removed");
    }
    let verify_time = written.read_back.unwrap_or_default();
    let create_time = start.elapsed().saturating_sub(verify_time);
    drop(database);

    let snapshot = written.snapshot;
    let further = FurtherSteps {
        path: &file.path,
        snapshot: &snapshot,
        dir,
        out,
    };
    let bulk_load = (!args.skip_bulk_load).then(|| further.bulk_load());
    let levels = args.zstd_levels.0.iter();
    let zstd: Result<_, _> = levels.map(|level| further.zstd(*level)).collect();
    let report = BenchReport {
        database: db.display().to_string(),
        output: output.map(|path| path.display().to_string()),
        scratch: dir.display().to_string(),
        snapshot,
        bytes_per_row: (snapshot.rows > 0).then(|| snapshot.size as f64 / snapshot.rows as f64),
        create: Step::new(create_time, &snapshot),
        verify: Step::new(verify_time, &snapshot),
        bulk_load: bulk_load.transpose()?,
        zstd: zstd?,
    };
    if let Err(error) = scratch.dir.close() {
        out.warn(format_args!("cannot delete {}: {error}", report.scratch));
    }
    out.result(&report)
}

struct FurtherSteps<'a> {
    path: &'a Path,
    snapshot: &'a SnapshotReport,
    dir: &'a Path,
    out: &'a Output,
}

impl FurtherSteps<'_> {
    /// Loads the snapshot into a temporary database. Deleting the database is not part of the
    /// measured time.
    fn bulk_load(&self) -> Result<LoadStep> {
        let db = self.dir.join("database");
        let (loaded, step) = self.measure("loading", |progress| {
            load::bulk_load(self.path, &db, progress)
        })?;
        fs::remove_dir_all(&db).map_err(|error| CliError::scratch("delete", &db, error))?;
        Ok(LoadStep {
            step,
            files: loaded.files,
            bytes: loaded.bytes,
        })
    }

    fn zstd(&self, level: i32) -> Result<ZstdStep> {
        let path = self.dir.join(format!("level-{level}.zst"));
        let measure = || -> io::Result<ZstdStep> {
            let ((), compress) = self.measure("compressing", |progress| {
                let mut encoder = zstd::Encoder::new(File::create_new(&path)?, level)?;
                // With a checksum, decompressing verifies the content, as it does for files that
                // operators exchange.
                encoder.include_checksum(true)?;
                copy(File::open(self.path)?, &mut encoder, progress)?;
                encoder.finish().map(drop)
            })?;
            let compressed = fs::metadata(&path)?.len();
            let ((), decompress) = self.measure("decompressing", |progress| {
                let decoder = zstd::Decoder::new(File::open(&path)?)?;
                copy(decoder, io::sink(), progress)?;
                let (got, size) = (progress.done(), self.snapshot.size);
                if got == size {
                    return Ok(());
                }
                let message = format!("decompressed {got} bytes, expected {size}");
                Err(io::Error::other(message))
            })?;
            fs::remove_file(&path)?;
            Ok(ZstdStep {
                level,
                compressed,
                ratio: self.snapshot.size as f64 / compressed.max(1) as f64,
                compress,
                decompress,
            })
        };
        measure().map_err(|error| CliError::scratch("use", &path, error))
    }

    /// Measures a job on all bytes of the snapshot.
    fn measure<T, E>(
        &self,
        name: &'static str,
        job: impl FnOnce(&Progress) -> Result<T, E>,
    ) -> Result<(T, Step), E> {
        let start = Instant::now();
        let done = self.out.meter().during(name, Unit::Bytes, |progress| {
            progress.begin(self.snapshot.size);
            job(progress)
        })?;
        Ok((done, Step::new(start.elapsed(), self.snapshot)))
    }
}

/// Copies all bytes, in pieces of 256 KiB. Like [`io::copy`], but it counts them in `progress` and
/// can be interrupted.
fn copy(from: impl Read, sink: impl Write, progress: &Progress) -> io::Result<()> {
    let mut from = BufReader::with_capacity(256 * 1024, from);
    io::copy(&mut from, &mut CountingWriter { sink, progress }).map(drop)
}

/// A temporary directory, deleted when this is dropped. The next run deletes what a killed run left
/// behind.
struct Scratch {
    dir: TempDir,
    /// The lock tells other runs that the directory is in use.
    _lock: File,
}

/// Space in bytes for the files that RocksDB adds to a database of any size.
const MARGIN: u64 = 16 << 20;

const PREFIX: &str = ".blob-snapshot-bench-";

const LOCK: &str = "lock";

impl Scratch {
    /// Creates the directory in the first place that has `needed` bytes free.
    ///
    /// The disks of the output and of the database come first, as operators want to measure those.
    /// The system's directory for temporary files is often in memory.
    fn new(args: &BenchArgs, needed: u64) -> Result<Self> {
        let beside = |path: &Path| filesystem::parent(path).to_path_buf();
        let places = match &args.scratch_dir {
            Some(dir) => vec![dir.clone()],
            None => {
                let output = args.output.as_ref().map(|output| beside(&output.path));
                let database = args.db.path().canonicalize().map(|db| beside(&db));
                let places = output.into_iter().chain(database);
                places.chain([env::temp_dir()]).collect()
            }
        };
        let mut tried = Vec::new();
        for place in places {
            match Self::in_dir(&place, needed) {
                Ok(scratch) => return Ok(scratch),
                Err(error) => tried.push(format!("{} ({error})", place.display())),
            }
        }
        let tried = tried.join(", ");
        let message = format!(
            "the benchmark needs a writable directory with {needed} bytes free, and found none: \
             {tried}"
        );
        Err(CliError::new("scratch", message).advise("choose another directory with --scratch-dir"))
    }

    fn in_dir(parent: &Path, needed: u64) -> io::Result<Self> {
        remove_leftovers(parent);
        let free = space::available(parent)?;
        if free < needed {
            return Err(io::Error::other(format!("{free} bytes free")));
        }
        let dir = tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        filesystem::inherit_owner(&File::open(&dir)?, parent);
        // The lock file is locked before it gets its name: other runs delete directories whose lock
        // file is unlocked.
        let unnamed = dir.path().join("new-lock");
        let lock = File::create_new(&unnamed)?;
        filesystem::inherit_owner(&lock, parent);
        lock.try_lock()?;
        fs::rename(unnamed, dir.path().join(LOCK))?;
        Ok(Self { dir, _lock: lock })
    }
}

/// Deletes the directories that killed runs left in `parent`: those whose lock file no process has
/// locked.
fn remove_leftovers(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        if !name.as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
            continue;
        }
        // NFS locks only files that are open for writing.
        let lock = File::options().write(true).open(entry.path().join(LOCK));
        if lock.is_ok_and(|lock| lock.try_lock().is_ok()) {
            // A directory that cannot be deleted only takes space, which is checked afterwards.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
