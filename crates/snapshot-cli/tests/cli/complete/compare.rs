//! `compare`: any mix of inputs, majorities, and commands that lead to the row that differs.

use std::fs;

use crate::common::{
    blob_snapshot, checkpoint, cursor, fixture_bytes, run, run_with_input, temp_dir,
};
use crate::compare::{compare_in, fingerprint};
use crate::complete::support::make_large_database;
use crate::diff::snapshots;

#[test]
fn any_mix_that_agrees_agrees() {
    let dir = temp_dir();
    snapshots(dir.path());
    checkpoint(dir.path());
    fingerprint(dir.path(), "c.bin", "c.json");
    fingerprint(dir.path(), "checkpoint_epoch_11", "db.json");
    // The fingerprints stand for other nodes only if their own inputs are not given too.
    let moved = "moved/checkpoint_epoch_11";
    std::fs::create_dir(dir.path().join("moved")).expect("created");
    for (from, to) in [("c.bin", "d.bin"), ("checkpoint_epoch_11", moved)] {
        std::fs::rename(dir.path().join(from), dir.path().join(to)).expect("moved");
    }
    let args = ["s.bin", "c.json", moved, "d.bin", "db.json"];
    let outcome = compare_in(dir.path(), &args).exits(0);
    let text = outcome.text();
    assert!(
        text.contains("epoch 11: all 5 inputs have the same rows"),
        "{text}"
    );
    assert!(!text.contains("next"), "{text}");
    let json = compare_in(dir.path(), &[&args[..], &["--json"]].concat())
        .exits(0)
        .json();
    assert_eq!(json["agree"], true);
    assert_eq!(json["inputs"].as_array().map(Vec::len), Some(5));
    assert_eq!(json["inputs"][4]["of"], "checkpoint_epoch_11");
    assert_eq!(json["next"], serde_json::json!([]));

    let mut command = blob_snapshot();
    command
        .current_dir(dir.path())
        .args(["compare", "-", "s.bin"]);
    let document = fs::read(dir.path().join("c.json")).expect("written");
    run_with_input(&mut command, document).exits(0);
    let mut command = blob_snapshot();
    command
        .current_dir(dir.path())
        .args(["compare", "c.json", "-"]);
    run_with_input(&mut command, fixture_bytes("counted.bin")).exits(0);
}

#[test]
fn what_a_snapshot_made_offline_does_not_know_is_no_difference() {
    let dir = temp_dir();
    snapshots(dir.path());
    checkpoint(dir.path());
    let cursor = cursor();
    let create = ["create", "--db", "checkpoint_epoch_11", "-o", "node.bin"];
    let mut command = blob_snapshot();
    run(command.current_dir(dir.path()).args(create).args(&cursor)).exits(0);
    for offline in ["checkpoint_epoch_11", "s.bin"] {
        for command in ["compare", "diff"] {
            let args = [command, offline, "node.bin"];
            let outcome = run(blob_snapshot().current_dir(dir.path()).args(args)).exits(0);
            let note =
                format!("note: not comparing event_id, next event index: missing from {offline}");
            assert!(outcome.stderr.contains(&note), "{}", outcome.stderr);
        }
    }
}

#[test]
fn other_epochs_are_said_first() {
    let dir = temp_dir();
    snapshots(dir.path());
    make_large_database(&dir.path().join("checkpoint_epoch_12"), 3);
    let text = compare_in(dir.path(), &["s.bin", "checkpoint_epoch_12", "c.bin"])
        .exits(1)
        .text();
    assert!(
        text.starts_with("the inputs are from different epochs"),
        "{text}"
    );
    assert!(
        text.contains("epoch 11: all 2 inputs have the same rows"),
        "{text}"
    );
    assert!(text.contains("epoch 12: one input"), "{text}");
}
