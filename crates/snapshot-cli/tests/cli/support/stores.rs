//! Builds stores with one certified snapshot, by running `attest`, `certify` and `publish`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::OnceLock;

use serde_json::{Value, json};
use snapshot_format::{BlobId, Epoch};
use snapshot_trust::Committee;
use test_support::server::Files;

use crate::support::{command, names, temp_dir};

/// A generated snapshot, with its blob ID for 100 shards and the committee that certified it.
pub(crate) struct Made {
    pub(crate) bytes: Vec<u8>,
    pub(crate) blob_id: BlobId,
    pub(crate) committee: Committee,
    /// The files of a store with this snapshot.
    pub(crate) files: Files,
}

/// A snapshot that is large enough to be downloaded in several pieces. It is built only once.
pub(crate) fn made() -> &'static Made {
    static MADE: OnceLock<Made> = OnceLock::new();
    MADE.get_or_init(|| make(9, 90_000))
}

/// Generates a snapshot, certifies it with a committee of one member, and publishes it.
pub(crate) fn make(epoch: u32, rows: u32) -> Made {
    let dir = temp_dir();
    let path = |name: &str| dir.path().join(name);
    let read = |name: &str| fs::read(path(name)).expect("readable");
    let bytes = test_support::rows::snapshot(Epoch(epoch), rows);
    fs::write(path("s.bin"), &bytes).expect("written");
    fs::write(path("key"), "BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj").expect("written");
    fs::set_permissions(path("key"), Permissions::from_mode(0o600)).expect("changed");
    let attest = "attest s.bin --key key --network mainnet --n-shards 100 -o a.json";
    command(dir.path(), attest).exits(0);

    let attestation: Value = serde_json::from_slice(&read("a.json")).expect("JSON");
    let member =
        json!({"name": "the only one", "public_key": attestation["public_key"], "weight": 100});
    let committee =
        json!({"network": "mainnet", "epoch": epoch, "n_shards": 100, "members": [member]});
    fs::write(path("committee.json"), committee.to_string()).expect("written");
    command(
        dir.path(),
        "certify a.json --committee committee.json -o c.json",
    )
    .exits(0);

    fs::create_dir(path("store")).expect("created");
    let publish = "publish s.bin --certificate c.json --committee committee.json --to store --json";
    let published = command(dir.path(), publish).exits(0).json();
    let files = names(&path(&format!("store/{epoch}"))).into_iter();
    let files = files.map(|name| format!("{epoch}/{name}"));
    let files = files.chain(["catalog.json".to_owned()]);
    let with_bytes = |name: String| (name.clone(), read(&format!("store/{name}")));
    Made {
        bytes,
        blob_id: serde_json::from_value(published["blob_id"].clone()).expect("a blob ID"),
        committee: Committee::from_json(&read("committee.json")).expect("a committee"),
        files: files.map(with_bytes).collect(),
    }
}
