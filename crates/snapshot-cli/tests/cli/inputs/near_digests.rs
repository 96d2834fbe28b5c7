//! Only a complete digest decides: a value that differs in one character at either end is wrong.

use std::fs;

use crate::support::ten_shards::command;
use crate::support::{TempDir, content_digest, counted_digest, fixture, temp_dir};

const SNAPSHOT: &str = "node/snapshot_epoch_11.bin";

/// A directory with the [`SNAPSHOT`], and its blob ID.
fn node() -> (TempDir, String) {
    let dir = temp_dir();
    fs::create_dir(dir.path().join("node")).expect("created");
    fs::copy(fixture("counted.bin"), dir.path().join(SNAPSHOT)).expect("copied");
    let printed = command(dir.path(), &format!("blob-id {SNAPSHOT}")).text();
    (dir, printed[..43].to_owned())
}

/// The `right` value and two wrong ones, each with the exit code that it causes.
fn variants(right: &str) -> [(String, i32); 3] {
    let changed_at = |index: usize| {
        // Both digits are valid anywhere in hex, and at the end of a blob ID.
        let digit = if &right[index..=index] == "4" {
            "8"
        } else {
            "4"
        };
        let mut wrong = right.to_owned();
        wrong.replace_range(index..=index, digit);
        wrong
    };
    [
        (right.to_owned(), 0),
        (changed_at(0), 1),
        (changed_at(right.len() - 1), 1),
    ]
}

#[test]
fn verify_and_restore_fail_if_one_character_of_the_expected_digest_is_wrong() {
    let (dir, blob_id) = node();
    for (option, right) in [
        ("--expect-content", content_digest()),
        ("--expect-digest", counted_digest()),
        ("--expect-blob-id", blob_id),
    ] {
        for (value, code) in variants(&right) {
            for name in ["verify", "restore --db db --dry-run"] {
                command(dir.path(), &format!("{name} {SNAPSHOT} {option}={value}")).exits(code);
            }
        }
    }
}

#[test]
fn status_fails_if_one_character_of_the_digest_in_the_reference_file_is_wrong() {
    let (dir, blob_id) = node();
    for (value, code) in [variants(&content_digest()), variants(&blob_id)].concat() {
        fs::write(dir.path().join("reference"), format!("11 {value}\n")).expect("written");
        let status = "status --snapshot-dir node --reference reference --n-shards 10";
        command(dir.path(), &format!("{status} --state state-{value}")).exits(code);
    }
}
