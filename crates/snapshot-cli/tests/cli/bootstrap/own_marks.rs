//! A repair from the node's own snapshot of version 1 restores the marks from the hook's list, or
//! else says if they may be incomplete.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use node_tables::{ColumnFamily, NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus};
use snapshot_format::{Epoch, InvalidBlobs};

use crate::inputs::node_state::corrupt_first_blocks;
use crate::status::contradictions::lose_object;
use crate::status::damage::empty_aggregate;
use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::{Outcome, contents, run};

const REPAIR: &str = "bootstrap --config node.yaml --replace-tables --n-shards 10";
const HOOK_LIST: &str = "db/blob_info_snapshots/snapshot_epoch_6.invalid-blobs";
const NO_LIST: &str = "warning: no list of invalid blobs";

/// A healthy node whose snapshot the reference confirms. Returns its marks too.
fn confirmed_node() -> (Host, InvalidBlobs) {
    let host = Host::without_peer(1);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    let sha256 = run(Command::new("sha256sum").arg(host.path(SNAPSHOT))).text();
    fs::write(host.path("blob-snapshot-reference"), sha256.repeat(2)).expect("written");

    let marks = marks_of(&host);
    (host, marks)
}

fn marks_of(host: &Host) -> InvalidBlobs {
    host.run("invalid-blobs db --epoch 6 -o list --force")
        .exits(0);
    InvalidBlobs::decode(&fs::read(host.path("list")).expect("written")).expect("a list")
}

fn write_list(host: &Host, name: &str, list: &InvalidBlobs) {
    fs::write(host.path(name), list.encode()).expect("written");
}

/// Deletes a mark, as if a log with that write was lost. The tables show no trace of that.
fn lose_mark(host: &Host) {
    let db = host.open("db");
    let aggregate = db.cf_handle(ColumnFamily::AggregateBlobInfo.name());
    db.delete_cf(aggregate.expect("a table"), Host::invalid_blob().as_bytes())
        .expect("deleted");
}

fn lose_row(host: &Host) {
    let deletable = false;
    lose_object(host, deletable);
}

fn verdict(host: &Host) -> String {
    let status = host.run("status --config node.yaml --state state --n-shards 10 --json");
    status.json()["status"].as_str().expect("a text").to_owned()
}

#[track_caller]
fn assert_has_all_marks(host: &Host, repair: &Outcome, marks: &InvalidBlobs) {
    assert!(!repair.stderr.contains("list"), "{repair:?}");
    assert_eq!(marks_of(host), *marks);
}

#[track_caller]
fn assert_doubts_marks(host: &Host, repair: &Outcome) {
    assert!(repair.stderr.contains(NO_LIST), "{repair:?}");
    assert!(!marks_of(host).is_complete());
    assert_eq!(verdict(host), "unchecked");
}

#[test]
fn own_repair_restores_a_lost_mark_from_the_complete_list_of_the_hook() {
    let (host, marks) = confirmed_node();
    write_list(&host, HOOK_LIST, &marks);
    lose_mark(&host);
    lose_row(&host);
    assert_ne!(marks_of(&host).blobs(), marks.blobs());

    let repair = host.run(REPAIR).exits(0);
    assert_has_all_marks(&host, &repair, &marks);
    assert_eq!(verdict(&host), "pending");
}

#[test]
fn own_repair_doubts_the_marks_of_tables_that_have_lost_rows_unless_a_list_is_usable() {
    let (host, marks) = confirmed_node();
    let blobs = marks.blobs().to_vec();
    let of_other_epoch = InvalidBlobs::complete(Epoch(7), blobs.clone()).expect("a list");
    let incomplete = InvalidBlobs::new(Epoch(6), blobs).expect("a list");
    let mut corrupt = marks.encode();
    corrupt[40] ^= 1;
    lose_row(&host);

    for list in [of_other_epoch.encode(), incomplete.encode(), corrupt] {
        fs::write(host.path(HOOK_LIST), list).expect("written");
        let dry_run = host.run(&format!("{REPAIR} --dry-run")).exits(0);
        assert!(dry_run.stderr.contains("have lost rows"), "{dry_run:?}");
    }

    let repair = host.run(REPAIR).exits(0);
    let corrupt_list = "the hook's list is not used";
    assert!(repair.stderr.contains(corrupt_list), "{repair:?}");
    assert_doubts_marks(&host, &repair);
}

#[test]
fn own_repair_doubts_a_list_that_the_hook_may_have_written_from_an_emptied_table() {
    let (host, _) = confirmed_node();
    empty_aggregate(&host);
    let empty = InvalidBlobs::complete(Epoch(6), Vec::new()).expect("a list");
    write_list(&host, HOOK_LIST, &empty);

    let repair = host.run(REPAIR).exits(0);
    assert!(repair.stderr.contains("counts as incomplete"), "{repair:?}");
    assert!(!marks_of(&host).is_complete());
    assert_eq!(verdict(&host), "unchecked");
}

#[test]
fn own_repair_changes_nothing_if_the_list_of_the_hook_cannot_be_read() {
    let (host, _) = confirmed_node();
    symlink(host.path(HOOK_LIST), host.path(HOOK_LIST)).expect("a loop");
    let before = contents(&host.path("db"));

    host.run(REPAIR)
        .refused(3, &[HOOK_LIST, "move that list away"]);
    assert!(contents(&host.path("db")) == before);
}

#[test]
fn own_repair_doubts_the_marks_of_a_node_with_incomplete_history() {
    let (host, _) = confirmed_node();
    let status = NodeStatus::RecoveryCatchUpWithIncompleteHistory {
        first_complete_epoch: Epoch(3),
        epoch_at_start: Epoch(6),
    };
    host.put("db", NODE_STATUS_FAMILY, NODE_STATUS_KEY, &status.encode());

    assert_doubts_marks(&host, &host.run(REPAIR).exits(0));
}

#[test]
fn own_repair_doubts_the_marks_of_a_node_whose_peers_have_no_snapshot() {
    let (host, _) = confirmed_node();
    fs::write(host.path("blob-snapshot-peers"), "store\n").expect("written");

    let repair = host.run(REPAIR).exits(0);
    let cause = "the peers have not confirmed";
    assert!(repair.stderr.contains(cause), "{repair:?}");
    assert_doubts_marks(&host, &repair);
}

#[test]
fn own_repair_does_not_doubt_the_marks_for_a_corrupt_block_of_objects() {
    let (host, marks) = confirmed_node();
    // Opening the database moves its rows from the WAL to SST files.
    drop(host.open("db"));
    corrupt_first_blocks(&host, ColumnFamily::PerObjectBlobInfo.name());

    assert_has_all_marks(&host, &host.run(REPAIR).exits(0), &marks);
}

#[test]
fn own_repair_does_not_bring_back_a_mark_that_the_operator_has_removed() {
    let (host, with_false_mark) = confirmed_node();
    write_list(&host, HOOK_LIST, &with_false_mark);
    let right = InvalidBlobs::complete(Epoch(6), with_false_mark.blobs()[1..].to_vec());
    let right = right.expect("a list");
    write_list(&host, "right.list", &right);

    let list = "--invalid-blobs right.list --unproven-invalid-blobs";
    host.run(&format!("{REPAIR} --replace-marks {list}"))
        .exits(0);
    assert!(!host.path(HOOK_LIST).exists());
    assert!(host.path(&format!("{HOOK_LIST}.before-restore")).exists());

    // Release 0.19.0 left that list in place.
    write_list(&host, HOOK_LIST, &with_false_mark);
    assert_has_all_marks(&host, &host.run(REPAIR).exits(0), &right);
}
