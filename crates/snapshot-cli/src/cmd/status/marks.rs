//! Compares the node's marks of invalid blobs with the peers' lists, in format version 1.

use snapshot_format::{Epoch, InvalidBlobsDigest};

use super::facts::MarkFacts;
use super::kept_marks::own_marks;
use super::node::Node;
use crate::error::Result;
use crate::interrupt::signal_behind;
use crate::output::{Escaped, Output, joined, one_line};
use crate::peers::{Count, Peers, describe_disputes};

/// Counts the marks of the node's `epoch`, and warns of disputes. Returns `None`, with a warning,
/// if they cannot be compared.
pub(super) fn compare(
    node: &mut Node,
    epoch: Epoch,
    peers: &Peers,
    out: &mut Output,
) -> Result<Option<MarkFacts>> {
    let (Some(kept), Some(artifact)) = (node.kept.get_mut(&epoch), node.present.get(&epoch)) else {
        return Ok(None);
    };
    if kept.record.version.has_marks() || peers.is_empty() {
        return Ok(None);
    }

    // A peer that fails counts with its earlier list, as it does with its earlier snapshot.
    let earlier_votes = kept.marks.as_ref().map_or(&[][..], |marks| &marks.votes);
    let votes = peers.lists_of_stores(epoch, earlier_votes);
    let digests = Count::new(votes.clone()).once_per_node();
    if node.db.join("CURRENT").exists() {
        warn_of_peers_without_list(peers, &digests, epoch, out);
    }
    if digests.values().next().is_none() {
        return Ok(None);
    }

    let marks = match own_marks(kept.marks.take(), &node.db, epoch, artifact, out) {
        Ok(marks) => kept.marks.insert(marks),
        Err(error) if signal_behind(&error).is_some() => return Err(error),
        Err(error) => {
            let problem = format!(
                "only the rows are judged, because the node's marks of invalid blobs cannot be \
                 read: {}",
                one_line(&error)
            );
            out.warn_with_hint(&problem, &error);
            return Ok(None);
        }
    };
    marks.download_lists(peers, epoch, &digests, out);

    let count = marks.count(&digests);
    let trusted = peers.without_forgeable_answers().lists(epoch);
    let can_repair = !marks.count(&trusted).missing.is_empty();
    marks.remember(votes);

    out.warn_all(describe_disputes(&count.disputed));
    Ok(Some(MarkFacts { count, can_repair }))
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
