//! Builds the list of invalid blobs for a recovery from the peers' lists. Nothing here does I/O.
//!
//! A mark says that a blob is invalid, and names the event that declared it so. Two marks
//! *contradict* each other if they are for the same blob, but differ. A list is *complete* if it
//! covers all invalid blobs, and not only those that have objects.
//!
//! A mark *wins* if more than half of the peers have it. The new list consists of the winners, so
//! it need not equal any peer's list. Every other mark is *disputed*. The node does not get a
//! disputed mark, but the operator may confirm it with the committee, and then add a peer's list
//! that has it. A list that is suggested for adding is a *candidate*.

use std::collections::BTreeSet;

use snapshot_format::{BlobId, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};

use crate::error::{CliError, FailureKind, Result};
use crate::peers::{Dispute, MarkCount, OwnMarks, PeerLists};

/// The marks that the node has before the recovery, ordered by blob ID.
#[derive(Default)]
pub(crate) struct ExistingMarks {
    pub(super) marks: Vec<InvalidBlob>,
    /// Whether the node loses the marks that do not win (`--replace-marks`).
    pub(super) are_replaced: bool,
}

#[derive(Default)]
pub(crate) struct ListPlan {
    /// The marks that win. `None` unless more than half of the peers' lists were read.
    pub(crate) list: Option<InvalidBlobs>,
    pub(super) disputed: Vec<Dispute>,
    pub(super) candidates: Vec<CandidateList>,
}

/// A peer's list that the operator can add with a second command.
pub(crate) struct CandidateList {
    pub(super) peer: String,
    pub(super) digest: InvalidBlobsDigest,
    /// Whether another operator must confirm the list's digest. Usually it is enough that the
    /// committee reports the disputed blobs as invalid. That is not enough if the list may
    /// contradict a mark that the node has.
    pub(super) needs_confirmed_digest: bool,
}

/// Counts the peers' marks, and chooses the list and the candidates. Fails if most lists cannot be
/// read, or if `--replace-marks` would remove a mark that could still win.
pub(crate) fn plan_list(votes: PeerLists<'_>, existing: &ExistingMarks) -> Result<ListPlan> {
    if votes.most_are_unreadable() {
        let problem = votes.describe_failures().join("; ");
        return Err(
            CliError::new(FailureKind::Transport, problem).advise(votes.lists.advice_on_failures())
        );
    }

    let count = if existing.are_replaced {
        count_for_replacing(votes, &existing.marks)?
    } else {
        votes.count(OwnMarks::Retained(&existing.marks))
    };

    let mut candidates = candidates_with_disputed_marks(votes, &count);
    // The new list is complete if most peers have a complete list, even if marks are disputed.
    // Otherwise, one wrong mark and one late peer would leave a correct node with an incomplete
    // list, and the node could not publish a list until another repair.
    let is_complete = votes.most_are(InvalidBlobs::is_complete);
    let most_were_read = votes.most_are(|_| true);
    let list = if is_complete {
        Some(InvalidBlobs::complete(votes.epoch, count.winners))
    } else if most_were_read {
        Some(InvalidBlobs::new(votes.epoch, count.winners))
    } else {
        // A node that is restored without a list cannot publish a list itself. Adding any list
        // solves that, so suggest one even if no mark is disputed.
        if candidates.is_empty()
            && let Some(longest) = addable_lists(votes, &count).pop()
        {
            candidates.push(longest);
        }
        None
    };

    // `status` advises a recovery to a node without a list if `complete_candidate` finds one. So
    // the recovery must suggest a complete list in that case too.
    let has_complete_candidate = candidates
        .iter()
        .any(|candidate| is_complete_list(votes, candidate));
    if !is_complete && !has_complete_candidate {
        candidates.extend(complete_candidate(votes));
    }

    Ok(ListPlan {
        list: list.transpose().map_err(CliError::unsound)?,
        disputed: count.disputed,
        candidates,
    })
}

/// Chooses a complete list to suggest if too few peers have one. The choice ignores the node's own
/// marks, so that `status` can predict it without knowing them.
pub(crate) fn complete_candidate(votes: PeerLists<'_>) -> Option<CandidateList> {
    let candidates = addable_lists(votes, &count_peers_only(votes));
    let longest = candidates
        .into_iter()
        .rfind(|candidate| is_complete_list(votes, candidate))?;
    Some(CandidateList {
        needs_confirmed_digest: true,
        ..longest
    })
}

/// Counts the peers' marks as if the node had none.
fn count_peers_only(votes: PeerLists<'_>) -> MarkCount {
    votes.count(OwnMarks::Retained(&[]))
}

fn is_complete_list(votes: PeerLists<'_>, candidate: &CandidateList) -> bool {
    votes.lists.read[&candidate.digest].is_complete()
}

/// Counts the marks for `--replace-marks`, where the winners replace the node's `existing` marks.
///
/// The operator has asked the committee only about the marks that `status` reports as disputed, so
/// the node must lose no others. `status` counts the node's vote too. Therefore a mark that wins
/// with the node's vote also wins here.
fn count_for_replacing(votes: PeerLists<'_>, existing: &[InvalidBlob]) -> Result<MarkCount> {
    let mut count = count_peers_only(votes);

    // These winners differ from the peers' winners only where the node's vote breaks a tie.
    let undisputed = votes.count(OwnMarks::Voting(existing)).winners;
    let undisputed_blobs: BTreeSet<BlobId> = undisputed.iter().map(|mark| mark.blob_id).collect();
    count
        .disputed
        .retain(|dispute| !undisputed_blobs.contains(&dispute.blob_id));
    count
        .winners
        .retain(|mark| !undisputed_blobs.contains(&mark.blob_id));
    count.winners.extend(undisputed);
    count.winners.sort_by_key(|mark| mark.blob_id);

    require_outvoted(votes, existing, &count.winners)?;
    Ok(count)
}

/// Fails if the node would lose one of its `existing` marks that could still win once all peers
/// have a complete list.
fn require_outvoted(
    votes: PeerLists<'_>,
    existing: &[InvalidBlob],
    winners: &[InvalidBlob],
) -> Result<()> {
    let is_undecided =
        |mark: &&InvalidBlob| !winners.contains(mark) && votes.own_mark_could_win(mark);
    let Some(mark) = existing.iter().find(is_undecided) else {
        return Ok(());
    };
    let problem = format!(
        "--replace-marks would remove the mark of the blob {}, which most nodes may have, counting \
         this node and the peers without a list",
        mark.blob_id
    );
    Err(CliError::new(FailureKind::Transport, problem)
        .advise("try again when all peers have a complete list, and replace any that has retired"))
}

/// Chooses lists that together have every disputed mark that the node lacks.
fn candidates_with_disputed_marks(votes: PeerLists<'_>, count: &MarkCount) -> Vec<CandidateList> {
    let mut lacking: Vec<&Dispute> = count
        .disputed
        .iter()
        .filter(|dispute| !dispute.node_has_it)
        .collect();
    let mut candidates = Vec::new();
    for candidate in addable_lists(votes, count) {
        let is_in_candidate = |dispute: &&Dispute| dispute.peers.contains(&candidate.peer);
        if lacking.iter().any(is_in_candidate) {
            lacking.retain(|dispute| !is_in_candidate(dispute));
            candidates.push(candidate);
        }
    }
    candidates
}

/// Returns the peers' lists that are safe to add: none of their marks contradicts a winner, or is
/// one of several disputed marks for a blob. The shortest list comes first, because it adds the
/// fewest marks.
fn addable_lists(votes: PeerLists<'_>, count: &MarkCount) -> Vec<CandidateList> {
    let contradicts_winner = |mark: &InvalidBlob| {
        let position = count
            .winners
            .binary_search_by_key(&mark.blob_id, |winner| winner.blob_id);
        position.is_ok_and(|index| count.winners[index] != *mark)
    };

    // The operator asks the committee only whether a blob is invalid. That answer cannot decide
    // between several disputed marks for one blob. Such marks are adjacent in `count.disputed`.
    let pairs = count.disputed.windows(2);
    let blobs_with_several_marks: BTreeSet<BlobId> = pairs
        .filter(|pair| pair[0].blob_id == pair[1].blob_id)
        .map(|pair| pair[0].blob_id)
        .collect();
    let is_unsafe = |mark: &InvalidBlob| {
        contradicts_winner(mark) || blobs_with_several_marks.contains(&mark.blob_id)
    };

    let mut candidates = Vec::new();
    for vote in votes.peers.lists(votes.epoch).votes() {
        if let Some(digest) = vote.value
            && let Some(list) = votes.lists.read.get(&digest)
            && !list.blobs().iter().any(is_unsafe)
        {
            candidates.push(CandidateList {
                peer: vote.voter.clone(),
                digest,
                needs_confirmed_digest: false,
            });
        }
    }
    candidates.sort_by_key(|candidate| votes.lists.read[&candidate.digest].blobs().len());
    candidates
}
