//! Measures the cost per row and the peak memory of each command as the number of rows grows.

use anyhow::Result;
use snapshot_format::{FormatVersion, Framing};

use crate::bench::measure::{Samples, in_rounds, percentile};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, OUTPUT, Task};
use crate::bench::{Bench, measure, new_database};
use crate::node::bench_db::EPOCH;

/// The sizes, as multiples of `--rows`.
const SIZES: [f64; 5] = [0.5, 1.0, 2.5, 5.0, 10.0];

/// The indexes of `--rows` itself and of 10 times that.
const USUAL: usize = 1;
const LARGEST: usize = 4;

impl Bench {
    /// Measures each command at all sizes in alternation, so that a disturbance affects them all.
    pub(super) fn growth(&self) -> Result<Vec<Row>> {
        let mut inputs = Vec::new();
        for size in SIZES {
            let rows = (self.rows as f64 * size) as u64;
            eprintln!("creating a database of {rows} rows");
            let db = new_database(&format!("./growth-{rows}"), rows)?;
            let file = format!("{db}.bin");
            tasks::create_snapshot(db.as_ref(), Framing::Sealed, FormatVersion::V1, &file)?;
            inputs.push((db, file));
        }
        let mut table = Vec::new();
        for name in ["create", "digest", "verify", "diff", "restore", "check"] {
            let samples = in_rounds(SIZES.len(), self.runs, |side| {
                let (db, file) = &inputs[side];
                let (input, line) = match name {
                    "create" => return measure(db, &Task::create_command(db, 1)),
                    "digest" => (db, format!("{db} --epoch={EPOCH}")),
                    "verify" => (file, file.clone()),
                    "diff" => (file, format!("{file} {file}")),
                    "restore" => (file, format!("{file} --db {OUTPUT}")),
                    _ => (db, format!("{db} --scratch-dir .")),
                };
                measure(input, &Task::Program(format!("{name} {line}")))
            })?;
            table.extend(rows(name, &samples));
        }
        Ok(table)
    }
}

/// The results of the command `name`, which has `samples` for each size.
fn rows(name: &str, samples: &[Samples]) -> [Row; 3] {
    // The cost per row at each size, relative to the usual size.
    let cost = |(runs, size): (&Samples, f64)| runs.times_as_long_as(&samples[USUAL]) / size;
    let costs: Vec<f64> = samples.iter().zip(SIZES).map(cost).collect();
    let spread = percentile(costs.clone(), 1.0) / percentile(costs.clone(), 0.0);
    let what = format!("{name}, highest vs lowest cost per row");
    let spread = Row::new(what, spread, Unit::Times).details(format!("{costs:.2?}"));
    let what = format!("{name}, cost per row at 10 times the rows");
    let ten_times = Row {
        value: costs[LARGEST],
        ..Row::as_long(what, &samples[LARGEST], &samples[USUAL])
    };
    let peaks: Vec<f64> = samples.iter().map(Samples::peak_mib).collect();
    let more = percentile(peaks[USUAL..].to_vec(), 1.0) - peaks[USUAL];
    let more = Row::new(format!("{name}, additional memory"), more, Unit::Mib);
    let more = more.details(format!("{peaks:.0?} MiB"));
    [spread.target(1.1), ten_times.target(1.1), more.target(32.0)]
}
