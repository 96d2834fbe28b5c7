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
pub mod scope;
mod steps;
pub mod tasks;

use std::path::PathBuf;

use anyhow::Result;
use clap::ValueEnum as _;

use crate::bench::report::Row;
use crate::node::bench_db::{BenchPlan, make_bench_db};
use crate::remove;

/// A part of the table, in its order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Step {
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

#[derive(Debug)]
pub struct Bench {
    /// A directory on a disk, for databases and snapshots.
    pub dir: PathBuf,
    /// Rows of `per_object_blob_info`.
    pub rows: u64,
    pub runs: usize,
    pub growth: scope::Scope,
    /// This program, which does tasks in processes of their own.
    pub program: PathBuf,
}

impl Bench {
    /// Runs the chosen steps in the order of the table, and names each on standard error.
    pub fn run(&self, chosen: impl Fn(Step) -> bool) -> Result<Vec<Row>> {
        let mut table = Vec::new();
        for &step in Step::value_variants() {
            if chosen(step) {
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
        }
        Ok(table)
    }

    /// Makes a database, and removes the one that was measured before.
    fn database(&self, rows: u64, unmerged_share: f64) -> Result<PathBuf> {
        let scratch = self.dir.join("scratch");
        remove(&scratch)?;
        let plan = BenchPlan {
            rows: rows.max(1),
            seed: 5,
            unmerged_share,
        };
        Ok(make_bench_db(&scratch, &plan)?.database)
    }
}
