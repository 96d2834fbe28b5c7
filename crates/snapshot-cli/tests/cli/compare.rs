//! `compare`: any mix of inputs, majorities, and commands that lead to the row that differs.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::diff::snapshots;
#[cfg(feature = "database")]
use crate::support::databases::make_large_database;
use crate::support::{
    Outcome, blob_snapshot, checkpoint, cleaned, content_digest, cursor, fixture_bytes, run,
    run_with_input, temp_dir,
};

pub(crate) fn compare_in(dir: &Path, args: &[&str]) -> Outcome {
    run(blob_snapshot().current_dir(dir).arg("compare").args(args))
}

/// Writes the fingerprint of `input` to `output`.
pub(crate) fn fingerprint(dir: &Path, input: &str, output: &str) {
    let outcome = run(blob_snapshot()
        .current_dir(dir)
        .args(["fingerprint", input]))
    .exits(0);
    fs::write(dir.join(output), outcome.stdout).expect("write");
}

#[test]
fn compare_names_the_input_that_differs_from_the_majority() {
    let dir = temp_dir();
    snapshots(dir.path());
    let outcome = compare_in(dir.path(), &["bad.bin", "s.bin", "c.bin"]).exits(1);
    let text = outcome.text();
    for line in [
        "epoch 11: 2 of 3 inputs have the same rows, the others differ",
        "bad.bin compared with s.bin:",
        "  per_object_blob_info differs (234 rows each), in keys that begin with ",
        "  blob-snapshot diff s.bin bad.bin",
    ] {
        assert!(text.contains(line), "no `{line}` in {text}");
    }
    // In full, as it is compared with what other commands print.
    let agree = format!("  agree   content {}  s.bin, c.bin\n", content_digest());
    assert!(text.contains(&agree), "{text}");
    let outcome = compare_in(dir.path(), &["bad.bin", "s.bin"]).exits(1);
    assert!(
        outcome.text().contains("with no majority"),
        "{}",
        outcome.text()
    );
}

#[test]
fn json_output_of_compare_suggests_commands_that_find_which_field_of_a_row_differs() {
    let dir = temp_dir();
    snapshots(dir.path());
    fingerprint(dir.path(), "s.bin", "0.json");
    fingerprint(dir.path(), "bad.bin", "1.json");
    let binary = blob_snapshot().get_program().to_owned();
    for round in 0.. {
        assert!(round < 5, "it ends");
        let outcome = compare_in(dir.path(), &["0.json", "1.json", "--json"]).exits(1);
        let json = outcome.json();
        let next = json["next"].as_array().expect("commands").clone();
        if next.is_empty() {
            let located = &json["epochs"][0]["groups"][1]["tables"][0]["located"];
            assert_eq!(located["fields"][0]["field"], "registered_epoch", "{json}");
            let text = compare_in(dir.path(), &["0.json", "1.json"])
                .exits(1)
                .text();
            assert!(text.contains("  registered_epoch "), "{text}");
            assert!(!text.contains("next"), "{text}");
            return;
        }
        assert_eq!(next.len(), 2, "{json}");
        for (number, command) in next.iter().enumerate() {
            // As an operator pastes it.
            let command = command.as_str().expect("a command");
            let command = command.replacen("blob-snapshot", "\"$0\"", 1);
            let mut shell = cleaned(Command::new("sh"));
            shell.current_dir(dir.path());
            shell.args(["-c", &command]).arg(&binary);
            let document = run(&mut shell).exits(0).stdout;
            fs::write(dir.path().join(format!("{number}.json")), document).expect("write");
        }
    }
}

#[test]
fn text_output_of_compare_suggests_commands_that_find_which_field_of_a_row_differs() {
    let dir = temp_dir();
    snapshots(dir.path());
    fs::create_dir(dir.path().join("b")).expect("made");
    fingerprint(dir.path(), "s.bin", "node.json");
    fingerprint(dir.path(), "bad.bin", "b/node.json");
    let binary = blob_snapshot().get_program().to_owned();
    let binary = Path::new(&binary).parent().expect("a directory");
    let mut text = compare_in(dir.path(), &["node.json", "b/node.json"])
        .exits(1)
        .text();
    for round in 2.. {
        assert!(round < 6, "it ends");
        let (_, next) = text.split_once("\nnext").expect("more to ask");
        let script: Vec<&str> = next
            .lines()
            .filter(|line| line.starts_with("  blob-snapshot"))
            .collect();
        assert_eq!(script.len(), 3, "{text}");
        let files = format!("compare node.{round}.json node-2.{round}.json");
        assert!(script[2].ends_with(&files), "{text}");
        let mut shell = cleaned(Command::new("sh"));
        shell
            .current_dir(dir.path())
            .args(["-c", &script.join("\n")]);
        let path = std::env::var("PATH").expect("a path");
        shell.env("PATH", format!("{}:{path}", binary.display()));
        text = run(&mut shell).exits(1).text();
        if text.contains("registered_epoch") {
            return;
        }
    }
}

#[test]
fn compare_locates_a_difference_even_if_a_fingerprint_covers_only_one_table() {
    let dir = temp_dir();
    snapshots(dir.path());
    let args = ["fingerprint", "s.bin", "--table", "per_object_blob_info"];
    let outcome = run(blob_snapshot().current_dir(dir.path()).args(args)).exits(0);
    fs::write(dir.path().join("close.json"), outcome.stdout).expect("write");
    let json = compare_in(dir.path(), &["close.json", "bad.bin", "--json"])
        .exits(1)
        .json();
    let located = &json["epochs"][0]["groups"][1]["tables"][0]["located"];
    assert_eq!(located["found"], "ranges", "{json}");
}

#[test]
fn compare_names_differing_header_fields() {
    let dir = temp_dir();
    snapshots(dir.path());
    let mut bytes = fixture_bytes("counted.bin");
    // The lowest byte of `next_event_index`, at the end of the header.
    bytes[4 + 4 + 1 + 54 - 8] ^= 1;
    fs::write(dir.path().join("later.bin"), bytes).expect("write");
    let text = compare_in(dir.path(), &["c.bin", "later.bin"])
        .exits(1)
        .text();
    assert!(text.contains("all 2 inputs have the same rows"), "{text}");
    assert!(text.contains("header: next event index is "), "{text}");
}

#[test]
fn compare_reports_unusable_inputs_and_compares_the_rest() {
    let dir = temp_dir();
    snapshots(dir.path());
    let cases = [
        ("{\"fingerprint\":9}", "version 9"),
        ("{\"fingerprint\":1}", "missing field"),
        ("{", "not a fingerprint"),
        ("  {\"a\": 1}", "missing field"),
    ];
    for (text, word) in cases {
        fs::write(dir.path().join("x.json"), text).expect("write");
        let outcome =
            compare_in(dir.path(), &["x.json", "s.bin", "c.bin"]).refused(3, &["x.json", word]);
        assert!(
            outcome.text().contains("all 2 inputs have the same rows"),
            "{}",
            outcome.text()
        );
    }
    fs::write(
        dir.path().join("x.json"),
        [b"{", &[b' '; 70_000][..]].concat(),
    )
    .expect("write");
    compare_in(dir.path(), &["x.json", "s.bin"]).refused(3, &["larger than 64 KiB"]);
    let json = compare_in(dir.path(), &["x.json", "bad.bin", "s.bin", "--json"])
        .exits(3)
        .json();
    assert_eq!(json["agree"], false);
    assert_eq!(json["unusable"][0]["path"], "x.json");
    compare_in(dir.path(), &["s.bin"]).exits(2);
    compare_in(dir.path(), &["-", "-"]).refused(2, &["once"]);
    compare_in(dir.path(), &["s.bin", "none"]).refused(3, &["none"]);
}

#[cfg(feature = "database")]
#[test]
fn compare_accepts_a_mix_of_snapshots_databases_and_fingerprints() {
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

#[cfg(feature = "database")]
#[test]
fn compare_and_diff_ignore_an_event_cursor_that_one_input_lacks() {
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

#[cfg(feature = "database")]
#[test]
fn compare_starts_its_output_with_a_notice_if_the_inputs_are_from_different_epochs() {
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
