//! Tests the arithmetic of the benchmark.

use lab::bench::measure::{Took, percentile, take_turns};
use lab::bench::report::{Figure, Unit};

#[test]
fn medians_are_in_the_middle() {
    assert_eq!(percentile(&[3.0, 1.0, 2.0], 0.5), 2.0);
    assert_eq!(percentile(&[4.0, 1.0, 2.0, 3.0], 0.5), 2.5);
    assert_eq!(percentile(&[7.0, 8.0], 1.0), 8.0);
    assert!(percentile(&[], 0.5).is_nan());
}

#[test]
fn sides_take_turns_and_each_begins_once() {
    let (sides, mut order) = (["a", "b"], String::new());
    let measured = take_turns(&sides, 3, |side| {
        order += sides[side];
        let (wall, cpu) = ([1.0, 4.0][side], 2.0);
        Ok(Took { wall, cpu })
    });
    let measured = measured.expect("neither fails");
    assert_eq!(order, "ab".to_owned() + "abbaab");
    let figure = Figure::new("x", Unit::TimesAsFast).goal(2.0, 5.0);
    let row = figure.compare(&measured, [0, 1], "y", 8.0);
    let rate = Figure::new("x", Unit::MibPerSecond).compare(&measured, [1, 1], "y", 8.0);
    assert_eq!((row.ratio, row.met, row.samples.len()), (4.0, "met", 2));
    assert_eq!(row.bound_by, "2.0 processors busy");
    assert_eq!((rate.ratio, rate.met), (2.0, "informative"));
    assert_eq!(rate.bound_by, "0.5 processors busy; a: 1000.0 ms");
}
