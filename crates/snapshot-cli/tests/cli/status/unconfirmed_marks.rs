//! A node that was restored without a list of invalid blobs is unchecked until other nodes confirm
//! its marks.

use std::fs;

use node_tables::{NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus};
use serde_json::Value;
use snapshot_format::{Epoch, InvalidBlobs};

use crate::support::real_node::{Host, SNAPSHOT, real_fixture};

/// A node that was restored from version 1 without a list. Its peer writes `version`.
fn restored_node(version: u32) -> Host {
    let host = Host::new(version);
    fs::copy(real_fixture("snapshot.bin"), host.path("v1.bin")).expect("copied");
    host.run("restore v1.bin --db db").exits(0);
    host
}

/// Publishes the snapshot of epoch 6 in a new store, with a complete list that has no marks.
fn publish_empty_list(host: &Host, store: &str) {
    let empty = InvalidBlobs::complete(Epoch(6), Vec::new()).expect("a list");
    fs::write(host.path("empty"), empty.encode()).expect("written");
    fs::create_dir(host.path(store)).expect("created");
    host.run(&format!(
        "publish v1.bin --invalid-blobs empty --to {store}"
    ))
    .exits(0);
}

/// Replaces the node's snapshot with a snapshot of the next epoch.
fn pass_boundary(host: &Host) {
    let mut next = fs::read(host.path(SNAPSHOT)).expect("a snapshot");
    // The epoch is the first field of the header. The database has reached its event.
    next[9] = 7;
    fs::write(host.path(&SNAPSHOT.replace('6', "7")), next).expect("written");
    fs::remove_file(host.path(SNAPSHOT)).expect("removed");
}

#[track_caller]
fn status(host: &Host, sources: &str, expected: &str) -> Value {
    let line = format!("status --config node.yaml --state state --n-shards 10 --json {sources}");
    let outcome = host.run(&line);
    let report = outcome.json();
    assert_eq!(report["status"], expected, "{report}");
    outcome.exits(if expected == "unchecked" { 3 } else { 0 });
    report
}

#[test]
fn unconfirmed_marks_leave_a_node_without_peers_unchecked_until_it_gets_a_list() {
    let host = restored_node(1);
    status(&host, "--reference reference", "unchecked");
    host.copy_snapshot_to(SNAPSHOT);
    let report = status(&host, "--reference reference", "unchecked");
    let problems = report["problems"].to_string();
    assert!(problems.contains("may lack marks"), "{problems}");
    let warnings = report["warnings"].to_string();
    let command = "blob-snapshot invalid-blobs /path/to/db --epoch 6";
    assert!(warnings.contains(command), "{warnings}");

    host.run("restore v1.bin --db db --replace-tables --invalid-blobs peer.list")
        .exits(0);
    status(&host, "--reference reference", "pending");
}

#[test]
fn unconfirmed_marks_are_confirmed_by_most_lists_even_if_those_are_empty() {
    let host = restored_node(1);
    host.copy_snapshot_to(SNAPSHOT);
    publish_empty_list(&host, "b");
    publish_empty_list(&host, "c");

    // The node's own lack of the peer's marks does not break the tie.
    status(&host, "--peer peer --peer b", "unchecked");
    status(&host, "--peer peer --peer b --peer c", "agrees");
}

#[test]
fn unconfirmed_marks_stay_confirmed_until_the_next_restore() {
    let host = restored_node(1);
    host.copy_snapshot_to(SNAPSHOT);
    publish_empty_list(&host, "b");
    status(&host, "--reference reference", "unchecked");
    status(&host, "--peer b", "agrees");
    status(&host, "--reference reference", "agrees");

    pass_boundary(&host);
    status(&host, "--peer b", "pending");

    fs::remove_dir_all(host.path("db")).expect("removed");
    host.run("convert v1.bin -o sealed.bin").exits(0);
    host.run("restore sealed.bin --db db").exits(0);
    host.copy_snapshot_to(SNAPSHOT);
    status(&host, "--reference reference", "unchecked");
}

#[test]
fn unconfirmed_marks_are_confirmed_by_version_2_only_if_another_node_writes_it_too() {
    let host = restored_node(2);
    host.copy_snapshot_to(SNAPSHOT);
    publish_empty_list(&host, "older");
    status(&host, "--peer older", "unchecked");

    let warnings = status(&host, "--peer peer", "agrees")["warnings"].to_string();
    assert!(!warnings.contains("without a complete list"), "{warnings}");
}

#[test]
fn unconfirmed_marks_get_a_warning_that_fits_an_active_node_whose_leftovers_are_named() {
    let host = restored_node(1);
    host.copy_snapshot_to(SNAPSHOT);
    fs::create_dir(host.path("db/broken-1700000000")).expect("created");
    let messages = || {
        let line = "status --config node.yaml --state state --n-shards 10 --reference reference";
        host.run(line).exits(3).stderr
    };
    let recovering = messages();
    assert!(recovering.contains("never become Active"), "{recovering}");
    assert!(!recovering.contains("broken-"), "{recovering}");

    let status = NodeStatus::Active.encode();
    host.put("db", NODE_STATUS_FAMILY, NODE_STATUS_KEY, &status);
    let active = messages();
    assert!(
        active.contains("may treat invalid blobs as valid"),
        "{active}"
    );
    assert!(!active.contains("become Active"), "{active}");
    assert!(active.contains("db/broken-1700000000"), "{active}");
}

fn store_status(host: &Host, status: NodeStatus) {
    host.put("db", NODE_STATUS_FAMILY, NODE_STATUS_KEY, &status.encode());
}

/// A node that was restored with all marks, and has since written its snapshot again.
fn node_restored_with_all_marks(version: u32) -> Host {
    let host = Host::new(version);
    host.run("bootstrap --config node.yaml --peer peer")
        .exits(0);
    host.copy_snapshot_to(SNAPSHOT);
    fs::copy(real_fixture("snapshot.bin"), host.path("v1.bin")).expect("copied");
    host
}

#[test]
fn recovering_node_is_pending_after_a_restore_until_it_is_active_or_its_marks_are_confirmed() {
    const REFERENCE: &str = "--reference reference";
    let recovering = NodeStatus::RecoveryInProgress(Epoch(6));

    let host = node_restored_with_all_marks(1);
    for stage in [NodeStatus::RecoverMetadata, recovering] {
        store_status(&host, stage);
        status(&host, REFERENCE, "pending");
    }
    store_status(&host, NodeStatus::Active);
    status(&host, REFERENCE, "agrees");

    // A peer without a list confirms only the rows.
    store_status(&host, recovering);
    host.run("publish v1.bin --to store").exits(0);
    status(&host, "--peer store", "pending");
    status(&host, "--peer peer", "agrees");

    let host = node_restored_with_all_marks(2);
    store_status(&host, recovering);
    status(&host, REFERENCE, "agrees");
}

#[test]
fn recovering_node_is_pending_only_in_the_two_epochs_after_its_restore() {
    let host = node_restored_with_all_marks(1);
    store_status(&host, NodeStatus::RecoverMetadata);
    let mut snapshot = fs::read(host.path(SNAPSHOT)).expect("a snapshot");

    for (epoch, verdict) in [(8, "pending"), (9, "agrees")] {
        // The epoch is the first field of the header.
        snapshot[9] = epoch;
        let file = SNAPSHOT.replace('6', &epoch.to_string());
        fs::write(host.path(&file), &snapshot).expect("written");
        let digests = host.run(&format!("digest {file}")).exits(0);
        fs::write(host.path("reference"), digests.stdout).expect("written");
        status(&host, "--reference reference", verdict);
    }
}

#[test]
fn recovering_node_agrees_if_it_was_never_restored() {
    let host = Host::new(1);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    store_status(&host, NodeStatus::RecoveryInProgress(Epoch(6)));
    status(&host, "--reference reference", "agrees");
}
