//! `diff`: both framings, databases, standard input; what is printed, and what is refused.

use std::fs;
use std::path::Path;

use serde_json::Value;
use snapshot_format::{BlobId, PerObjectBlobInfo, Record};

use crate::report::{altered, variant};
#[cfg(feature = "database")]
use crate::support::databases::{database_with_wal, make_large_database};
use crate::support::{
    Outcome, blob_snapshot, checkpoint, fixture, fixture_bytes, run, run_with_input, temp_dir,
    unpack,
};
use crate::verify::write_chunk;

/// The offset of the first row's `registered_epoch` in the counted fixture.
pub(crate) const REGISTERED_EPOCH: usize = 4 + 4 + 1 + 54 + 1 + 8 + 1 + 32 + 1 + 1 + 32;

/// Writes the sealed fixture to `s.bin` and the counted fixture to `c.bin`. Also writes `bad.bin`,
/// which is `c.bin` with one bit flipped in the first row's `registered_epoch`.
pub(crate) fn snapshots(dir: &Path) {
    fs::copy(fixture("sealed.bin"), dir.join("s.bin")).expect("copy");
    fs::copy(fixture("counted.bin"), dir.join("c.bin")).expect("copy");
    let mut bytes = fixture_bytes("counted.bin");
    bytes[REGISTERED_EPOCH] ^= 1;
    fs::write(dir.join("bad.bin"), bytes).expect("write");
}

pub(crate) fn diff_in(dir: &Path, args: &[&str]) -> Outcome {
    run(blob_snapshot().current_dir(dir).arg("diff").args(args))
}

/// Parses each line of standard output as JSON.
pub(crate) fn lines(outcome: &Outcome) -> Vec<Value> {
    let text = outcome.text();
    let lines = text.lines();
    lines
        .map(|line| serde_json::from_str(line).expect("a JSON object"))
        .collect()
}

#[test]
fn diff_json_has_an_object_per_difference_and_a_summary() {
    let dir = temp_dir();
    snapshots(dir.path());
    let outcome = diff_in(dir.path(), &["c.bin", "bad.bin", "--json"]).exits(1);
    let objects = lines(&outcome);
    let [row, summary] = objects.as_slice() else {
        panic!("two objects: {objects:?}");
    };
    assert_eq!(row["type"], "difference");
    assert_eq!(row["change"], "differs");
    assert_eq!(row["table"], "per_object_blob_info");
    assert_eq!(row["fields"][0]["field"], "registered_epoch");
    assert_eq!(row["fields"][0]["a"], row["a"]["registered_epoch"]);
    assert_eq!(row["fields"][0]["b"], row["b"]["registered_epoch"]);
    assert_ne!(row["a"], row["b"]);
    assert_eq!(summary["type"], "summary");
    assert_eq!(summary["same"], false);
    assert_eq!(summary["differences"], 1);
    assert_eq!(summary["printed"], 1);
    assert_eq!(
        summary["tables"]["per_object_blob_info"]["fields"]["registered_epoch"],
        1
    );
    assert_eq!(summary["causes"][0]["cause"], "damaged");
    assert_eq!(summary["unexplained"], 0);
    assert_eq!(summary["a"]["framing"], "counted");
    assert_eq!(summary["warnings"], serde_json::json!([]));

    let outcome = diff_in(dir.path(), &["c.bin", "s.bin", "--json"]).exits(0);
    assert_eq!(outcome.json()["same"], true);
}

#[test]
fn diff_rejects_unusable_inputs_and_invalid_options() {
    let dir = temp_dir();
    snapshots(dir.path());
    let sealed = fixture_bytes("sealed.bin");
    let (half, _) = sealed.split_at(sealed.len() / 2);
    fs::write(dir.path().join("half.bin"), half).expect("write");
    let mut damaged = sealed.clone();
    damaged[sealed.len() - 3] ^= 1;
    fs::write(dir.path().join("damaged.bin"), damaged).expect("write");
    write_chunk(&dir.path().join("chunk.bin"));
    fs::create_dir(dir.path().join("empty")).expect("mkdir");
    let cases: [(&str, &[&str]); 5] = [
        ("half.bin", &["half.bin", "truncated"]),
        ("damaged.bin", &["damaged.bin", "checksum"]),
        ("chunk.bin", &["chunk.bin", "1 of 3", "--chunk"]),
        ("empty", &["empty"]),
        ("none", &["none", "No such file"]),
    ];
    for (name, words) in cases {
        for args in [[name, "c.bin"], ["c.bin", name]] {
            let outcome = diff_in(dir.path(), &args).refused(3, words);
            assert!(!outcome.text().contains("same:"), "{}", outcome.text());
        }
    }
    let outcome = diff_in(dir.path(), &["half.bin", "none"]).refused(3, &["half.bin", "none"]);
    assert!(
        !outcome.text().contains("likely cause"),
        "{}",
        outcome.text()
    );
    diff_in(dir.path(), &["s.bin"]).refused(2, &["<B>"]);
    diff_in(dir.path(), &["s.bin", "c.bin", "--limit", "-1"]).exits(2);
    diff_in(dir.path(), &["s.bin", "c.bin", "--limit", "few"]).refused(2, &["all"]);
    diff_in(dir.path(), &["s.bin", "c.bin", "--table", "x"]).refused(2, &["storage_pool_info"]);
    diff_in(dir.path(), &["chunk.bin", "chunk.bin", "--chunk"]).exits(0);
}

#[cfg(feature = "database")]
#[test]
fn diff_names_likely_causes_of_a_missing_row() {
    let dir = temp_dir();
    snapshots(dir.path());
    let corrupt_and_short = altered(11, |index, row| {
        let mut row = *row;
        if let (0, Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(row))) = (index, &mut row) {
            row.blob_id = BlobId::ZERO;
        }
        (index != 100).then_some(row)
    });
    for file in [corrupt_and_short, variant(11, Some(100))] {
        fs::write(dir.path().join("b.bin"), file).expect("written");
        let text = diff_in(dir.path(), &["s.bin", "b.bin"]).exits(1).text();
        for part in [
            "B is missing 1 row that A has",
            "missed a deletion event; compare with a third node",
        ] {
            assert!(text.contains(part), "{text}");
        }
        assert!(!text.contains("unexplained"), "{text}");
    }
}

#[cfg(feature = "database")]
#[test]
fn diff_finds_no_difference_between_a_database_and_its_snapshots_in_both_framings() {
    let dir = temp_dir();
    snapshots(dir.path());
    checkpoint(dir.path());
    database_with_wal(dir.path());
    let all = [
        "s.bin",
        "c.bin",
        "checkpoint_epoch_11",
        "db_boundary_unflushed",
    ];
    for a in all {
        for b in all {
            let outcome = diff_in(dir.path(), &[a, b, "--quiet"]).exits(0);
            let text = outcome.text();
            assert!(text.contains("same: all 318 rows agree"), "{text}");
            assert!(
                text.starts_with(&format!("--- A: {a}\n+++ B: {b}\n")),
                "{text}"
            );
        }
    }
}

#[cfg(feature = "database")]
#[test]
fn diff_names_the_field_with_a_flipped_bit() {
    let dir = temp_dir();
    snapshots(dir.path());
    checkpoint(dir.path());
    for other in ["s.bin", "c.bin", "checkpoint_epoch_11"] {
        let text = diff_in(dir.path(), &[other, "bad.bin"]).exits(1).text();
        let rows: Vec<&str> = text.lines().filter(|line| line.starts_with("M ")).collect();
        let [row] = rows.as_slice() else {
            panic!("one row: {text}");
        };
        assert!(
            row.starts_with("M per_object_blob_info 0x") && row.contains("  registered_epoch "),
            "{row}"
        );
        assert!(
            text.contains("likely cause of 1 difference: no event can explain"),
            "{text}"
        );
        assert!(text.contains("a single bit"), "{text}");
    }
}

#[cfg(feature = "database")]
#[test]
fn diff_limit_option_caps_the_printed_rows_but_not_the_counts_in_the_summary() {
    let dir = temp_dir();
    snapshots(dir.path());
    make_large_database(&dir.path().join("checkpoint_epoch_11"), 200);
    let rows = |args: &[&str]| {
        let all = [&["s.bin", "checkpoint_epoch_11"], args].concat();
        let text = diff_in(dir.path(), &all).exits(1).text();
        let is_row = |line: &&str| line.starts_with("- ") || line.starts_with("+ ");
        let rows = text.lines().filter(is_row).count();
        let table = text
            .lines()
            .find(|line| line.starts_with("per_object_blob_info "))
            .expect("a summary");
        let cells: Vec<&str> = table.split_whitespace().collect();
        assert_eq!(cells[1..], ["234", "200", "234", "200", "0"], "{text}");
        (rows, text)
    };
    let (printed, text) = rows(&[]);
    assert_eq!(printed, 100);
    assert!(
        text.contains("... 418 more differing rows; use --limit all"),
        "{text}"
    );
    assert_eq!(rows(&["--limit", "0"]).0, 0);
    assert_eq!(rows(&["--limit", "7"]).0, 7);
    let (printed, text) = rows(&["--limit", "all"]);
    assert_eq!(printed, 234 + 66 + 18 + 200);
    assert!(!text.contains("more rows"), "{text}");
    assert_eq!(
        rows(&["--limit", "all", "--table", "storage_pool_info"]).0,
        18
    );
    let args = ["s.bin", "checkpoint_epoch_11", "--json"];
    let outcome = diff_in(dir.path(), &args).exits(1);
    assert_eq!(lines(&outcome).len(), 518 + 1);
    let limited = [&args[..], &["--limit", "1"]].concat();
    let objects = lines(&diff_in(dir.path(), &limited).exits(1));
    assert_eq!(objects.len(), 2);
    assert_eq!(objects[1]["differences"], 518);
}

#[cfg(feature = "database")]
#[test]
fn diff_prints_an_epoch_mismatch_above_the_differing_rows() {
    let dir = temp_dir();
    snapshots(dir.path());
    make_large_database(&dir.path().join("checkpoint_epoch_12"), 3);
    let text = diff_in(dir.path(), &["s.bin", "checkpoint_epoch_12"])
        .exits(1)
        .text();
    assert_eq!(text.lines().nth(2), Some("header: epoch 11 -> 12"));
    assert!(
        text.contains("differences: A and B are unrelated"),
        "{text}"
    );
}

#[cfg(feature = "database")]
#[test]
fn diff_reports_that_a_database_seems_to_be_behind_the_requested_epoch() {
    let dir = temp_dir();
    unpack("../real-node/behind", dir.path());
    let snapshot = fixture("../real-node/snapshot.bin").display().to_string();
    let args = [&*snapshot, "behind", "--epoch", "6"];
    let text = diff_in(dir.path(), &args).exits(1).text();
    assert!(
        text.contains("B appears to be from epoch 4 or 5: it has no later registrations"),
        "{text}"
    );
    assert!(!text.contains("enable_blob_info_cleanup"), "{text}");
    assert!(!text.contains("corrupt"), "{text}");
}

#[cfg(feature = "database")]
#[test]
fn diff_reads_either_input_from_stdin_in_both_framings() {
    let dir = temp_dir();
    snapshots(dir.path());
    checkpoint(dir.path());
    for input in ["sealed.bin", "counted.bin"] {
        for other in ["s.bin", "c.bin", "checkpoint_epoch_11"] {
            for args in [["-", other], [other, "-"]] {
                let mut command = blob_snapshot();
                command.current_dir(dir.path()).arg("diff").args(args);
                run_with_input(&mut command, fixture_bytes(input)).exits(0);
            }
        }
        let mut command = blob_snapshot();
        command
            .current_dir(dir.path())
            .args(["diff", "-", "bad.bin"]);
        run_with_input(&mut command, fixture_bytes(input)).exits(1);
    }
    diff_in(dir.path(), &["-", "-"]).refused(2, &["once"]);
}

#[test]
fn diff_reports_whether_snapshots_from_different_epochs_have_equal_rows() {
    let dir = temp_dir();
    let mut later = fixture_bytes("counted.bin");
    fs::write(dir.path().join("a.bin"), &later).expect("written");
    let diff_with = |bytes: &[u8]| {
        fs::write(dir.path().join("b.bin"), bytes).expect("written");
        let outcome = crate::support::command(dir.path(), "diff a.bin b.bin");
        outcome.exits(1).text()
    };

    // Byte 9 starts the epoch in the header.
    later[9] += 1;
    assert!(diff_with(&later).contains("all rows are equal"));

    later[REGISTERED_EPOCH] ^= 1;
    let text = diff_with(&later);
    assert!(text.contains("impossible changes"), "{text}");
    assert!(!text.contains("all rows are equal"), "{text}");
}
