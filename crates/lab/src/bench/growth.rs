//! Measures the cost of a row, and the memory that a task takes, as the number of rows grows.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::bench::measure::{Samples, Took, percentile, take_turns};
use crate::bench::report::{Figure, Row, Unit};
use crate::bench::tasks::Measured;
use crate::bench::{Bench, machine, remove, steps, tasks};

/// The sizes, in halves of `--rows`: 1 to 20 million rows by default.
const HALVES: &[u64] = &[1, USUAL, 5, 10, TEN_TIMES];
const USUAL: u64 = 2;
const TEN_TIMES: u64 = 20;

/// A smaller size runs several times for one sample, until it has handled as many rows as this size. The speed of a shared machine
/// changes within seconds, so samples of short runs would vary much more than those of long ones.
const HALVES_IN_A_TURN: u64 = 10;

/// The sizes take this many times as many turns as `--runs` says.
const TURNS: usize = 2;

/// The steps whose growth is measured: the name of each in the table, its words for `tasks::run`, and the bytes for each row that
/// are [freed](Bench::run_into_freed_memory) before it. In the words, `IN` is the database of a size, `IN.bin` its snapshot, and
/// `IN.all` a database restored from that snapshot.
const TASKS: [(&str, &str, u64); 7] = [
    ("create, fsynced", "create sealed IN OUT", 250),
    ("create to /dev/null", "create sealed IN /dev/null", 0),
    ("digest of a checkpoint", "digest IN", 0),
    ("verify", "verify IN.bin", 0),
    ("diff", "diff IN.bin IN.bin", 0),
    ("restore", "restore IN.bin OUT", 800),
    ("check", "check IN.all", 250),
];

struct Size {
    halves: u64,
    rows: u64,
    database: PathBuf,
    /// The most memory that a run of the current task took, in MiB.
    peak_mib: f64,
}

impl Bench {
    /// Measures each task at all sizes. The sizes take turns, so that a disturbance affects them all.
    pub(super) fn growth(&self) -> Result<Vec<Row>> {
        let dir = self.dir.join("growth");
        fs::create_dir(&dir)?;
        let mut sizes = Vec::new();
        let is_chosen = |halves: &&u64| !self.ten_times || [USUAL, TEN_TIMES].contains(halves);
        for &halves in HALVES.iter().filter(is_chosen) {
            let (rows, database) = (self.rows * halves / 2, dir.join(halves.to_string()));
            eprintln!("making a database of {rows} rows, its snapshot, and a restored one");
            fs::rename(self.database(rows, 0.0)?, &database)?;
            tasks::create_sealed(&database, &database.with_extension("bin"))?;
            self.task("restore IN.bin IN.all", &database)?;
            sizes.push(Size {
                halves,
                rows,
                database,
                peak_mib: 0.0,
            });
        }
        let sides: Vec<_> = sizes.iter().map(|it| format!("{} rows", it.rows)).collect();
        let turns = usize::from(self.runs) * TURNS;
        let mut table = Vec::new();
        for (what, task, freed) in TASKS {
            let commands = &self.growth_of;
            if !commands.is_empty() && !commands.iter().any(|name| task.starts_with(name)) {
                continue;
            }
            eprintln!("  {what} ({turns} turns)");
            sizes.iter_mut().for_each(|size| size.peak_mib = 0.0);
            let turn = |side: usize| self.turn(task, freed, &mut sizes[side]);
            let samples = take_turns(&sides, turns, turn)?;
            if !self.ten_times {
                table.push(cost_of_a_row(what, &sizes, &samples));
            }
            table.extend([ten_times(what, &sizes, &samples), more_memory(&sizes)]);
        }
        remove(&dir)?;
        Ok(table)
    }

    /// The mean time of the runs that a size has in one turn.
    fn turn(&self, task: &str, freed: u64, size: &mut Size) -> Result<Took> {
        let runs = HALVES_IN_A_TURN.div_ceil(size.halves);
        let (mut wall, mut cpu) = (0.0, 0.0);
        for _ in 0..runs {
            let measured = self.run_into_freed_memory(task, freed * size.rows, &size.database)?;
            wall += measured.took.wall / runs as f64;
            cpu += measured.took.cpu / runs as f64;
            size.peak_mib = size.peak_mib.max(measured.peak_mib);
        }
        Ok(Took { wall, cpu })
    }

    /// Does a task right after `freed` bytes of memory were used and freed.
    ///
    /// A virtual machine may hand free memory back to its host, and writing into such memory takes five times as long. A small
    /// size would fit into the memory that the task before it left, and a large one would not. So `freed` is what the task writes,
    /// and what the machine hands back while the task runs.
    fn run_into_freed_memory(&self, task: &str, freed: u64, input: &Path) -> Result<Measured> {
        self.prepare(task, input)?;
        let occupied = machine::occupy(freed);
        // A machine that evicts idle pages takes a file that was read only once for idle.
        self.prepare(task, input)?;
        let process = self.prepare(task, input)?;
        drop(occupied);
        steps::run_child(process)
    }
}

fn cost_of_a_row(what: &str, sizes: &[Size], samples: &[Samples]) -> Row {
    // The median cost of a row in nanoseconds, at each size.
    let costs = |seconds: fn(&Samples) -> &[f64]| -> Vec<f64> {
        let sizes = sizes.iter().zip(samples);
        let cost = sizes.map(|(size, of)| percentile(seconds(of), 0.5) * 1e9 / size.rows as f64);
        cost.collect()
    };
    let (wall, cpu) = (costs(|of| &of.wall_seconds), costs(|of| &of.cpu_seconds));
    let relative = relative_costs(sizes.iter().map(|size| size.rows), samples);
    let cells = [
        joined(wall.iter().map(|cost| cost.round())) + " ns a row",
        joined(relative.iter().map(|cost| (cost * 100.0).round())) + " % of a turn's mean",
        joined(cpu.iter().map(|cost| cost.round())) + " ns of processors",
    ];
    // The highest cost of a row may be a tenth more than the lowest.
    let what = format!("growth of {what}");
    let figure = Figure::new(&what, Unit::CostSpread).bar(1.1);
    let ratio = percentile(&relative, 1.0) / percentile(&relative, 0.0);
    let mut row = figure.row(&millions(sizes), ratio, cells);
    row.samples = samples.to_vec();
    row
}

/// For each size, the median of its cost of a row divided by the mean cost of all sizes in the same turn. The speed of a shared
/// machine changes from turn to turn, and this division takes the change out.
fn relative_costs(rows: impl Iterator<Item = u64>, samples: &[Samples]) -> Vec<f64> {
    let of_size = |(rows, of): (u64, &Samples)| {
        let costs = of.wall_seconds.iter().map(|wall| wall / rows as f64);
        costs.collect()
    };
    let costs: Vec<Vec<f64>> = rows.zip(samples).map(of_size).collect();
    let mean = |turn: usize| costs.iter().map(|of| of[turn]).sum::<f64>() / costs.len() as f64;
    let median = |of: &Vec<f64>| {
        let relative = of.iter().enumerate().map(|(turn, cost)| cost / mean(turn));
        percentile(&relative.collect::<Vec<_>>(), 0.5)
    };
    costs.iter().map(median).collect()
}

/// The cost of a row at the largest size, against that at the usual size.
fn ten_times(what: &str, sizes: &[Size], samples: &[Samples]) -> Row {
    let [large, usual] = [TEN_TIMES, USUAL].map(|halves| &samples[place(sizes, halves)]);
    let cells = [
        large.text(),
        format!("{}: {}", usual.side, usual.text()),
        format!("{:.1} processors busy", large.busy()),
    ];
    let what = format!("a row of {what} at ten times the size");
    let figure = Figure::new(&what, Unit::TimesAsLong).bar(1.1);
    let ratio = large.times_as_long_as(usual) / (TEN_TIMES / USUAL) as f64;
    let mut row = figure.row(&large.side, ratio, cells);
    row.samples = vec![large.clone(), usual.clone()];
    row
}

/// How much more memory the process took at a larger size than at the usual one, RocksDB's share included.
fn more_memory(sizes: &[Size]) -> Row {
    let peaks: Vec<f64> = sizes.iter().map(|size| size.peak_mib).collect();
    let usual = place(sizes, USUAL);
    let more = percentile(&peaks[usual..], 1.0) - peaks[usual];
    let cells = [
        joined(peaks.iter().map(|peak| peak.round())) + " MiB",
        format!("{:.0} MiB at {} rows", peaks[usual], sizes[usual].rows),
        "buffers, and the indexes of table files".to_owned(),
    ];
    let figure = Figure::new("  more memory than at the usual size", Unit::Mib);
    figure.bar(32.0).row(&millions(sizes), more, cells)
}

fn place(sizes: &[Size], halves: u64) -> usize {
    sizes.partition_point(|size| size.halves < halves)
}

fn millions(sizes: &[Size]) -> String {
    joined(sizes.iter().map(|size| size.rows as f64 / 1e6)) + " M rows"
}

fn joined(figures: impl Iterator<Item = f64>) -> String {
    let figures: Vec<String> = figures.map(|figure| figure.to_string()).collect();
    figures.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dearer_size_shows_however_fast_the_machine_is_in_each_turn() {
        let samples = [[1., 4., 2.], [30., 120., 60.]].map(|seconds| Samples {
            wall_seconds: seconds.into(),
            ..Samples::default()
        });
        assert_eq!(relative_costs([1, 10].into_iter(), &samples), [0.5, 1.5]);
    }
}
