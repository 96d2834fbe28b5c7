//! Measures the cost of a row, and the memory that a task takes, as the number of rows grows.

use std::cell::Cell;
use std::fs;
use std::path::PathBuf;

use anyhow::Result;

use crate::bench::measure::{Samples, Sides, Took, percentile};
use crate::bench::report::Row;
use crate::bench::{Bench, remove, tasks};

/// The sizes, in halves of `--rows`: 1 to 20 million rows by default.
const HALVES: [u64; 5] = [1, 2, 5, 10, 20];

/// The place of the usual size in [`HALVES`].
const USUAL: usize = 1;

/// A smaller size runs several times for one sample, until it has handled as many rows as this size. The speed of a shared machine
/// changes within seconds, so samples of short runs would vary much more than those of long ones.
const HALVES_IN_A_TURN: u64 = 5;

/// The steps whose growth is measured: the name of each in the table, and its words for `tasks::run`. In these, `IN` is the
/// database of a size, `IN.bin` its snapshot, and `IN.all` a database restored from that snapshot.
const TASKS: [(&str, &str); 7] = [
    ("create, fsynced", "rested create sealed IN OUT"),
    ("create to /dev/null", "create sealed IN /dev/null"),
    ("digest of a checkpoint", "digest IN"),
    ("verify", "verify IN.bin"),
    ("diff", "diff IN.bin IN.bin"),
    ("restore", "rested restore IN.bin OUT"),
    ("check", "check IN.all"),
];

struct Size {
    halves: u64,
    rows: u64,
    database: PathBuf,
    /// The most memory that a run of the current task took, in MiB.
    peak_mib: Cell<f64>,
}

impl Bench {
    /// Measures each task at all sizes. The sizes take turns, so that a disturbance affects them all.
    pub(super) fn growth(&self) -> Result<Vec<Row>> {
        let dir = self.dir.join("growth");
        fs::create_dir(&dir)?;
        let mut sizes = Vec::new();
        for halves in HALVES {
            let (rows, database) = (self.rows * halves / 2, dir.join(halves.to_string()));
            eprintln!("making a database of {rows} rows, its snapshot, and a restored one");
            fs::rename(self.database(rows, 0.0)?, &database)?;
            tasks::create_sealed(&database, &database.with_extension("bin"))?;
            self.task("restore IN.bin IN.all", &database)?;
            sizes.push(Size {
                halves,
                rows,
                database,
                peak_mib: Cell::new(0.0),
            });
        }
        let mut table = Vec::new();
        for (what, task) in TASKS {
            eprintln!("growth of {what}");
            let sides = sizes.iter().fold(Sides::default(), |sides, size| {
                size.peak_mib.set(0.0);
                sides.with(format!("{} rows", size.rows), move || self.turn(task, size))
            });
            table.push(cost_of_a_row(what, &sizes, sides.run(self.runs)?)?);
            table.push(more_memory(&sizes)?);
        }
        remove(&dir)?;
        Ok(table)
    }

    /// The mean time of the runs that a size has in one turn.
    fn turn(&self, task: &str, size: &Size) -> Result<Took> {
        let runs = HALVES_IN_A_TURN.div_ceil(size.halves);
        let (mut wall, mut cpu) = (0.0, 0.0);
        for _ in 0..runs {
            let measured = self.task(task, &size.database)?;
            wall += measured.took.wall / runs as f64;
            cpu += measured.took.cpu / runs as f64;
            size.peak_mib.update(|peak| peak.max(measured.peak_mib));
        }
        Ok(Took { wall, cpu })
    }
}

fn cost_of_a_row(what: &str, sizes: &[Size], samples: Vec<Samples>) -> Result<Row> {
    // The median cost of a row in nanoseconds, at each size.
    let costs = |seconds: fn(&Samples) -> &[f64]| -> Vec<f64> {
        let sizes = sizes.iter().zip(&samples);
        let cost = sizes.map(|(size, of)| percentile(seconds(of), 0.5) * 1e9 / size.rows as f64);
        cost.collect()
    };
    let (wall, cpu) = (costs(|of| &of.wall_seconds), costs(|of| &of.cpu_seconds));
    let cells = [
        joined(wall.iter().map(|cost| cost.round())) + " ns a row",
        "the cheapest of them".to_owned(),
        joined(cpu.iter().map(|cost| cost.round())) + " ns of processors",
    ];
    // The highest cost of a row may be a tenth more than the lowest.
    let head = format!("growth of {what} | cost-spread | 1.1 | -");
    let ratio = percentile(&wall, 1.0) / percentile(&wall, 0.0);
    let mut row = Row::new(&head, &millions(sizes), ratio, cells)?;
    row.samples = samples;
    Ok(row)
}

/// How much more memory the process took at a larger size than at the usual one, RocksDB's share included.
fn more_memory(sizes: &[Size]) -> Result<Row> {
    let peaks: Vec<f64> = sizes.iter().map(|size| size.peak_mib.get()).collect();
    let more = percentile(&peaks[USUAL..], 1.0) - peaks[USUAL];
    let cells = [
        joined(peaks.iter().map(|peak| peak.round())) + " MiB",
        format!("{:.0} MiB at {} rows", peaks[USUAL], sizes[USUAL].rows),
        "buffers, and the indexes of table files".to_owned(),
    ];
    let head = "  more memory than at the usual size | mib | 32 | -";
    Row::new(head, &millions(sizes), more, cells)
}

fn millions(sizes: &[Size]) -> String {
    joined(sizes.iter().map(|size| size.rows as f64 / 1e6)) + " M rows"
}

fn joined(figures: impl Iterator<Item = f64>) -> String {
    let figures: Vec<String> = figures.map(|figure| figure.to_string()).collect();
    figures.join("/")
}
