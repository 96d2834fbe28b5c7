//! Whether the node could be rebuilt if it lost its disk now. Nothing here does I/O.
//!
//! This uses the count of `bootstrap`, without the node's own vote. It changes no verdict.

use snapshot_format::Epoch;

use super::facts::Facts;
use super::wording;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    NoPeers,
    Recoverable,
    /// With the warning that says why not.
    NotRecoverable(String),
}

pub(super) fn readiness(facts: &Facts) -> Readiness {
    if facts.peers.is_empty() {
        return Readiness::NoPeers;
    }

    let peers = facts.peers.without_forgeable_answers();
    let current = current_epoch(facts);
    let previous = Epoch(current.0.saturating_sub(1));
    let has_winner = peers
        .epochs()
        .range(previous..)
        .any(|epoch| peers.snapshots(*epoch).winner().is_some());
    if has_winner || facts.is_certified(current) || facts.is_certified(previous) {
        return Readiness::Recoverable;
    }

    let mut causes = wording::absences(facts, current);
    for answer in facts.peers.answers() {
        if !answer.location.is_authenticated() {
            causes.push(format!(
                "{} cannot be a proof without https://",
                answer.location
            ));
        }
    }
    let listed = facts.peers.snapshots(current).among_answers();
    if !listed.votes().is_empty() && listed.winner().is_none() {
        causes.push("the peers disagree".to_owned());
    }
    if causes.is_empty() {
        causes.push("too few of them have the same snapshot".to_owned());
    }

    Readiness::NotRecoverable(format!(
        "a lost disk could not be recovered from the peers, because no snapshot of epoch \
         {current} or {previous} has more than half of them: {}; tell their operators, and replace \
         any peer that has retired",
        causes.join("; ")
    ))
}

/// The network's epoch, as well as it is known.
fn current_epoch(facts: &Facts) -> Epoch {
    if let Some(chain) = &facts.chain {
        return chain.epoch;
    }
    let newest_of_peers = facts.peers.epochs().last().copied();
    let known = facts.epoch.or(facts.restored).or(newest_of_peers);
    known.unwrap_or(Epoch(0))
}
