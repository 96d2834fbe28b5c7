//! Caches the last ballot of each peer between runs of `status`.
//!
//! A *ballot* has a peer's votes: for each epoch, the blob ID of its snapshot and the digest of its
//! list of invalid blobs. If a peer's store cannot be read, its cached ballot counts instead, so
//! that an outage neither causes nor clears the verdict `differs`. A new answer replaces the whole
//! ballot, which withdraws any vote that the store no longer lists.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use snapshot_format::{Epoch, InvalidBlobsDigest};

use crate::cmd::status::facts::{Claimant, Facts, SnapshotId};
use crate::cmd::status::node::state_dir::STATE_FILE;
use crate::cmd::status::node::{Node, SAVED_EPOCHS};
use crate::error::Result;
use crate::output::Output;
use crate::peers::{LastBallots, NodeId, Snapshot};

const FILE: &str = "peers.json";

#[derive(Default, Serialize, Deserialize)]
struct SavedBallots {
    network: Option<String>,
    ballots: LastBallots,
}

/// Loads the cached ballots. Discards them if the node has since moved to an earlier epoch or to
/// another network.
pub(crate) fn load(node: &Node, facts: &Facts) -> LastBallots {
    let mut saved = node
        .state_dir
        .load(FILE, &node.key)
        .unwrap_or_else(|| from_release_0_4(node));
    if node.has_gone_back || node.is_other_network(saved.network.as_deref()) {
        return LastBallots::new();
    }

    if let Some(chain) = &facts.chain {
        for ballot in saved.ballots.values_mut() {
            ballot.retain_epochs(|epoch| epoch <= chain.epoch);
        }
    }
    saved.ballots
}

pub(crate) fn save(node: &Node, facts: &Facts, out: &mut Output) -> Result<()> {
    if facts.peers.is_empty() {
        return Ok(());
    }

    // A store can list any number of epochs, but only those near the node's can be compared.
    let mut ballots = facts.peers_with_cache.ballots();
    let node_epoch = facts.epoch.or(facts.restored).unwrap_or(Epoch(0));
    for ballot in ballots.values_mut() {
        ballot.retain_epochs(|epoch| epoch.0.abs_diff(node_epoch.0) < SAVED_EPOCHS);
    }

    let network = node.network.clone();
    let saved = SavedBallots { network, ballots };
    node.state_dir.save(FILE, &node.key, &saved, out)
}

/// Reads the ballots from the state of releases 0.3 and 0.4, which store the peers' votes in
/// [`STATE_FILE`], in one record for each epoch.
fn from_release_0_4(node: &Node) -> SavedBallots {
    #[derive(Deserialize)]
    struct OldRecord {
        network: Option<String>,
        #[serde(default)]
        claims: Vec<OldClaim>,
        marks: Option<OldMarks>,
    }
    #[derive(Deserialize)]
    struct OldClaim {
        id: SnapshotId,
        source: Claimant,
        #[serde(default)]
        nodes: Vec<NodeId>,
    }
    #[derive(Deserialize)]
    struct OldMarks {
        #[serde(default)]
        votes: Vec<OldVote>,
    }
    #[derive(Deserialize)]
    struct OldVote {
        voter: String,
        value: Option<InvalidBlobsDigest>,
    }

    let state: Option<BTreeMap<Epoch, OldRecord>> = node.state_dir.load(STATE_FILE, &node.key);
    let mut saved = SavedBallots::default();
    for (epoch, record) in state.unwrap_or_default() {
        saved.network = record.network;
        for claim in record.claims {
            if let Claimant::Peer(name) = claim.source
                && let SnapshotId::Blob(blob_id, n_shards) = claim.id
            {
                let ballot = saved.ballots.entry(name).or_default();
                ballot.publishers = claim.nodes;
                ballot
                    .snapshots
                    .insert(epoch, Snapshot { blob_id, n_shards });
            }
        }

        let Some(marks) = record.marks else {
            continue;
        };
        for vote in marks.votes {
            if let Some(ballot) = saved.ballots.get_mut(&vote.voter)
                && let Some(digest) = vote.value
            {
                ballot.lists.insert(epoch, digest);
            }
        }
    }
    saved
}
