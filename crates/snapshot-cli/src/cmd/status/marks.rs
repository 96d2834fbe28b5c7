//! Compares the node's marks of invalid blobs with the peers' lists, in format version 1.
//!
//! A snapshot of that version does not have the marks, so two nodes with equal snapshots can still
//! differ in them. Each peer publishes its marks as a list, and its catalog has that list's digest.
//!
//! 1. Collect the digest of each peer's list.
//! 2. Read the node's marks from its database, and download the lists with other digests. The state
//!    keeps both for later runs.
//! 3. Count each mark. The node differs if it lacks a mark that more than half of the nodes have.

use snapshot_format::{Epoch, InvalidBlobsDigest};

use super::facts::MarkFacts;
use super::kept_marks::{KeptMarks, own_marks};
use super::node::Node;
use crate::error::{CliError, Result};
use crate::interrupt::signal_behind;
use crate::output::{Escaped, Output, joined, one_line};
use crate::peers::{Count, Peers, describe_disputes};

/// Counts the marks of the node's `epoch`, and warns of disputes. Returns `None` if there is
/// nothing to compare, or if the node's marks cannot be read.
pub(super) fn compare(
    node: &mut Node,
    epoch: Epoch,
    peers: &Peers,
    out: &mut Output,
) -> Result<Option<MarkFacts>> {
    let Some(kept) = node.kept.get_mut(&epoch) else {
        return Ok(None);
    };
    let Some(artifact) = node.present.get(&epoch) else {
        return Ok(None);
    };
    if kept.record.version.has_marks() || peers.is_empty() {
        return Ok(None);
    }

    // A peer that fails counts with its earlier list, as it does with its earlier snapshot.
    let earlier_votes = match &kept.marks {
        Some(earlier) => earlier.votes.as_slice(),
        None => &[],
    };
    let votes = peers.lists_of_stores(epoch, earlier_votes);
    let digests = Count::new(votes.clone()).once_per_node();

    let has_database = node.db.join("CURRENT").exists();
    if has_database {
        warn_of_peers_without_list(peers, &digests, epoch, out);
    }
    let any_peer_has_list = digests.values().next().is_some();
    if !any_peer_has_list {
        return Ok(None);
    }

    let marks = match own_marks(kept.marks.take(), &node.db, epoch, artifact, out) {
        Ok(marks) => kept.marks.insert(marks),
        Err(error) if signal_behind(&error).is_some() => return Err(error),
        Err(error) => {
            warn_of_unreadable_marks(&error, out);
            return Ok(None);
        }
    };
    marks.download_lists(peers, epoch, &digests, out);

    let count = marks.count(&digests);
    let can_repair = would_repair_add_marks(marks, peers, epoch);
    marks.remember(votes);

    out.warn_all(describe_disputes(&count.disputed));
    Ok(Some(MarkFacts { count, can_repair }))
}

/// Counts again with only the answers that `bootstrap` would get: the authenticated answers of this
/// run. Returns whether the node then still lacks a mark that wins.
fn would_repair_add_marks(marks: &KeptMarks, peers: &Peers, epoch: Epoch) -> bool {
    let digests = peers.without_forgeable_answers().lists(epoch);
    !marks.count(&digests).missing.is_empty()
}

fn warn_of_unreadable_marks(error: &CliError, out: &mut Output) {
    let problem = format!(
        "only the rows are judged, because the node's marks of invalid blobs cannot be read: {}",
        one_line(error)
    );
    out.warn_with_hint(&problem, error);
}

/// A peer without a list may be the one that knows a mark which the others lack. A peer without
/// a snapshot is already reported as absent.
fn warn_of_peers_without_list(
    peers: &Peers,
    digests: &Count<InvalidBlobsDigest>,
    epoch: Epoch,
    out: &mut Output,
) {
    let absent = peers.absent(epoch);
    let is_absent = |voter: &str| absent.iter().any(|(name, _)| name == voter);
    let without_list: Vec<_> = digests
        .votes()
        .iter()
        .filter(|vote| vote.value.is_none() && !is_absent(&vote.voter))
        .map(|vote| Escaped(&vote.voter))
        .collect();
    if !without_list.is_empty() {
        out.warn(format_args!(
            "the marks of invalid blobs are not compared with {}: no list of epoch {epoch} is \
             available there",
            joined(without_list, ", ")
        ));
    }
}
