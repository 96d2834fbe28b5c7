//! Stores and states in which some epochs have a format version that this release does not know.

use std::fs;
use std::sync::Mutex;

use serde_json::{Value, json};

use snapshot_trust::{BlobEncoder, ShardCount};

use super::{Change, Host, PUBLISH_NODE, STATUS, UNKNOWN, field_at, snapshot};
use crate::support::{contents, expecting};

impl Host {
    /// Publishes `epoch` in an unknown format version, as a later release would do for the first
    /// node in the catalog of `store`.
    fn publish_newer(&self, store: &str, epoch: u32) {
        let mut bytes = snapshot(epoch);
        bytes[7] = UNKNOWN;
        let name = format!("{store}/{epoch}/snapshot_epoch_{epoch}");
        fs::create_dir_all(self.path(&format!("{store}/{epoch}"))).expect("created");
        self.write(&format!("{name}.bin"), &bytes);
        self.write(&format!("{name}.future"), "a new kind of file");

        let encoder = BlobEncoder::new(ShardCount::new(10).expect("valid"));
        let spill = Mutex::new(Vec::new());
        let metadata = encoder
            .encode(&bytes.as_slice(), bytes.len() as u64, &spill)
            .expect("encoded");
        self.write(&format!("{name}.meta"), metadata.to_bytes());

        let file = format!("{store}/catalog.json");
        let mut catalog = self.json(&file);
        let entries = catalog["snapshots"].as_array_mut().expect("a list");
        entries.retain(|entry| entry["epoch"] != epoch);
        entries.push(json!({
            "epoch": epoch,
            "size": bytes.len(),
            "blob_id": metadata.blob_id(),
            "n_shards": 10,
            "certified": false,
        }));
        if catalog["nodes"].is_null() {
            catalog["nodes"] = json!({"another": {}});
        }
        *field_at(&mut catalog, &format!("nodes/*/{epoch}")) = newer_origin();
        self.write(&file, catalog.to_string());
    }

    fn listed(&self, store: &str) -> Vec<u64> {
        let catalog = self.json(&format!("{store}/catalog.json"));
        let entries = catalog["snapshots"].as_array().expect("a list");
        let epochs = entries.iter().map(|entry| entry["epoch"].as_u64());
        epochs.flatten().collect()
    }

    /// The keys in the catalog of `store` that have the newer origin of `epoch`.
    fn keys_of_newer(&self, epoch: u32) -> Vec<String> {
        let catalog = self.json("store/catalog.json");
        let nodes = catalog["nodes"].as_object().expect("nodes");
        let has_origin = |origins: &Value| origins[epoch.to_string()] == newer_origin();
        let keys = nodes.iter().filter(|(_, origins)| has_origin(origins));
        keys.map(|(key, _)| key.clone()).collect()
    }
}

fn newer_origin() -> Value {
    json!({"modified": 1, "content": "another kind of digest", "version": UNKNOWN, "future": [1]})
}

#[test]
fn fetch_and_bootstrap_suggest_an_earlier_epoch_if_the_latest_has_a_future_format() {
    let host = Host::new();
    host.publish_newer("store", 12);

    for line in [
        "fetch --peer store -o got.bin",
        "bootstrap --peer store --db new",
    ] {
        host.run(line)
            .refused(1, &["newer snapshot format", "--epoch selects an older"]);
        host.run(&format!("{line} --epoch 11")).exits(0);
    }
    assert!(host.read("got.bin") == snapshot(11));
    assert!(host.read("new/blob_info_snapshots/RESTORED_SNAPSHOT") == snapshot(11));
}

#[test]
fn publish_refuses_to_overwrite_a_catalog_record_from_a_future_release() {
    let host = Host::new();
    host.publish_newer("store", 12);
    host.write("store/12/snapshot_epoch_12.bin", snapshot(12));

    let publish = "publish 12.bin --to store --force";
    host.run(publish)
        .refused(3, &["record of epoch 12", "catalog.json"]);

    let mut catalog = host.json("store/catalog.json");
    let origins = field_at(&mut catalog, "nodes/*").as_object_mut();
    origins.expect("origins").remove("12");
    host.write("store/catalog.json", catalog.to_string());
    host.run(publish).exits(0);
}

#[test]
fn status_reports_that_the_snapshot_of_a_peer_has_a_newer_format_version() {
    let host = Host::new();
    host.publish_newer("peer", 12);
    let text = host.run(STATUS).exits(1).text();
    assert!(text.contains("behind: peer has epoch 12"), "{text}");

    let host = Host::new();
    fs::remove_dir_all(host.path("state")).expect("removed");
    host.publish_newer("peer", 11);
    host.run(STATUS).refused(3, &["newer format version"]);

    // Without the catalog's word, the snapshot's header shows the same.
    let mut catalog = host.json("peer/catalog.json");
    catalog["nodes"] = json!({});
    host.write("peer/catalog.json", catalog.to_string());
    host.run(STATUS).refused(3, &["newer format version"]);
}

#[test]
fn prune_does_not_delete_snapshots_from_a_future_release() {
    let host = Host::new();
    for epoch in [12, 13] {
        host.write("next.bin", snapshot(epoch));
        host.run("publish next.bin --to peer").exits(0);
    }
    host.publish_newer("peer", 10);
    host.publish_newer("peer", 14);
    let files = || [10, 14].map(|epoch| contents(&host.path(&format!("peer/{epoch}"))));
    let before = files();

    // Epoch 11 has the only list of invalid blobs.
    let stderr = host.run("prune peer --keep 1").exits(0).stderr;
    assert!(stderr.contains("newer software wrote: 10, 14"), "{stderr}");
    assert_eq!(host.listed("peer"), [10, 11, 13, 14]);

    fs::remove_file(host.path("peer/catalog.json")).expect("removed");
    host.run("prune peer --keep 1").exits(0);
    assert_eq!(host.listed("peer"), [10, 11, 13, 14]);
    assert!(files() == before);
}

#[test]
fn publish_does_not_delete_a_snapshot_from_a_future_release_even_after_a_repair() {
    let host = Host::new();
    host.publish_newer("store", 10);
    let files = contents(&host.path("store/10"));
    let former_keys = host.keys_of_newer(10);

    let proof = expecting(&host.path("12.bin"));
    host.run(&format!("restore 12.bin {proof} --db db --replace-tables"))
        .exits(0);
    let stderr = host.run(PUBLISH_NODE).exits(0).stderr;
    assert!(stderr.contains("newer software wrote them: 10"), "{stderr}");
    assert_eq!(host.listed("store"), [10, 11, 12]);
    assert!(contents(&host.path("store/10")) == files);
    // Under the former key, a later release still finds that it must withdraw the epoch.
    assert_eq!(host.keys_of_newer(10), former_keys);

    let catalog = host.read("store/catalog.json");
    assert_eq!(host.run(PUBLISH_NODE).exits(0).stderr, "");
    assert!(host.read("store/catalog.json") == catalog);
}

#[test]
fn publish_keeps_catalog_records_from_a_future_release_if_the_host_name_changes() {
    let host = Host::new();
    host.publish_newer("store", 10);
    let former_keys = host.keys_of_newer(10);

    let config = "public_host: a.example.com\npublic_port: 9185\n";
    host.configure("node.yaml", "db", config);
    host.run(PUBLISH_NODE).exits(0);

    let catalog = host.json("store/catalog.json");
    let keys: Vec<_> = catalog["nodes"]
        .as_object()
        .expect("nodes")
        .keys()
        .cloned()
        .collect();
    assert_ne!(keys, former_keys);
    assert_eq!(host.keys_of_newer(10), keys);
}

#[test]
fn status_drops_a_record_that_it_cannot_read_from_its_state_file() {
    let host = Host::new();
    let mut state = host.json("state/status.json");
    *field_at(&mut state, "*/12") = field_at(&mut state, "*/11").clone();
    host.write("state/status.json", state.to_string());
    host.change("state/status.json", Change::Field("*/12/record/version"));

    host.run(STATUS).exits(0);
    let mut state = host.json("state/status.json");
    let records = field_at(&mut state, "*").as_object().expect("records");
    assert_eq!(records.keys().collect::<Vec<_>>(), ["11"]);
}
