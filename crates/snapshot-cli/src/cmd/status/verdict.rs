//! The verdict, as a pure function of the facts (`docs/operations.md`, "Verdicts").

use std::collections::BTreeSet;

use serde::Serialize;
use snapshot_format::Epoch;

use super::facts::{Claim, Claimant, Facts, Reference, Rows, SnapshotId};
use super::wording::{self, Due};
use crate::peers::{Absence, Count, Vote};

/// Two epochs of Mainnet, in days.
const MAX_AGE: u64 = 30;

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
    /// Set if the status is `Differs`.
    pub(super) difference: Option<Difference>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    Rows {
        other: SnapshotId,
        /// Whether `other` is certified or wins, so that the node can be repaired with it.
        is_winner: bool,
    },
    /// The rows are right, but the node lacks marks that win.
    Marks,
}

pub(super) fn verdict(facts: &Facts) -> Verdict {
    let compared = newest_comparison(facts);
    let difference = match compared {
        Some((epoch, Rows::Different)) => other_rows(facts, epoch),
        Some((epoch, _)) if facts.epoch == Some(epoch) && lacks_marks(facts) => {
            Some(Difference::Marks)
        }
        _ => None,
    };

    let compared = compared.map(|(epoch, _)| epoch);
    let (status, reason) = first_row(facts, compared, difference);
    Verdict {
        status,
        reason,
        compared,
        difference,
    }
}

/// The first row of the table of verdicts that applies.
fn first_row(
    facts: &Facts,
    compared: Option<Epoch>,
    difference: Option<Difference>,
) -> (Status, String) {
    let overdue = overdue(facts);
    let Some(ours) = facts.epoch else {
        if let Some(reason) = overdue {
            let reason = format!("is behind: it has no snapshot since its restore, and {reason}");
            return (Status::Behind, reason);
        }
        if facts.restored.is_some() {
            let reason = "was repaired, and is pending until its next epoch boundary";
            return (Status::Pending, reason.to_owned());
        }
        return (Status::Behind, "is behind: it has no snapshot".to_owned());
    };

    if let (Some(epoch), Some(difference)) = (compared, difference) {
        let reason = match difference {
            Difference::Rows { .. } => wording::differs(facts, epoch),
            Difference::Marks => wording::lacks_marks(facts),
        };
        return (Status::Differs, reason);
    }
    if let Some(reason) = overdue {
        return (Status::Behind, format!("is behind: {reason}"));
    }
    if compared == Some(ours) && is_confirmed(facts, ours) {
        return (Status::Agrees, wording::agrees(facts, ours));
    }
    match answer_due(facts, ours) {
        Some(due) => (Status::Pending, wording::pending(facts, ours, due)),
        None => (Status::Unchecked, wording::unchecked(facts, ours)),
    }
}

/// The newest of the node's epochs that can be compared, with the result.
fn newest_comparison(facts: &Facts) -> Option<(Epoch, Rows)> {
    let looked_at = facts.claims.iter().filter(|claim| claim.rows.is_some());
    let epochs: BTreeSet<Epoch> = looked_at.map(|claim| claim.epoch).collect();
    epochs
        .into_iter()
        .rev()
        .map(|epoch| (epoch, compare_with_network(facts, epoch)))
        .find(|(_, rows)| *rows != Rows::Unknown)
}

/// Compares the node's snapshot of `epoch` with the network's.
///
/// A source that failed counts with what it said before, so that a failure changes no result.
/// `is_confirmed` and `other_rows` do without such claims.
pub(super) fn compare_with_network(facts: &Facts, epoch: Epoch) -> Rows {
    let claims = facts.deciding(epoch);
    if claims.is_empty() {
        return Rows::Unknown;
    }

    // The chain, and every line of the reference, must match.
    let (of_peers, binding): (Vec<&Claim>, Vec<&Claim>) =
        claims.iter().partition(|claim| claim.is_of_peer());
    if binding.iter().any(|claim| claim.is(Rows::Different)) || is_outnumbered(&of_peers) {
        return Rows::Different;
    }
    if !binding.iter().all(|claim| claim.is(Rows::Equal)) {
        return Rows::Unknown;
    }

    if facts.is_certified(epoch) || wins_among_peers(facts, epoch, &of_peers) {
        Rows::Equal
    } else {
        Rows::Unknown
    }
}

/// Whether the node's side is not more than half of those who have the epoch. A snapshot that
/// cannot be compared may be on the node's side.
fn is_outnumbered(of_peers: &[&Claim]) -> bool {
    let votes = of_peers.iter().enumerate().map(|(node, claim)| Vote {
        node,
        voter: claim.source.to_string(),
        value: Some(claim.rows.unwrap_or(Rows::Unknown)),
    });
    let count = Count::new(votes.collect()).with_own_vote(Some(Rows::Equal));
    !count.has_majority(|rows| *rows != Rows::Different)
}

/// Whether the node's snapshot of `epoch` wins among all voters, on the strength of `claims`.
fn wins_among_peers(facts: &Facts, epoch: Epoch, claims: &[&Claim]) -> bool {
    let rows_of_voter = |voter: &str| {
        let source = Claimant::Peer(voter.to_owned());
        claims.iter().find(|claim| claim.source == source)?.rows
    };
    facts
        .peers
        .snapshots(epoch)
        .map(|vote| rows_of_voter(&vote.voter))
        .with_own_vote(Some(Rows::Equal))
        .has_majority(|rows| *rows == Rows::Equal)
}

/// Whether the answers of this run show that the node's snapshot of `ours` is right. Success is
/// never reported because something could not be seen.
fn is_confirmed(facts: &Facts, ours: Epoch) -> bool {
    let fresh: Vec<&Claim> = facts
        .claims_about(ours)
        .filter(|claim| !claim.is_recalled)
        .collect();
    if !fresh.iter().any(|claim| claim.is(Rows::Equal)) {
        return false;
    }
    if facts.is_certified(ours) {
        return true;
    }
    facts.reference != Reference::Unread && wins_among_peers(facts, ours, &fresh)
}

/// The snapshot of `epoch` from which the node differs.
fn other_rows(facts: &Facts, epoch: Epoch) -> Option<Difference> {
    let mut different = facts.deciding(epoch);
    different.retain(|claim| claim.is(Rows::Different));

    // A repair needs a winner that `bootstrap` would find too, so a forgeable answer is no vote.
    // The node counts as a voter, or each side of a tie would be told to install the other's rows.
    let peers = facts.peers.without_forgeable_answers();
    let count = peers.snapshots(epoch).with_own_vote(None);
    let winner = count.winner().copied().map(SnapshotId::from);
    let is_winner = |claim: &Claim| claim.source == Claimant::Chain || Some(claim.id) == winner;

    // Without a winner, a blob ID explains more than a digest, because it can be downloaded.
    let claim = different
        .iter()
        .find(|claim| is_winner(claim))
        .or_else(|| different.iter().find(|claim| claim.id.blob().is_some()))
        .or(different.first())?;
    Some(Difference::Rows {
        other: claim.id,
        is_winner: is_winner(claim),
    })
}

fn lacks_marks(facts: &Facts) -> bool {
    let marks = facts.marks.as_ref();
    marks.is_some_and(|marks| !marks.count.missing.is_empty())
}

/// The reason to think that the node has missed an epoch boundary.
pub(super) fn overdue(facts: &Facts) -> Option<String> {
    let ours = facts.epoch.or(facts.restored)?;
    if let Some(latest) = facts.claims.iter().max_by_key(|claim| claim.epoch)
        && latest.epoch > ours
    {
        return Some(format!("{} has epoch {}", latest.source, latest.epoch));
    }

    match &facts.chain {
        Some(chain) if chain.epoch.0.saturating_sub(ours.0) >= 2 => {
            Some(format!("the chain is in epoch {}", chain.epoch))
        }
        None if facts.age > MAX_AGE => {
            Some(format!("its newest snapshot is {} days old", facts.age))
        }
        _ => None,
    }
}

/// The source that can be expected to answer about `ours`, if that answer can then be compared.
fn answer_due(facts: &Facts, ours: Epoch) -> Option<Due> {
    let previous = Epoch(ours.0.saturating_sub(1));
    // If the previous answers could not be compared, neither can the next ones.
    let is_stuck = compare_with_network(facts, previous) == Rows::Unknown
        && facts
            .deciding(previous)
            .iter()
            .any(|claim| claim.is(Rows::Unknown));
    let can_compare = !is_stuck && facts.reference != Reference::Unread && !facts.is_state_lost;
    if !can_compare || facts.is_certified(ours) {
        return None;
    }

    if let Some(chain) = &facts.chain
        && chain.epoch == ours
        && (facts.is_certified(previous) || chain.vote.is_some())
        && chain.can_certify()
    {
        return Some(Due::Chain);
    }

    let absent = facts.peers.absent(ours);
    if absent.iter().any(|(_, absence)| *absence == Absence::Late) {
        return Some(Due::Peers);
    }
    if facts.newest_in_reference() == Some(previous) {
        return Some(Due::Reference);
    }
    None
}
