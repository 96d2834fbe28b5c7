//! The requests with which `status` tests whether the peers deliver their snapshots.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use snapshot_format::BlobId;

use super::Node;
use crate::scripted::{Scripted, file};

#[test]
fn status_probes_no_more_epochs_than_fetch_tries() {
    let node = Node::new();
    node.publish("11.bin", "peer");

    // The peer lists 30 later epochs, whose files it does not have.
    let mut catalog: Value = serde_json::from_str(&node.read("peer/catalog.json")).expect("JSON");
    let entries = catalog["snapshots"].as_array_mut().expect("a list");
    for epoch in 12..42 {
        let mut entry = entries[0].clone();
        entry["epoch"] = json!(epoch);
        entry["blob_id"] = json!(BlobId::new([epoch; 32]));
        entries.push(entry);
    }
    node.write("peer/catalog.json", catalog.to_string());

    let requested_epochs = |line: &str| -> BTreeSet<u32> {
        let root = node.dir().join("peer");
        let peer = Scripted::start(move |request| file(request, &root.join(&request.path)));
        node.run(&format!("{line} --peer {}", peer.url()));
        let epoch_of = |head: &String| head.split('/').nth(1)?.parse().ok();
        peer.heads().iter().filter_map(epoch_of).collect()
    };
    let by_fetch = requested_epochs("fetch -o got.bin");
    let by_status = requested_epochs("status --config node.yaml --state state --n-shards 10");
    assert_eq!(by_fetch, (32..42).collect());
    assert_eq!(by_status, by_fetch);
}
