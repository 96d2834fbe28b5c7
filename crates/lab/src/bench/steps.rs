//! The steps of the benchmark that compare tasks: tables of comparisons, and the databases and files for them.
//!
//! A line of a table is `TURNS | NAME | UNIT | BAR | STRETCH | OUR TASK | OTHER TASK`. Tasks after these are measured as well,
//! since they are parts of our task or limit its speed. The tasks of a line take `TURNS` times as many turns as `--runs` says:
//! single runs differ by a fifth, so a figure that lies near its bar needs many.
//!
//! The words of a task are those of `tasks::run`, with placeholders: `IN` for the step's input, `OUT` for a new path, and
//! `SNAPSHOT` for a file with the rows of all databases. A task that begins with `rested` runs after [`machine::rest`].

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_transport::{self as transport, DirectoryStore, Parcel};

use crate::bench::measure::Sides;
use crate::bench::report::{Row, rows};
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

const BLOB_ID: &str = "\
1 | blob ID vs a plain program | times-as-fast | 2 | 4 | blob-id IN | plain-blob-id IN | blob-id-bound IN
1 | rows of a blob verified by one core | mib-per-second | 300 | 600 | blob-rows IN | blob-rows-bound IN";

/// `FETCH` stands for the task, which has the address of the server.
const FETCH: &str = "\
1 | fetch from loopback, fsynced, vs write + fsync | times-as-long | 2 | 1.3 | rested FETCH | rested write IN OUT
1 |   the same, into memory that was just freed | times-as-long | - | - | FETCH | write-again IN OUT";

/// The peak memory of a task with this number of rows.
pub(super) struct Peak {
    rows: u64,
    /// Of the process that does the task, in MiB.
    work: f64,
    /// Of a process that only prepares the task, in MiB.
    idle: f64,
}

impl Peak {
    fn beyond_idle(&self) -> f64 {
        self.work - self.idle
    }
}

impl Bench {
    pub(super) const CREATE: &str = "\
1 | create, fsynced, vs baseline | times-as-fast | 5 | 7 | rested create sealed IN OUT | rested baseline-create IN OUT
3 | create, fsynced, vs write + fsync | times-as-long | 1.3 | 1.15 | rested create sealed IN OUT | rested write SNAPSHOT OUT
1 |   the same, into memory that was just freed | times-as-long | - | - | create sealed IN OUT | write-again SNAPSHOT OUT
12 | create, counted framing, vs sealed | times-as-long | 1.15 | 1.05 | create counted IN OUT | create sealed IN OUT";

    pub(super) const NULL: &str = "\
1 | create to /dev/null vs bare iteration | times-as-long | 1.5 | 1.15 | create sealed IN /dev/null | iterate IN
1 |   the same, scanned by one thread | times-as-long | - | - | create sealed IN /dev/null 1 | iterate IN";

    pub(super) const VERIFY: &str = "\
4 | verify from page cache, one core | gib-per-second | 2 | 3 | verify IN | read IN | hash IN
1 |   the same, vs baseline | times-as-fast | - | - | verify IN | baseline-read IN
12 | verify with the content digest, vs without | times-as-long | 1.5 | 1.2 | verify-content IN | verify IN";

    pub(super) const RESTORE: &str = "\
1 | restore, three tables, verified, vs baseline | times-as-fast | 5 | 6 | load IN OUT | baseline-load IN OUT
1 |   all tables, read back, vs baseline | times-as-fast | 6 | 8 | restore IN OUT | baseline-restore IN OUT
3 |   the same from a pipe (`restore -`), vs from a file | times-as-long | 1.1 | - | restore-pipe IN OUT | restore IN OUT";

    /// Makes the comparisons of a table on databases of all layouts.
    pub(super) fn on_databases(&self, table: &str) -> Result<Vec<Row>> {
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
    pub(super) fn on_file(&self, file: &Path, table: &str) -> Result<Vec<Row>> {
        self.compare(file, &format!("{:.1} MiB", mib(file)?), table)
    }

    fn compare(&self, input: &Path, on: &str, table: &str) -> Result<Vec<Row>> {
        let mut made = Vec::new();
        for line in table.lines() {
            let (turns, line) = line.split_once(" | ").context("no columns")?;
            let turns = self.runs * turns.parse::<usize>()?;
            let columns: Vec<&str> = line.split(" | ").collect();
            eprintln!("  {} ({turns} turns)", columns[0].trim());
            let sides = columns[4..].iter().fold(Sides::default(), |sides, &task| {
                sides.with(task, move || Ok(self.task(task, input)?.took))
            });
            made.extend(rows(&sides.run(turns)?, on, mib(input)?, line)?);
        }
        Ok(made)
    }

    /// Does a task in a process of its own, after its input was read into memory and all writes have reached the disk.
    pub(super) fn task(&self, task: &str, input: &Path) -> Result<Measured> {
        let Some(task) = task.strip_prefix("rested ") else {
            return Measured::of(&mut self.prepare(task, input)?);
        };
        self.clear_output()?;
        let _at_rest = machine::rest(self.rows);
        Measured::of(&mut self.prepare(task, input)?)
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
        let mut process = Command::new(&self.program);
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
        let mut table = self.on_file(&snapshot, &FETCH.replace("FETCH", &task))?;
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
        let mut table = self.on_file(&path, BLOB_ID)?;
        table.push(self.peak_on_file("peak memory of blob-id", &path, "blob-id IN")?);
        remove(&path)?;
        Ok(table)
    }

    fn peak_on_file(&self, what: &str, file: &Path, task: &str) -> Result<Row> {
        let peak = self.peak(self.rows, file, task, "nothing")?;
        row_of_peaks(what, &format!("{:.1} MiB", mib(file)?), &[peak])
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
            table.push(row_of_peaks("peak memory of create", layout, &create)?);
        }
        for (what, peaks) in [
            ("peak memory of verify", verify),
            ("peak memory of restore", restore),
        ] {
            table.push(row_of_peaks(what, "compacted", &peaks)?);
        }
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

pub(super) fn row_of_peaks(what: &str, on: &str, peaks: &[Peak]) -> Result<Row> {
    let each =
        |show: &dyn Fn(&Peak) -> String| peaks.iter().map(show).collect::<Vec<_>>().join(" / ");
    let most = peaks.iter().map(Peak::beyond_idle).fold(f64::NAN, f64::max);
    let cells = [
        each(&|peak| format!("{:.1}", peak.work)) + " MiB",
        each(&|peak| format!("{:.1}", peak.idle)) + " MiB without the work",
        format!(
            "the work takes {} MiB at {} M rows",
            each(&|peak| format!("{:.1}", peak.beyond_idle())),
            each(&|peak| format!("{:.1}", peak.rows as f64 / 1e6)),
        ),
    ];
    Row::new(&format!("{what} | mib | 64 | 32"), on, most, cells)
}

/// Bytes without a pattern, the same each time.
pub(super) fn without_pattern(length: u64) -> Vec<u8> {
    let next = |state: &u64| {
        let state = state.wrapping_mul(6_364_136_223_846_793_005);
        Some(state.wrapping_add(1))
    };
    let words = std::iter::successors(Some(1_u64), next).take(length as usize / 8);
    words
        .flat_map(|state| (state ^ state >> 33).to_le_bytes())
        .collect()
}

fn mib(path: &Path) -> Result<f64> {
    Ok(fs::metadata(path)?.len() as f64 / f64::from(1 << 20))
}
