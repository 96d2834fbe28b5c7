//! Measures time for the benchmark, and computes statistics of the results.
//!
//! A comparison has several *sides*, such as our writer and Walrus's. In each *round*, every side
//! runs once. Ratios are computed within a round.

use std::fmt;
use std::time::Instant;

use anyhow::Result;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use serde::{Deserialize, Serialize};

/// The resources that one run used. Only work in a separate process has the sizes.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    pub seconds: f64,
    /// User and system time of all threads and child processes.
    pub cpu_seconds: f64,
    /// Peak resident memory.
    pub peak_mib: f64,
    /// Bytes that `read` and similar calls returned, including those from the page cache.
    pub read_mib: f64,
    /// Bytes that were read from a disk, because the page cache did not have them.
    pub disk_mib: f64,
}

/// Measures the time of `work`, without the time for dropping its result.
pub fn time<T>(work: impl FnOnce() -> Result<T>) -> Result<Usage> {
    let cpu_before = cpu_seconds()?;
    let start = Instant::now();
    let _result = work()?;
    Ok(Usage {
        seconds: start.elapsed().as_secs_f64(),
        cpu_seconds: cpu_seconds()? - cpu_before,
        ..Usage::default()
    })
}

/// The CPU time of this process, and of the children that it has waited for.
fn cpu_seconds() -> Result<f64> {
    let mut micros = 0;
    for who in [UsageWho::RUSAGE_SELF, UsageWho::RUSAGE_CHILDREN] {
        let usage = getrusage(who)?;
        micros += (usage.user_time() + usage.system_time()).num_microseconds();
    }
    Ok(micros as f64 / 1e6)
}

/// Calls `work` with the index of each side, once per round. Each round starts with the next side,
/// so that no side always runs first.
pub fn in_rounds(
    sides: usize,
    rounds: u16,
    mut work: impl FnMut(usize) -> Result<Usage>,
) -> Result<Vec<Samples>> {
    let mut samples = vec![Samples::default(); sides];
    for round in 0..usize::from(rounds) {
        for position in 0..sides {
            let side = (position + round) % sides;
            samples[side].0.push(work(side)?);
        }
    }
    Ok(samples)
}

/// The runs of one side, one for each round.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Samples(pub Vec<Usage>);

impl Samples {
    /// The median time.
    pub fn seconds(&self) -> f64 {
        median(self.0.iter().map(|run| run.seconds))
    }

    /// The median CPU time.
    pub fn cpu_seconds(&self) -> f64 {
        median(self.0.iter().map(|run| run.cpu_seconds))
    }

    /// The highest peak of all runs.
    pub fn peak_mib(&self) -> f64 {
        maximum(self.0.iter().map(|run| run.peak_mib))
    }

    /// Divides this side's time by the time of `other` in each round, and returns the median ratio.
    ///
    /// The median ratio is more reliable than the ratio of the two medians, because the speed of a
    /// shared machine can change by 50% within seconds.
    pub fn times_as_long_as(&self, other: &Self) -> f64 {
        let rounds = self.0.iter().zip(&other.0);
        median(rounds.map(|(ours, other)| ours.seconds / other.seconds))
    }

    /// The time of this side plus `factor` times the time of `other`, in each round.
    pub fn plus(&self, factor: f64, other: &Self) -> Self {
        let sum = |(ours, other): (&Usage, &Usage)| Usage {
            seconds: ours.seconds + factor * other.seconds,
            cpu_seconds: ours.cpu_seconds + factor * other.cpu_seconds,
            ..Usage::default()
        };
        Self(self.0.iter().zip(&other.0).map(sum).collect())
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.seconds() {
            seconds if seconds < 0.1 => write!(f, "{:.1} ms", seconds * 1e3),
            seconds => write!(f, "{seconds:.2} s"),
        }
    }
}

pub(super) fn minimum(values: impl IntoIterator<Item = f64>) -> f64 {
    percentile(values, 0.0)
}

pub(super) fn maximum(values: impl IntoIterator<Item = f64>) -> f64 {
    percentile(values, 1.0)
}

pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    percentile(values, 0.5)
}

/// Returns the value at position `share` of the sorted values, from 0.0 (lowest) to 1.0 (highest).
/// A position between two values gives their mean. Returns NaN if there are no values.
pub fn percentile(values: impl IntoIterator<Item = f64>, share: f64) -> f64 {
    let mut sorted: Vec<f64> = values.into_iter().collect();
    sorted.sort_by(f64::total_cmp);
    let index = sorted.len().saturating_sub(1) as f64 * share;
    let value_at = |index: f64| sorted.get(index as usize).copied().unwrap_or(f64::NAN);
    f64::midpoint(value_at(index.floor()), value_at(index.ceil()))
}
