//! Compares the node's marks of invalid blobs with the peers' lists, in format version 1.
//!
//! A snapshot of that version does not have the marks, so two nodes with equal snapshots can still
//! differ in them. Each peer publishes its marks as a list, together with that list's digest.
//!
//! 1. Collect the digest of each peer's list.
//! 2. Read the node's marks from its database, and download each distinct list. Both are cached
//!    for later runs.
//! 3. Count each mark. The node differs if it lacks a mark that more than half of the nodes have.

use snapshot_format::{Epoch, InvalidBlobsDigest};

use crate::advice::storage_dir::has_database;
use crate::cmd::status::facts::{Facts, MarkFacts};
use crate::cmd::status::node::Node;
use crate::cmd::status::node::database::is_checksum_mismatch;
use crate::cmd::status::node::saved_marks::own_marks;
use crate::cmd::status::planning::lookups::ListCache;
use crate::error::Result;
use crate::input::Boundary;
use crate::interrupt::causing_signal;
use crate::output::{Escaped, Output, joined};
use crate::peers::{Count, MarkCount, OwnMarks, PeerLists, Peers, describe_disputes};

/// Counts the votes for each mark in `epoch`, and warns of marks on which the nodes disagree.
/// Returns `None` if there is nothing to compare, or if the node's marks cannot be read.
pub(super) fn compare(
    node: &mut Node,
    epoch: Epoch,
    facts: &Facts,
    cache: &ListCache,
    out: &mut Output,
) -> Result<Option<MarkFacts>> {
    let peers = &facts.peers_with_cache;
    let Some(saved) = node.saved.get_mut(&epoch) else {
        return Ok(None);
    };
    let Some(artifact) = node.present.get(&epoch) else {
        return Ok(None);
    };
    if saved.record.version.has_marks() || peers.is_empty() {
        return Ok(None);
    }

    let digests = peers.lists(epoch);
    let has_database = has_database(&node.db);
    if has_database {
        warn_of_peers_without_list(peers, &digests, epoch, out);
    }
    let any_peer_has_list = digests.values().next().is_some();
    if !any_peer_has_list {
        return Ok(None);
    }

    let boundary = Boundary::of_artifact(artifact).unwrap_or(Boundary::of_epoch(epoch));
    let earlier = saved.marks.take();
    let marks = match own_marks(earlier, &node.db, &mut node.database, boundary, out) {
        Ok(marks) => saved.marks.insert(marks),
        Err(error) if causing_signal(&error).is_some() => return Err(error),
        // `position::check` reports that this user may not read the database.
        Err(_) if node.database.is_access_denied => return Ok(None),
        Err(_) if !has_database => {
            out.warn(
                "only the rows are judged, because the marks of invalid blobs are in the \
                 node's database",
            );
            return Ok(None);
        }
        Err(error) => {
            // A corrupt table must affect the verdict: the node still reports itself as `Active`,
            // but fails the requests that read the table.
            node.database.has_failed |= is_checksum_mismatch(&error);
            let effect = "only the rows are judged, because the node's marks of invalid blobs \
                cannot be read";
            node.database.report(effect, error, out);
            return Ok(None);
        }
    };
    let node_marks = marks.own();

    // Cached lists stand in for the lists that cannot be downloaded in this run.
    let downloaded = cache.get(&facts.peers, epoch);
    let mut known = downloaded.clone();
    marks.add_to(&mut known, epoch);
    marks.remember(&known, &digests);

    let votes = PeerLists {
        peers,
        epoch,
        lists: &known,
    };
    let count = votes.count(OwnMarks::Voting(&node_marks));
    out.warn_all(votes.describe_failures());
    out.warn_all(describe_disputes(&count.disputed));

    // A repair must not rely on cached or forgeable answers, so count again without them.
    let trusted_votes = PeerLists {
        peers: &facts.peers.without_forgeable_votes(),
        epoch,
        lists: &downloaded,
    };
    let trusted_count = trusted_votes.count(OwnMarks::Voting(&node_marks));
    Ok(Some(MarkFacts {
        confirming_peers: confirming_peers(&count, &trusted_count),
        count,
        has_newer_list: known.has_newer(),
    }))
}

/// Counts the trusted peers that confirm each mark that the node lacks, and returns the minimum.
/// Returns `None` if no mark is missing, or if `trusted` finds fewer missing marks than `count`.
fn confirming_peers(count: &MarkCount, trusted: &MarkCount) -> Option<usize> {
    if trusted.missing.len() < count.missing.len() {
        return None;
    }
    trusted.missing.iter().map(|(_, peers)| peers.len()).min()
}

/// Warns of peers that have a snapshot but no list, because they may know a mark that the others
/// lack. A peer without a snapshot is already reported as absent.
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
