//! The second half of the plan: the list of invalid blobs that a recovery builds from the peers'
//! lists. Nothing here does I/O.
//!
//! A mark says that a blob is invalid. The new list has each mark that more than half of the peers
//! have, so it need not equal any peer's list. Every other mark is *disputed*. The node does not
//! get a disputed mark, but the operator may confirm it with the committee, and then add a peer's
//! list that has it.

use std::collections::BTreeSet;

use snapshot_format::{BlobId, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};

use crate::error::{CliError, FailureKind, Result};
use crate::peers::{Dispute, MarkCount, OwnMarks, PeerLists};

/// The marks that the node has before the recovery, ordered by blob ID.
#[derive(Default)]
pub(crate) struct ExistingMarks {
    pub(super) marks: Vec<InvalidBlob>,
    /// Whether the node loses those that do not win.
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
    /// Whether another operator must confirm the digest, even if the list has disputed marks. The
    /// committee's word does not suffice if the list may change the event of the node's own mark.
    pub(super) needs_confirmed_digest: bool,
}

/// Plans the marks of a recovery. Fails if the missing answers matter too much to go ahead.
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
    // A disputed mark does not make the list incomplete. Otherwise one false mark and one late peer
    // would keep a right node from publishing its list until another repair.
    let is_complete = votes.most_are(InvalidBlobs::is_complete);
    let list = if is_complete {
        Some(InvalidBlobs::complete(votes.epoch, count.winners))
    } else if votes.most_are(|_| true) {
        Some(InvalidBlobs::new(votes.epoch, count.winners))
    } else {
        // A node that is restored without a list cannot publish its own. Any list ends that.
        if candidates.is_empty() {
            candidates.extend(addable_lists(votes, &count).pop());
        }
        None
    };

    // `status` sends a node without a list here, and does not know the node's own marks.
    if !is_complete
        && !candidates
            .iter()
            .any(|candidate| is_complete_list(votes, candidate))
    {
        candidates.extend(complete_candidate(votes));
    }
    Ok(ListPlan {
        list: list.transpose().map_err(CliError::unsound)?,
        disputed: count.disputed,
        candidates,
    })
}

/// A complete list that a recovery suggests if too few peers have one, whichever marks the node
/// has.
pub(crate) fn complete_candidate(votes: PeerLists<'_>) -> Option<CandidateList> {
    let candidates = addable_lists(votes, &votes.count(OwnMarks::Retained(&[])));
    let longest = candidates
        .into_iter()
        .rfind(|candidate| is_complete_list(votes, candidate))?;
    Some(CandidateList {
        needs_confirmed_digest: true,
        ..longest
    })
}

fn is_complete_list(votes: PeerLists<'_>, candidate: &CandidateList) -> bool {
    votes.lists.read[&candidate.digest].is_complete()
}

/// Counts the marks that replace the node's `existing` ones. The node loses only marks that
/// `status` disputes, because the operator has asked the committee about no others.
fn count_for_replacing(votes: PeerLists<'_>, existing: &[InvalidBlob]) -> Result<MarkCount> {
    let mut count = votes.count(OwnMarks::Retained(&[]));

    // These differ from the peers' winners only where the node's vote breaks a tie.
    let undisputed = votes.count(OwnMarks::Voting(existing)).winners;
    let blobs: BTreeSet<BlobId> = undisputed.iter().map(|mark| mark.blob_id).collect();
    count
        .disputed
        .retain(|dispute| !blobs.contains(&dispute.blob_id));
    count.winners.retain(|mark| !blobs.contains(&mark.blob_id));
    count.winners.extend(undisputed);
    count.winners.sort_by_key(|mark| mark.blob_id);

    require_outvoted(votes, existing, &count.winners)?;
    Ok(count)
}

/// Fails if the node would lose one of its `existing` marks although it is not outvoted.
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

/// The peers' lists that contradict no other mark of a blob, except with a winner. The shortest
/// comes first, because it adds the fewest other marks.
fn addable_lists(votes: PeerLists<'_>, count: &MarkCount) -> Vec<CandidateList> {
    let contradicts_winner = |mark: &InvalidBlob| {
        let position = count
            .winners
            .binary_search_by_key(&mark.blob_id, |winner| winner.blob_id);
        position.is_ok_and(|index| count.winners[index] != *mark)
    };

    // The committee tells whether a blob is invalid, but the operator is not asked to compare
    // events. Several disputes about one blob are adjacent.
    let pairs = count.disputed.windows(2);
    let contested: BTreeSet<BlobId> = pairs
        .filter(|pair| pair[0].blob_id == pair[1].blob_id)
        .map(|pair| pair[0].blob_id)
        .collect();
    let is_unsafe =
        |mark: &InvalidBlob| contradicts_winner(mark) || contested.contains(&mark.blob_id);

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
