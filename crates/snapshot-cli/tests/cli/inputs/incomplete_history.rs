//! A node that started on an empty disk after the first events had expired.
//!
//! `walrus-node` v1.56 left both fixtures on a private network, where it panicked at every start.
//! One has its rows in the WAL, and the other in SST files.

use std::fs;

use node_tables::{ColumnFamily, NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus};
use snapshot_format::Epoch;

use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT};
use crate::support::{NOT_RUNNING, contents};

const CAUSE: &str = "has incomplete history: it started on an empty database";
const BOOTSTRAP: &str = "bootstrap --config node.yaml --peer peer";
const STATUS: &str = "status --config node.yaml --reference reference --state state --n-shards 10";
const CATCHING_UP: NodeStatus = NodeStatus::RecoveryCatchUpWithIncompleteHistory {
    first_complete_epoch: Epoch(3),
    epoch_at_start: Epoch(6),
};

#[test]
fn commands_report_that_a_node_missed_old_events_until_bootstrap_repairs_it() {
    for fixture in ["incomplete-history", "incomplete-history-restarted"] {
        let host = Host::new(2);
        host.unpack(fixture, "db");
        let before = contents(&host.path("db"));

        let if_absent = format!("{BOOTSTRAP} --if-absent");
        for line in [
            &if_absent,
            "check db",
            "digest db",
            "diff db peer.bin",
            "dump db",
        ] {
            let stderr = host
                .run(line)
                .refused(3, &[CAUSE, "--replace-tables"])
                .stderr;
            assert!(!stderr.contains("is corrupt"), "{stderr}");
        }
        let verdict = host.run(STATUS).exits(1).text();
        assert!(verdict.contains(CAUSE), "{verdict}");
        assert!(!verdict.contains("A lost database"), "{verdict}");
        assert!(contents(&host.path("db")) == before);

        // The peer's snapshot is from another network than these fixtures.
        host.run(&format!("{BOOTSTRAP} --replace-tables --allow-other-blobs"))
            .exits(0);
        assert_eq!(host.run(&if_absent).exits(0).stderr, "");
        host.run("digest db peer.bin").exits(0);
    }
}

#[test]
fn bootstrap_warns_if_an_existing_database_missed_old_events_but_has_all_its_pools() {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.put(
        "db",
        NODE_STATUS_FAMILY,
        NODE_STATUS_KEY,
        &CATCHING_UP.encode(),
    );

    let stderr = host
        .run(&format!("{BOOTSTRAP} --if-absent"))
        .exits(0)
        .stderr;
    assert!(
        stderr.starts_with("warning: ") && stderr.contains(CAUSE),
        "{stderr}"
    );
    assert!(
        stderr.contains("or one of its blobs") && !stderr.contains("can start"),
        "{stderr}"
    );

    // The snapshot of the lost database agrees with the network.
    host.copy_snapshot_to(SNAPSHOT);
    let stderr = host
        .run("publish --config node.yaml --to store")
        .exits(0)
        .stderr;
    assert!(stderr.contains(CAUSE), "{stderr}");
    let verdict = host.run(STATUS).exits(1).text();
    assert!(verdict.contains(CAUSE), "{verdict}");
}

#[test]
fn commands_suggest_a_repair_if_a_node_caught_up_but_lacks_a_storage_pool() {
    let host = Host::new(2);
    host.unpack("incomplete-history-restarted", "db");
    host.put(
        "db",
        NODE_STATUS_FAMILY,
        NODE_STATUS_KEY,
        &NodeStatus::Active.encode(),
    );

    host.run("bootstrap --config node.yaml --peer store --if-absent")
        .refused(3, &["it panics", "--replace-tables"]);
    host.run("check db")
        .refused(3, &["the first events had expired"]);

    let without_snapshot = host.run(STATUS).exits(1);
    host.copy_snapshot_to(SNAPSHOT);
    let with_agreeing_snapshot = host.run(STATUS).exits(1);
    for status in [without_snapshot, with_agreeing_snapshot] {
        assert!(status.text().contains("it panics"), "{status:?}");
        assert!(status.stderr.contains("--replace-tables"), "{status:?}");
    }
}

#[test]
fn bootstrap_reports_that_a_running_node_missed_old_events() {
    let host = Host::without_peer(2);
    let if_absent = |db| host.run(&format!("bootstrap --db {db} --peer store --if-absent"));

    host.unpack("incomplete-history-restarted", "panicking");
    let _node = host.open("panicking");
    if_absent("panicking").refused(
        3,
        &[
            CAUSE,
            "--replace-tables",
            "stop it only when that dry run says so",
        ],
    );

    host.unpack("healthy", "db");
    let node = host.open("db");
    assert_eq!(if_absent("db").exits(0).stderr, "");

    let family = node.cf_handle(NODE_STATUS_FAMILY).expect("a column family");
    node.put_cf(family, NODE_STATUS_KEY, CATCHING_UP.encode())
        .expect("written");
    let stderr = if_absent("db").exits(0).stderr;
    assert!(stderr.contains(CAUSE), "{stderr}");
}

#[test]
fn status_reports_a_dropped_storage_pool_table_even_if_the_snapshot_has_no_pools() {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    let pools = ColumnFamily::StoragePoolInfo.name();
    host.open("db").drop_cf(pools).expect("dropped");
    host.run(STATUS).refused(3, &[pools, "tables were dropped"]);

    // Opening creates the table again, so the checkpoint has no pools.
    host.take_checkpoint(CHECKPOINT);
    host.write_boundary(CHECKPOINT, 2);
    host.run(&format!("create {CHECKPOINT} --framing counted -o own.bin"))
        .exits(0);
    fs::remove_dir_all(host.path(CHECKPOINT)).expect("removed");
    fs::rename(host.path("own.bin"), host.path(SNAPSHOT)).expect("moved");
    let digests = host.run(&format!("digest {SNAPSHOT}")).exits(0);
    fs::write(host.path("reference"), digests.stdout).expect("written");
    assert_eq!(host.run(STATUS).exits(0).stderr, NOT_RUNNING);

    host.open("db").drop_cf(pools).expect("dropped");
    host.run(STATUS).refused(3, &[pools, "tables were dropped"]);
}
