//! A hint blames no healthy peer or intact file, and names only settings that work.

use std::fs;

use node_tables::{COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, GARBAGE_COLLECTOR_FAMILY};

use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT};

const STATUS: &str = "status --config node.yaml --peer peer --state state --n-shards 10";
const PUBLISH: &str = "publish --config node.yaml --to store";

fn host_with_snapshot() -> Host {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    host
}

#[test]
fn expected_blob_id_hint_names_the_framing_of_a_sealed_file() {
    let host = Host::new(2);
    host.run("convert peer.bin -o sealed.bin").exits(0);
    let id_of = |file: &str| {
        let text = host.run(&format!("blob-id {file}")).exits(0).text();
        text.split(' ').next().expect("a blob ID").to_owned()
    };

    let expect_counted = format!("--expect-blob-id={}", id_of("peer.bin"));
    for command in ["verify sealed.bin", "restore sealed.bin --db db"] {
        host.run(&format!("{command} {expect_counted}"))
            .refused(1, &["convert this sealed file"]);
    }

    let line = format!("verify peer.bin --expect-blob-id={}", id_of("sealed.bin"));
    let outcome = host.run(&line).exits(1);
    assert!(!outcome.stderr.contains("convert"), "{outcome:?}");
}

#[test]
fn fetch_blames_no_peer_for_an_epoch_that_only_an_option_names() {
    let host = Host::new(2);
    for option in ["--epoch", "--min-epoch"] {
        let outcome = host
            .run(&format!("fetch --peer peer -o got.bin {option} 60"))
            .refused(1, &["choose another epoch"]);
        assert!(!outcome.stderr.contains("stopped"), "{outcome:?}");
    }
    host.run("fetch --peer peer -o got.bin --epoch 7")
        .refused(1, &["epoch 7 is not published yet"]);
}

#[test]
fn status_does_not_deny_the_peers_because_of_a_mistyped_reference() {
    let host = host_with_snapshot();
    fs::write(host.path("reference"), "6 0123456789abcde\n").expect("written");

    host.run(&format!("{STATUS} --reference reference"))
        .refused(3, &["reference, line 1", "the peers have this node's rows"]);
}

#[test]
fn corrupt_snapshot_of_the_node_is_not_blamed_on_a_download() {
    let host = host_with_snapshot();
    let intact = fs::read(host.path(SNAPSHOT)).expect("read");
    let truncated = &intact[..intact.len() / 2];
    let zeros = [0; 4096];
    let with_zeroed_tail = [truncated, &zeros].concat();

    for content in [&[], &zeros[..], truncated, &with_zeroed_tail] {
        fs::write(host.path(SNAPSHOT), content).expect("written");
        for line in [STATUS, PUBLISH, &format!("digest {SNAPSHOT}")] {
            let outcome = host.run(line).refused(3, &["delete the file"]);
            assert!(!outcome.stderr.contains("download"), "{outcome:?}");
        }
    }

    // Outside the node's directory, a download is a likely cause.
    fs::write(host.path("snapshot_epoch_6.bin"), "").expect("written");
    host.run("digest snapshot_epoch_6.bin")
        .refused(3, &["download"]);
}

/// The value `snapshot` of `blob_info_snapshot.hook` turns off the hook of `docs/lifecycle.md`.
#[test]
fn publish_recommends_only_mode_live_for_a_node_that_writes_only_checkpoints() {
    let host = host_with_snapshot();
    // The database moves on too. Otherwise the checkpoint would be from before a rollback.
    for key in [COLLECTION_STARTED_KEY, COLLECTION_COMPLETED_KEY] {
        host.put("db", GARBAGE_COLLECTOR_FAMILY, key, &8_u32.to_le_bytes());
    }
    let later_checkpoint = CHECKPOINT.replace("epoch_6", "epoch_8");
    fs::create_dir(host.path(&later_checkpoint)).expect("created");
    host.run(PUBLISH).refused(3, &["mode to live"]);

    fs::remove_file(host.path(SNAPSHOT)).expect("removed");
    host.run(PUBLISH).refused(3, &["mode to live"]);
}
