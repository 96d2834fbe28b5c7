//! Replays the answers of the full node of a network whose nodes vote by themselves.

use std::fs;

use serde_json::{Value, json};
use snapshot_file::Progress;
use snapshot_transport::Chain;
use snapshot_trust::chain::SnapshotState;

use super::{Logged, recorded};
use crate::support::stand_in::StandIn;
use crate::support::{TempDir, command, temp_dir};

const FIRST_NETWORK: &str = "0xce8555f6c5ebe34de3aec99923f882e3b9c87390849f50fe8f762aa8487dff5d";
const SECOND_NETWORK: &str = "0x24f536b0a707ae2ef8db04f36129824aae3494717f0de83162a4b5bf900aabf8";

struct Replay {
    servers: StandIn,
    /// Has the recordings, which the servers read for each call.
    _dir: TempDir,
}

impl Replay {
    fn start() -> Self {
        let dir = temp_dir();
        test_support::unpack(&recorded("full-node.tar.zst"), dir.path());
        let servers = StandIn::start(dir.path(), json!({}));
        Self { servers, _dir: dir }
    }

    /// Reads the recorded `state` of `network`, which must be in `epoch`.
    fn snapshots(&self, state: &str, network: &str, epoch: u32) -> SnapshotState {
        self.servers.describe(json!({ "recording": state }));
        let network = network.parse().expect("an ID");
        let chain = Chain::new(network, std::slice::from_ref(&self.servers.url)).expect("a URL");
        let read = chain.read_reporting(&Progress::new(), &mut |_| {});

        let read = read.expect(state);
        assert_eq!((read.epoch.0, read.shards.get()), (epoch, 13), "{state}");
        read.snapshots.expect("the contract has snapshots")
    }

    /// The report of `status` on a node that has written `bytes` in `epoch`.
    fn status(&self, state: &str, network: &str, epoch: u32, bytes: &[u8]) -> Value {
        self.servers.describe(json!({ "recording": state }));
        let node = temp_dir();
        let own = node.path().join(format!("snapshot_epoch_{epoch}.bin"));
        fs::write(own, bytes).expect("written");

        let chain = format!("--system-object {network} --sui-rpc {}", self.servers.url);
        let line = format!("status --json --snapshot-dir . --state state {chain}");
        command(node.path(), &line).json()
    }
}

#[test]
fn chain_client_decodes_the_snapshots_that_real_nodes_have_certified() {
    let replay = Replay::start();
    for (state, epochs) in [
        ("epoch-06-certified", 1..=6),
        ("epoch-14-certified", 3..=14),
        ("epoch-29-certified", 18..=29),
    ] {
        let snapshots = replay.snapshots(state, FIRST_NETWORK, *epochs.end());
        let certified = snapshots.certified.iter().map(|snapshot| snapshot.epoch.0);
        assert!(certified.eq(epochs), "{snapshots:?}");
        assert_eq!(snapshots.weights, [], "{state}");

        for snapshot in snapshots.certified {
            // The fixtures end with epoch 15.
            if snapshot.epoch.0 <= 15 {
                let logged = Logged::of(snapshot.epoch.0);
                assert_eq!(snapshot.blob_id.to_string(), logged.blob_id, "{state}");
            }
        }
    }
}

#[test]
fn chain_client_decodes_real_tallies_with_one_vote_and_without_any() {
    let replay = Replay::start();
    let one = replay.snapshots("epoch-33-one-vote", FIRST_NETWORK, 33);
    let certified = one.certified.iter().map(|snapshot| snapshot.epoch.0);
    assert!(certified.eq(21..=32), "{one:?}");
    assert_eq!((one.tally_epoch.0, one.voters.len()), (33, 1));
    assert!(matches!(one.weights[..], [(_, 4)]), "{one:?}");

    let none = replay.snapshots("second-network-nobody-votes", SECOND_NETWORK, 1);
    assert_eq!(none.certified, []);
    assert_eq!(none.weights, []);
    assert_eq!(none.voters, []);
}

#[test]
fn status_agrees_with_a_real_chain_only_if_it_has_certified_the_nodes_file() {
    let replay = Replay::start();
    for (state, epoch) in [("epoch-06-certified", 6), ("epoch-14-certified", 14)] {
        let report = replay.status(state, FIRST_NETWORK, epoch, &Logged::of(epoch).bytes());
        assert_eq!(report["status"], "agrees", "{report}");
    }

    for (version, verdict) in [(1, "differs"), (2, "agrees")] {
        let file = recorded(&format!("other-version/epoch-29-version-{version}.bin"));
        let bytes = fs::read(file).expect("a fixture");
        let report = replay.status("epoch-29-certified", FIRST_NETWORK, 29, &bytes);
        assert_eq!(report["status"], verdict, "{report}");
    }

    let state = "second-network-nobody-votes";
    let report = replay.status(state, SECOND_NETWORK, 1, &Logged::of(1).bytes());
    assert_eq!(report["status"], "unchecked", "{report}");
    assert!(report.to_string().contains("has certified no snapshot"));
}
