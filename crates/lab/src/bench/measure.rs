//! Measures times. The sides of a comparison take turns, and their times in the same turn are compared.

use std::time::Instant;

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// Seconds that some work took.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Took {
    pub wall: f64,
    /// Processor time of all threads of this process, in the kernel too.
    pub cpu: f64,
}

/// Runs `work` and returns how long it took. Its result is dropped after the time was taken.
pub fn time<T>(work: impl FnOnce() -> Result<T>) -> Result<Took> {
    let (cpu, start) = (cpu_seconds(), Instant::now());
    let _result = work()?;
    Ok(Took {
        wall: start.elapsed().as_secs_f64(),
        cpu: cpu_seconds() - cpu,
    })
}

fn cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// Runs each of the `sides` once without counting it, then `turns` times in turns. `work` runs the side with this index, and
/// returns its time without preparation and cleanup.
///
/// Each turn begins with another side, so that no side always runs after the same one.
pub fn take_turns(
    sides: &[impl ToString],
    turns: usize,
    mut work: impl FnMut(usize) -> Result<Took>,
) -> Result<Vec<Samples>> {
    let mut samples = vec![Samples::default(); sides.len()];
    for (index, side) in sides.iter().enumerate() {
        work(index)?;
        samples[index].side = side.to_string();
    }
    for turn in 0..turns {
        for index in (0..sides.len()).map(|index| (index + turn) % sides.len()) {
            let took = work(index)?;
            samples[index].wall_seconds.push(took.wall);
            samples[index].cpu_seconds.push(took.cpu);
        }
    }
    Ok(samples)
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Samples {
    pub side: String,
    pub wall_seconds: Vec<f64>,
    pub cpu_seconds: Vec<f64>,
}

impl Samples {
    pub fn median(&self) -> f64 {
        percentile(&self.wall_seconds, 0.5)
    }

    /// The number of CPUs that were busy during a run.
    pub fn busy(&self) -> f64 {
        percentile(&self.cpu_seconds, 0.5) / self.median()
    }

    /// The median of how many times as long as `other` this side took in each turn.
    ///
    /// The speed of a shared machine changes by half within seconds. Runs of one turn mostly meet the same speed, while the
    /// medians of two sides may come from different ones.
    pub fn times_as_long_as(&self, other: &Self) -> f64 {
        let turns = self.wall_seconds.iter().zip(&other.wall_seconds);
        let ratios: Vec<f64> = turns.map(|(ours, other)| ours / other).collect();
        percentile(&ratios, 0.5)
    }

    /// The median time, half the distance between the fastest and the slowest run, and the number of runs.
    pub fn text(&self) -> String {
        let [fastest, slowest] = [0.0, 1.0].map(|share| percentile(&self.wall_seconds, share));
        let spread = (slowest - fastest) / 2.0 / self.median() * 100.0;
        let runs = self.wall_seconds.len();
        format!("{:.1} ms +-{spread:.0} % of {runs}", self.median() * 1e3)
    }
}

/// The value below which this share of the values lies. Between two values, their mean.
pub fn percentile(values: &[f64], share: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let index = sorted.len().saturating_sub(1) as f64 * share;
    let at = |index: f64| sorted.get(index as usize).copied().unwrap_or(f64::NAN);
    f64::midpoint(at(index.floor()), at(index.ceil()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_slows_down_within_a_turn_does_not_change_the_ratio() {
        let samples = |seconds: [f64; 5]| Samples {
            wall_seconds: seconds.into(),
            ..Samples::default()
        };
        let (ours, other) = (samples([3., 3., 6., 6., 6.]), samples([2., 2., 2., 4., 4.]));
        assert_eq!(ours.median() / other.median(), 3.0);
        assert_eq!(ours.times_as_long_as(&other), 1.5);
    }
}
