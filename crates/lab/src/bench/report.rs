//! The table of results: its rows, whether each meets its goal, and its text.

use anyhow::{Context as _, Result, anyhow, bail};
use clap::ValueEnum as _;
use serde::Serialize;

use crate::bench::machine::{Machine, Noise};
use crate::bench::measure::{Samples, percentile};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    TimesAsFast,
    TimesAsLong,
    GibPerSecond,
    MibPerSecond,
    Millis,
    Mib,
    Kib,
    /// The highest cost of a row divided by the lowest, over all sizes. Lower is better.
    CostSpread,
}

impl Unit {
    fn format(self, value: f64) -> String {
        match self {
            Self::TimesAsFast => format!("{value:.2}x faster"),
            // A checkpoint takes thousands of times as long as the pause in mode `live`.
            Self::TimesAsLong if value < 0.01 => format!("{value:.6}x"),
            Self::TimesAsLong => format!("{value:.2}x"),
            Self::GibPerSecond => format!("{value:.2} GiB/s"),
            Self::MibPerSecond => format!("{value:.0} MiB/s"),
            Self::Millis => format!("{value:.2} ms"),
            Self::Mib => format!("{value:.1} MiB"),
            Self::Kib => format!("{value:.1} KiB"),
            Self::CostSpread => format!("{value:.3}x"),
        }
    }
}

/// The value that a figure should reach. A figure without a goal explains another one.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Goal {
    pub bar: Option<f64>,
    pub stretch: Option<f64>,
}

impl Goal {
    fn judge(self, unit: Unit, ratio: f64) -> &'static str {
        let reaches = |goal| match unit {
            Unit::TimesAsFast | Unit::GibPerSecond | Unit::MibPerSecond => ratio >= goal,
            _ => ratio <= goal,
        };
        match (self.bar.map(reaches), self.stretch.map(reaches)) {
            (Some(false), _) => "missed",
            (Some(true), None | Some(false)) => "met",
            (_, Some(true)) => "stretch",
            (None, Some(false)) => "stretch_missed",
            (None, None) => "informative",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub what: String,
    pub on: String,
    pub ratio: f64,
    pub unit: Unit,
    pub goal: Goal,
    pub met: &'static str,
    pub ours: String,
    pub other: String,
    /// What bounds our side, by these measurements.
    pub bound_by: String,
    pub samples: Vec<Samples>,
}

impl Row {
    /// A row for a figure whose `head` is `NAME | UNIT | BAR | STRETCH`. The cells say what was measured of our side and
    /// of the other one, and what bounds ours.
    pub fn new(head: &str, on: &str, ratio: f64, cells: [String; 3]) -> Result<Self> {
        let [what, unit, bar, stretch] = head.split(" | ").collect::<Vec<_>>()[..] else {
            bail!("not four columns: {head}");
        };
        let unit = Unit::from_str(unit, false).map_err(|error| anyhow!("{error}: {head}"))?;
        let goal = Goal {
            bar: bar.parse().ok(),
            stretch: stretch.parse().ok(),
        };
        let [ours, other, bound_by] = cells;
        Ok(Self {
            what: what.to_owned(),
            on: on.to_owned(),
            ratio,
            unit,
            goal,
            met: goal.judge(unit, ratio),
            ours,
            other,
            bound_by,
            samples: Vec::new(),
        })
    }

    fn cells(&self) -> Vec<String> {
        let goal = |goal: Option<f64>| goal.map_or("-".to_owned(), |goal| self.unit.format(goal));
        vec![
            self.what.clone(),
            self.on.clone(),
            self.unit.format(self.ratio),
            goal(self.goal.bar),
            goal(self.goal.stretch),
            self.met.replace('_', " "),
            self.ours.clone(),
            self.other.clone(),
            self.bound_by.clone(),
        ]
    }
}

/// Makes the rows that `table` describes. `on` says what was measured, and `mib` how long it is if it is a file.
///
/// Each line is `NAME | UNIT | BAR | STRETCH | OUR SIDE | OTHER SIDE`, and may go on with other sides.
pub fn rows(samples: &[Samples], on: &str, mib: f64, table: &str) -> Result<Vec<Row>> {
    let side = |name: &str| {
        let side = samples.iter().find(|samples| samples.side == name);
        side.with_context(|| format!("no side `{name}` was measured"))
    };
    let row = |line: &str| {
        let columns: Vec<&str> = line.split(" | ").collect();
        let [_, unit, _, _, ours, other, ..] = columns[..] else {
            bail!("no sides: {line}");
        };
        let (ours, other) = (side(ours)?, side(other)?);
        let seconds = ours.median();
        let busy = percentile(&ours.cpu_seconds, 0.5) / seconds;
        // The remaining sides are parts of our side: their own times show what limits it.
        let mut bound_by = format!("{busy:.1} processors busy");
        for part in samples {
            if ![&ours.side, &other.side].contains(&&part.side) {
                bound_by += &format!("; {}: {:.1} ms", part.side, part.median() * 1e3);
            }
        }
        let ratio = match unit {
            "times-as-fast" => other.times_as_long_as(ours),
            "times-as-long" => ours.times_as_long_as(other),
            "gib-per-second" => mib / 1024.0 / seconds,
            _ => mib / seconds,
        };
        let other = format!("{}: {}", other.side, other.text());
        let cells = [ours.text(), other, bound_by];
        let mut row = Row::new(&columns[..4].join(" | "), on, ratio, cells)?;
        row.samples = samples.to_vec();
        Ok(row)
    };
    table.lines().map(row).collect()
}

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub machine: Machine,
    pub noise: Noise,
    pub rows: u64,
    pub runs: usize,
    pub table: Vec<Row>,
}

const HEADS: &str = "step|on|ratio|bar|stretch|met?|ours|other side|bound by";

impl Report {
    pub fn text(&self) -> String {
        let Noise { others, stolen } = self.noise;
        let warning = match self.noise.spoils() {
            true => "NOISY: do not trust these times, measure again on a quiet machine\n",
            false => "",
        };
        let mut lines = vec![HEADS.split('|').map(str::to_owned).collect()];
        lines.extend(self.table.iter().map(Row::cells));
        format!(
            "{} rows, medians of at least {} runs of each side in turns; {} processors ({}), Linux {}\n\
             meanwhile {others:.2} processors were busy with other things, and {stolen:.2} stolen\n{warning}\n{}\n{}",
            self.rows,
            self.runs,
            self.machine.processors,
            self.machine.processor,
            self.machine.kernel,
            crate::table(&lines),
            self.verdict()
        )
    }

    /// Says how many bars were met, and names the others.
    fn verdict(&self) -> String {
        let with_bar = || self.table.iter().filter(|row| row.goal.bar.is_some());
        let missed = with_bar().filter(|row| row.met == "missed");
        let missed: Vec<String> = missed
            .map(|row| format!("MISSED: {} ({})\n", row.what.trim(), row.on))
            .collect();
        let bars = with_bar().count();
        format!(
            "{} of {bars} bars met\n{}",
            bars - missed.len(),
            missed.concat()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_know_which_way_is_better() {
        let judge = |bar, stretch, unit, ratio| Goal { bar, stretch }.judge(unit, ratio);
        let fast = |ratio| judge(Some(4.0), Some(6.0), Unit::TimesAsFast, ratio);
        assert_eq!([3.9, 4.0, 6.1].map(fast), ["missed", "met", "stretch"]);
        let long = |ratio| judge(Some(1.5), Some(1.15), Unit::TimesAsLong, ratio);
        assert_eq!([1.6, 1.5, 0.9].map(long), ["missed", "met", "stretch"]);
        let aim = judge(None, Some(1.15), Unit::TimesAsLong, 1.2);
        assert_eq!(aim, "stretch_missed");
        assert_eq!(judge(None, None, Unit::Mib, 70.0), "informative");
        // A figure that could not be measured meets nothing.
        assert_eq!(judge(Some(64.0), None, Unit::Mib, f64::NAN), "missed");
    }
}
