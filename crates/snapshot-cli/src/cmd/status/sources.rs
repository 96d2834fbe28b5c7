//! The snapshots that other nodes have, according to the chain, the peers' catalogs and the reference file.

use snapshot_file::filesystem::is_same_file;
use snapshot_format::Epoch;
use snapshot_transport::{Chain, ChainState, Location, read_catalog};
use snapshot_trust::ShardCount;

use super::args::StatusArgs;
use super::claim::{Claim, Id};
use super::reference;
use crate::error::{Cause, CliError, Result};
use crate::input::read_chain;
use crate::output::Output;

#[derive(Default)]
pub(super) struct Sources {
    pub(super) chain: Option<Chain>,
    /// `None` if no chain is configured, or it cannot be read.
    pub(super) state: Option<ChainState>,
    pub(super) claims: Vec<Claim>,
    /// Errors that rule out success, unless the chain has certified the node's snapshot.
    pub(super) errors: Vec<CliError>,
    /// Errors that only rule out `pending`, such as one peer that is down.
    pub(super) minor_errors: Vec<CliError>,
}

impl Sources {
    pub(super) fn read(args: &StatusArgs, out: &mut Output) -> Result<Self> {
        let mut all = Self {
            chain: args.chain.chain()?,
            ..Self::default()
        };
        let state = all.chain.as_ref().map(|chain| read_chain(chain, out));
        all.state = state.and_then(|state| state.map_err(|it| all.errors.push(it)).ok());
        let shards = all.shards();
        let snapshots = all.state.iter().flat_map(|state| &state.snapshots);
        for certified in snapshots.flat_map(|snapshots| &snapshots.certified) {
            let id = Id::Blob(certified.blob_id, shards);
            all.claims.push(Claim::new(certified.epoch, id, None));
        }
        for (index, peer) in args.peer.iter().enumerate() {
            let is_same = |other: &Location| match (peer, other) {
                (Location::Directory(peer), Location::Directory(other)) => {
                    is_same_file(peer, other)
                }
                _ => peer == other,
            };
            if args.peer.iter().take(index).any(is_same) {
                out.warn(format_args!(
                    "the peer {peer} is named twice, and counts as one node"
                ));
                continue;
            }
            if let Err(cause) = all.read_peer(peer, out) {
                let error = CliError::new("transport", cause);
                all.minor_errors.push(error.context("cannot read a peer"));
            }
        }
        if let Some(path) = &args.reference {
            let setting = if args.as_watch {
                "BLOB_SNAPSHOT_REFERENCE"
            } else {
                "--reference"
            };
            let read = reference::read(path, setting, shards);
            let (claims, errors) = read.unwrap_or_else(|error| (Vec::new(), vec![error]));
            if claims.is_empty() && errors.is_empty() {
                let name = path.display();
                out.warn(format_args!("{name} has no digest, so nothing is compared"));
            }
            // A blob ID depends on the number of shards, which only the chain can tell for a private network.
            let is_private = (all.chain.as_ref()).is_some_and(|it| it.aggregator().is_none());
            let knows_shards = all.state.is_some() || !is_private;
            let is_comparable = |claim: &Claim| knows_shards || !matches!(claim.id, Id::Blob(..));
            all.claims.extend(claims.into_iter().filter(is_comparable));
            all.errors.extend(errors);
        }
        let last = all.last_possible_epoch();
        if let Some(claim) = all.claims.iter().find(|claim| claim.epoch > last) {
            let (source, epoch) = (claim.source(), claim.epoch);
            let message = format!("{source} has epoch {epoch}, which the chain has not reached");
            all.minor_errors.push(CliError::new("transport", message));
        }
        all.claims.retain(|claim| claim.epoch <= last);
        Ok(all)
    }

    fn read_peer(&mut self, peer: &Location, out: &Output) -> Result<(), Cause> {
        let name = peer.to_string();
        for entry in (out.meter().stages(|it| read_catalog(peer, it))?).entries() {
            let id = Id::Blob(entry.blob_id, ShardCount::new(entry.n_shards)?);
            self.claims.push(Claim::new(entry.epoch, id, Some(&name)));
        }
        Ok(())
    }

    pub(super) fn shards(&self) -> ShardCount {
        (self.state.as_ref()).map_or(ShardCount::MAINNET, |state| state.shards)
    }

    /// Later epochs belong to another network, or to Testnet before it was redeployed.
    pub(super) fn last_possible_epoch(&self) -> Epoch {
        Epoch((self.state.as_ref()).map_or(u32::MAX, |state| state.epoch.0.saturating_add(1)))
    }

    pub(super) fn is_certified(&self, epoch: Epoch) -> bool {
        (self.claims.iter()).any(|claim| claim.epoch == epoch && claim.source.is_none())
    }

    /// The claims that decide about `epoch`: the chain's if there is one, and otherwise all others.
    pub(super) fn deciding(&self, epoch: Epoch) -> Vec<Claim> {
        let is_certified = self.is_certified(epoch);
        let decides = |it: &&Claim| it.epoch == epoch && it.source.is_none() == is_certified;
        self.claims.iter().filter(decides).cloned().collect()
    }
}
