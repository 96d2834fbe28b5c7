//! No message promises a snapshot that the node's configuration has turned off.

use std::fs;

use crate::support::Outcome;
use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT};

const STATUS: &str = "status --config node.yaml --reference reference --state state --n-shards 10";
const PUBLISH: &str = "publish --config node.yaml --to store";
const SETTING: &str = "blob_info_snapshot.enabled";

/// A host whose configuration has `enabled: false` in this `section`.
fn host_with_disabled(section: &str) -> Host {
    let host = Host::new(2);
    let config = fs::read_to_string(host.path("node.yaml")).expect("read");
    let config = format!("{config}{section}:\n  enabled: false\n");
    fs::write(host.path("node.yaml"), config).expect("written");
    host
}

fn all_text(outcome: &Outcome) -> String {
    outcome.text() + &outcome.stderr
}

#[track_caller]
fn assert_names_setting(outcome: &Outcome) {
    let text = all_text(outcome);
    assert!(text.contains(SETTING), "{text}");
    assert!(!text.contains("next epoch boundary"), "{text}");
}

#[test]
fn disabled_snapshots_are_named_if_the_node_has_no_snapshot() {
    let host = host_with_disabled("blob_info_snapshot");
    host.unpack("healthy", "db");
    assert_names_setting(&host.run(STATUS).exits(1));
    assert_names_setting(&host.run(PUBLISH).exits(0));

    fs::create_dir_all(host.path(CHECKPOINT)).expect("created");
    assert_names_setting(&host.run(PUBLISH).exits(3));
}

#[test]
fn disabled_snapshots_are_named_after_a_restore() {
    let host = host_with_disabled("blob_info_snapshot");
    host.run("restore peer.bin --db db").exits(0);
    assert_names_setting(&host.run(STATUS).exits(0));

    let saved = host.path("db/blob_info_snapshots/RESTORED_SNAPSHOT");
    fs::write(&saved, "corrupt").expect("written");
    assert_names_setting(&host.run(PUBLISH).exits(3));
    fs::remove_file(&saved).expect("removed");
    assert_names_setting(&host.run(PUBLISH).exits(0));
}

#[test]
fn disabled_snapshots_are_named_only_once_the_last_snapshot_is_outdated() {
    let host = host_with_disabled("blob_info_snapshot");
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    for line in [STATUS, PUBLISH] {
        let text = all_text(&host.run(line).exits(0));
        assert!(!text.contains(SETTING), "{text}");
    }

    fs::write(host.path("reference"), "7 0123456789abcdef\n").expect("written");
    assert_names_setting(&host.run(STATUS).exits(1));
}

#[test]
fn disabled_snapshots_are_not_inferred_from_another_section() {
    let host = host_with_disabled("live_upload_deferral");
    host.unpack("healthy", "db");
    for line in [STATUS, PUBLISH] {
        let text = all_text(&host.run(line));
        assert!(text.contains("next epoch boundary"), "{text}");
        assert!(!text.contains(SETTING), "{text}");
    }
}
