//! `diff`: both framings, databases, standard input; what is printed, and what is refused.

use std::fs;

use snapshot_format::{BlobId, PerObjectBlobInfo, Record};

use crate::common::{
    blob_snapshot, checkpoint, fixture, fixture_bytes, run_with_input, temp_dir, unpack,
};
use crate::complete::support::{database_with_wal, make_large_database};
use crate::diff::{diff_in, lines, snapshots};
use crate::report::{altered, variant};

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

#[test]
fn the_same_rows_are_the_same_wherever_they_are() {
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

#[test]
fn a_flipped_bit_is_named_with_its_field() {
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

#[test]
fn the_limit_is_for_rows_and_never_for_the_summary() {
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

#[test]
fn other_epochs_are_said_before_any_row() {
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

#[test]
fn a_healthy_node_is_not_blamed_for_a_wrong_epoch() {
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
}

#[test]
fn standard_input_is_one_of_the_two_in_any_framing() {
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
