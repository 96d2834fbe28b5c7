//! Measures the cost per row and the peak memory of each command as the number of rows grows.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ValueEnum as _;
use snapshot_format::{FormatVersion, Framing};

use crate::bench::Bench;
use crate::bench::measure::{Samples, in_rounds, percentile};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, GrowthCommand as Command, Task};
use crate::node::bench_db::EPOCH;

struct Size {
    rows: u64,
    database: PathBuf,
    snapshot: PathBuf,
}

impl Bench {
    /// Measures each command at all sizes in alternation, so that a disturbance affects them all.
    pub(super) fn growth(&self) -> Result<Vec<Row>> {
        // The sizes in halves of `--rows`, and the index of `--rows` itself.
        let (halves, usual): (&[u64], _) = if self.ten_times {
            (&[2, 20], 0)
        } else {
            (&[1, 2, 5, 10, 20], 1)
        };
        let mut sizes = Vec::new();
        for halves in halves {
            let rows = self.rows * halves / 2;
            eprintln!("creating a database of {rows} rows");
            let database = self.new_database(&format!("growth-{halves}"), rows)?;
            let snapshot = database.with_extension("bin");
            tasks::create_snapshot(&database, Framing::Sealed, FormatVersion::V1, &snapshot)?;
            sizes.push(Size {
                rows,
                database,
                snapshot,
            });
        }
        let commands = if self.growth_of.is_empty() {
            Command::value_variants()
        } else {
            &self.growth_of
        };
        let mut table = Vec::new();
        for &command in commands {
            let samples = in_rounds(sizes.len(), self.runs, |side| {
                let (input, task) = self.growth_task(command, &sizes[side]);
                self.measure(input, &task)
            })?;
            let name = format!("{command:?}").to_lowercase();
            // The cost per row at each size, relative to the usual size.
            let costs: Vec<f64> = (sizes.iter().zip(&samples))
                .map(|(size, runs)| {
                    runs.times_as_long_as(&samples[usual]) * self.rows as f64 / size.rows as f64
                })
                .collect();
            let largest = sizes.len() - 1;
            if !self.ten_times {
                let spread = percentile(costs.clone(), 1.0) / percentile(costs.clone(), 0.0);
                let what = format!("{name}, highest vs lowest cost per row");
                table.push(
                    Row::new(what, spread, Unit::Times)
                        .details(format!("{costs:.2?}"))
                        .target(1.1),
                );
            }
            let what = format!("{name}, cost per row at 10 times the rows");
            let ten_times = Row {
                value: costs[largest],
                ..Row::as_long(what, &samples[largest], &samples[usual])
            };
            let peaks: Vec<f64> = samples.iter().map(Samples::peak_mib).collect();
            let more = percentile(peaks[usual..].to_vec(), 1.0) - peaks[usual];
            let more = Row::new(format!("{name}, additional memory"), more, Unit::Mib);
            table.extend([
                ten_times.target(1.1),
                more.details(format!("{peaks:.0?} MiB")).target(32.0),
            ]);
        }
        Ok(table)
    }

    /// The input of a command, and the task that runs it.
    fn growth_task<'a>(&self, command: Command, size: &'a Size) -> (&'a Path, Task) {
        let Size {
            database: db,
            snapshot: file,
            ..
        } = size;
        match command {
            Command::Create => (db, self.create_command(db, 1)),
            Command::Digest => (
                db,
                Task::program(&[&"digest", db, &format!("--epoch={EPOCH}")]),
            ),
            Command::Verify => (file, Task::program(&[&"verify", file])),
            Command::Diff => (file, Task::program(&[&"diff", file, file])),
            Command::Restore => (
                file,
                Task::program(&[&"restore", file, &"--db", &self.output()]),
            ),
            Command::Check => (
                db,
                Task::program(&[&"check", db, &"--scratch-dir", &self.dir]),
            ),
        }
    }
}
