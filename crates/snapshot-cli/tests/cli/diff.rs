//! `diff`: both framings, databases, standard input; what is printed, and what is refused.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::common::{Outcome, blob_snapshot, fixture, fixture_bytes, run, temp_dir};
use crate::verify::write_chunk;

/// Where the first row of the counted fixture has its `registered_epoch`.
pub(crate) const REGISTERED_EPOCH: usize = 4 + 4 + 1 + 54 + 1 + 8 + 1 + 32 + 1 + 1 + 32;

/// `s.bin`, `c.bin`, and `bad.bin`: `c.bin` with one bit of its first row's `registered_epoch`
/// flipped.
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

pub(crate) fn lines(outcome: &Outcome) -> Vec<Value> {
    let text = outcome.text();
    let lines = text.lines();
    lines
        .map(|line| serde_json::from_str(line).expect("a JSON object"))
        .collect()
}

#[test]
fn json_is_an_object_for_each_row_and_a_summary() {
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
fn what_cannot_be_used_is_refused() {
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
