//! A *sweep* is a test with many cases of one kind. By default, it runs a sample of them, which is
//! the same in every run. `cargo xtask test --all` sets [`FULL`], and so runs every case.

use std::env;
use std::sync::LazyLock;

/// The environment variable that turns sampling off.
pub const FULL: &str = "FULL_SWEEPS";

pub fn is_full() -> bool {
    static IS_FULL: LazyLock<bool> = LazyLock::new(|| env::var_os(FULL).is_some());
    *IS_FULL
}

/// The size of a sweep, such as its number of seeds.
pub fn size<T>(sample: T, full: T) -> T {
    if is_full() { full } else { sample }
}

/// The number of seeds of a sweep: the value of the environment `variable`, or else its [`size`].
pub fn seeds(variable: &str, sample: u64, full: u64) -> u64 {
    match env::var(variable) {
        Ok(text) => text.parse().expect("a number"),
        Err(_) => size(sample, full),
    }
}

/// Whether to try the position `at` of `length` bytes. The sample has both ends, where headers and
/// trailers are, and about 256 positions between them.
pub fn includes(at: usize, length: usize) -> bool {
    const BYTES_AT_EACH_END: usize = 96;
    const POSITIONS_BETWEEN: usize = 256;

    let is_near_an_end = at < BYTES_AT_EACH_END || at + BYTES_AT_EACH_END >= length;
    // A fixed stride could hit the same field of every row, so the position is hashed.
    let hash = (at as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    is_full() || is_near_an_end || hash as usize % length < POSITIONS_BETWEEN
}
