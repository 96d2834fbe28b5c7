//! Each outcome of `tools/check-network.sh`, against a stand-in network on loopback.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use test_support::fast_clock;

use crate::support::stand_in::StandIn;
use crate::support::{
    Outcome, TempDir, cleaned, command, fixture, fixture_bytes, names, run, run_unjudged, temp_dir,
};

/// A private network has no default full node or aggregator, so no test can reach a public one.
const SYSTEM_OBJECT: &str = "0x1111111111111111111111111111111111111111111111111111111111111111";

/// The offset of the last byte of a snapshot's format version.
const VERSION_OFFSET: usize = 7;

/// The offset of the first byte of a counted snapshot's epoch.
const EPOCH_OFFSET: usize = 9;

struct Network {
    dir: TempDir,
    servers: StandIn,
    chain: Value,
    binary: PathBuf,
}

impl Network {
    /// A network that has certified a valid snapshot in epoch 10, and `newest` in epoch 11.
    fn certifying(newest: Vec<u8>) -> Self {
        let dir = temp_dir();
        let mut older = fixture_bytes("counted-v2.bin");
        older[EPOCH_OFFSET] = 10;

        let mut certified = Vec::new();
        let mut blobs = json!({});
        for (epoch, bytes) in [(10, older), (11, newest)] {
            let name = format!("{epoch}.bin");
            fs::write(dir.path().join(&name), bytes).expect("written");
            let printed = command(dir.path(), &format!("blob-id {name} --n-shards 10 --json"));
            let blob_id = printed.exits(0).json()["files"][0]["blob_id"].take();
            blobs[blob_id.as_str().expect("a blob ID")] = name.into();
            certified.push(json!({ "epoch": epoch, "blob_id": blob_id, "end_epoch": 64 }));
        }

        let chain = json!({
            "system_object": SYSTEM_OBJECT,
            "epoch": 11,
            "shards": [10],
            "certified": certified,
            "blobs": blobs,
        });
        Self {
            servers: StandIn::start(dir.path(), chain.clone()),
            dir,
            chain,
            binary: env!("CARGO_BIN_EXE_blob-snapshot").into(),
        }
    }

    fn healthy() -> Self {
        Self::certifying(fixture_bytes("counted-v2.bin"))
    }

    /// Changes one key of the stand-in's description.
    fn with(mut self, key: &str, value: Value) -> Self {
        self.chain[key] = value;
        self.servers.describe(self.chain.clone());
        self
    }

    /// Runs the script, and requires its exit code, the start of its line, and its cleanup.
    #[track_caller]
    fn assert_outcome(&self, code: i32, start: &str) -> Outcome {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/check-network.sh");
        let scratch = temp_dir();
        let mut check = cleaned(Command::new(script));
        check
            .args(["--system-object", SYSTEM_OBJECT])
            .args(["--sui-rpc", &self.servers.url])
            .args(["--from", &self.servers.aggregator])
            .env("BLOB_SNAPSHOT", &self.binary)
            .env("TMPDIR", scratch.path());

        let outcome = run_unjudged(&mut check).exits(code);
        let line = outcome.text();
        assert!(line.starts_with(start), "{line}");
        assert_eq!(line.lines().count(), 1, "{line}");
        assert_eq!(names(scratch.path()), [""; 0]);
        outcome
    }
}

#[test]
fn check_network_script_recreates_the_certified_snapshot_in_each_format_version() {
    for (name, version) in [("counted.bin", 1), ("counted-v2.bin", 2)] {
        let line = format!("same bytes: epoch 11, format version {version}, blob ID ");
        Network::certifying(fixture_bytes(name)).assert_outcome(0, &line);
    }
}

#[test]
fn check_network_script_fails_if_a_restored_row_differs_from_the_certified_snapshot() {
    // A version 2 file ends with the event number of a mark.
    let mut certified = fixture_bytes("counted-v2.bin");
    *certified.last_mut().expect("bytes") ^= 1;
    let mut network = Network::certifying(certified);

    // This program restores the unchanged file instead of the certified one. Another process
    // installs it, because a file cannot run while a forked test still has it open for writing.
    let faulty = format!(
        "#!/bin/sh\n\
         if [ \"$1\" = restore ]; then shift 2; set -- restore '{}' \"$@\"; fi\n\
         exec '{}' \"$@\"\n",
        fixture("counted-v2.bin").display(),
        network.binary.display()
    );
    let dir = network.dir.path();
    fs::write(dir.join("source"), faulty).expect("written");
    let mut install = Command::new("install");
    run(install.args(["source", "faulty"]).current_dir(dir)).exits(0);
    network.binary = dir.join("faulty");

    let outcome = network.assert_outcome(1, "bytes differ: epoch 11");
    let names_the_row = outcome.stderr.contains("M invalid_blobs ");
    assert!(names_the_row, "{}", outcome.stderr);
}

#[test]
fn check_network_script_fails_if_the_chain_has_stopped_certifying_snapshots() {
    let mut network = Network::healthy();
    // In epoch 64, every snapshot has expired.
    for (epoch, code, start) in [
        (13, 0, "same bytes: "),
        (14, 5, "certification stopped: "),
        (64, 5, "certification stopped: "),
    ] {
        network = network.with("epoch", epoch.into());
        let line = network.assert_outcome(code, start).text();
        assert!(line.contains(&format!("is in epoch {epoch}")), "{line}");
    }
}

#[test]
fn check_network_script_fails_if_the_certified_snapshot_has_a_trailing_byte() {
    let mut longer = fixture_bytes("counted-v2.bin");
    longer.push(0);
    Network::certifying(longer).assert_outcome(1, "bytes differ: fetch rejects");
}

#[test]
fn check_network_script_reports_an_unreachable_chain_or_an_unavailable_snapshot() {
    const GRPC_UNAVAILABLE: u8 = 14;
    if fast_clock::ran_in_child() {
        return;
    }

    let network = Network::healthy().with("fail", GRPC_UNAVAILABLE.into());
    network.assert_outcome(3, "unreachable: no Sui full node");

    // The aggregator still has the older snapshot, which must not pass for the newest.
    let network = Network::healthy();
    let older = network.chain["certified"][0]["blob_id"].as_str();
    let blobs = json!({ older.expect("a blob ID"): "10.bin" });
    network
        .with("blobs", blobs)
        .assert_outcome(3, "unreachable: ");
}

#[test]
fn check_network_script_reports_if_the_network_uses_a_format_that_is_too_new() {
    let known = fixture_bytes("counted-v2.bin");
    // The header's length precedes the epoch. The section's tag and count, the first key, and the
    // lengths of key and value come between the header and the first value.
    let first_value = EPOCH_OFFSET + usize::from(known[EPOCH_OFFSET - 1]) + 1 + 8 + 32 + 2;
    for offset in [VERSION_OFFSET, first_value] {
        let mut newer = known.clone();
        newer[offset] = 100;
        Network::certifying(newer).assert_outcome(4, "newer format: ");
    }

    let network = Network::healthy().with("trailing", 1.into());
    network.assert_outcome(4, "newer format: ");
}

#[test]
fn check_network_script_says_that_nothing_was_checked_if_no_snapshot_is_certified() {
    let mut network = Network::healthy().with("certified", json!([]));
    network.assert_outcome(2, "not checked: there is no certified snapshot");

    network.binary = network.dir.path().join("missing");
    network.assert_outcome(2, "not checked: fetch exited with code 127");
}
