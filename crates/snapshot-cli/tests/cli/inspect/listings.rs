//! `inspect` of a store, and of a node's directory of snapshots.

use std::fs;

use serde_json::json;
use test_support::server::{Fault, Files, Server};

use crate::support::{command, fixture, temp_dir};

const BLOB_ID: &str = "CCY2Fy53ovbxPXTl9mFw3t6jDpG8YT6mJwTDyMVSU2w";

#[test]
fn inspect_lists_the_snapshots_in_a_store_by_reading_only_the_catalog() {
    let digest = "ab".repeat(32);
    let entry = |epoch: u32| {
        json!({
            "epoch": epoch, "size": 500, "blob_id": BLOB_ID, "n_shards": 10, "certified": epoch == 9
        })
    };
    let catalog = json!({
        "format": "blob-snapshot-catalog-1",
        "snapshots": [entry(9), entry(10), entry(11)],
        "invalid_blobs": [{"epoch": 10, "digest": digest}],
        "nodes": {"a": {
            "10": {"modified": 1, "content": digest, "version": 1},
            "11": {"version": 77},
        }},
    })
    .to_string();
    let dir = temp_dir();
    fs::write(dir.path().join("catalog.json"), &catalog).expect("written");
    let files = Files::from([("catalog.json".to_owned(), catalog.clone().into_bytes())]);
    let server = Server::start(files, |_| Fault::Nothing);
    let url = server.url();
    let inspect = |store: &str| command(dir.path(), &format!("inspect {store}"));

    for store in [".", &url, &format!("{url}/catalog.json")] {
        let text = inspect(store).exits(0).text();
        assert!(text.contains("nothing is verified"), "{text}");
        let words: Vec<&str> = text.split_whitespace().collect();
        let rows = "9 - 500 @ 10 no yes 10 1 500 @ 10 yes no 11 77 500 @ 10 no no";
        assert!(
            words.join(" ").ends_with(&rows.replace('@', BLOB_ID)),
            "{text}"
        );
    }
    assert_eq!(server.requests().len(), 2);

    inspect(&format!("{url}/other")).refused(3, &["cannot list the store", "catalog.json"]);
    inspect(&format!("walrus+{url}")).refused(2, &["has no catalog"]);
    fs::write(dir.path().join("catalog.json"), &catalog[..100]).expect("written");
    inspect(".").refused(3, &["not a valid catalog"]);
}

#[test]
fn inspect_lists_the_snapshots_and_checkpoints_of_a_node() {
    let dir = temp_dir();
    let snapshots = dir.path().join("blob_info_snapshots");
    let inspect = || command(dir.path(), "inspect blob_info_snapshots --json");
    fs::create_dir(&snapshots).expect("created");
    assert_eq!(inspect().exits(0).json()["entries"], json!([]));

    let snapshot = snapshots.join("snapshot_epoch_11.bin");
    let size = fs::copy(fixture("counted-v2.bin"), &snapshot).expect("copied");
    fs::create_dir(snapshots.join("checkpoint_epoch_9")).expect("created");
    fs::write(snapshots.join("snapshot_epoch_12.bin.tmp"), "").expect("written");
    let entries = &inspect().exits(0).json()["entries"];
    let column = |name: &str| json!([entries[0][name], entries[1][name], entries[2][name]]);
    assert_eq!(
        column("kind"),
        json!(["checkpoint", "snapshot", "temporary"])
    );
    assert_eq!(column("epoch"), json!([9, 11, 12]));
    assert_eq!(column("version"), json!([null, 2, null]));
    assert_eq!(column("size"), json!([null, size, 0]));

    fs::write(snapshot, "").expect("written");
    assert!(inspect().exits(3).json()["entries"][1]["error"].is_string());
}
