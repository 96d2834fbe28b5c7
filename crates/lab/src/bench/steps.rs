//! The steps of the benchmark that compare tasks: tables of comparisons, and the databases and files for them.
//!
//! The words of a task are those of `tasks::run`, with placeholders: `IN` for the step's input, `OUT` for a new path, and
//! `SNAPSHOT` for a file with the rows of all databases. A task that begins with `rested` runs after [`machine::rest`].

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use rand::{RngCore as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_transport::{self as transport, DirectoryStore, Parcel};

use crate::bench::measure::take_turns;
use crate::bench::report::Unit::{GibPerSecond, Mib, MibPerSecond, TimesAsFast, TimesAsLong};
use crate::bench::report::{Figure, Row};
use crate::bench::tasks::{self, Measured};
use crate::bench::{Bench, loopback, machine, remove};

/// The share of unmerged rows in the databases that are measured, and what the table calls it.
const LAYOUTS: [(f64, &str); 2] = [(0.0, "compacted"), (0.25, "1/4 unmerged")];

/// The sizes at which memory is measured, in quarters of the number of rows.
const QUARTERS: [u64; 3] = [1, 4, 16];

/// The length in bytes of a snapshot of Mainnet. Blob IDs are measured with a file of at most this length.
const LARGEST_BLOB: u64 = 223_346_688;

/// Bytes of that file for each of `--rows`, so that a trial run with few rows has a short file.
const BLOB_BYTES_FOR_ROW: u64 = 112;

const CREATE: &str = "create sealed IN OUT";
const RESTED_CREATE: &str = "rested create sealed IN OUT";

const IN_FREED_MEMORY: Figure<'_> =
    Figure::new("  the same, into memory that was just freed", TimesAsLong);

/// A figure, its number of turns for each of `--runs`, and its tasks. Single runs differ by 20%, so a figure near its bar needs
/// many turns.
///
/// The first task is ours, and is compared with the second. Further tasks are parts of ours, or limit its speed.
pub(super) struct Comparison<'a>(Figure<'a>, usize, &'a [&'a str]);

impl<'a> Figure<'a> {
    const fn of(self, turns: usize, tasks: &'a [&'a str]) -> Comparison<'a> {
        Comparison(self, turns, tasks)
    }
}

/// The peak memory of a task with this number of rows.
pub(super) struct Peak {
    rows: u64,
    /// Of the process that does the task, in MiB.
    work: f64,
    /// Of a process that only prepares the task, in MiB.
    idle: f64,
}

impl Bench {
    pub(super) const CREATE: &[Comparison<'_>] = &[
        Figure::new("create, fsynced, vs baseline", TimesAsFast)
            .goal(5.0, 7.0)
            .of(1, &[RESTED_CREATE, "rested baseline-create IN OUT"]),
        Figure::new("create, fsynced, vs write + fsync", TimesAsLong)
            .goal(1.3, 1.15)
            .of(3, &[RESTED_CREATE, "rested write SNAPSHOT OUT"]),
        IN_FREED_MEMORY.of(1, &[CREATE, "write-again SNAPSHOT OUT"]),
        Figure::new("create, counted framing, vs sealed", TimesAsLong)
            .goal(1.15, 1.05)
            .of(12, &["create counted IN OUT", CREATE]),
    ];

    pub(super) const NULL: &[Comparison<'_>] = &[
        Figure::new("create to /dev/null vs bare iteration", TimesAsLong)
            .goal(1.5, 1.15)
            .of(1, &["create sealed IN /dev/null", "iterate IN"]),
        Figure::new("  the same, scanned by one thread", TimesAsLong)
            .of(1, &["create sealed IN /dev/null 1", "iterate IN"]),
    ];

    pub(super) const VERIFY: &[Comparison<'_>] = &[
        Figure::new("verify from page cache, one core", GibPerSecond)
            .goal(2.0, 3.0)
            .of(4, &["verify IN", "read IN", "hash IN"]),
        Figure::new("  the same, vs baseline", TimesAsFast)
            .of(1, &["verify IN", "baseline-read IN"]),
        Figure::new("verify with the content digest, vs without", TimesAsLong)
            .goal(1.5, 1.2)
            .of(12, &["verify-content IN", "verify IN"]),
    ];

    pub(super) const RESTORE: &[Comparison<'_>] = &[
        Figure::new("restore, three tables, verified, vs baseline", TimesAsFast)
            .goal(5.0, 6.0)
            .of(1, &["load IN OUT", "baseline-load IN OUT"]),
        Figure::new("  all tables, read back, vs baseline", TimesAsFast)
            .goal(6.0, 8.0)
            .of(1, &["restore IN OUT", "baseline-restore IN OUT"]),
        Figure::new(
            "  the same from a pipe (`restore -`), vs from a file",
            TimesAsLong,
        )
        .bar(1.1)
        .of(3, &["restore-pipe IN OUT", "restore IN OUT"]),
    ];

    /// Makes the comparisons of a table on databases of all layouts.
    pub(super) fn on_databases(&self, table: &[Comparison<'_>]) -> Result<Vec<Row>> {
        self.snapshot()?;
        let mut made = Vec::new();
        for (unmerged_share, layout) in LAYOUTS {
            eprintln!("making a database of {} rows ({layout})", self.rows);
            let db = self.database(self.rows, unmerged_share)?;
            made.extend(self.compare(&db, layout, table)?);
        }
        Ok(made)
    }

    /// Makes the comparisons of a table on a file.
    pub(super) fn on_file(&self, file: &Path, table: &[Comparison<'_>]) -> Result<Vec<Row>> {
        self.compare(file, &format!("{:.1} MiB", mib(file)?), table)
    }

    fn compare(&self, input: &Path, on: &str, table: &[Comparison<'_>]) -> Result<Vec<Row>> {
        let mut made = Vec::new();
        for &Comparison(figure, turns, tasks) in table {
            let turns = usize::from(self.runs) * turns;
            eprintln!("  {} ({turns} turns)", figure.what.trim());
            let samples = take_turns(tasks, turns, |side| Ok(self.task(tasks[side], input)?.took))?;
            made.push(figure.compare(&samples, [0, 1], on, mib(input)?));
        }
        Ok(made)
    }

    /// Does a task in a process of its own, after its input was read into memory and all writes have reached the disk.
    pub(super) fn task(&self, task: &str, input: &Path) -> Result<Measured> {
        let Some(task) = task.strip_prefix("rested ") else {
            return run_child(self.prepare(task, input)?);
        };
        self.clear_output()?;
        let _at_rest = machine::rest(self.rows);
        self.task(task, input)
    }

    /// Removes the output of the task before, waits for the disk, and returns the path of the next output.
    fn clear_output(&self) -> Result<PathBuf> {
        let output = self.dir.join("output");
        remove(&output)?;
        machine::settle(&self.dir)?;
        Ok(output)
    }

    /// Clears the output, reads the input of a task into memory, and returns the process that will do the task.
    pub(super) fn prepare(&self, task: &str, input: &Path) -> Result<Command> {
        let output = self.clear_output()?;
        let mut process = Command::new(env::current_exe()?);
        process.arg("child");
        for word in task.split(' ') {
            let ending = word.strip_prefix("IN");
            if let Some(ending) = ending.filter(|end| end.is_empty() || end.starts_with('.')) {
                let mut path = input.as_os_str().to_owned();
                path.push(ending);
                if Path::new(&path).exists() {
                    machine::warm(path.as_ref())?;
                }
                process.arg(path);
            } else {
                process.arg(match word {
                    "OUT" => output.clone(),
                    "SNAPSHOT" => self.snapshot()?,
                    word => word.into(),
                });
            }
        }
        Ok(process)
    }

    /// Fetching from a mirror on this machine, where the network costs next to nothing.
    pub(super) fn fetch(&self) -> Result<Vec<Row>> {
        let (snapshot, mirror) = (self.snapshot()?, self.dir.join("mirror"));
        fs::create_dir(&mirror)?;
        let metadata = tasks::blob_metadata(&snapshot)?;
        let parcel = Parcel {
            epoch: tasks::header().epoch,
            snapshot: &File::open(&snapshot)?,
            metadata: &metadata,
            certificate: None,
        };
        let options = transport::Options {
            replace: Replace::Refuse,
            dry_run: false,
        };
        let progress = Progress::new();
        let store = DirectoryStore::open(mirror.clone(), &progress)?;
        transport::publish(&store, &parcel, options)?;
        let source = loopback::serve(mirror.clone())?;
        let task = format!("fetch http://{source} {} OUT", metadata.blob_id());
        let rested = [&format!("rested {task}"), "rested write IN OUT"];
        let fetch = "fetch from loopback, fsynced, vs write + fsync";
        let fetch = Figure::new(fetch, TimesAsLong).goal(2.0, 1.3);
        let again = [&task, "write-again IN OUT"];
        let table = [fetch.of(1, &rested), IN_FREED_MEMORY.of(1, &again)];
        let mut table = self.on_file(&snapshot, &table)?;
        table.push(self.peak_on_file("peak memory of fetch", &snapshot, &task)?);
        fs::remove_dir_all(&mirror)?;
        Ok(table)
    }

    /// The blob ID of a file the size of a snapshot, for the number of shards that Mainnet has, against a plain program,
    /// and against hashing and erasure coding alone.
    pub(super) fn blob_id(&self) -> Result<Vec<Row>> {
        let path = self.dir.join("blob");
        let length = LARGEST_BLOB.min(self.rows * BLOB_BYTES_FOR_ROW);
        fs::write(&path, without_pattern(length))?;
        let table = [
            Figure::new("blob ID vs a plain program", TimesAsFast)
                .goal(2.0, 4.0)
                .of(1, &["blob-id IN", "plain-blob-id IN", "blob-id-bound IN"]),
            Figure::new("rows of a blob verified by one core", MibPerSecond)
                .goal(300.0, 600.0)
                .of(1, &["blob-rows IN", "blob-rows-bound IN"]),
        ];
        let mut table = self.on_file(&path, &table)?;
        table.push(self.peak_on_file("peak memory of blob-id", &path, "blob-id IN")?);
        remove(&path)?;
        Ok(table)
    }

    fn peak_on_file(&self, what: &str, file: &Path, task: &str) -> Result<Row> {
        let peak = self.peak(self.rows, file, task, "nothing")?;
        let on = format!("{:.1} MiB", mib(file)?);
        Ok(row_of_peaks(what, &on, &[peak]))
    }

    /// The peak memory of the task `work`, and of the task `idle`, which only prepares it.
    pub(super) fn peak(&self, rows: u64, input: &Path, work: &str, idle: &str) -> Result<Peak> {
        Ok(Peak {
            rows,
            work: self.task(work, input)?.peak_mib,
            idle: self.task(idle, input)?.peak_mib,
        })
    }

    /// The peak memory of creating, verifying and restoring snapshots of several sizes.
    pub(super) fn memory(&self) -> Result<Vec<Row>> {
        let (mut table, mut verify, mut restore) = (Vec::new(), Vec::new(), Vec::new());
        for (unmerged_share, layout) in LAYOUTS {
            let mut create = Vec::new();
            for quarters in QUARTERS {
                let rows = self.rows * quarters / 4;
                let db = self.database(rows, unmerged_share)?;
                create.push(self.peak(rows, &db, "create sealed IN IN.bin", "open IN")?);
                if layout == "compacted" {
                    verify.push(self.peak(rows, &db, "verify IN.bin", "nothing")?);
                    // RocksDB's own share of an open database is no part of a restore.
                    let (work, idle) = ("restore IN.bin IN.new", "open IN.new");
                    restore.push(self.peak(rows, &db, work, idle)?);
                }
            }
            table.push(row_of_peaks("peak memory of create", layout, &create));
        }
        table.push(row_of_peaks("peak memory of verify", "compacted", &verify));
        table.push(row_of_peaks(
            "peak memory of restore",
            "compacted",
            &restore,
        ));
        Ok(table)
    }

    /// A sealed snapshot of a compacted database, made when it is first asked for.
    pub(super) fn snapshot(&self) -> Result<PathBuf> {
        let path = self.dir.join("snapshot.bin");
        if !path.exists() {
            eprintln!("making a snapshot of {} rows", self.rows);
            tasks::create_sealed(&self.database(self.rows, 0.0)?, &path)?;
        }
        Ok(path)
    }
}

/// Runs a process that does one task, and reads its report.
pub(super) fn run_child(mut process: Command) -> Result<Measured> {
    Ok(serde_json::from_str(&crate::output(&mut process)?)?)
}

pub(super) fn row_of_peaks(what: &str, on: &str, peaks: &[Peak]) -> Row {
    let each = |figure: fn(&Peak) -> f64| {
        let figures = peaks.iter().map(|peak| format!("{:.1}", figure(peak)));
        figures.collect::<Vec<_>>().join(" / ")
    };
    let beyond_idle = |peak: &Peak| peak.work - peak.idle;
    let rows = each(|peak| peak.rows as f64 / 1e6);
    let cells = [
        each(|peak| peak.work) + " MiB",
        each(|peak| peak.idle) + " MiB without the work",
        format!("the work takes {} MiB at {rows} M rows", each(beyond_idle)),
    ];
    let most = peaks.iter().map(beyond_idle).fold(f64::NAN, f64::max);
    Figure::new(what, Mib).goal(64.0, 32.0).row(on, most, cells)
}

/// Incompressible bytes, the same each time.
pub(super) fn without_pattern(length: u64) -> Vec<u8> {
    let mut bytes = vec![0; length as usize];
    ChaCha8Rng::seed_from_u64(1).fill_bytes(&mut bytes);
    bytes
}

fn mib(path: &Path) -> Result<f64> {
    Ok(fs::metadata(path)?.len() as f64 / f64::from(1 << 20))
}
