//! Counts the marks of invalid blobs one by one, for format version 1.
//!
//! Honest lists can differ: a node that joined late never saw the oldest events. So the digests of
//! the lists decide nothing, and the absence of a mark never removes that mark.

use std::collections::BTreeMap;

use serde::Serialize;
use snapshot_format::{BlobId, Epoch, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};

use super::count::{Count, THIS_NODE};
use super::voters::Peers;
use crate::advice::verbatim::suggested;
use crate::output::{Escaped, counted, joined};

/// The number of disputed marks that warnings name.
const MAX_NAMED: usize = 10;

/// The advice if newer software wrote a peer's list.
pub(crate) const ADVICE_IF_NEWER: &str = "upgrade blob-snapshot (docs/upgrades.md)";

/// The lists of one epoch, by their digests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lists {
    pub(crate) read: BTreeMap<InvalidBlobsDigest, InvalidBlobs>,
    /// The shards that have signed a list's certificate.
    pub(crate) signed: BTreeMap<InvalidBlobsDigest, u16>,
    pub(crate) failures: BTreeMap<InvalidBlobsDigest, ListFailure>,
}

/// Why a list cannot be downloaded.
#[derive(Clone, Debug)]
pub(crate) struct ListFailure {
    pub(super) cause: String,
    /// Whether newer software wrote the list, so that neither waiting nor its operator helps.
    pub(super) is_newer: bool,
}

impl Lists {
    pub(crate) fn has_newer(&self) -> bool {
        self.failures.values().any(|failure| failure.is_newer)
    }

    /// The advice for a command that cannot do without the lists that have failed.
    pub(crate) fn advice_on_failures(&self) -> &'static str {
        if self.has_newer() {
            return ADVICE_IF_NEWER;
        }
        "try again, or ask those operators"
    }
}

/// The `peers` as voters on the marks of `epoch`.
#[derive(Clone, Copy)]
pub(crate) struct PeerLists<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) epoch: Epoch,
    pub(crate) lists: &'a Lists,
}

/// One peer's list of invalid blobs, or the reason why it is unknown.
#[derive(Clone, Copy)]
enum PeerList<'a> {
    Read(&'a InvalidBlobs),
    /// Its catalog names a list, which may have any mark.
    Unreadable,
    /// The peer holds no mark.
    Absent,
}

/// The marks of the node itself, ordered by blob ID.
#[derive(Clone, Copy)]
pub(crate) enum OwnMarks<'a> {
    /// For `status`, the node is a voter.
    Voting(&'a [InvalidBlob]),
    /// A node that is being restored keeps its marks, but has no vote.
    Retained(&'a [InvalidBlob]),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MarkCount {
    /// The marks that more than half of the voters hold, ordered by blob ID.
    pub(crate) winners: Vec<InvalidBlob>,
    /// The winners that the node does not have, each with the peers that have it.
    pub(crate) missing: Vec<(BlobId, Vec<String>)>,
    /// The marks of blobs without a winner. A node keeps those that it has, and gains none.
    pub(crate) disputed: Vec<Dispute>,
    /// Whether the lists that cannot be read could make a mark win that the node does not have.
    pub(crate) is_uncertain: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Dispute {
    pub(crate) blob_id: BlobId,
    /// The peers that have the mark.
    pub(crate) peers: Vec<String>,
    pub(crate) node_has_it: bool,
}

/// The count of one mark.
struct MarkTally {
    holders: Vec<String>,
    wins: bool,
    /// Whether it wins if each unreadable list has it.
    wins_at_best: bool,
    /// Whether a list that was read lacks it.
    is_omitted: bool,
}

impl PeerLists<'_> {
    /// Counts each mark in the peers' lists and in the node's `own`.
    pub(crate) fn count(&self, own: OwnMarks<'_>) -> MarkCount {
        let (OwnMarks::Voting(own_marks) | OwnMarks::Retained(own_marks)) = own;
        let wins = |votes: Count<bool>, node_has_it| match own {
            OwnMarks::Voting(_) => is_carried(&votes.with_own_vote(Some(node_has_it))),
            OwnMarks::Retained(_) => is_carried(&votes),
        };
        let tally_of = |mark: &InvalidBlob, node_has_it| {
            let votes = self.votes(|list| list.has(mark));
            let at_best = self.votes(|list| list.has(mark) || list.is_unreadable());
            let omissions = self.votes(|list| matches!(list, PeerList::Read(_)) && !list.has(mark));
            MarkTally {
                holders: votes
                    .holders(|has| *has)
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
                wins: wins(votes, node_has_it),
                wins_at_best: wins(at_best, node_has_it),
                is_omitted: !omissions.holders(|omits| *omits).is_empty(),
            }
        };

        let mut count = MarkCount {
            // The unreadable lists may share a mark that no other list has.
            is_uncertain: wins(self.votes(|list| list.is_unreadable()), false),
            ..MarkCount::default()
        };
        // Marks that are in the same lists have the same votes, and a hostile list has many marks.
        let mut tallies = BTreeMap::new();
        for (blob_id, variants) in self.marks_by_blob(own_marks) {
            let mut disputes = Vec::new();
            for mark in variants {
                let node_has_it = contains(own_marks, &mark);
                let lists = self.lists.read.values();
                let in_lists: Vec<bool> = lists.map(|list| contains(list.blobs(), &mark)).collect();
                let tally = tallies
                    .entry((in_lists, node_has_it))
                    .or_insert_with(|| tally_of(&mark, node_has_it));

                let peers = tally.holders.clone();
                if tally.wins {
                    count.winners.push(mark);
                    if !node_has_it {
                        count.missing.push((blob_id, peers));
                    }
                    disputes.clear();
                    break;
                }
                count.is_uncertain |= !node_has_it && tally.wins_at_best;
                // A peer whose list is unknown says nothing against a mark of the node.
                if tally.is_omitted || !node_has_it {
                    disputes.push(Dispute {
                        blob_id,
                        peers,
                        node_has_it,
                    });
                }
            }
            count.disputed.append(&mut disputes);
        }
        count
    }

    /// Whether the lists of more than half of the peers were read, and pass `test`.
    pub(crate) fn most_are(&self, test: impl Fn(&InvalidBlobs) -> bool) -> bool {
        is_carried(&self.votes(|list| matches!(list, PeerList::Read(list) if test(list))))
    }

    pub(crate) fn most_are_unreadable(&self) -> bool {
        is_carried(&self.votes(|list| list.is_unreadable()))
    }

    /// Whether the node's own `mark` could win with the node's vote, as `status` counts it.
    pub(crate) fn own_mark_could_win(&self, mark: &InvalidBlob) -> bool {
        let votes = self.votes(|list| list.may_have(mark));
        is_carried(&votes.with_own_vote(Some(true)))
    }

    /// A sentence for each list that a catalog names, and that cannot be read.
    pub(crate) fn describe_failures(&self) -> Vec<String> {
        let epoch = self.epoch;
        let digests = self.peers.lists(epoch);
        let describe = |(digest, ListFailure { cause, .. }): (_, &ListFailure)| {
            let holders = Escaped(joined(digests.holders(|other| other == digest), ", "));
            format!(
                "cannot download the list of invalid blobs for epoch {epoch} from {holders}: \
                 {cause}"
            )
        };
        self.lists.failures.iter().map(describe).collect()
    }

    /// Two stores of one node can have different lists, and still give the same answer.
    fn votes(&self, question: impl Fn(PeerList<'_>) -> bool) -> Count<bool> {
        self.peers.count(|ballot| {
            let list = match ballot.lists.get(&self.epoch) {
                Some(digest) => self
                    .lists
                    .read
                    .get(digest)
                    .map_or(PeerList::Unreadable, PeerList::Read),
                None => PeerList::Absent,
            };
            Some(question(list))
        })
    }

    /// All distinct marks. A blob has several if nodes disagree about the event that made it
    /// invalid.
    fn marks_by_blob(&self, own: &[InvalidBlob]) -> BTreeMap<BlobId, Vec<InvalidBlob>> {
        let digests = self.peers.lists(self.epoch);
        let lists = digests
            .values()
            .filter_map(|digest| self.lists.read.get(digest));

        let mut by_blob: BTreeMap<BlobId, Vec<InvalidBlob>> = BTreeMap::new();
        for mark in lists.flat_map(InvalidBlobs::blobs).chain(own) {
            let variants = by_blob.entry(mark.blob_id).or_default();
            if !variants.contains(mark) {
                variants.push(*mark);
            }
        }
        by_blob
    }
}

impl PeerList<'_> {
    fn has(&self, mark: &InvalidBlob) -> bool {
        matches!(self, Self::Read(list) if contains(list.blobs(), mark))
    }

    /// Only a complete list shows that its peer lacks a mark.
    fn may_have(&self, mark: &InvalidBlob) -> bool {
        self.has(mark) || !matches!(self, Self::Read(list) if list.is_complete())
    }

    const fn is_unreadable(&self) -> bool {
        matches!(self, Self::Unreadable)
    }
}

fn is_carried(votes: &Count<bool>) -> bool {
    votes.has_majority(|yes| *yes)
}

fn contains(list: &[InvalidBlob], mark: &InvalidBlob) -> bool {
    let position = list.binary_search_by_key(&mark.blob_id, |other| other.blob_id);
    position.is_ok_and(|index| list[index] == *mark)
}

/// The warnings about the `disputed` marks.
pub(crate) fn describe_disputes(disputed: &[Dispute]) -> Vec<String> {
    let mut warnings = Vec::new();
    // A peer's long list must not hide a false mark of this node.
    let mut own_first: Vec<&Dispute> = disputed.iter().collect();
    own_first.sort_by_key(|dispute| !dispute.node_has_it);

    for dispute in own_first.into_iter().take(MAX_NAMED) {
        let mut holders: Vec<&str> = dispute.peers.iter().map(String::as_str).collect();
        let mut remedy = "";
        if dispute.node_has_it {
            holders.insert(0, THIS_NODE);
            remedy = "; if it calls the blob valid, remove the mark with --replace-marks \
                      (docs/recovery.md, \"A false mark\")";
        }
        // The command would take an ID that begins with a hyphen for an option.
        let blob_id = dispute.blob_id.to_string();
        let separator = if blob_id.starts_with('-') { '=' } else { ' ' };
        warnings.push(format!(
            "the mark of the invalid blob {blob_id} is disputed, because it is held only by {}: \
             ask the committee with {}{remedy}",
            Escaped(joined(holders, ", ")),
            suggested(&format!("walrus blob-status --blob-id{separator}{blob_id}"))
        ));
    }

    if let Some(unnamed @ 1..) = disputed.len().checked_sub(MAX_NAMED) {
        warnings.push(format!(
            "the peers also dispute the marks of {}, which --json names in `disputed_marks`",
            counted(unnamed as u64, "other invalid blob")
        ));
    }
    warnings
}
