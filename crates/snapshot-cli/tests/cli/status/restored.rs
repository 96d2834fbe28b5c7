//! A restored node is judged by the snapshot that it was restored from.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use snapshot_format::{Epoch, InvalidBlobs};

use super::Node;
use crate::support::{as_test_user, blob_snapshot, fixture_bytes, run, run_with_input};

const PEERS: &str = "--peer b --peer c";
/// Without this option, a restored node is unchecked whatever its rows are.
const WITH_LIST: &str = "--invalid-blobs=11.invalid-blobs";
const COPY: &str = "db/blob_info_snapshots/RESTORED_SNAPSHOT";

impl Node {
    /// A node without a database, whose peers `b` and `c` have the right snapshot of epoch 11.
    fn before_restore() -> Self {
        let node = Self::new();
        fs::remove_dir_all(node.dir().join("db")).expect("removed");
        node.write("v2.bin", fixture_bytes("counted-v2.bin"));
        let list = InvalidBlobs::complete(Epoch(11), Vec::new()).expect("a list");
        node.write("11.invalid-blobs", list.encode());
        node.publish("11.bin", "b");
        node.publish("11.bin", "c");
        node.write("reference", format!("11 {}", node.content("11.bin")));
        node
    }

    pub(super) fn restored_from(file: &str) -> Self {
        let node = Self::before_restore();
        node.run(&format!("restore {file} --db db {WITH_LIST}"))
            .exits(0);
        node
    }

    pub(super) fn restored_through_pipe(file: &str) -> Self {
        let node = Self::before_restore();
        let bytes = fs::read(node.dir().join(file)).expect("read");
        let mut restore = blob_snapshot();
        restore
            .current_dir(node.dir())
            .args(["restore", "-", "--db", "db", WITH_LIST]);
        run_with_input(&mut restore, bytes).exits(0);
        assert!(!node.dir().join(COPY).exists());
        node
    }

    /// Checks that the node is pending, and that the restored snapshot causes no warning.
    #[track_caller]
    fn is_quietly_pending(&self, options: &str) {
        let report = self.is("pending", options);
        assert_eq!(report["problems"], json!([]), "{report}");
        assert_eq!(report["compared_epoch"], Value::Null, "{report}");
        // Some stores have no lists of invalid blobs.
        for warning in report["warnings"].as_array().expect("a list") {
            let text = warning.to_string();
            assert!(text.contains("a lost disk"), "{text}");
        }
    }

    fn edit_record(&self, edit: impl FnOnce(&mut serde_json::Map<String, Value>)) {
        let mut record = serde_json::from_str(&self.read("db/TABLES_ORIGIN")).expect("JSON");
        edit(&mut record);
        self.write("db/TABLES_ORIGIN", Value::Object(record).to_string());
    }
}

#[test]
fn status_suggests_a_working_repair_if_the_node_was_restored_from_a_wrong_snapshot() {
    for node in [
        Node::restored_from("wrong.bin"),
        Node::restored_through_pipe("wrong.bin"),
    ] {
        let (_servers, chain) = node.serve(node.chain(11, &[(11, "11.bin")]));
        assert_ne!(node.is("differs", &chain)["repair"], json!([]));

        let report = node.is("differs", &format!("{PEERS} --textfile node.prom"));
        assert_eq!(report["compared_epoch"], 11);
        assert!(
            node.read("node.prom")
                .contains("\nblob_snapshot_repaired 0\n")
        );

        let repair = report["repair"][1].as_str().expect("a repair");
        node.run(&repair.replace(&as_test_user(), "")).exits(0);
        node.is_quietly_pending(PEERS);
    }
}

#[test]
fn status_remembers_that_a_wrong_snapshot_was_restored_until_a_later_epoch_agrees() {
    let node = Node::restored_from("wrong.bin");
    node.is("differs", "--reference reference");
    fs::remove_file(node.dir().join("reference")).expect("removed");
    node.is("differs", "--reference reference");

    node.is("differs", "--peer b");
    fs::remove_dir_all(node.dir().join("b")).expect("removed");
    node.is("differs", "--peer b");

    node.has(12, "12.bin");
    node.is("differs", "--peer c");
    node.run("publish 12.bin --to c").exits(0);
    node.is("agrees", "--peer c");
}

#[test]
fn status_verdict_is_pending_after_restoring_a_correct_snapshot_of_any_file_format() {
    for file in [
        "11.bin",
        "other-framing.bin",
        "compressed.bin.zst",
        "v2.bin",
    ] {
        let node = Node::before_restore();
        node.run("convert 11.bin -o other-framing.bin").exits(0);
        node.run("convert 11.bin -o compressed.bin.zst").exits(0);
        node.run(&format!("restore {file} --db db {WITH_LIST}"))
            .exits(0);

        let (_servers, chain) = node.serve(node.chain(11, &[(11, "11.bin")]));
        node.publish("wrong.bin", "liar");
        node.publish("other-framing.bin", "sealed");
        for sources in [PEERS, "--peer b --peer liar", "--peer sealed", &chain] {
            node.is_quietly_pending(&format!("{sources} --no-diff"));
            node.is_quietly_pending(sources);
        }

        let sha256 = run(Command::new("sha256sum").arg(node.dir().join("11.bin"))).text();
        let values = [
            &node.content("11.bin"),
            &node.blob_id("11.bin", 10),
            &node.run("digest --files 11.bin").text()[..16],
            &sha256[..64],
        ];
        node.write(
            "reference",
            values.map(|value| format!("11 {value}\n")).concat(),
        );
        node.is_quietly_pending("--reference reference");
    }
}

#[test]
fn status_verdict_is_pending_after_restoring_a_correct_snapshot_from_a_pipe() {
    for file in ["11.bin", "v2.bin"] {
        let node = Node::restored_through_pipe(file);
        node.publish("v2.bin", "newer");
        let (_servers, chain) = node.serve(node.chain(11, &[(11, "11.bin")]));
        for sources in [PEERS, "--peer newer", "--reference reference", &chain] {
            node.is_quietly_pending(sources);
        }
    }
}

#[test]
fn status_reports_no_problem_if_the_node_was_restored_from_the_previous_epoch() {
    let node = Node::before_restore();
    for peer in ["b", "c"] {
        node.run(&format!("publish 12.bin --to {peer}")).exits(0);
    }
    let (servers, _) = node.serve(node.chain(12, &[]));
    let sources = format!("--network testnet --sui-rpc {} {PEERS}", servers.url);
    node.run(&format!("bootstrap --db db --epoch 11 {sources}"))
        .exits(0);
    node.is_quietly_pending(&sources);

    for peer in ["b", "c"] {
        node.run(&format!("prune {peer} --keep 1")).exits(0);
        node.is_quietly_pending(&sources);
    }
}

#[test]
fn status_detects_that_an_earlier_release_restored_a_wrong_snapshot() {
    for (file, verdict) in [
        ("11.bin", "pending"),
        ("v2.bin", "pending"),
        ("wrong.bin", "differs"),
    ] {
        let node = Node::restored_from(file);
        let sources = format!("{PEERS} --reference reference");
        for later_field in ["format_version", "awaits_snapshot", "digest"] {
            node.edit_record(|record| drop(record.remove(later_field)));
            node.is(verdict, &sources);
        }

        fs::remove_file(node.dir().join(COPY)).expect("removed");
        fs::remove_dir_all(node.dir().join("state")).expect("removed");
        node.is_quietly_pending(&sources);
    }
}

#[test]
fn status_verdict_is_unaffected_by_overwriting_the_snapshot_that_a_restore_saved() {
    for (restored, other, verdict) in [
        ("11.bin", "wrong.bin", "pending"),
        ("wrong.bin", "11.bin", "differs"),
    ] {
        let node = Node::restored_from(restored);
        fs::copy(node.dir().join(other), node.dir().join(COPY)).expect("copied");
        node.is(verdict, PEERS);

        node.write(COPY, "corrupt");
        let warnings = node.is(verdict, PEERS)["warnings"].to_string();
        assert!(warnings.contains("RESTORED_SNAPSHOT"), "{warnings}");
    }
}

#[test]
fn status_checks_a_snapshot_restored_from_a_pipe_against_a_peers_content_digest() {
    for (file, verdict) in [("11.bin", "pending"), ("wrong.bin", "differs")] {
        let node = Node::restored_through_pipe(file);
        node.is_quietly_pending("--peer b --no-diff");

        // `publish --config` adds this entry.
        let origin = json!({ "modified": 0, "content": node.content("11.bin"), "version": 1 });
        let mut catalog: Value = serde_json::from_str(&node.read("b/catalog.json")).expect("JSON");
        catalog["nodes"] = json!({ "x": { "11": origin } });
        node.write("b/catalog.json", catalog.to_string());
        node.is(verdict, "--peer b --no-diff");
    }
}

#[test]
fn status_reports_no_false_sha256_mismatch_after_a_snapshot_is_restored_from_a_pipe() {
    let node = Node::restored_through_pipe("11.bin");
    let sha256 = run(Command::new("sha256sum").arg(node.dir().join("11.bin"))).text();
    node.write("reference", format!("11 {}", &sha256[..64]));
    node.is_quietly_pending("--reference reference");
}

#[test]
fn status_compares_a_restored_node_with_digests_saved_from_a_deleted_reference_file() {
    let node = Node::before_restore();
    fs::create_dir_all(node.dir().join("db/blob_info_snapshots")).expect("created");
    node.has(11, "wrong.bin");
    node.is("differs", "--reference reference");
    fs::remove_file(node.dir().join("reference")).expect("removed");

    for (file, verdict) in [
        ("wrong.bin", "differs"),
        ("wrong.bin", "differs"),
        ("11.bin", "pending"),
    ] {
        fs::remove_dir_all(node.dir().join("db")).expect("removed");
        node.run(&format!("restore {file} --db db {WITH_LIST}"))
            .exits(0);
        node.is(verdict, "--reference reference");
    }
}
