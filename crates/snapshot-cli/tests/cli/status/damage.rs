//! The gauge `blob_snapshot_damaged`, which tells proven damage from having nothing to compare
//! with.

use std::fs;

use node_tables::NODE_STATUS_FAMILY;
use snapshot_store::wal::read_manifest;

use crate::inputs::node_state::corrupt_first_blocks;
use crate::outputs::unwritable::set_mode;
use crate::support::databases::{make_database, object_id, row};
use crate::support::real_node::{Host, SNAPSHOT};

const OBJECTS: &str = "per_object_blob_info";
const AGGREGATE: &str = "aggregate_blob_info";
const STATUS: &str = "status --config node.yaml --reference reference --state state --n-shards 10";

/// A healthy node without any source, which is therefore always `unchecked`.
fn node() -> Host {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    // Opening the database moves its rows from the WAL to SST files.
    drop(host.open("db"));
    host
}

/// Drops `aggregate_blob_info`, and lets a start of the node create it again.
pub(crate) fn empty_aggregate(host: &Host) {
    host.open("db").drop_cf(AGGREGATE).expect("dropped");
    drop(host.open("db"));
}

/// Runs `status`, and returns the gauge's value, if it has one.
fn gauge(host: &Host) -> Option<String> {
    host.run("status --config node.yaml --state state --n-shards 10 --textfile node.prom");
    let metrics = fs::read_to_string(host.path("node.prom")).expect("a textfile");
    let mut lines = metrics.lines();
    let value = lines.find_map(|line| line.strip_prefix("blob_snapshot_damaged "));
    value.map(str::to_owned)
}

#[test]
fn damage_gauge_is_raised_by_each_kind_of_proven_damage_until_the_repair() {
    let damages: [fn(&Host); 5] = [
        |host| corrupt_first_blocks(host, OBJECTS),
        |host| corrupt_first_blocks(host, AGGREGATE),
        |host| host.open("db").drop_cf(OBJECTS).expect("dropped"),
        empty_aggregate,
        // The snapshot lacks this older object.
        |host| host.put("db", OBJECTS, object_id(1).as_bytes(), &row(1).encode()),
    ];
    for damage in damages {
        let host = node();
        damage(&host);
        assert_eq!(gauge(&host).as_deref(), Some("1"));

        host.run("bootstrap --config node.yaml --peer peer --replace-tables")
            .exits(0);
        assert_eq!(gauge(&host).as_deref(), Some("0"));
    }
}

#[test]
fn damage_gauge_is_zero_for_a_healthy_node_that_is_stopped_or_running() {
    let host = node();
    assert_eq!(gauge(&host).as_deref(), Some("0"));
    let _running = host.open("db");
    assert_eq!(gauge(&host).as_deref(), Some("0"));
}

#[test]
fn damage_gauge_is_neither_raised_nor_cleared_by_a_user_who_cannot_read_the_database() {
    for is_damaged in [false, true] {
        let mut host = node();
        if is_damaged {
            corrupt_first_blocks(&host, OBJECTS);
        }
        gauge(&host);
        fs::remove_dir_all(host.path("state")).expect("removed");
        set_mode(&host.path("node.prom"), 0o666);

        host.deny_access_to_database();
        assert_eq!(gauge(&host).as_deref(), is_damaged.then_some("1"));
    }
}

#[test]
fn damage_gauge_is_not_raised_during_the_first_start_of_a_node() {
    let host = Host::without_peer(2);
    drop(make_database(&host.path("db"), &[]));
    assert_eq!(gauge(&host), None);
}

#[test]
fn status_reports_an_aggregate_table_that_a_start_has_created_again() {
    let host = node();
    host.run(STATUS).exits(0);
    empty_aggregate(&host);

    let words = ["lacks the rows of most blobs", "--dry-run"];
    host.run(STATUS).refused(3, &words);
    let _running = host.open("db");
    host.run(STATUS).refused(3, &words);
}

#[test]
fn status_names_the_corrupt_file_in_the_database_of_a_running_node() {
    // RocksDB reads these bytes in a scan, in a lookup, and when it opens the file.
    let first_block: fn(usize) -> usize = |_| 10;
    let footer: fn(usize) -> usize = |length| length - 1;
    for (family, offset) in [
        (OBJECTS, first_block),
        (NODE_STATUS_FAMILY, first_block),
        (OBJECTS, footer),
    ] {
        let host = node();
        let _running = host.open("db");
        let manifest = read_manifest(&host.path("db")).expect("a manifest");
        let tables = &manifest.family(family).expect("a column family").tables;
        let number = tables.keys().next_back().expect("a file");
        let file = host.path(&format!("db/{number:06}.sst"));
        let mut bytes = fs::read(&file).expect("read");
        let offset = offset(bytes.len());
        bytes[offset] ^= 1;
        fs::write(&file, bytes).expect("written");

        let outcome = host.run(STATUS).refused(3, &[&file.display().to_string()]);
        for path in outcome
            .stderr
            .split(' ')
            .filter(|word| word.ends_with(".sst"))
        {
            assert!(fs::exists(path).expect("readable"), "{outcome:?}");
        }
    }
}
