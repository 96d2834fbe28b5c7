//! The gauge `blob_snapshot_damaged`, which tells proven damage from having nothing to compare
//! with.

use std::fs;

use crate::inputs::node_state::corrupt_first_blocks;
use crate::outputs::unwritable::set_mode;
use crate::support::databases::{object_id, row};
use crate::support::real_node::{Host, SNAPSHOT};

const OBJECTS: &str = "per_object_blob_info";

/// A healthy node without any source, which is therefore always `unchecked`.
fn node() -> Host {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    // Opening the database moves its rows from the WAL to SST files.
    drop(host.open("db"));
    host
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
    let damages: [fn(&Host); 4] = [
        |host| corrupt_first_blocks(host, OBJECTS),
        |host| corrupt_first_blocks(host, "aggregate_blob_info"),
        |host| host.open("db").drop_cf(OBJECTS).expect("dropped"),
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
