//! Code that the tests of several crates share. No library or program depends on it.

/// Reports that a test returns early because a prerequisite is missing. Panics in CI, where every test must run.
#[track_caller]
pub fn skip(reason: &str) {
    let is_ci = std::env::var_os("CI").is_some();
    assert!(!is_ci, "this test must run in CI, but {reason}");
    eprintln!("skipped: {reason}");
}
