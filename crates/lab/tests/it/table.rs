//! Tests that `snapshot-bench` prints every row of its table, whatever the times are.

use std::fs;
use std::process::Command;

use serde_json::Value;
use test_support::sweep;

const PROGRAM: &str = env!("CARGO_BIN_EXE_snapshot-bench");

/// Runs a small benchmark. Returns the rows of its JSON, after checking that the text has each of
/// them too.
fn bench(args: &[&str]) -> Vec<Value> {
    bench_with_eviction(args).expect("these steps evict no files")
}

/// Like [`bench`], but skips the test if files cannot be evicted from the page cache.
fn bench_with_eviction(args: &[&str]) -> Option<Vec<Value>> {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let json = dir.path().join("table.json");
    let output = Command::new(PROGRAM)
        .args(["--runs", "1", "--dir"])
        .arg(dir.path())
        .arg("--json")
        .arg(&json)
        .args(args)
        .output()
        .expect("the program runs");
    if String::from_utf8_lossy(&output.stderr).contains("the kernel does not evict files") {
        test_support::skip("this file system does not evict files, or does not count disk reads");
        return None;
    }
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let left = fs::read_dir(dir.path()).expect("a directory").count();
    assert_eq!(left, 1, "only the JSON file is left");
    let text = String::from_utf8(output.stdout).expect("text");
    let report: Value = serde_json::from_slice(&fs::read(json).expect("a file")).expect("JSON");
    let rows = report["table"].as_array().expect("rows").clone();
    for (row, what) in rows.iter().zip(names(&rows)) {
        assert!(row["value"].as_f64().is_some_and(f64::is_finite), "{row}");
        assert!(text.contains(what), "{what} in {text}");
    }
    Some(rows)
}

fn names(rows: &[Value]) -> Vec<&str> {
    rows.iter()
        .map(|row| row["what"].as_str().expect("a name"))
        .collect()
}

/// The rows of the default run, with their targets.
const HEADLINE: &[(&str, Option<f64>)] = &[
    ("idle: live in the handler vs baseline", Some(0.22)),
    ("idle: live in a task", Some(1.0)),
    ("idle: snapshot in the handler vs baseline", None),
    ("idle: snapshot in a task vs baseline", None),
    ("busy: live in the handler vs baseline", Some(0.5)),
    ("busy: live in a task", Some(1.0)),
    ("busy: snapshot in the handler vs baseline", None),
    ("busy: snapshot in a task vs baseline", None),
    ("memory that mode live adds", Some(64.0)),
    ("memory that mode snapshot adds", Some(64.0)),
    ("10% unmerged: live in the handler vs baseline", None),
    ("the hook's file and its encoding", None),
    ("the hook's encoding vs blob-id", Some(1.3)),
    ("memory that the hook's encoding adds", Some(32.0)),
    ("create", None),
    ("invalid-blobs", None),
    ("verify", None),
    ("diff", None),
    ("restore", None),
    ("bootstrap", None),
    ("create vs baseline (one thread)", Some(5.0)),
    (
        "create version 2 vs version 1 + 1.1 aggregate scans",
        Some(1.0),
    ),
    ("verify, one core", Some(2048.0)),
    ("blob-id vs a plain program", Some(2.0)),
    ("memory of blob-id", Some(64.0)),
    ("bulk load vs baseline (one thread)", Some(5.0)),
    ("restore --replace-tables, 100 shards vs 3", Some(1.5)),
    ("restore --replace-tables, per file of 50", None),
    ("check, per file of 50", None),
    ("create, per file of 50", None),
    ("invalid-blobs, per file of 50", None),
    ("bootstrap vs blob-id + restore", Some(1.5)),
    ("bootstrap, 1 s per request vs none", Some(1.6)),
    ("memory of bootstrap", Some(96.0)),
    ("bootstrap vs upstream's loader (reimplemented)", Some(5.0)),
    ("memory of bootstrap vs that loader", Some(0.1)),
    ("bootstrap --peer vs --expect-blob-id", Some(1.1)),
    ("status, first run vs blob-id", Some(1.15)),
    ("status, later runs vs invalid-blobs", Some(3.0)),
    ("memory of status, later runs", Some(1024.0)),
    ("publish, nothing new: bytes read vs snapshot", Some(0.01)),
    (
        "publish --config, added by 2 MiB of WAL vs one read",
        Some(1.5),
    ),
    ("memory of publish --config with that WAL", Some(256.0)),
    ("repair, added by 2 MiB of WAL vs one read", Some(4.0)),
    ("memory of a repair with that WAL", None),
    ("pause in mode live, median", Some(1.0)),
    ("pause in mode live, 99th percentile", Some(25.0)),
    ("pause in mode live vs a checkpoint", Some(0.001)),
];

/// The whole benchmark takes a minute even with few rows, so the sample has only its first steps.
#[test]
fn benchmark_prints_its_main_measurements_with_their_targets() {
    let (steps, expected) = sweep::size(
        (["--only=create", "--only=verify"], &HEADLINE[20..23]),
        (["--all", "--growth"], HEADLINE),
    );
    let rows = bench(&[["--rows", "2000"], steps].concat());

    let targets = rows.iter().map(|row| row["target"].as_f64());
    let mut found: Vec<_> = names(&rows).into_iter().zip(targets).collect();
    found.retain(|(name, _)| HEADLINE.iter().any(|(headline, _)| headline == name));
    assert_eq!(found, expected);
    if sweep::is_full() {
        assert_has_the_other_rows(&rows);
    }
}

fn assert_has_the_other_rows(rows: &[Value]) {
    for (start, count) in [
        ("create vs write + fsync", 1),
        ("checkpoint after prepare vs without", 1),
        ("fetch vs write + fsync", 1),
        ("pause in mode checkpoint", 3),
        ("pause in mode snapshot", 3),
        ("memory of create", 3),
        ("memory of verify", 3),
        ("memory of restore", 3),
        ("memory of diff", 3),
        ("memory of fetch", 1),
        ("create, highest vs lowest cost per row", 1),
        ("digest, highest vs lowest cost per row", 1),
        ("verify, highest vs lowest cost per row", 1),
        ("diff, highest vs lowest cost per row", 1),
        ("restore, highest vs lowest cost per row", 1),
        ("check, highest vs lowest cost per row", 1),
        ("restore, cost per row at 10 times the rows", 1),
        ("restore, additional memory", 1),
        ("pause during writes at full rate", 0),
    ] {
        let names = names(rows);
        let found = names.iter().filter(|name| name.starts_with(start)).count();
        assert_eq!(found, count, "{start} in {names:#?}");
    }
}

/// The step itself fails unless the baseline and the hook write the same file.
#[test]
fn epoch_boundary_benchmark_compares_the_hook_with_the_baseline_snapshot_writer() {
    let rows = bench(&["--rows", "2000", "--only", "boundary"]);
    let expected: Vec<&str> = HEADLINE[..11].iter().map(|(name, _)| *name).collect();
    assert_eq!(names(&rows), expected);
}

/// The step itself fails unless the hook encodes the file.
#[test]
fn benchmark_compares_the_hooks_encoding_with_blob_id() {
    let rows = bench(&["--rows", "2000", "--only", "encoding"]);
    let targets = rows.iter().map(|row| row["target"].as_f64());
    let found: Vec<_> = names(&rows).into_iter().zip(targets).collect();
    assert_eq!(found, HEADLINE[11..14]);
}

/// The steps themselves fail unless `status` agrees.
#[test]
fn benchmark_measures_the_first_and_later_runs_of_status() {
    let steps = ["--only", "status", "--only", "later-status"];
    let sizes = ["--rows", "2000", "--wal-mib", "2"];
    assert_eq!(
        names(&bench(&[steps, sizes].concat())),
        [
            "status, first run vs blob-id",
            "status, later runs vs invalid-blobs",
            "status, later runs vs invalid-blobs, 2 MiB of WAL",
            "memory of status, later runs",
        ]
    );
}

#[test]
fn benchmark_compares_a_repair_with_one_read_of_the_metadata() {
    let args = ["--rows=2000", "--metadata-mib=8", "--only=metadata"];
    let Some(rows) = bench_with_eviction(&args) else {
        return;
    };
    let targets: Vec<_> = rows.iter().map(|row| row["target"].as_f64()).collect();
    assert_eq!(targets, [Some(2.0), Some(1.1)]);
}

#[test]
fn benchmark_measures_the_boundary_pause_under_heavy_writes_for_three_hook_setups() {
    let rows = bench(&["--rows", "2000", "--only", "full-rate"]);
    let modes = ["mode live", "mode snapshot", "mode snapshot after prepare"];
    let expected = modes.map(|mode| format!("pause during writes at full rate, {mode}"));
    assert_eq!(names(&rows), expected);
    for row in &rows {
        assert!(
            row["details"].to_string().contains("slowest write: "),
            "{row}"
        );
    }
}

#[test]
fn benchmark_calls_the_pause_a_lower_bound_if_the_client_reaches_its_write_limit() {
    // With so few rows, the limit is less than one sliver, so the result does not depend on timing.
    let rows = bench(&["--rows", "8", "--only", "full-rate"]);
    assert_eq!(rows.len(), 3);
    for row in &rows {
        assert_eq!(
            row["details"],
            "slowest write: 0 ms; the pause is a lower bound, because the client reached its write \
             limit in 3 of 3 runs"
        );
    }
}

#[test]
fn benchmark_rejects_a_working_directory_on_an_in_memory_file_system() {
    if !fs::exists("/dev/shm").expect("a file system") {
        return test_support::skip("there is no /dev/shm");
    }
    let output = Command::new(PROGRAM)
        .args(["--dir", "/dev/shm"])
        .output()
        .expect("the program runs");
    assert!(!output.status.success());
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("give --dir on a disk"), "{errors}");
}
