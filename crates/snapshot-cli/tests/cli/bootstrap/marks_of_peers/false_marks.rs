//! `status` calls a mark false only if most nodes would have it if it were true.

use std::fs;

use serde_json::json;
use snapshot_format::{Epoch, InvalidBlobs};

use super::Fleet;

/// The positions of the fleet's marks: two of epoch 4, and an older one.
const RECENT: usize = 0;
const OLD: usize = 1;
const DOUBTED: usize = 2;

/// A fleet whose node has all three marks.
fn fleet() -> Fleet {
    let mut fleet = Fleet::new();
    fleet.marks[OLD].epoch = Epoch(3);
    fleet.marks[RECENT].epoch = Epoch(4);
    fleet.marks[DOUBTED].epoch = Epoch(4);
    fleet.node(&[RECENT, OLD, DOUBTED]);
    fleet
}

/// Takes the store `peer` offline.
fn lose_store(fleet: &Fleet, peer: &str) {
    fs::remove_dir_all(fleet.path(peer)).expect("removed");
}

#[test]
fn false_mark_differs_if_most_nodes_lack_it_although_they_have_an_older_one() {
    let fleet = fleet();
    fleet.peer("b", &[RECENT, OLD]);
    fleet.peer("c", &[RECENT, OLD]);

    let outcome = fleet.run("status --config node.yaml --state state --peer b --peer c");
    let text = outcome.exits(1).text();
    assert!(text.contains("has marked 1 blob as invalid"), "{text}");
    assert!(text.contains("A false mark"), "{text}");

    // A repair would delete marks, so the operator must first ask the committee.
    let report = fleet.status("differs", "b c");
    assert_eq!(report["repair"], json!([]));
    let warnings = report["warnings"].to_string();
    let dispute = fleet.dispute(DOUBTED, "this node");
    assert!(warnings.contains(&dispute), "{warnings}");

    fleet
        .run("bootstrap --db db --replace-tables --replace-marks --peer b --peer c")
        .exits(0);
    assert_eq!(fleet.marks_of_node(), [RECENT, OLD]);
    fleet.status("pending", "b c");
}

#[test]
fn false_mark_still_differs_while_a_peer_is_unreachable() {
    let fleet = fleet();
    fleet.peer("b", &[RECENT, OLD]);
    fleet.peer("c", &[OLD]);
    fleet.status("differs", "b c");

    lose_store(&fleet, "c");
    // The first run must keep the list for the second.
    for _ in 0..2 {
        fleet.status("differs", "b c");
    }
}

#[test]
fn false_mark_is_not_proven_by_half_of_the_nodes() {
    let fleet = fleet();
    fleet.peer("b", &[RECENT, OLD]);
    fleet.peer("c", &[RECENT, OLD]);
    fleet.peer("d", &[RECENT, OLD, DOUBTED]);
    fleet.peer_without_list("e", "6.bin");

    for peers in ["b", "b e", "b c d", "b c e"] {
        fleet.status("agrees", peers);
    }
}

#[test]
fn false_mark_is_not_proven_by_nodes_that_may_have_joined_after_its_event() {
    let fleet = fleet();
    for (name, marks) in [
        ("b", &[RECENT][..]),
        ("c", &[RECENT]),
        ("d", &[]),
        ("e", &[]),
    ] {
        fleet.peer(name, marks);
    }
    fleet.status("agrees", "b c");
    fleet.status("agrees", "d e");
}

#[test]
fn false_mark_is_not_proven_by_partial_lists() {
    let fleet = fleet();
    let partial = InvalidBlobs::new(Epoch(6), vec![fleet.marks[OLD]]).expect("a list");
    fs::write(fleet.path("list"), partial.encode()).expect("written");
    for name in ["b", "c"] {
        fs::create_dir(fleet.path(name)).expect("created");
        let line = format!("publish 6.bin --invalid-blobs list --n-shards 10 --to {name}");
        fleet.run(&line).exits(0);
    }
    fleet.status("agrees", "b c");

    // A cached list stays partial.
    fleet.lose_list("b");
    fleet.lose_list("c");
    fleet.status("agrees", "b c");
}

#[test]
fn false_mark_is_not_proven_by_nodes_that_name_other_events_for_its_blob() {
    let mut fleet = fleet();
    for name in ["b", "c"] {
        fleet.marks[DOUBTED].event_id.event_seq += 1;
        fleet.peer(name, &[RECENT, OLD, DOUBTED]);
    }
    fleet.status("agrees", "b c");
}
