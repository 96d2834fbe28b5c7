//! The benchmark: its options, its steps, and the databases and files that the steps share
//! (`docs/performance.md`).
//!
//! Each step adds rows to a table of results. Many rows compare our code with the *baseline*, a
//! reimplementation of Walrus's code. If a result misses its target, the table says so, but the
//! benchmark does not fail.
//!
//! The benchmark runs in a scratch directory, and uses only relative paths. These have no spaces,
//! so command lines need no quoting.

pub mod baseline;
mod boundary;
mod encoding;
mod files;
mod growth;
mod later_status;
mod logs;
mod loopback;
pub mod machine;
pub mod measure;
mod metadata;
mod node;
mod recovery;
pub mod report;
pub mod tasks;
pub mod upstream;
mod wal;

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::ValueEnum as _;
use snapshot_file::{Hashing, Progress, decode_file_versioned};
use snapshot_format::{Framing, InvalidBlobs, InvalidBlobsDigest};

use crate::bench::machine::Machine;
use crate::bench::measure::{Samples, Usage, in_rounds};
use crate::bench::report::Report;
use crate::bench::tasks::{OUTPUT, Task};
use crate::node::bench_db::{BenchPlan, EPOCH, make_bench_db};
use crate::remove;

// Limits for `Bench::compare_briefly`.
const FEW_ROUNDS: u16 = 3;
const ONE_ROUND: u16 = 1;

/// The default of `--wal-mib` and of `--metadata-mib`.
const MIB_PER_MILLION_ROWS: u64 = 1024;

const DATABASE_SEED: u64 = 5;

/// A part of the table. The steps up to `Live` run by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
enum Step {
    /// How long a node waits for its file at a boundary, against the baseline; the hook's memory
    Boundary,
    /// How long a node waits for the hook's file and its encoding; the encoding against blob-id
    Encoding,
    /// The time and memory of the main commands
    Commands,
    /// Creating a snapshot, against the baseline; format version 2 against version 1
    Create,
    /// Verifying a snapshot
    Verify,
    /// The blob ID of a snapshot, against a plain program
    BlobId,
    /// A bulk load into a new database, against the baseline
    Restore,
    /// Commands on nodes with many shards and many table files
    Shards,
    /// `bootstrap` from a local aggregator, against its parts and against upstream's way of loading
    Bootstrap,
    /// The first run of `status`, against computing a blob ID
    Status,
    /// Later runs of `status`, with and without a large WAL, against `invalid-blobs`
    LaterStatus,
    /// `publish --config` with nothing new
    Publish,
    /// What a large WAL adds to `publish --config` and to a repair, against reading it once
    Wal,
    /// A repair of a node with much metadata, against reading that once; with a cold page cache
    Metadata,
    /// The pause at an epoch boundary in mode `live`, against a checkpoint
    Live,
    /// Fetching from a local mirror, against writing the same bytes
    Fetch,
    /// The pause in the modes that take a checkpoint, against a checkpoint alone
    Pause,
    /// Peak memory of create, verify, diff and restore at three sizes
    Memory,
    /// The pause in each mode while a client writes at full rate; takes about ten minutes
    FullRate,
    /// Cost per row and memory as the number of rows grows
    Growth,
}

#[derive(Debug, clap::Args)]
pub struct Bench {
    /// Rows of per_object_blob_info; the large database has one sliver file for every 40 rows
    #[arg(long, default_value_t = 2_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    rows: u64,
    /// MiB of WAL in the steps wal and later-status; a node keeps up to 10240 [default: 1024 per
    /// million rows]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    wal_mib: Option<u64>,
    /// MiB of blob metadata in the step metadata [default: 1024 per million rows]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    metadata_mib: Option<u64>,
    /// Runs of each side of a comparison; use at least 5 for results that you quote
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Run only this step, including the rows that the default run skips; can be repeated
    #[arg(long, value_enum, value_name = "NAME")]
    only: Vec<Step>,
    /// Run all steps except full-rate and growth, including the rows that the default run skips
    #[arg(long, conflicts_with = "only")]
    all: bool,
    /// Also measure the cost per row at 0.5, 1, 2.5, 5 and 10 times --rows
    #[arg(long)]
    growth: bool,
}

impl Bench {
    /// Runs the selected steps, and reports progress on standard error.
    pub fn run(&self) -> Result<Report> {
        let start = Instant::now();
        let noise_since_start = machine::watch_noise();
        let mut table = Vec::new();
        for &step in Step::value_variants() {
            if !self.is_selected(step) {
                continue;
            }
            eprintln!("{:>4} s  {step:?}", start.elapsed().as_secs());
            table.extend(match step {
                Step::Boundary => self.boundary()?,
                Step::Encoding => self.encoding()?,
                Step::Commands => self.commands()?,
                Step::Create => self.create()?,
                Step::Verify => self.verify()?,
                Step::BlobId => self.blob_id()?,
                Step::Restore => self.restore()?,
                Step::Shards => self.shards()?,
                Step::Bootstrap => self.bootstrap()?,
                Step::Status => self.status()?,
                Step::LaterStatus => self.later_status()?,
                Step::Publish => self.publish()?,
                Step::Wal => self.wal()?,
                Step::Metadata => self.metadata()?,
                Step::Live => self.live()?,
                Step::Fetch => self.fetch()?,
                Step::Pause => self.pause()?,
                Step::Memory => self.memory()?,
                Step::FullRate => self.full_rate()?,
                Step::Growth => self.growth()?,
            });
        }
        Ok(Report {
            machine: Machine::detect(),
            noise: noise_since_start(),
            rows: self.rows,
            runs: self.runs,
            seconds: start.elapsed().as_secs(),
            table,
        })
    }

    fn is_selected(&self, step: Step) -> bool {
        if self.growth && step == Step::Growth {
            return true;
        }
        if !self.only.is_empty() {
            return self.only.contains(&step);
        }
        let last_step = if self.all { Step::Memory } else { Step::Live };
        step <= last_step
    }

    /// Whether steps also take the slow measurements that the default run skips.
    const fn is_thorough(&self) -> bool {
        self.all || !self.only.is_empty()
    }

    /// The value of `--wal-mib` or `--metadata-mib`, or else its default.
    fn mib_or_default(&self, option: Option<u64>) -> u64 {
        let default = self.rows * MIB_PER_MILLION_ROWS / 1_000_000;
        option.unwrap_or(default.max(1))
    }

    /// Measures the tasks in `--runs` rounds, each of which runs every task once. The path `input`
    /// is read into the page cache before each task.
    fn compare<const N: usize>(&self, input: &str, tasks: &[Task; N]) -> Result<[Samples; N]> {
        self.compare_briefly(self.runs, input, tasks)
    }

    /// Like [`Self::compare`], but the default run stops after `max_rounds` rounds, to save time.
    fn compare_briefly<const N: usize>(
        &self,
        max_rounds: u16,
        input: &str,
        tasks: &[Task; N],
    ) -> Result<[Samples; N]> {
        let rounds = if self.is_thorough() {
            self.runs
        } else {
            self.runs.min(max_rounds)
        };
        let samples = in_rounds(N, rounds, |side| measure(input, &tasks[side]))?;
        Ok(std::array::from_fn(|side| samples[side].clone()))
    }

    /// The compacted database with `--rows` rows, which steps share and do not modify.
    fn database(&self) -> Result<&'static str> {
        let path = "./database";
        if !fs::exists(path)? {
            fs::rename(new_database("./scratch", self.rows)?, path)?;
        }
        Ok(path)
    }

    /// Returns the path of a snapshot of the shared database. Creates the file on first use.
    fn snapshot(&self, framing: Framing) -> Result<String> {
        let path = format!("./{framing:?}.bin");
        if !fs::exists(&path)? {
            tasks::create_snapshot(self.database()?.as_ref(), framing, &path)?;
        }
        Ok(path)
    }

    /// The snapshot in the format that the baseline reads.
    fn sealed_snapshot(&self) -> Result<String> {
        self.snapshot(Framing::Sealed)
    }

    /// The snapshot in the format that released nodes write.
    fn node_snapshot(&self) -> Result<String> {
        self.snapshot(Framing::Counted)
    }

    /// The list of invalid blobs that belongs to [`Self::node_snapshot`].
    fn node_list(&self) -> Result<List> {
        List::of(self.database()?)
    }
}

/// A list of invalid blobs, which a restore needs with a snapshot of format version 1.
struct List {
    path: String,
    digest: InvalidBlobsDigest,
}

impl List {
    /// Returns the list of the database `db`. Creates the file on first use.
    fn of(db: &str) -> Result<Self> {
        let path = format!("{db}.invalid-blobs");
        if !fs::exists(&path)? {
            let arguments = format!("invalid-blobs {db} --epoch={EPOCH} -o {path}");
            Task::Program(arguments).run_in_child()?;

            // A generated database has all marks, but records no epoch, so its list is partial.
            let marks = InvalidBlobs::decode(&fs::read(&path)?)?.blobs().to_vec();
            ensure!(!marks.is_empty(), "{path} lacks the database's marks");
            fs::write(&path, InvalidBlobs::complete(EPOCH, marks)?.encode())?;
        }

        let list = InvalidBlobs::decode(&fs::read(&path)?)?;
        let digest = list.digest();
        Ok(Self { path, digest })
    }

    /// The options that give this list to `restore` or `bootstrap`.
    fn options(&self) -> String {
        let Self { path, digest } = self;
        format!("--invalid-blobs={path} --expect-invalid-blobs={digest}")
    }

    /// The arguments for a repair with `snapshot` and this list. A counted file has no checksum, so
    /// the repair needs its digest.
    fn repair_inputs(&self, snapshot: &str) -> Result<String> {
        let file = snapshot.as_ref();
        let digest = decode_file_versioned(file, Hashing::File, &Progress::new(), |_| {})?.digest;
        Ok(format!(
            "{snapshot} --expect-digest={digest} {}",
            self.options()
        ))
    }
}

/// Runs a task once, with `input` in the page cache, no [`OUTPUT`] yet, and no pending writes.
fn measure(input: &str, task: &Task) -> Result<Usage> {
    remove(Path::new(OUTPUT))?;
    machine::sync()?;
    machine::warm(input.as_ref())?;
    task.run_in_child()
}

/// Replaces the contents of `dir` with a new database, and returns the database's path.
fn new_database(dir: &str, rows: u64) -> Result<String> {
    remove(dir.as_ref())?;
    let created = make_bench_db(dir.as_ref(), &database_plan(rows))?;
    Ok(created.database.display().to_string())
}

fn database_plan(rows: u64) -> BenchPlan {
    BenchPlan::new(rows.max(1), DATABASE_SEED)
}
