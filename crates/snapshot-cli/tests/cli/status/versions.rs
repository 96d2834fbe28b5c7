//! A node whose snapshot has the network's rows in another format version, or lacks its marks. The
//! snapshots are from real nodes.

use std::fs;

use serde_json::{Value, json};

use super::{Node, ONLY_SNAPSHOTS};
use crate::walrus_1_62::recorded;

const SETTING: &str = "blob_info_snapshot.include_invalid_blobs_from_epoch";

/// A node with the files `v1.bin` and `v2.bin` of epoch 29, and with `right.bin` and `unmarked.bin`
/// of epoch 31.
fn node() -> Node {
    let node = Node::new();
    for (name, fixture) in [
        ("v1.bin", "other-version/epoch-29-version-1.bin"),
        ("v2.bin", "other-version/epoch-29-version-2.bin"),
        ("right.bin", "lost-marks/epoch-31-right.bin"),
        ("unmarked.bin", "lost-marks/epoch-31-without-marks.bin"),
    ] {
        node.write(name, fs::read(recorded(fixture)).expect("a fixture"));
    }
    node
}

/// The warning of `report` that contains `words`.
fn warning<'a>(report: &'a Value, words: &str) -> Option<&'a str> {
    let warnings = report["warnings"].as_array().expect("a list");
    let mut warnings = warnings.iter().filter_map(Value::as_str);
    warnings.find(|warning| warning.contains(words))
}

#[test]
fn status_differs_without_a_repair_if_the_chain_has_certified_another_format_version() {
    let upgrade = format!("upgrade it if it is older than Walrus v1.62, set {SETTING} to 29 in");
    let remove = format!("remove {SETTING}, and its section if that is then empty, from");
    for (own, certified, advice) in [(1, 2, upgrade), (2, 1, remove)] {
        let node = node();
        node.has(29, &format!("v{own}.bin"));
        let (_servers, chain) = node.serve(node.chain(29, &[(29, &format!("v{certified}.bin"))]));

        // The second run takes the comparison from the state of the first.
        let report = node.is("differs", &chain);
        assert_eq!(report["repair"], json!([]), "{report}");
        assert_eq!(report["comparisons"][0]["equal"], false, "{report}");
        let text = node.status(&chain).exits(1).text();
        let reason = format!("the network writes format version {certified}");
        for part in [&reason, &advice, "no repair is needed"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("bootstrap"), "{text}");
    }
}

#[test]
fn status_only_warns_if_a_peer_has_the_rows_in_another_format_version() {
    for (own, other) in [("v1.bin", "v2.bin"), ("v2.bin", "v1.bin")] {
        let node = node();
        node.has(29, own);
        node.publish(other, "peer");

        let report = node.is("agrees", "--peer peer");
        assert_eq!(report["comparisons"][0]["equal"], true, "{report}");
        let warning = warning(&report, "another format version").expect("a warning");
        for part in ["in epoch 29", SETTING, "upgrade"] {
            assert!(warning.contains(part), "{part}: {warning}");
        }
    }
}

#[test]
fn status_forgets_another_format_version_when_the_node_has_a_newer_snapshot() {
    let node = node();
    node.has(29, "v1.bin");
    let (servers, chain) = node.serve(node.chain(29, &[(29, "v2.bin")]));
    let options = format!("{chain} {ONLY_SNAPSHOTS}");
    let report = node.is("differs", &options);
    assert!(warning(&report, "in epoch 29").is_some(), "{report}");

    node.has(31, "right.bin");
    servers.describe(node.chain(31, &[(29, "v2.bin")]));
    let report = node.is("unchecked", &options);
    assert_eq!(warning(&report, "another format version"), None);
    assert_eq!(report["comparisons"], json!([]), "{report}");
}

#[test]
fn status_stops_warning_of_a_peers_format_version_when_the_node_has_a_newer_snapshot() {
    let node = node();
    node.has(29, "v1.bin");
    node.publish("v2.bin", "peer");
    let options = format!("--peer peer {ONLY_SNAPSHOTS}");
    let report = node.is("agrees", &options);
    assert!(warning(&report, "in epoch 29").is_some(), "{report}");

    node.has(31, "right.bin");
    let report = node.is("unchecked", &options);
    assert_eq!(report["comparisons"][0]["equal"], true, "{report}");
    assert_eq!(warning(&report, "another format version"), None);
}

#[test]
#[cfg(feature = "database")]
fn status_asks_for_no_list_of_invalid_blobs_next_to_a_repair_from_version_2() {
    const MISSING_LIST: &str = "restored without a complete list";

    let node = node();
    fs::remove_dir_all(node.dir().join("db")).expect("removed");
    node.run("restore v1.bin --db db").exits(0);
    let (servers, chain) = node.serve(node.chain(29, &[(29, "v1.bin")]));
    let report = node.is("unchecked", &chain);
    assert!(warning(&report, MISSING_LIST).is_some(), "{report}");

    let own = node
        .dir()
        .join("db/blob_info_snapshots/snapshot_epoch_31.bin");
    fs::copy(node.dir().join("unmarked.bin"), own).expect("copied");
    servers.describe(node.chain(31, &[(31, "right.bin")]));
    let report = node.is("differs", &chain);
    assert_ne!(report["repair"], json!([]), "{report}");
    assert_eq!(warning(&report, MISSING_LIST), None);
}
