//! `digest --files` with default options prints a node's own digest, and passes no node that it has
//! not compared.

use std::fs;

use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT};

/// A node with the hook's checkpoint, and its own snapshot of the same boundary.
fn node() -> Host {
    let host = Host::without_peer(1);
    host.unpack("healthy", "db");
    host.take_checkpoint(CHECKPOINT);
    host.write_boundary(CHECKPOINT, 1);
    host.copy_snapshot_to(SNAPSHOT);
    host
}

/// The first digest that `digest --files` prints for `arguments`.
#[track_caller]
fn file_digest(host: &Host, arguments: &str) -> String {
    let outcome = host.run(&format!("digest --files {arguments}")).exits(0);
    outcome.text()[..16].to_owned()
}

#[test]
fn digest_files_prints_the_nodes_digest_if_the_event_cursor_is_known() {
    let host = node();
    let logged = file_digest(&host, SNAPSHOT);
    assert_eq!(file_digest(&host, CHECKPOINT), logged);

    // A checkpoint without a cursor does not change the digest of the other input.
    let plain = "plain/checkpoint_epoch_6";
    host.take_checkpoint(plain);
    assert_eq!(file_digest(&host, &format!("{CHECKPOINT} {plain}")), logged);

    let header = &host.run(&format!("inspect {SNAPSHOT} --json")).json()["header"];
    let cursor = format!(
        "--event-tx-digest {} --event-seq {} --next-event-index {}",
        header["event_id"]["tx_digest"].as_str().expect("a digest"),
        header["event_id"]["event_seq"],
        header["next_event_index"]
    );
    assert_ne!(file_digest(&host, plain), logged);
    assert_eq!(file_digest(&host, &format!("{plain} {cursor}")), logged);
}

#[test]
fn digest_files_accepts_the_digest_of_each_file_that_create_writes_from_a_checkpoint() {
    let host = node();
    for (file, options) in [("sealed", ""), ("no-cursor", " --next-event-index 0")] {
        host.run(&format!("create {CHECKPOINT} -o {file}{options}"))
            .exits(0);
        host.run(&format!("verify {file} --expect-framing sealed"))
            .exits(0);
        let created = file_digest(&host, file);
        file_digest(&host, &format!("{CHECKPOINT} --expect-digest {created}"));
    }

    let other = format!("digest --files {CHECKPOINT} --expect-digest 0123456789abcdef");
    host.run(&other).refused(1, &["file digest is"]);
}

#[test]
fn digest_files_fails_if_a_node_is_alone_in_its_epoch() {
    let host = node();
    host.copy_snapshot_to("b/snapshot_epoch_6.bin");
    for dir in ["c", "d"] {
        let file = format!("{dir}/snapshot_epoch_7.bin");
        host.copy_snapshot_to(&file);
        let mut bytes = fs::read(host.path(&file)).expect("copied");
        // The epoch is the first field of the header.
        bytes[9] = 7;
        fs::write(host.path(&file), bytes).expect("written");
    }
    let later_pair = "c/snapshot_epoch_7.bin d/snapshot_epoch_7.bin";

    // Two files of one node do not check that node.
    let outcome = host
        .run(&format!(
            "digest --files {CHECKPOINT} {SNAPSHOT} {later_pair}"
        ))
        .refused(1, &["nothing is compared with", SNAPSHOT]);
    assert_eq!(outcome.text().lines().count(), 4);

    let two_pairs = format!("{SNAPSHOT} b/snapshot_epoch_6.bin {later_pair}");
    file_digest(&host, &two_pairs);
    file_digest(&host, &format!("{CHECKPOINT} {SNAPSHOT}"));
}

#[test]
fn digest_files_fails_if_a_node_is_alone_at_its_event() {
    let host = node();
    host.unpack("behind", "behind");
    host.run(&format!("digest --files behind {SNAPSHOT}"))
        .refused(1, &["behind", SNAPSHOT]);
}
