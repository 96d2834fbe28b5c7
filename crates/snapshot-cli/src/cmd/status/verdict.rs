//! The verdict, as a pure function of the facts (`docs/operations.md`, "Verdicts").

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use snapshot_format::Epoch;

use super::facts::{Claim, Facts, Id, Rows, Source};

/// Two epochs of Mainnet, in days.
const MAX_AGE: u64 = 30;
const REPAIRED: &str = "was repaired, and is pending until its next epoch boundary";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Agrees,
    Pending,
    Differs,
    Behind,
    #[default]
    Unchecked,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) status: Status,
    /// Completes the sentence "this node ...", or says why the node is unchecked.
    pub(super) reason: String,
    /// The newest epoch that could be compared.
    pub(super) compared: Option<Epoch>,
    /// The snapshot from which the node differs.
    pub(super) other: Option<Id>,
    /// Whether `other` is trusted enough to repair the node with.
    pub(super) can_repair: bool,
}

pub(super) fn verdict(facts: &Facts) -> Verdict {
    let looked_at = facts.claims.iter().filter(|it| it.rows.is_some());
    let epochs: BTreeSet<Epoch> = looked_at.map(|it| it.epoch).collect();
    let compared = (epochs.into_iter().rev()).find_map(|it| Some((it, is_equal(facts, it)?)));
    let (status, reason) = first_row(facts, compared);
    let wrong = compared.filter(|_| status == Status::Differs);
    let claims = wrong.iter().flat_map(|(epoch, _)| facts.deciding(*epoch));
    // A blob ID explains more than a digest, because it can be downloaded.
    let rank = |claim: &&Claim| (!is_trusted(facts, claim), claim.id.blob().is_none());
    let other = claims.filter(|it| it.is(Rows::Different)).min_by_key(rank);
    Verdict {
        status,
        reason,
        compared: compared.map(|(epoch, _)| epoch),
        other: other.map(|claim| claim.id),
        can_repair: other.is_some_and(|claim| is_trusted(facts, claim)),
    }
}

/// The first row of the table that applies. `compared` is the newest epoch that can be compared, and whether it is equal.
fn first_row(facts: &Facts, compared: Option<(Epoch, bool)>) -> (Status, String) {
    let overdue = overdue(facts);
    if facts.restored.is_some() && facts.epoch.is_none() && overdue.is_none() {
        return (Status::Pending, REPAIRED.to_owned());
    }
    let Some(ours) = facts.epoch else {
        return (Status::Behind, "is behind: it has no snapshot".to_owned());
    };
    if let Some((epoch, false)) = compared {
        let others = others(facts, epoch, Rows::Different);
        (Status::Differs, format!("differs from {others}"))
    } else if let Some(reason) = overdue {
        (Status::Behind, format!("is behind: {reason}"))
    } else if compared == Some((ours, true)) && is_confirmed(facts, ours) {
        let others = others(facts, ours, Rows::Equal);
        (Status::Agrees, format!("agrees with {others}"))
    } else if let Some(source) = answer_due(facts, ours) {
        let reason = format!("is pending: {source} does not have this epoch yet");
        (Status::Pending, reason)
    } else {
        (Status::Unchecked, what_sources_have(facts))
    }
}

/// Whether the node's snapshot of `epoch` is the network's; `None` if the claims do not show it.
pub(super) fn is_equal(facts: &Facts, epoch: Epoch) -> Option<bool> {
    // The chain and each value of the reference must match. Among peers, a majority that includes this node is enough.
    let all = facts.deciding(epoch);
    let (peers, binding): (Vec<&Claim>, Vec<_>) = all.iter().partition(|it| is_peer(it));
    let holds = |matches: fn(&Claim) -> bool| {
        let with_us = 1 + peers.iter().filter(|it| matches(it)).count();
        binding.iter().all(|it| matches(it)) && 2 * with_us > 1 + peers.len()
    };
    let (at_worst, at_best) = (
        holds(|it| it.is(Rows::Equal)),
        holds(|it| !it.is(Rows::Different)),
    );
    (at_worst == at_best && !all.is_empty()).then_some(at_worst)
}

/// Whether `claim` is the chain's, or shared by at least two peers that are more than half of the peers with its epoch.
pub(super) fn is_trusted(facts: &Facts, claim: &Claim) -> bool {
    let mut peers = facts.deciding(claim.epoch);
    peers.retain(|it| is_peer(it));
    let sharing = peers.iter().filter(|it| it.id == claim.id).count();
    claim.source == Source::Chain || sharing >= 2 && 2 * sharing > peers.len()
}

fn is_peer(claim: &Claim) -> bool {
    matches!(claim.source, Source::Peer(_))
}

/// The reason to think that the node has missed an epoch boundary.
pub(super) fn overdue(facts: &Facts) -> Option<String> {
    let ours = facts.epoch.or(facts.restored)?;
    let latest = facts.claims.iter().max_by_key(|claim| claim.epoch);
    if let Some(claim) = latest.filter(|claim| claim.epoch > ours) {
        Some(format!("{} has epoch {}", claim.source, claim.epoch))
    } else if let Some(chain) = &facts.chain {
        (chain.epoch.0.saturating_sub(ours.0) >= 2)
            .then(|| format!("the chain is in epoch {}", chain.epoch))
    } else {
        (facts.age > MAX_AGE).then(|| format!("its newest snapshot is {} days old", facts.age))
    }
}

/// Success needs a source that answered in this run, and no unread value that could contradict it.
fn is_confirmed(facts: &Facts, ours: Epoch) -> bool {
    let confirms = |it: &Claim| it.epoch == ours && it.is(Rows::Equal) && !it.is_recalled;
    facts.claims.iter().any(confirms) && (facts.is_certified(ours) || !facts.is_reference_unread)
}

/// A source that can be expected to answer about `ours`, if that answer can then be compared.
fn answer_due(facts: &Facts, ours: Epoch) -> Option<String> {
    let previous = Epoch(ours.0.saturating_sub(1));
    // If the previous answers could not be compared, neither can the next ones.
    let is_unknown = |it: &&Claim| it.is(Rows::Unknown);
    let is_stuck =
        facts.deciding(previous).iter().any(is_unknown) && is_equal(facts, previous).is_none();
    if is_stuck || facts.is_reference_unread || facts.is_state_lost || facts.is_certified(ours) {
        return None;
    }
    if let Some(chain) = facts.chain.as_ref().filter(|it| it.epoch == ours)
        && (facts.is_certified(previous) || chain.vote.is_some())
        && chain.can_certify()
    {
        return Some(Source::Chain.to_string());
    }
    let is_late = |it: &Claim| it.epoch == previous && it.source != Source::Chain;
    let mut newest = newest_claims(facts).into_iter();
    newest.find_map(|(name, claim)| is_late(claim).then_some(name))
}

/// The newest claim of each source that answered in this run, by its name.
fn newest_claims(facts: &Facts) -> BTreeMap<String, &Claim> {
    let mut claims = Vec::from_iter(facts.claims.iter().filter(|it| !it.is_recalled));
    claims.sort_by_key(|claim| claim.epoch);
    let name = |claim: &Claim| match &claim.source {
        Source::Reference(_) => "the reference".to_owned(),
        source => source.to_string(),
    };
    claims.into_iter().map(|it| (name(it), it)).collect()
}

fn what_sources_have(facts: &Facts) -> String {
    let mut parts = Vec::new();
    if let Some(chain) = &facts.chain {
        if let Some(vote) = chain.vote.as_ref().filter(|_| !chain.can_certify()) {
            let weights = Vec::from_iter(vote.weights.iter().map(|it| it.weight));
            parts.push(format!("the vote failed with the weights {weights:?}"));
        } else if chain.last_certified_epoch.is_none() {
            parts.push("the chain has certified no snapshot".to_owned());
        }
    }
    let newest = newest_claims(facts).into_iter();
    parts.extend(newest.map(|(name, it)| format!("{name} has epoch {}", it.epoch)));
    if parts.is_empty() {
        return "no chain, peer or reference has a snapshot".to_owned();
    }
    parts.join(", and ")
}

/// Names the sources whose snapshot of `epoch` has these `rows`.
fn others(facts: &Facts, epoch: Epoch, rows: Rows) -> String {
    let claims = facts.deciding(epoch);
    match (&claims[..], claims.iter().filter(|it| it.is(rows)).count()) {
        ([claim], _) if claim.source == Source::Chain => "the certified snapshot".to_owned(),
        ([claim], _) => claim.source.to_string(),
        (all, some) if some == all.len() => format!("all {some} results of other nodes"),
        (all, some) => format!("{some} of {} results of other nodes", all.len()),
    }
}
