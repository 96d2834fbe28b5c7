//! Lets a test with many cases of one kind run a sample of them. The sample is the same in every
//! run. `cargo xtask test --all` sets [`FULL`], and so runs every case.

use std::env;
use std::sync::LazyLock;

/// The variable that turns sampling off.
pub const FULL: &str = "FULL_SWEEPS";

pub fn is_full() -> bool {
    static IS_FULL: LazyLock<bool> = LazyLock::new(|| env::var_os(FULL).is_some());
    *IS_FULL
}

/// The size of a sweep, such as its number of seeds.
pub fn size<T>(sample: T, full: T) -> T {
    if is_full() { full } else { sample }
}

/// Whether to try the position `at` of `length` bytes. The sample has both ends, where headers and
/// trailers are, and about 256 positions between them.
pub fn includes(at: usize, length: usize) -> bool {
    const END: usize = 96;
    const BETWEEN: usize = 256;

    // A fixed stride could hit the same field of every row, so the position is hashed.
    let hash = (at as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    is_full() || at < END || at + END >= length || hash as usize % length < BETWEEN
}
