//! The benchmark: databases to measure with, the baseline to compare with, and the table of results.
//!
//! A speed below its bar is a line in the table and never an error.

pub mod baseline;
mod divergence;
mod growth;
mod loopback;
pub mod machine;
pub mod measure;
mod node;
#[path = "../../../snapshot-trust/tests/blob_id/plain.rs"]
mod plain_blob_id;
pub mod report;
mod steps;
pub mod tasks;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ValueEnum as _;

use crate::bench::machine::Machine;
use crate::bench::report::Report;
use crate::node::bench_db::{BenchPlan, make_bench_db};
use crate::remove;

/// A part of the table, in its order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Step {
    /// Database to file, fsynced: against the baseline, and against writing the same bytes.
    Create,
    /// Database to /dev/null, against bare iteration.
    Null,
    /// File to verdict, against the baseline.
    Verify,
    /// File to restored tables, against the baseline.
    Restore,
    /// A mirror on this machine to a durable file, against writing the same bytes, and its memory.
    Fetch,
    /// The pause at an epoch boundary, against a checkpoint alone.
    Pause,
    /// The pause in mode `live`, with many column families that have much in memory.
    Live,
    /// A node's writes while snapshots are written in mode `live`.
    Writer,
    /// The pause while a client writes as fast as it can, in each mode: up to ten minutes, and only if asked for.
    FullRate,
    /// Peak memory of create, verify and restore.
    Memory,
    /// The cost of locating one row in which two snapshots differ.
    Divergence,
    /// The blob ID of a file against a plain program, its rows one by one, and its memory.
    BlobId,
    /// Cost for each row, and memory, as the number of rows grows.
    Growth,
}

#[derive(Debug, clap::Args)]
pub struct Bench {
    /// Rows of per_object_blob_info in the databases that are measured
    #[arg(long, default_value_t = 2_000_000)]
    rows: u64,
    /// Runs of each side; at least 5 for figures that are to be quoted
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Only this step (may be given several times)
    #[arg(long, value_enum, value_name = "NAME")]
    only: Vec<Step>,
    /// Also measure the cost for each row at 1/2, 1, 5/2, 5 and 10 times as many rows
    #[arg(long)]
    growth: bool,
    /// Measure the growth of this command only (may be given several times)
    #[arg(long, value_name = "COMMAND", value_parser = ["create", "digest", "verify", "diff", "restore", "check"])]
    growth_of: Vec<String>,
    /// Measure growth only from the usual size to ten times that size
    #[arg(long)]
    ten_times: bool,
    /// A directory on a disk, for databases and snapshots.
    #[arg(skip)]
    dir: PathBuf,
}

impl Bench {
    /// Runs the chosen steps in `dir`, in the order of the table, and names each on standard error.
    pub fn run(mut self, dir: &Path) -> Result<Report> {
        self.dir = dir.to_path_buf();
        if !self.growth && (self.ten_times || !self.growth_of.is_empty()) {
            self.only.push(Step::Growth);
        }
        let is_chosen = |step: &&Step| match step {
            _ if self.only.contains(step) => true,
            Step::Growth => self.growth,
            Step::FullRate => false,
            _ => self.only.is_empty(),
        };
        let noise = machine::watch();
        let mut table = Vec::new();
        for step in Step::value_variants().iter().filter(is_chosen) {
            eprintln!("{step:?}");
            table.extend(match step {
                Step::Create => self.on_databases(Self::CREATE)?,
                Step::Null => self.on_databases(Self::NULL)?,
                Step::Verify => self.on_file(&self.snapshot()?, Self::VERIFY)?,
                Step::Restore => self.on_file(&self.snapshot()?, Self::RESTORE)?,
                Step::Fetch => self.fetch()?,
                Step::Pause => self.pause()?,
                Step::Live => self.live()?,
                Step::Writer => self.writer()?,
                Step::FullRate => self.full_rate()?,
                Step::Memory => self.memory()?,
                Step::Divergence => self.divergence()?,
                Step::BlobId => self.blob_id()?,
                Step::Growth => self.growth()?,
            });
        }
        Ok(Report {
            machine: Machine::detect(),
            noise: noise(),
            rows: self.rows,
            runs: self.runs,
            table,
        })
    }

    /// Makes a database, and removes the one that was measured before.
    fn database(&self, rows: u64, unmerged_share: f64) -> Result<PathBuf> {
        let scratch = self.dir.join("scratch");
        remove(&scratch)?;
        let plan = BenchPlan {
            unmerged_share,
            ..BenchPlan::new(rows.max(1), 5)
        };
        Ok(make_bench_db(&scratch, &plan)?.database)
    }
}
