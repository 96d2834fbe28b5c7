//! `bootstrap` gets a proof for another snapshot than the one that the chain has certified.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};

use super::Network;
use crate::support::{Outcome, command};

const CONTRADICTION: &str = "error: nothing was installed: the chain has certified another";

/// Publishes `file` for `shards` in a new store, and bootstraps from it with its blob ID.
fn bootstrap_by_blob_id(network: &Network, file: &str, shards: u16, options: &str) -> Outcome {
    let dir = network.path();
    let store = format!("{file}-{shards}");
    fs::create_dir_all(dir.join(&store)).expect("created");
    let shards = format!("--n-shards {shards}");
    command(dir, &format!("publish {file} {shards} --to {store}")).exits(0);

    let blob_id = command(dir, &format!("blob-id {file} {shards}")).text();
    let proof = format!("--expect-blob-id={} {shards}", &blob_id[..43]);
    network.run(&format!("bootstrap --from {store} {proof}{options}"))
}

#[test]
fn bootstrap_refuses_a_blob_id_that_the_chain_contradicts() {
    let network = Network::new();
    for options in [" --dry-run", ""] {
        bootstrap_by_blob_id(&network, "wrong.bin", 10, options)
            .refused(1, &[CONTRADICTION, &network.good, "--certified"]);
    }
    assert!(!network.path().join("db/CURRENT").exists());

    // Blob IDs for different numbers of shards show nothing.
    bootstrap_by_blob_id(&network, "good.bin", 13, " --dry-run").exits(0);
    bootstrap_by_blob_id(&network, "good.bin", 10, "").exits(0);
}

#[test]
fn bootstrap_refuses_a_sealed_file_only_if_the_chain_contradicts_its_rows() {
    let network = Network::new();
    for name in ["wrong", "good"] {
        let line = format!("convert {name}.bin -o {name}-sealed.bin");
        command(network.path(), &line).exits(0);
    }

    bootstrap_by_blob_id(&network, "wrong-sealed.bin", 10, "").refused(1, &[CONTRADICTION]);
    assert!(!network.path().join("db/CURRENT").exists());
    bootstrap_by_blob_id(&network, "good-sealed.bin", 10, "").exits(0);
}

#[test]
fn bootstrap_refuses_a_certificate_that_the_chain_contradicts() {
    let network = Network::new();
    let dir = network.path();
    let key = dir.join("key");
    fs::write(&key, "BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj").expect("written");
    fs::set_permissions(&key, Permissions::from_mode(0o600)).expect("changed");
    let attest = "attest wrong.bin --key key --network testnet --n-shards 10 -o a.json";
    command(dir, attest).exits(0);

    let attestation = fs::read(dir.join("a.json")).expect("written");
    let attestation: Value = serde_json::from_slice(&attestation).expect("JSON");
    let member = json!({ "name": "a", "public_key": attestation["public_key"], "weight": 10 });
    let committee =
        json!({ "network": "testnet", "epoch": 11, "n_shards": 10, "members": [member] });
    fs::write(dir.join("committee"), committee.to_string()).expect("written");
    command(dir, "certify a.json --committee committee -o c.json").exits(0);
    fs::create_dir(dir.join("store")).expect("created");
    let publish = "publish wrong.bin --certificate c.json --committee committee --to store";
    command(dir, publish).exits(0);

    network
        .run("bootstrap --from store --committee committee")
        .refused(1, &[CONTRADICTION]);
}
