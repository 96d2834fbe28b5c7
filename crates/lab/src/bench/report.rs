//! The benchmark's table of results: its rows, whether each meets its target, and its text.

use std::fmt;

use serde::Serialize;

use crate::bench::machine::Machine;
use crate::bench::measure::Samples;

/// Times are unreliable if, on average, more cores than this were busy with other work. The
/// kernel's work for the benchmark also counts as other work, but stays below this limit.
const MAX_NOISE: f64 = 0.2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    TimesAsFast,
    /// Any ratio for which lower is better.
    Times,
    MibPerSecond,
    Seconds,
    Millis,
    Micros,
    Mib,
}

impl Unit {
    const fn higher_is_better(self) -> bool {
        matches!(self, Self::TimesAsFast | Self::MibPerSecond)
    }

    /// Formats `value` with three significant digits, and without trailing zeros.
    fn format(self, value: f64) -> String {
        let magnitude = value.abs().log10().floor();
        let decimals = (2.0 - magnitude).clamp(0.0, 6.0);
        let scale = 10_f64.powi(decimals as i32);
        let suffix = match self {
            Self::TimesAsFast => "x faster",
            Self::Times => "x",
            Self::MibPerSecond => " MiB/s",
            Self::Seconds => " s",
            Self::Millis => " ms",
            Self::Micros => " us",
            Self::Mib => " MiB",
        };
        format!("{}{suffix}", (value * scale).round() / scale)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    NoTarget,
    Missed,
    Met,
    /// The value also meets the harder target, which is optional.
    Stretch,
}

#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The description of what was measured.
    pub what: String,
    pub value: f64,
    pub unit: Unit,
    pub target: Option<f64>,
    /// A harder target that is not required.
    pub stretch: Option<f64>,
    pub verdict: Verdict,
    /// The measurements from which the value was computed.
    pub details: String,
    pub samples: Vec<Samples>,
}

impl Row {
    /// A row without a target.
    pub fn new(what: impl Into<String>, value: f64, unit: Unit) -> Self {
        Self {
            what: what.into(),
            value,
            unit,
            target: None,
            stretch: None,
            verdict: Verdict::NoTarget,
            details: String::new(),
            samples: Vec::new(),
        }
    }

    /// The elapsed time of a command, with its CPU time and its memory.
    pub fn cost(what: &str, runs: Samples) -> Self {
        let cpu = runs.cpu_seconds();
        let memory = runs.peak_mib();
        let row = Self::new(what, runs.seconds(), Unit::Seconds);
        Self {
            details: format!("CPU {cpu:.2} s; memory {memory:.0} MiB"),
            samples: vec![runs],
            ..row
        }
    }

    /// A row whose value is the time of `ours` divided by the time of `other`. Lower is better.
    pub fn as_long(what: impl Into<String>, ours: &Samples, other: &Samples) -> Self {
        let our_cpu = ours.cpu_seconds();
        let other_cpu = other.cpu_seconds();
        Self {
            details: format!("{ours} vs {other}; CPU {our_cpu:.2} s vs {other_cpu:.2} s"),
            samples: vec![ours.clone(), other.clone()],
            ..Self::new(what, ours.times_as_long_as(other), Unit::Times)
        }
    }

    /// A row whose value is the time of `other` divided by the time of `ours`. Higher is better.
    pub fn as_fast(what: impl Into<String>, ours: &Samples, other: &Samples) -> Self {
        Self {
            value: other.times_as_long_as(ours),
            unit: Unit::TimesAsFast,
            ..Self::as_long(what, ours, other)
        }
    }

    pub fn details(mut self, details: impl Into<String>) -> Self {
        self.details = details.into();
        self
    }

    /// Sets the worst acceptable value, in the row's unit: a minimum for a speed, and a maximum for
    /// a time or a size.
    pub fn target(mut self, target: f64) -> Self {
        self.target = Some(target);
        self.verdict = if self.reaches(target) {
            Verdict::Met
        } else {
            Verdict::Missed
        };
        self
    }

    /// Sets a stricter target, which is not required. Call this after [`target`](Self::target).
    pub fn stretch(mut self, stretch: f64) -> Self {
        self.stretch = Some(stretch);
        if self.reaches(stretch) {
            self.verdict = Verdict::Stretch;
        }
        self
    }

    fn reaches(&self, target: f64) -> bool {
        if self.unit.higher_is_better() {
            self.value >= target
        } else {
            self.value <= target
        }
    }

    fn cells(&self) -> Vec<String> {
        let target = self.target.map(|target| self.unit.format(target));
        let verdict = match self.verdict {
            Verdict::NoTarget => "",
            Verdict::Missed => "MISSED",
            Verdict::Met => "met",
            Verdict::Stretch => "met (stretch)",
        };
        vec![
            self.what.clone(),
            self.unit.format(self.value),
            target.unwrap_or_default(),
            verdict.to_owned(),
            self.details.clone(),
        ]
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub machine: Machine,
    /// The average number of cores that were busy with other work.
    pub noise: f64,
    /// The size of the measured database, from `--rows`.
    pub rows: u64,
    pub runs: u16,
    /// The duration of the benchmark.
    pub seconds: u64,
    pub table: Vec<Row>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let machine = &self.machine;
        writeln!(
            f,
            "{} rows, medians of {} runs; {} cores ({}), Linux {}; took {} s",
            self.rows,
            self.runs,
            machine.processors,
            machine.processor,
            machine.kernel,
            self.seconds
        )?;
        if self.noise > MAX_NOISE {
            let noise = self.noise;
            writeln!(
                f,
                "NOISY: {noise:.2} cores were busy with other work; measure again on a quiet \
                 machine"
            )?;
        }

        let heading = ["what", "result", "target", "verdict", "measured"];
        let mut lines = vec![heading.map(str::to_owned).into()];
        lines.extend(self.table.iter().map(Row::cells));
        write!(f, "\n{}", crate::table(&lines))
    }
}
