//! The files, databases and chain of real nodes of Walrus v1.62 (`fixtures/walrus-1.62/ORIGIN.md`
//! in the tests of `snapshot-store`).

mod chain;
#[cfg(feature = "database")]
mod databases;
#[cfg(feature = "database")]
mod encodings;

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::support::{TempDir, command, fixture, temp_dir};

pub(crate) fn recorded(name: &str) -> PathBuf {
    fixture("../walrus-1.62").join(name)
}

/// What the node logged about one of its snapshots.
struct Logged {
    epoch: u32,
    version: u32,
    size: u64,
    digest: String,
    blob_id: String,
}

impl Logged {
    fn all() -> Vec<Self> {
        let table = fs::read_to_string(recorded("snapshots/logged.csv")).expect("a fixture");
        table.lines().skip(1).map(Self::parse).collect()
    }

    fn parse(line: &str) -> Self {
        let cells: Vec<&str> = line.split(',').collect();
        Self {
            epoch: cells[0].parse().expect("an epoch"),
            version: cells[1].parse().expect("a version"),
            size: cells[2].parse().expect("a size"),
            digest: cells[3].to_owned(),
            blob_id: cells[4].to_owned(),
        }
    }

    fn of(epoch: u32) -> Self {
        let logged = Self::all().into_iter().find(|logged| logged.epoch == epoch);
        logged.expect("a recorded epoch")
    }

    fn bytes(&self) -> Vec<u8> {
        let name = format!("snapshots/snapshot_epoch_{}.bin", self.epoch);
        fs::read(recorded(&name)).expect("a fixture")
    }

    /// A new directory that has the snapshot as `node.bin`.
    fn in_directory(&self) -> TempDir {
        let dir = temp_dir();
        fs::write(dir.path().join("node.bin"), self.bytes()).expect("written");
        dir
    }
}

#[test]
fn snapshots_of_a_real_node_have_the_digests_and_blob_ids_that_it_logged() {
    let all = Logged::all();
    assert_eq!(all.len(), 15);

    for logged in all {
        let dir = logged.in_directory();
        let line = "inspect node.bin --json --blob-id --n-shards 13";
        let report = command(dir.path(), line).exits(0).json();
        for (field, expected) in [
            ("epoch", json!(logged.epoch)),
            ("version", json!(logged.version)),
            ("size", json!(logged.size)),
            ("digest", json!(logged.digest)),
            ("blob_id", json!(logged.blob_id)),
        ] {
            assert_eq!(report[field], expected, "{field} in {report}");
        }
    }
}

#[test]
fn snapshots_of_a_real_node_encode_again_to_the_same_bytes() {
    for logged in Logged::all() {
        let dir = logged.in_directory();
        command(dir.path(), "convert node.bin --framing counted -o ours.bin").exits(0);
        let ours = fs::read(dir.path().join("ours.bin")).expect("written");
        assert!(ours == logged.bytes(), "epoch {}", logged.epoch);
    }
}

#[test]
fn reference_file_may_have_the_json_lines_that_a_real_node_logs() {
    let dir = temp_dir();
    let own = dir.path().join("snapshot_epoch_4.bin");
    fs::write(own, Logged::of(4).bytes()).expect("written");

    // These lines are from a node that had lost a row in epoch 4.
    let log = fs::read_to_string(recorded("log-lines.jsonl")).expect("a fixture");
    let mut values = Vec::new();
    for line in log.lines() {
        let fields = serde_json::from_str::<Value>(line).expect("JSON")["fields"].take();
        if fields["walrus.epoch"] != 4 {
            continue;
        }

        fs::write(dir.path().join("reference"), line).expect("written");
        let status = "status --json --snapshot-dir . --reference reference --state s --n-shards 13";
        let report = command(dir.path(), status).exits(1).json();
        assert_eq!(report["problems"], json!([]), "{line}");
        assert_eq!(report["compared_epoch"], 4, "{line}");
        for comparison in report["comparisons"].as_array().expect("a list") {
            values.push(comparison["value"].clone());
        }
    }

    let blob_id = "ZfeHQcAS6JYjz-Z24EWVpX6LpFENyycuE3z71x6ObQc";
    assert_eq!(values, ["aa09d858c922277c", blob_id, blob_id]);
}
