//! The reference file has the digest of a sealed file, and the node has written a counted file.

use std::fs;

use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT};

const STATUS: &str = "status --snapshot-dir own --state state --n-shards 10 --json";
const OWN: &str = "own/snapshot_epoch_6.bin";

/// The node's snapshot, and the reference files `sealed` and `plain`. They have the digests of
/// another node's checkpoint, with and without its event cursor.
fn node_with_references() -> Host {
    let host = Host::without_peer(1);
    host.copy_snapshot_to(OWN);
    host.unpack("healthy", "db");
    host.take_checkpoint(CHECKPOINT);
    let write_reference = |name| {
        let line = format!("digest --files {CHECKPOINT} --framing sealed");
        fs::write(host.path(name), host.run(&line).exits(0).stdout).expect("written");
    };
    write_reference("plain");
    host.write_boundary(CHECKPOINT, 1);
    write_reference("sealed");
    host
}

#[test]
fn status_agrees_with_a_sealed_digest_of_the_nodes_rows() {
    let host = node_with_references();
    fs::write(host.path("other"), format!("0123456789abcdef  {SNAPSHOT}")).expect("written");

    for (reference, verdict) in [
        ("sealed", "agrees"),
        ("plain", "agrees"),
        ("other", "differs"),
    ] {
        let report = host
            .run(&format!("{STATUS} --reference {reference}"))
            .json();
        assert_eq!(report["status"], verdict, "{report}");
    }
}

/// Replaces the node's snapshot with a snapshot of the next epoch.
fn pass_boundary(host: &Host) {
    let mut next = fs::read(host.path(OWN)).expect("copied");
    // The epoch is the first field of the header.
    next[9] = 7;
    fs::write(host.path("own/snapshot_epoch_7.bin"), next).expect("written");
    fs::remove_file(host.path(OWN)).expect("removed");
}

#[test]
fn status_matches_a_sealed_digest_that_arrives_after_the_node_has_deleted_its_file() {
    let host = node_with_references();
    fs::write(host.path("earlier"), "5 0123456789abcdef").expect("written");
    host.run(&format!("{STATUS} --reference earlier")).exits(0);
    pass_boundary(&host);

    for reference in ["sealed", "plain"] {
        let report = host
            .run(&format!("{STATUS} --reference {reference}"))
            .json();
        assert_eq!(report["status"], "pending", "{report}");
        assert_eq!(report["compared_epoch"], 6, "{report}");
    }
}

#[test]
fn status_does_not_blame_the_node_for_a_sealed_digest_that_it_can_no_longer_compute() {
    let host = node_with_references();
    host.run(STATUS).exits(3);
    pass_boundary(&host);

    let report = host.run(&format!("{STATUS} --reference sealed")).json();
    assert_eq!(report["status"], "unchecked", "{report}");
}
