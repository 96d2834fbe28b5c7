//! The benchmark step `growth`. It measures the time per row and the peak memory of each command as
//! the number of rows grows.

use anyhow::Result;
use snapshot_format::Framing;

use crate::bench::measure::{Samples, in_rounds, maximum, minimum};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, OUTPUT, Task};
use crate::bench::{Bench, measure, new_database};
use crate::node::bench_db::EPOCH;

/// The sizes, as multiples of `--rows`.
const SIZES: [f64; 5] = [0.5, 1.0, 2.5, 5.0, 10.0];

/// The index in [`SIZES`] of `--rows` itself, with which the other sizes are compared.
const BASE_INDEX: usize = 1;
const LARGEST_INDEX: usize = SIZES.len() - 1;

impl Bench {
    /// Measures each command at all sizes in alternation, so that a disturbance affects them all.
    pub(super) fn growth(&self) -> Result<Vec<Row>> {
        let mut inputs = Vec::new();
        for size in SIZES {
            let rows = (self.rows as f64 * size) as u64;
            eprintln!("creating a database of {rows} rows");
            let db = new_database(&format!("./growth-{rows}"), rows)?;
            let file = format!("{db}.bin");
            tasks::create_snapshot(db.as_ref(), Framing::Sealed, &file)?;
            inputs.push((db, file));
        }

        let mut table = Vec::new();
        for command in ["create", "digest", "verify", "diff", "restore", "check"] {
            let samples = in_rounds(SIZES.len(), self.runs, |size_index| {
                let (db, file) = &inputs[size_index];
                let (input, arguments) = match command {
                    "create" => return measure(db, &Task::create_command(db, 1)),
                    "digest" => (db, format!("{db} --epoch={EPOCH}")),
                    "verify" => (file, file.clone()),
                    "diff" => (file, format!("{file} {file}")),
                    "restore" => (file, format!("{file} --without-cursor --db {OUTPUT}")),
                    "check" => (db, format!("{db} --scratch-dir .")),
                    _ => unreachable!(),
                };
                measure(input, &Task::Program(format!("{command} {arguments}")))
            })?;
            table.extend(result_rows(command, &samples));
        }
        Ok(table)
    }
}

/// Summarizes the measurements of `command`. `samples` has one element for each of [`SIZES`].
fn result_rows(command: &str, samples: &[Samples]) -> [Row; 3] {
    // The time per row at each size, relative to the base size.
    let cost = |(runs, size): (&Samples, f64)| runs.times_as_long_as(&samples[BASE_INDEX]) / size;
    let costs: Vec<f64> = samples.iter().zip(SIZES).map(cost).collect();
    let spread = maximum(costs.clone()) / minimum(costs.clone());
    let what = format!("{command}, highest vs lowest cost per row");
    let spread_row = Row::new(what, spread, Unit::Times).details(format!("{costs:.2?}"));

    let what = format!("{command}, cost per row at 10 times the rows");
    let largest_row = Row {
        value: costs[LARGEST_INDEX],
        ..Row::as_long(what, &samples[LARGEST_INDEX], &samples[BASE_INDEX])
    };

    let peaks: Vec<f64> = samples.iter().map(Samples::peak_mib).collect();
    let added_mib = maximum(peaks[BASE_INDEX..].to_vec()) - peaks[BASE_INDEX];
    let what = format!("{command}, additional memory");
    let memory_row = Row::new(what, added_mib, Unit::Mib).details(format!("{peaks:.0?} MiB"));

    [
        spread_row.target(1.1),
        largest_row.target(1.1),
        memory_row.target(32.0),
    ]
}
