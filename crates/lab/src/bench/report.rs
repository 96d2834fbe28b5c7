//! The table of results: its rows, whether each meets its goal, and its text.

use serde::Serialize;

use crate::bench::machine::{Machine, Noise};
use crate::bench::measure::Samples;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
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

/// The definition of a row: what is measured, in which unit, and its goal.
#[derive(Clone, Copy, Debug)]
pub struct Figure<'a> {
    pub(super) what: &'a str,
    unit: Unit,
    goal: Goal,
}

impl<'a> Figure<'a> {
    pub const fn new(what: &'a str, unit: Unit) -> Self {
        let (bar, stretch) = (None, None);
        let goal = Goal { bar, stretch };
        Self { what, unit, goal }
    }

    pub const fn bar(mut self, bar: f64) -> Self {
        self.goal.bar = Some(bar);
        self
    }

    pub const fn goal(mut self, bar: f64, stretch: f64) -> Self {
        self.goal.stretch = Some(stretch);
        self.bar(bar)
    }

    /// The row for the measured value `ratio`. The cells describe our side, the other side, and what bounds ours.
    pub fn row(self, on: &str, ratio: f64, [ours, other, bound_by]: [String; 3]) -> Row {
        Row {
            what: self.what.to_owned(),
            on: on.to_owned(),
            ratio,
            unit: self.unit,
            goal: self.goal,
            met: self.goal.judge(self.unit, ratio),
            ours,
            other,
            bound_by,
            samples: Vec::new(),
        }
    }

    /// The row that compares two of the `samples`, given by index. `mib` is the size of the input if that is a file.
    pub fn compare(self, samples: &[Samples], sides: [usize; 2], on: &str, mib: f64) -> Row {
        let [ours, other] = sides.map(|index| &samples[index]);
        // The remaining sides are parts of our side: their own times show what limits it.
        let mut bound_by = format!("{:.1} processors busy", ours.busy());
        for (index, part) in samples.iter().enumerate() {
            if !sides.contains(&index) {
                bound_by += &format!("; {}: {:.1} ms", part.side, part.median() * 1e3);
            }
        }
        let ratio = match self.unit {
            Unit::TimesAsFast => other.times_as_long_as(ours),
            Unit::TimesAsLong => ours.times_as_long_as(other),
            Unit::GibPerSecond => mib / 1024.0 / ours.median(),
            _ => mib / ours.median(),
        };
        let other = format!("{}: {}", other.side, other.text());
        let mut row = self.row(on, ratio, [ours.text(), other, bound_by]);
        row.samples = samples.to_vec();
        row
    }
}

impl Row {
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

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub machine: Machine,
    pub noise: Noise,
    pub rows: u64,
    pub runs: u16,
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
        let missed = self.table.iter().filter(|row| row.met == "missed");
        let missed: Vec<String> = missed
            .map(|row| format!("MISSED: {} ({})\n", row.what.trim(), row.on))
            .collect();
        let bars = self.table.iter().filter_map(|row| row.goal.bar).count();
        let met = bars - missed.len();
        format!("{met} of {bars} bars met\n{}", missed.concat())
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
