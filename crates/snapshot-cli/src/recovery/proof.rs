//! Decides which snapshots a download may take, on the word of the chain or of the peers.

use std::collections::BTreeMap;

use snapshot_format::{BlobId, Epoch};
use snapshot_transport::{CatalogEntry, ChainState, FetchError, FetchOptions, Proof};
use snapshot_trust::ShardCount;

use super::Reporter;
use super::no_winner::{self, is_requested};
use crate::error::{CliError, FailureKind, Result};
use crate::output::Escaped;
use crate::peers::Peers;

/// Whose word proves a snapshot.
pub(crate) enum Authority {
    /// The command line has a blob ID or committees.
    Given(Proof),
    Chain,
    /// The peers, except for an epoch that the chain has certified.
    Peers,
}

/// Who has the snapshots that were chosen.
#[derive(PartialEq, Eq)]
pub(super) enum Availability {
    /// The chain has certified at least one of them, so aggregators have it too.
    OnWalrus,
    OnMirrorsOnly,
}

/// A snapshot that may be taken.
struct Choice {
    blob_id: BlobId,
    shards: ShardCount,
    is_certified: bool,
}

type Choices = BTreeMap<Epoch, Choice>;

/// Removes the epochs that the chain has not reached from the peers' catalogs.
pub(crate) fn ignore_future_epochs(peers: &mut Peers, current: Epoch, reporter: Reporter<'_>) {
    peers.review(|answer| {
        let Ok(catalog) = &mut answer.catalog else {
            return;
        };
        let epochs = catalog.entries().map(|entry| entry.epoch);
        let future: Vec<Epoch> = epochs.filter(|epoch| *epoch > current).collect();
        if let Some(epoch) = future.last() {
            reporter.warn(format_args!(
                "the peer {} lists epoch {epoch}, which is ignored, because the chain is in epoch \
                 {current}",
                Escaped(&answer.location)
            ));
        }
        for epoch in future {
            catalog.remove(epoch);
        }
    });
}

/// Sets the snapshots that `options` may take, and adds the peers that have them as mirrors. The
/// transport tries the snapshots newest first.
pub(super) fn choose(
    options: &mut FetchOptions,
    authority: Authority,
    chain: Option<&ChainState>,
    peers: &Peers,
    reporter: Reporter<'_>,
) -> Result<Availability> {
    let trusts_peers = match authority {
        Authority::Given(proof) => {
            options.proof = proof;
            options.sources.extend(peers.locations(|_| true));
            return Ok(Availability::OnMirrorsOnly);
        }
        Authority::Chain => false,
        Authority::Peers => true,
    };

    let mut choices = Choices::new();
    if trusts_peers {
        add_winners(&mut choices, peers);
    }
    if let Some(chain) = chain {
        add_certified(&mut choices, chain);
    }
    choices.retain(|epoch, _| is_requested(options, *epoch));
    if options.fallback {
        wait_for_peers(&mut choices, peers, reporter);
    }

    let Some(newest) = choices.values().next_back() else {
        if trusts_peers {
            return Err(no_winner::error(peers, options, chain));
        }
        return Err(CliError::new(FailureKind::Chain, FetchError::NotCertified));
    };
    options.proof = Proof::BlobId {
        blob_id: newest.blob_id,
        shards: newest.shards,
    };
    options.certified = choices
        .iter()
        .map(|(epoch, choice)| (*epoch, choice.blob_id))
        .collect();

    let is_chosen = |entry: &CatalogEntry| {
        let choice = choices.get(&entry.epoch);
        choice.is_some_and(|choice| choice.blob_id == entry.blob_id)
    };
    let holders = peers.locations(|catalog| catalog.entries().any(is_chosen));
    options.sources.extend(holders);

    if choices.values().any(|choice| choice.is_certified) {
        return Ok(Availability::OnWalrus);
    }
    Ok(Availability::OnMirrorsOnly)
}

/// Adds the snapshot that wins among the peers in each epoch.
fn add_winners(choices: &mut Choices, peers: &Peers) {
    for epoch in peers.epochs() {
        if let Some(winner) = peers.snapshots(epoch).winner()
            && let Ok(shards) = ShardCount::new(winner.n_shards)
        {
            let choice = Choice {
                blob_id: winner.blob_id,
                shards,
                is_certified: false,
            };
            choices.insert(epoch, choice);
        }
    }
}

/// Lets the chain decide each epoch that it has certified.
fn add_certified(choices: &mut Choices, chain: &ChainState) {
    for snapshot in chain.snapshots.iter().flat_map(|state| &state.certified) {
        if no_winner::has_expired(chain, snapshot.epoch) {
            // The events that follow it may be gone, so the peers' copy is of no use either.
            choices.remove(&snapshot.epoch);
            continue;
        }
        let choice = Choice {
            blob_id: snapshot.blob_id,
            shards: chain.shards,
            is_certified: true,
        };
        choices.insert(snapshot.epoch, choice);
    }
}

/// Drops the newest epoch if no peer has published it yet, and the one before it is usable.
///
/// Peers publish some time after the chain has certified. Until then, only the previous epoch has
/// lists of invalid blobs.
fn wait_for_peers(choices: &mut Choices, peers: &Peers, reporter: Reporter<'_>) {
    let mut newest_first = choices.iter().rev();
    let Some((&newest, _)) = newest_first.next() else {
        return;
    };
    let Some((&previous, previous_choice)) = newest_first.next() else {
        return;
    };

    let is_published = peers.epochs().contains(&newest);
    let previous_is_usable = previous.0 + 1 == newest.0
        && previous_choice.is_certified
        && peers.lists(previous).has_majority(|_| true);
    if is_published || !previous_is_usable {
        return;
    }

    reporter.warn(format_args!(
        "no peer has epoch {newest} yet, so the certified epoch {previous} is used, for which they \
         have the list of invalid blobs"
    ));
    choices.remove(&newest);
}
