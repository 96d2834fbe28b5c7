//! The memory of `fingerprint` and `diff` does not grow with a snapshot's rows.

use std::fs;
use std::path::Path;
use std::process::Command;

use snapshot_format::Epoch;

use crate::support::{cleaned, run, temp_dir, words};

/// Runs its arguments, prints their peak memory in KiB, and exits with their code.
const MEASURE: &str = "
import resource, subprocess, sys
code = subprocess.call(sys.argv[1:], stdout=subprocess.DEVNULL)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
sys.exit(code)";

/// Enough rows to fill every buffer.
const FEW_ROWS: u32 = 100_000;
const MANY_ROWS: u32 = 500_000;

/// About half of what the keys of the additional rows would take.
const ALLOWED_GROWTH_KIB: u64 = 6 << 10;

fn peak_kib(dir: &Path, line: &str, code: i32) -> u64 {
    let mut measured = cleaned(Command::new("python3"));
    measured
        .args(["-Sc", MEASURE, env!("CARGO_BIN_EXE_blob-snapshot")])
        .args(words(line))
        .current_dir(dir);
    let printed = run(&mut measured).exits(code).text();
    printed.trim().parse().expect("a number")
}

#[test]
fn memory_use_of_fingerprint_and_diff_does_not_grow_with_the_row_count() {
    let dir = temp_dir();
    for (name, rows) in [("one", 1), ("few", FEW_ROWS), ("many", MANY_ROWS)] {
        let snapshot = test_support::rows::snapshot(Epoch(9), rows);
        fs::write(dir.path().join(format!("{name}.bin")), snapshot).expect("written");
    }

    for (command, code) in [("fingerprint", 0), ("diff one.bin", 1)] {
        let few = peak_kib(dir.path(), &format!("{command} few.bin"), code);
        let many = peak_kib(dir.path(), &format!("{command} many.bin"), code);
        assert!(
            many < few + ALLOWED_GROWTH_KIB,
            "{command}: from {few} KiB to {many} KiB"
        );
    }
}
