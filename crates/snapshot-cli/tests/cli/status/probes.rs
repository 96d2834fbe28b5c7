//! The requests with which `status` tests whether the peers deliver their snapshots.

use std::collections::BTreeSet;
use std::ops::Range;

use serde_json::{Value, json};
use snapshot_format::BlobId;
use test_support::fast_clock;

use super::Node;
use crate::scripted::{Scripted, file};

const STATUS: &str = "status --config node.yaml --state state --n-shards 10";
const MISSING_EPOCHS: Range<u8> = 12..42;

/// Makes the catalog of `peer` list 30 later epochs, whose files it does not have.
fn list_missing_epochs(node: &Node, peer: &str) {
    let path = format!("{peer}/catalog.json");
    let mut catalog: Value = serde_json::from_str(&node.read(&path)).expect("JSON");
    let entries = catalog["snapshots"].as_array_mut().expect("a list");
    for epoch in MISSING_EPOCHS {
        let mut entry = entries[0].clone();
        entry["epoch"] = json!(epoch);
        entry["blob_id"] = json!(BlobId::new([epoch; 32]));
        entries.push(entry);
    }
    node.write(&path, catalog.to_string());
}

/// Runs `line` with a server for the store `peer`, and returns the epochs that it is asked for.
fn requested_epochs(node: &Node, peer: &str, line: &str) -> BTreeSet<u32> {
    let root = node.dir().join(peer);
    let server = Scripted::start(move |request| file(request, &root.join(&request.path)));
    node.run(&format!("{line} --peer {}", server.url()));
    let epoch_of = |head: &String| head.split('/').nth(1)?.parse().ok();
    server.heads().iter().filter_map(epoch_of).collect()
}

#[test]
fn status_probes_no_more_epochs_than_fetch_tries() {
    let node = Node::new();
    node.publish("11.bin", "peer");
    list_missing_epochs(&node, "peer");

    let by_fetch = requested_epochs(&node, "peer", "fetch -o got.bin");
    let by_status = requested_epochs(&node, "peer", STATUS);
    assert_eq!(by_fetch, (32..42).collect());
    assert_eq!(by_status, by_fetch);
}

#[test]
fn status_probes_few_epochs_although_the_reference_contradicts_all_of_them() {
    if fast_clock::ran_in_child() {
        return;
    }

    let node = Node::new();
    node.has(11, "wrong.bin");
    for peer in ["b", "c"] {
        node.publish("11.bin", peer);
        list_missing_epochs(&node, peer);
    }
    let other = BlobId::new([0xff; 32]);
    let lines = MISSING_EPOCHS.map(|epoch| format!("{epoch} {other}\n").repeat(2));
    node.write("blob-snapshot-reference", lines.collect::<String>());

    let epochs = requested_epochs(&node, "b", &format!("{STATUS} --peer c"));
    assert!(epochs.contains(&41) && epochs.len() <= 12, "{epochs:?}");
}
