//! Tests the arithmetic of the benchmark.

use lab::bench::measure::{Samples, Usage, in_rounds, percentile};
use lab::bench::report::{Row, Unit, Verdict};

fn samples(seconds: &[f64]) -> Samples {
    let usage = |&seconds: &f64| Usage {
        seconds,
        cpu_seconds: 2.0 * seconds,
        ..Usage::default()
    };
    Samples(seconds.iter().map(usage).collect())
}

#[test]
fn percentile_interpolates_between_values() {
    assert_eq!(percentile([3.0, 1.0, 2.0], 0.5), 2.0);
    assert_eq!(percentile([4.0, 1.0, 2.0, 3.0], 0.5), 2.5);
    assert_eq!(percentile([7.0, 8.0], 1.0), 8.0);
    assert!(percentile([], 0.5).is_nan());
}

#[test]
fn benchmark_alternates_which_of_two_implementations_runs_first_in_each_round() {
    let mut order = String::new();
    let measured = in_rounds(2, 3, |side| {
        order += ["a", "b"][side];
        Ok(samples(&[1.0, 4.0]).0[side])
    })
    .expect("no side fails");
    assert_eq!(order, "abbaab");
    let row = Row::as_fast("x", &measured[0], &measured[1])
        .target(2.0)
        .stretch(5.0);
    assert_eq!((row.value, row.verdict), (4.0, Verdict::Met));
    assert_eq!(row.details, "1.00 s vs 4.00 s; CPU 2.00 s vs 8.00 s");
}

#[test]
fn benchmark_speed_ratio_is_unaffected_if_the_machine_slows_down_midway() {
    let ours = samples(&[3., 3., 6., 6., 6.]);
    let other = samples(&[2., 2., 2., 4., 4.]);
    assert_eq!(ours.seconds() / other.seconds(), 3.0);
    assert_eq!(ours.times_as_long_as(&other), 1.5);
    assert_eq!(ours.plus(0.5, &other).seconds(), 7.0);
}

#[test]
fn benchmark_reports_a_target_as_missed_even_if_the_result_is_very_close() {
    use Verdict::{Met, Missed, NoTarget, Stretch};
    let verdicts = |unit, target, stretch, values: [f64; 4]| {
        values.map(|value| {
            Row::new("x", value, unit)
                .target(target)
                .stretch(stretch)
                .verdict
        })
    };
    let all = [Missed, Missed, Met, Stretch];
    assert_eq!(
        verdicts(Unit::TimesAsFast, 5.0, 8.0, [4.4, 4.99, 5.0, 8.1]),
        all
    );
    assert_eq!(verdicts(Unit::Times, 1.5, 1.2, [1.66, 1.51, 1.5, 0.9]), all);
    assert_eq!(
        verdicts(Unit::Mib, 64.0, 32.0, [f64::NAN, 65.0, 64.0, 32.0]),
        [Missed, Missed, Met, Stretch]
    );
    assert_eq!(Row::new("x", 70.0, Unit::Mib).verdict, NoTarget);
}
