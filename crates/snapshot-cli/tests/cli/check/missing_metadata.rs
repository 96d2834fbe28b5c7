//! `check --missing-metadata`, on the database of a real node that had lost metadata.

use std::fs;
use std::path::PathBuf;

use node_tables::merge::BlobInfoOperand;
use node_tables::{
    BlobInfo, COLLECTION_STARTED_KEY, ColumnFamily, GARBAGE_COLLECTOR_FAMILY, NODE_STATUS_FAMILY,
    NODE_STATUS_KEY, NodeStatus,
};
use snapshot_format::{BlobId, Epoch};
use snapshot_store::Db;
use snapshot_store::rocksdb::{IteratorMode, WriteBatch};
use snapshot_store::wal::read_manifest;
use test_support::rows::event;

use crate::support::real_node::Host;
use crate::support::{Outcome, contents, expecting, fixture};

const LIST: &str = "check db --missing-metadata";
const AGGREGATE: &str = ColumnFamily::AggregateBlobInfo.name();

pub(crate) fn recorded(name: &str) -> PathBuf {
    fixture("../lost-metadata").join(name)
}

/// The sorted IDs of the blobs for whose metadata the real node answered 404.
pub(crate) fn blobs_without_metadata() -> Vec<String> {
    sorted_lines(&fs::read_to_string(recorded("missing.txt")).expect("a fixture"))
}

/// Sets the flag of a blob, as a node does when it stores the metadata.
pub(crate) fn store_metadata(node: &Db, blob_id: &str) {
    merge(node, blob_id, &BlobInfoOperand::MarkMetadataStored(true));
}

fn merge(node: &Db, blob_id: &str, operand: &BlobInfoOperand) {
    let blob_id: BlobId = blob_id.parse().expect("a blob ID");
    let aggregate = node.cf_handle(AGGREGATE).expect("open");
    node.merge_cf(aggregate, blob_id.as_bytes(), operand.encode())
        .expect("written");
}

fn sorted_lines(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

fn listed(outcome: &Outcome) -> Vec<String> {
    sorted_lines(&outcome.text())
}

fn repaired_node() -> Host {
    let host = Host::without_peer(1);
    test_support::unpack(&recorded("repaired.tar.zst"), &host.path(""));
    host
}

#[test]
fn check_command_lists_exactly_the_blobs_whose_metadata_a_real_node_has_lost() {
    let host = repaired_node();
    let before = contents(&host.path("db"));
    let outcome = host.run(LIST).exits(1);
    assert_eq!(listed(&outcome), blobs_without_metadata());
    assert!(outcome.stderr.starts_with("note: "), "{outcome:?}");
    assert!(outcome.stderr.contains("16 certified blobs"), "{outcome:?}");
    assert!(contents(&host.path("db")) == before);

    let json = host.run(&format!("{LIST} --json")).exits(1).json();
    let text = outcome.text();
    let blob_ids: Vec<&str> = text.lines().collect();
    let expected = serde_json::json!({
        "ok": false,
        "db": "db",
        "epoch": 2,
        "missing_metadata": 16,
        "blob_ids": blob_ids,
        "warnings": [],
    });
    assert_eq!(json, expected);
}

#[test]
fn missing_metadata_check_sees_the_writes_of_a_running_node() {
    let host = repaired_node();
    let node = host.open("db");
    let missing = blobs_without_metadata();
    for blob_id in &missing[1..] {
        store_metadata(&node, blob_id);
    }
    assert_eq!(listed(&host.run(LIST).exits(1)), missing[..1]);

    // No node has the metadata of an invalid blob.
    let mark = BlobInfoOperand::MarkInvalid {
        epoch: Epoch(2),
        status_event: event(1),
    };
    merge(&node, &missing[0], &mark);
    let outcome = host.run(LIST).exits(0);
    assert_eq!(outcome.text(), "");
    assert!(!outcome.stderr.contains("warning"), "{outcome:?}");
}

#[test]
fn missing_metadata_check_works_without_the_sst_files_of_metadata_and_slivers() {
    let host = repaired_node();
    let mut removed = 0;
    for family in read_manifest(&host.path("db"))
        .expect("a manifest")
        .families
        .values()
    {
        if family.name == "metadata" || family.name.ends_with("-slivers") {
            for number in family.tables.keys() {
                fs::remove_file(host.path(&format!("db/{number:06}.sst"))).expect("removed");
                removed += 1;
            }
        }
    }
    assert!(removed > 0);
    assert_eq!(listed(&host.run(LIST).exits(1)), blobs_without_metadata());
}

#[test]
fn missing_metadata_check_warns_of_false_positives_on_a_standby_or_recovering_node() {
    let host = repaired_node();
    for (status, reason) in [
        (NodeStatus::Standby, "in Standby"),
        (NodeStatus::RecoveryCatchUp, "still recovering"),
        (NodeStatus::RecoverMetadata, "still recovering"),
        (NodeStatus::RecoveryInProgress(Epoch(2)), "still recovering"),
    ] {
        host.put("db", NODE_STATUS_FAMILY, NODE_STATUS_KEY, &status.encode());
        let outcome = host.run(LIST).exits(1);
        let warning = format!("warning: the list is too long because the node is {reason}");
        assert!(outcome.stderr.contains(&warning), "{outcome:?}");
        assert_eq!(listed(&outcome), blobs_without_metadata());
    }

    let node = host.open("db");
    for blob_id in blobs_without_metadata() {
        store_metadata(&node, &blob_id);
    }
    assert!(host.run(LIST).exits(0).stderr.contains("not final"));
}

#[test]
fn check_command_omits_expired_blobs_when_it_lists_missing_metadata() {
    let host = repaired_node();
    let list_in = |epoch: u32| {
        host.put(
            "db",
            GARBAGE_COLLECTOR_FAMILY,
            COLLECTION_STARTED_KEY,
            &epoch.to_le_bytes(),
        );
        host.run(LIST)
    };
    assert!(listed(&list_in(1000)).len() < blobs_without_metadata().len());

    let outcome = list_in(0).exits(1);
    assert_eq!(listed(&outcome), blobs_without_metadata());
    assert!(outcome.stderr.contains("expired blobs"), "{outcome:?}");
}

#[test]
fn missing_metadata_check_fails_on_a_malformed_aggregate_row() {
    let host = repaired_node();
    host.put("db", AGGREGATE, &[0; 32], &[0]);
    host.run(LIST).refused(3, &[AGGREGATE, "cannot be read"]);
}

#[test]
fn missing_metadata_check_truncates_a_long_list_of_blobs_in_json_but_not_in_text() {
    const ADDED: u32 = 12_000;

    let host = repaired_node();
    let node = host.open("db");
    let aggregate = node.cf_handle(AGGREGATE).expect("open");
    let known: BlobId = blobs_without_metadata()[0].parse().expect("a blob ID");
    let row = node.get_cf(aggregate, known.as_bytes()).expect("read");
    let mut batch = WriteBatch::default();
    for number in 0..ADDED {
        let key = number.to_be_bytes().repeat(8);
        batch.put_cf(aggregate, key, row.as_ref().expect("a row"));
    }
    node.write(batch).expect("written");

    let ids = listed(&host.run(LIST).exits(1));
    assert_eq!(ids.len(), ADDED as usize + 16);
    assert!(ids.windows(2).all(|pair| pair[0] != pair[1]));

    let json = host.run(&format!("{LIST} --json")).exits(1).json();
    assert_eq!(json["missing_metadata"], ids.len());
    assert_eq!(json["blob_ids"].as_array().map(Vec::len), Some(10_000));
    assert!(json["warnings"].to_string().contains("omit --json"));
}

#[test]
fn repair_after_a_lost_wal_prints_a_command_that_lists_blobs_with_missing_metadata() {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    let proof = expecting(&host.path("peer.bin"));
    let repair =
        &format!("restore peer.bin {proof} --db db --replace-tables --wal-recovery point-in-time");
    host.run(repair).exits(0);
    let before = listed(&host.run(LIST));

    // Moves the metadata of a certified blob into a log, which is then lost. Its flag stays set.
    let node = host.open("db");
    let lost = certified_blob_with_metadata(&node);
    let metadata = node.cf_handle("metadata").expect("open");
    node.delete_cf(metadata, lost.as_bytes()).expect("deleted");
    node.flush_cf(metadata).expect("flushed");
    node.put_cf(metadata, lost.as_bytes(), "metadata")
        .expect("written");
    let log = host.path("db").join(host.newest_log());
    node.put("flushed", "").expect("written");
    node.flush().expect("flushed");
    drop(node);
    fs::remove_file(log).expect("removed");

    host.run(LIST).refused(3, &["is missing"]);
    let too_early = host
        .run(&format!("{LIST} --wal-recovery point-in-time"))
        .stderr;
    assert!(
        too_early.contains("repair the database first"),
        "{too_early}"
    );
    assert!(!too_early.contains("no certified blob"), "{too_early}");

    // The second run changes nothing, but the first may have been killed before it printed.
    for _ in 0..2 {
        let result = host.run(repair).exits(0).text();
        let (_, next) = result.split_once("next: ").expect("a next step");
        let (_, rest) = next.split_once("blob-snapshot check").expect(next);
        let (arguments, _) = rest.split_once('`').expect("the command ends");

        let mut after = listed(&host.run(&format!("check{arguments}")).exits(1));
        after.retain(|blob_id| !before.contains(blob_id));
        assert_eq!(after, [lost.to_string()]);
    }
}

#[test]
fn every_repair_suggests_listing_missing_metadata() {
    let restore = format!(
        "restore peer.bin {}",
        expecting(&fixture("../real-node/counted-v2.bin"))
    );
    for command in [&restore, "bootstrap --peer peer"] {
        let host = Host::new(2);
        let suggests_list = |options: &str| {
            let outcome = host.run(&format!("{command} {options}")).exits(0);
            assert!(!outcome.stderr.contains("metadata"), "{outcome:?}");
            outcome.text().contains("--missing-metadata")
        };
        assert!(!suggests_list("--db new --wal-recovery point-in-time"));

        host.unpack("healthy", "db");
        for option in ["", "", " --wal-recovery point-in-time"] {
            assert!(suggests_list(&format!("--db db --replace-tables{option}")));
        }
    }
}

fn certified_blob_with_metadata(node: &Db) -> BlobId {
    let metadata = node.cf_handle("metadata").expect("open");
    let aggregate = node.cf_handle(AGGREGATE).expect("open");
    for row in node.iterator_cf(aggregate, IteratorMode::Start) {
        let (key, value) = row.expect("read");
        let is_certified = BlobInfo::decode(&value)
            .expect("valid")
            .is_certified_at(Epoch(6));
        if is_certified && node.get_cf(metadata, &key).expect("read").is_some() {
            return BlobId::new((*key).try_into().expect("a blob ID"));
        }
    }
    panic!("the fixture has no such blob");
}

#[test]
fn missing_metadata_check_names_missing_marks_as_a_possible_cause() {
    let host = Host::new(1);
    for (db, list) in [("db", ""), ("marked", " --invalid-blobs peer.list")] {
        host.run(&format!("restore peer.bin --db {db}{list}"))
            .exits(0);
        let outcome = host.run(&format!("check {db} --missing-metadata")).exits(1);
        let names_marks = outcome.stderr.contains("first add the marks");
        assert_eq!(names_marks, list.is_empty(), "{outcome:?}");
    }
}
