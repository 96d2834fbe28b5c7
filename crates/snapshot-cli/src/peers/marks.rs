//! Counts the marks of invalid blobs one by one, for format version 1.
//!
//! Honest lists can differ: a node that joined late never saw the oldest events. So the digests of
//! the lists decide nothing, and the absence of a mark never removes that mark.

use std::collections::BTreeMap;

use snapshot_format::{BlobId, InvalidBlob};

use super::count::{Count, THIS_NODE};
use crate::output::{Escaped, counted, joined};

/// The number of disputed marks that warnings name.
const MAX_NAMED: usize = 10;

/// Each voter's marks, ordered by blob ID.
type Lists<'a> = Count<&'a [InvalidBlob]>;

/// The marks of the node itself, ordered by blob ID.
#[derive(Clone, Copy)]
pub(crate) enum OwnMarks<'a> {
    /// For `status`, the node is a voter.
    Voting(&'a [InvalidBlob]),
    /// A node that is being restored keeps its marks, but has no vote.
    Kept(&'a [InvalidBlob]),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MarkCount {
    /// The marks that more than half of the voters hold, ordered by blob ID.
    pub(crate) winners: Vec<InvalidBlob>,
    /// The winners that the node does not have.
    pub(crate) missing: Vec<InvalidBlob>,
    /// Each peer that has one of the `missing` marks, with that mark's blob.
    pub(crate) holders_of_missing: Vec<(String, BlobId)>,
    /// The marks of blobs without a winner. A node keeps those that it has, and gains none.
    pub(crate) disputed: Vec<Dispute>,
}

#[derive(Clone, Debug)]
pub(crate) struct Dispute {
    pub(crate) mark: InvalidBlob,
    /// The peers that have the mark.
    pub(crate) peers: Vec<String>,
    pub(crate) node_has_it: bool,
}

impl MarkCount {
    /// Counts each mark in the peers' `lists` and in the node's `own`. A peer without a list is a
    /// voter that holds no mark.
    pub(crate) fn new(lists: &Lists<'_>, own: OwnMarks<'_>) -> Self {
        let (own_marks, voters) = match own {
            OwnMarks::Voting(marks) => (marks, lists.clone().with_own_vote(Some(marks))),
            OwnMarks::Kept(marks) => (marks, lists.clone()),
        };

        let mut count = Self::default();
        for variants in marks_by_blob(lists, own_marks).values() {
            match variants.iter().find(|mark| wins(mark, &voters)) {
                Some(winner) => count.add_winner(*winner, lists, own_marks),
                None => count.add_disputes(variants, lists, own_marks),
            }
        }
        count
    }

    fn add_winner(&mut self, mark: InvalidBlob, lists: &Lists<'_>, own: &[InvalidBlob]) {
        self.winners.push(mark);
        if contains(own, &mark) {
            return;
        }

        self.missing.push(mark);
        for peer in lists.holders(|list| contains(list, &mark)) {
            let holder = (peer.to_owned(), mark.blob_id);
            self.holders_of_missing.push(holder);
        }
    }

    fn add_disputes(&mut self, marks: &[InvalidBlob], lists: &Lists<'_>, own: &[InvalidBlob]) {
        for mark in marks {
            let peers = lists.holders(|list| contains(list, mark));
            self.disputed.push(Dispute {
                mark: *mark,
                peers: peers.into_iter().map(str::to_owned).collect(),
                node_has_it: contains(own, mark),
            });
        }
    }
}

/// All distinct marks. A blob has several if nodes disagree about the event that made it invalid.
fn marks_by_blob(lists: &Lists<'_>, own: &[InvalidBlob]) -> BTreeMap<BlobId, Vec<InvalidBlob>> {
    let mut by_blob: BTreeMap<BlobId, Vec<InvalidBlob>> = BTreeMap::new();
    for mark in lists.values().copied().flatten().chain(own) {
        let variants = by_blob.entry(mark.blob_id).or_default();
        if !variants.contains(mark) {
            variants.push(*mark);
        }
    }
    by_blob
}

/// Two stores of one node can have different lists, and still agree about `mark`.
fn wins(mark: &InvalidBlob, lists: &Lists<'_>) -> bool {
    lists
        .map(|vote| Some(contains(vote.value?, mark)))
        .once_per_node()
        .has_majority(|has_mark| *has_mark)
}

fn contains(list: &[InvalidBlob], mark: &InvalidBlob) -> bool {
    let position = list.binary_search_by_key(&mark.blob_id, |other| other.blob_id);
    position.is_ok_and(|index| list[index] == *mark)
}

/// The warnings about the `disputed` marks.
pub(crate) fn describe_disputes(disputed: &[Dispute]) -> Vec<String> {
    let mut warnings = Vec::new();
    for dispute in disputed.iter().take(MAX_NAMED) {
        let mut holders: Vec<&str> = dispute.peers.iter().map(String::as_str).collect();
        if dispute.node_has_it {
            holders.insert(0, THIS_NODE);
        }
        // The command would take an ID that begins with a hyphen for an option.
        let blob_id = dispute.mark.blob_id.to_string();
        let separator = if blob_id.starts_with('-') { '=' } else { ' ' };
        warnings.push(format!(
            "the mark of the invalid blob {blob_id} is disputed, because it is held only by {}: \
             ask the committee with `walrus blob-status --blob-id{separator}{blob_id}`",
            Escaped(joined(holders, ", "))
        ));
    }

    if let Some(unnamed @ 1..) = disputed.len().checked_sub(MAX_NAMED) {
        warnings.push(format!(
            "the peers also dispute the marks of {}",
            counted(unnamed as u64, "other invalid blob")
        ));
    }
    warnings
}
