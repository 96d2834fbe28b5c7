//! `bench`: measures how fast this machine creates, verifies, loads and compresses a snapshot of a
//! database.
//!
//! The snapshot is written to `--output` or into a temporary directory (`scratch`), and read back.
//! `steps` then loads and compresses that file. No step holds a whole snapshot in memory.

mod disk;
mod scratch;
mod steps;

use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{env, slice};

use clap::Args;
use serde::Serialize;
use snapshot_file::publish::Destination;
use snapshot_file::{BoundaryRecord, Hashing, Unit, filesystem};
use snapshot_format::EventCursor;

use self::disk::DatabaseDisk;
use self::scratch::Scratch;
use self::steps::{FileSteps, LoadStep, Step, ZstdStep};
use crate::args::short_help::ShortHelp as _;
use crate::args::{DatabaseArg, OpenArgs};
use crate::error::{CliError, FailureKind, Result, with_exit_codes};
use crate::input::{
    Basis, Database, HeaderArgs, InputPath, Purpose, Request, Resolved, read_labels, resolve,
};
use crate::output::{
    Content, Escaped, ForceArg, Output, OutputPath, Prose, SnapshotReport, WriteArgs, bytes,
    check_output, enclosing_database, require_outside,
};

/// Space in bytes for the files that RocksDB adds to a database of any size.
const MARGIN: u64 = 16 << 20;

pub(crate) const HELP: &str = with_exit_codes!(
    "To get the size and file digest that the node logs, add --framing counted. The default is a \
     sealed file, which has the same rows in other bytes.\n",
    "\n",
    "Temporary files are created next to the output, next to the node's database or in $TMPDIR, \
     whichever has enough space first, and are deleted at the end. They are never inside a \
     database, and leave 1 GiB of its disk free (10% of a small disk). The result says if they are \
     on another disk. The database may be read from the page cache: run twice for stable \
     results.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot bench /data/checkpoint_epoch_11 --framing counted\n",
    "  blob-snapshot bench checkpoint_epoch_11 --zstd-levels 1,19 --skip-bulk-load"
);

#[derive(Debug, Args)]
pub(crate) struct BenchArgs {
    #[command(flatten)]
    db: DatabaseArg,
    /// Keep the snapshot in this file [default: a temporary file]
    #[arg(long, short, value_name = "FILE")]
    #[arg(short_help = "Keep the snapshot in this file")]
    output: Option<OutputPath>,
    #[command(flatten)]
    force: ForceArg,
    /// Zstandard compression levels to measure, from 1 to 22, or none
    #[arg(long, value_name = "LEVELS", default_value = "1,3,9", value_parser = parse_levels)]
    #[arg(in_short_help())]
    zstd_levels: Levels,
    /// Skip loading the snapshot into a temporary database
    #[arg(long, in_short_help())]
    skip_bulk_load: bool,
    /// Directory for temporary files
    #[arg(long, value_name = "DIR", in_short_help())]
    scratch_dir: Option<PathBuf>,
    #[command(flatten)]
    header: HeaderArgs,
    #[command(flatten)]
    open: OpenArgs,
}

#[derive(Clone, Debug)]
struct Levels(Vec<i32>);

fn parse_levels(text: &str) -> Result<Levels, String> {
    if text == "none" {
        return Ok(Levels(Vec::new()));
    }

    let parse_level = |text: &str| match text.trim().parse() {
        Ok(level @ 1..=22) => Ok(level),
        _ => Err(format!("`{text}` is not a level from 1 to 22")),
    };
    let levels = text.split(',').map(parse_level).collect::<Result<_, _>>()?;
    Ok(Levels(levels))
}

#[derive(Debug, Serialize)]
struct BenchReport {
    database: String,
    /// The file that the snapshot is kept in; `null` if it was a temporary one.
    output: Option<String>,
    /// The directory for temporary files.
    scratch: String,
    /// Whether all files were written to the database's file system.
    on_database_disk: bool,
    #[serde(flatten)]
    snapshot: SnapshotReport,
    bytes_per_row: Option<f64>,
    create: Step,
    verify: Step,
    bulk_load: Option<LoadStep>,
    zstd: Vec<ZstdStep>,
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
            let ZstdStep {
                ratio, compressed, ..
            } = zstd;
            writeln!(f, "  {ratio:.2} times smaller: {compressed} bytes")?;
        }

        if !self.on_database_disk {
            let remark = "These times measure another disk: the files were not written to the \
                database's file system.\nTo choose the disk, pass --scratch-dir or --output. Both \
                must be outside the database's directory, so a disk that is mounted there cannot \
                be measured.";
            writeln!(f, "\n{}", Prose(remark))?;
        }
        Ok(())
    }
}

pub(crate) fn run(args: &BenchArgs, out: &mut Output) -> Result<()> {
    args.check()?;
    let db = args.db.path();
    let purpose = match args.output {
        Some(_) => Purpose::WriteFile,
        None => Purpose::DescribeFile,
    };
    // The header comes from the options, and from a checkpoint's name and `BOUNDARY` file.
    let resolved = resolve(read_labels(db, out)?, &Request::new(args.header, purpose))?;
    let header = resolved.header;
    let database = Database::open(db, resolved, &args.open, out)?;
    note_event_cursor(db, &database.resolved, out);

    let estimated_size = snapshot_store::estimated_size(
        &database.opened,
        database.resolved.version,
        header.framing(),
    );
    let disk = DatabaseDisk::of(db).map_err(|error| CliError::scratch("examine", db, error))?;
    let scratch = args.create_scratch(disk, estimated_size)?;
    let dir = scratch.dir.path();
    out.note(format_args!("temporary files are in {}", dir.display()));

    // `file.write` also reads the file back. That part of its time is reported as `verify`.
    let start = Instant::now();
    let file = match &args.output {
        Some(output) => output.clone(),
        None => OutputPath::of(dir.join("snapshot.bin")),
    };
    let options = WriteArgs {
        force: args.force,
        no_verify: false,
    };
    let written = file.write(options, Unit::Rows, out, |sink, _, progress| {
        database.write(&header, sink, None, Hashing::FileAndContent, progress)
    })?;
    if args.output.is_none() {
        // After `file.write`, an interrupted run would say that its output is complete. A temporary
        // snapshot is deleted, so restore the default message.
        out.if_interrupted("interrupted: unfinished output was removed");
    }
    let verify_time = written.read_back.unwrap_or_default();
    let create_time = start.elapsed().saturating_sub(verify_time);
    drop(database);

    // Check the space again for the loaded tables and the compressed file. The estimated size may
    // have been too low, and a running node may have used up space in the meantime.
    let snapshot = written.snapshot;
    require_space(
        disk,
        dir,
        space_for_copies(2, snapshot.size),
        "--scratch-dir",
    )?;
    let file_steps = FileSteps {
        path: &file.path,
        snapshot: &snapshot,
        dir,
        out,
    };
    let bulk_load = if args.skip_bulk_load {
        None
    } else {
        Some(file_steps.bulk_load()?)
    };
    let zstd = file_steps.zstd_levels(&args.zstd_levels.0)?;

    let report = BenchReport {
        database: db.display().to_string(),
        output: args
            .output
            .as_ref()
            .map(|output| output.path.display().to_string()),
        scratch: dir.display().to_string(),
        on_database_disk: disk.holds(dir) && disk.holds(&file.path),
        snapshot,
        bytes_per_row: (snapshot.rows > 0).then(|| snapshot.size as f64 / snapshot.rows as f64),
        create: Step::new(create_time, &snapshot),
        verify: Step::new(verify_time, &snapshot),
        bulk_load,
        zstd,
    };
    if let Err(error) = scratch.delete() {
        out.warn(format_args!("cannot delete {}: {error}", report.scratch));
    }
    out.result(&report)
}

/// Says whether the file digest includes an event cursor. The same rows have different file digests
/// with and without one.
fn note_event_cursor(db: &Path, resolved: &Resolved, out: &Output) {
    if resolved.header.event_cursor() == EventCursor::default() {
        out.note(
            "the file digest includes no event cursor, so a file with a cursor has a different \
             file digest; the content digest is the same for both",
        );
    } else if resolved.cursor_basis == Basis::Recorded {
        out.note(format_args!(
            "the file digest includes the event cursor that the node recorded in {}",
            Escaped(db.join(BoundaryRecord::FILE).display())
        ));
    } else {
        out.note("the file digest includes the event cursor from the options");
    }
}

impl BenchArgs {
    /// Rejects unusable options before the database is opened.
    fn check(&self) -> Result<()> {
        self.header.check()?;
        if let Some(dir) = &self.scratch_dir {
            require_outside(dir, dir, "--scratch-dir")?;
        }

        if let Some(output) = &self.output {
            let source = InputPath::Database(self.db.path().to_path_buf());
            let destination =
                check_output(&output.path, Content::Snapshot, slice::from_ref(&source))?;
            // The later steps read the output again.
            if matches!(destination, Destination::Stdout | Destination::Special) {
                let message = format!(
                    "{} is not a regular file, but the benchmark must read its output back",
                    output.path.display()
                );
                return Err(CliError::new(FailureKind::Snapshot, message)
                    .advise("name a file, or omit --output"));
            }
            output.require_creatable(self.force.replace)?;
        }
        Ok(())
    }

    /// Checks that the output has room, and creates the directory for temporary files.
    fn create_scratch(&self, disk: DatabaseDisk, snapshot_size: u64) -> Result<Scratch> {
        if let Some(output) = &self.output
            && let Ok(dir) = filesystem::real_directory(&output.path)
        {
            require_space(disk, &dir, snapshot_size, "--output")?;
        }

        // The three copies are the snapshot, the loaded tables and one compressed file.
        let needed = space_for_copies(3, snapshot_size);
        Scratch::new(&self.scratch_parents(), needed, disk)
    }

    /// The directories that may hold the temporary files, in the order of preference.
    ///
    /// The disks of the output and of the database come first, as operators want to measure those.
    /// The system's directory for temporary files is often in memory.
    fn scratch_parents(&self) -> Vec<PathBuf> {
        if let Some(dir) = &self.scratch_dir {
            return vec![dir.clone()];
        }

        let parent = |path: &Path| filesystem::parent(path).to_path_buf();
        let mut parents = Vec::new();
        if let Some(output) = &self.output {
            parents.push(parent(&output.path));
        }
        if let Ok(db) = self.db.path().canonicalize() {
            parents.push(parent(enclosing_database(&db).unwrap_or(&db)));
        }
        parents.push(env::temp_dir());
        parents
    }
}

/// The space in bytes for `copies` copies of the rows, each at most as large as the snapshot.
fn space_for_copies(copies: u64, snapshot_size: u64) -> u64 {
    snapshot_size.saturating_mul(copies).saturating_add(MARGIN)
}

/// Fails unless `needed` bytes fit into `dir`. The error suggests `option` to choose another disk.
fn require_space(disk: DatabaseDisk, dir: &Path, needed: u64, option: &str) -> Result<()> {
    disk.require_space(dir, needed).map_err(|error| {
        let context = format!("cannot write {needed} bytes to {}", dir.display());
        CliError::new(FailureKind::Scratch, error)
            .context(context)
            .advise(format!("choose another disk with {option}"))
    })
}
