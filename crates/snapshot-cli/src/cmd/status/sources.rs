//! The snapshots that other nodes have, according to the chain, the peers' catalogs and the reference file.

use std::collections::BTreeMap;
use std::path::Path;

use snapshot_format::{BlobId, FormatVersion};
use snapshot_transport::{Catalog, Chain, ChainState, Location};
use snapshot_trust::ShardCount;

use super::args::StatusArgs;
use super::facts::{ChainFacts, Claim, Facts, Id, Source, Vote, Weight};
use super::reference;
use crate::error::{Cause, CliError, Result};
use crate::input::{peers, read_chain};
use crate::output::Output;

#[derive(Default)]
pub(super) struct Sources {
    pub(super) chain: Option<Chain>,
    /// The peers that answered.
    pub(super) peers: Vec<Location>,
    /// The chain and the peers that did not.
    pub(super) failed: Vec<Source>,
    pub(super) errors: Vec<CliError>,
    /// The format versions that the peers' catalogs state.
    pub(super) versions: BTreeMap<BlobId, FormatVersion>,
}

impl Sources {
    /// Adds the chain and all claims to `facts`. `db` is the node's database.
    pub(super) fn read(
        args: &StatusArgs,
        db: &Path,
        facts: &mut Facts,
        out: &mut Output,
    ) -> Result<Self> {
        let mut all = Self::default();
        if let Some(chain) = args.chain.chain()? {
            match read_chain(&chain, out) {
                Ok(state) => add_chain(&chain, &state, facts),
                Err(error) => all.fail(Source::Chain, error),
            }
            all.chain = Some(chain);
        }
        for (peer, catalog) in
            peers::ask(&args.peer, Some(db), peers::TIME_LIMIT, |it| out.warn(it))
        {
            if !peer.is_authenticated() {
                out.warn(format_args!("anyone on the network path can forge the answer of the peer {peer}: use https://"));
            }
            let source = Source::Peer(peer.to_string());
            match catalog.and_then(|catalog| all.add_peer(&source, &catalog, facts)) {
                Ok(()) => all.peers.push(peer),
                Err(cause) => {
                    let context = format!("cannot use the peer {peer}");
                    all.fail(source, CliError::new("transport", cause).context(context));
                }
            }
        }
        if let Some(path) = &args.reference {
            all.read_reference(path, args.as_watch, facts, out);
        }
        Ok(all)
    }

    fn add_peer(
        &mut self,
        source: &Source,
        catalog: &Catalog,
        facts: &mut Facts,
    ) -> Result<(), Cause> {
        let newest = catalog.entries().next_back();
        let newest = newest.ok_or("it has no snapshot")?.epoch;
        if facts.chain.as_ref().is_some_and(|it| it.epoch < newest) {
            return Err(format!("it has epoch {newest}, which the chain has not reached").into());
        }
        // The node's blob ID must be computed for each number, which takes hours for a large one.
        let limit = shards(facts).max(ShardCount::MAINNET.get());
        for entry in catalog.entries() {
            if ShardCount::new(entry.n_shards)?.get() > limit {
                return Err(format!("it has more than {limit} shards").into());
            }
        }
        for entry in catalog.entries() {
            let id = Id::Blob(entry.blob_id, entry.n_shards);
            (facts.claims).push(Claim::new(entry.epoch, id, source.clone()));
            let origin = catalog.origin(entry.epoch);
            (self.versions).extend(origin.map(|it| (entry.blob_id, it.version)));
        }
        Ok(())
    }

    fn fail(&mut self, source: Source, error: CliError) {
        self.failed.push(source);
        self.errors.push(error);
    }

    fn read_reference(&mut self, path: &Path, as_watch: bool, facts: &mut Facts, out: &mut Output) {
        let setting = if as_watch {
            "BLOB_SNAPSHOT_REFERENCE"
        } else {
            "--reference"
        };
        let read = reference::read(path, setting);
        let (entries, errors) = read.unwrap_or_else(|error| (Vec::new(), vec![error]));
        let claim = |(epoch, id, line)| {
            let id = match id {
                reference::Id::Blob(id) => Id::Blob(id, shards(facts)),
                reference::Id::Content(digest) => Id::Content(digest),
                reference::Id::File(digest) => Id::File(digest),
            };
            Claim::new(epoch, id, Source::Reference(line))
        };
        let mut claims = Vec::from_iter(entries.into_iter().map(claim));
        if claims.is_empty() && errors.is_empty() {
            let name = path.display();
            out.warn(format_args!("{name} has no digest, so nothing is compared"));
        }
        let count = claims.len();
        // A blob ID depends on the number of shards, which only the chain can tell for a private network.
        let is_private = (self.chain.as_ref()).is_some_and(|it| it.aggregator().is_none());
        if facts.chain.is_none() && is_private {
            claims.retain(|claim| !matches!(claim.id, Id::Blob(..)));
        }
        facts.is_reference_unread = !errors.is_empty() || claims.len() < count;
        self.errors.extend(errors);
        if let Some(claim) = claims.iter().find(|it| !facts.is_possible(it.epoch)) {
            let (source, epoch) = (&claim.source, claim.epoch);
            let message = format!("{source} has epoch {epoch}, which the chain has not reached");
            self.errors.push(CliError::new("transport", message));
        }
        claims.retain(|claim| facts.is_possible(claim.epoch));
        facts.claims.extend(claims);
    }
}

pub(super) fn shards(facts: &Facts) -> u16 {
    (facts.chain.as_ref()).map_or(ShardCount::MAINNET.get(), |chain| chain.n_shards)
}

fn add_chain(chain: &Chain, state: &ChainState, facts: &mut Facts) {
    let (snapshots, epoch, n_shards) = (state.snapshots.as_ref(), state.epoch, state.shards.get());
    for certified in snapshots.iter().flat_map(|it| &it.certified) {
        let id = Id::Blob(certified.blob_id, n_shards);
        (facts.claims).push(Claim::new(certified.epoch, id, Source::Chain));
    }
    // The contract does not clear the tally at a boundary.
    let tally = snapshots.filter(|it| it.tally_epoch == epoch && !it.weights.is_empty());
    let weight = |&(blob_id, weight)| Weight { blob_id, weight };
    facts.chain = Some(ChainFacts {
        network: chain.network.to_string(),
        epoch,
        n_shards,
        last_certified_epoch: snapshots.and_then(|it| Some(it.certified.last()?.epoch)),
        vote: tally.map(|tally| Vote {
            quorum: u32::from(n_shards) * 2 / 3 + 1,
            own_weight: None,
            weights: tally.weights.iter().map(weight).collect(),
        }),
    });
}
