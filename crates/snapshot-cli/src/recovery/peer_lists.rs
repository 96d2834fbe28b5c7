//! Builds the list of invalid blobs of one epoch from the peers' lists, mark by mark.
//!
//! A mark says that a blob is invalid. The new list has each mark that more than half of the peers
//! have, so it need not equal any peer's list. Every other mark is *disputed*. The node does not
//! get a disputed mark, but the operator may confirm it with the committee, and then add a peer's
//! list that has it. The result names those lists.

use std::collections::BTreeMap;

use snapshot_format::{Epoch, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};
use snapshot_transport::{FetchOptions, FetchedInvalidBlobs};

use super::Reporter;
use crate::error::{CliError, FailureKind, Result};
use crate::output::{Escaped, joined};
use crate::peers::{Count, Dispute, MarkCount, OwnMarks, Peers, ask, describe_disputes};

/// The result of counting the peers' lists.
#[derive(Default)]
pub(super) struct PeerLists {
    /// The marks that win. `None` unless more than half of the peers have a list.
    pub(super) list: Option<InvalidBlobs>,
    /// The shards that signed a certificate of exactly that list.
    pub(super) signed: Option<u16>,
    /// The digests of the peers' lists that the operator could add with a second command.
    pub(super) lists_to_suggest: Vec<InvalidBlobsDigest>,
    /// Whether a peer has a mark that the node neither keeps nor gets.
    pub(super) lacks_disputed_marks: bool,
}

type Downloads = BTreeMap<InvalidBlobsDigest, FetchedInvalidBlobs>;

/// Downloads and counts the peers' lists of `epoch`, and warns of disputed marks. The node keeps
/// the marks `kept`. `options` has the mirrors that are not peers.
pub(super) fn count(
    peers: &Peers,
    epoch: Epoch,
    kept: &[InvalidBlob],
    options: &FetchOptions,
    reporter: Reporter<'_>,
) -> Result<PeerLists> {
    // The three counts have the same voters. Each vote is a digest, a list, or the list's marks.
    let digests = peers.lists(epoch);
    let downloads = download(peers, epoch, &digests, options, reporter)?;
    let lists = digests.map(|vote| {
        let download = downloads.get(&vote.value?)?;
        Some(&download.list)
    });
    let marks = lists.map(|vote| vote.value.map(InvalidBlobs::blobs));

    let count = MarkCount::new(&marks, OwnMarks::Kept(kept));
    for warning in describe_disputes(&count.disputed) {
        reporter.warn(warning);
    }
    let mut lists_to_suggest = lists_with_disputed_marks(&count.disputed, &digests, &downloads);
    let lacks_disputed_marks = !lists_to_suggest.is_empty();

    let most_peers_have_list = lists.has_majority(|_| true);
    if !most_peers_have_list {
        // A node that is restored without a list cannot publish its own. Adding a peer's list ends
        // that. If no list has a mark that is new to the node, any list is sufficient.
        if lists_to_suggest.is_empty() {
            let any_list = downloads.keys().next();
            lists_to_suggest.extend(any_list);
        }
        return Ok(PeerLists {
            list: None,
            signed: None,
            lists_to_suggest,
            lacks_disputed_marks,
        });
    }

    // An incomplete list has only the invalid blobs that still have objects.
    let list = if lists.has_majority(|list| list.is_complete()) {
        InvalidBlobs::complete(epoch, count.winners)
    } else {
        InvalidBlobs::new(epoch, count.winners)
    };
    let list = list.map_err(CliError::unsound)?;

    // A certificate applies only if the winners are exactly one peer's list.
    let same_list = downloads.get(&list.digest());
    Ok(PeerLists {
        signed: same_list.and_then(|download| download.signed),
        list: Some(list),
        lists_to_suggest,
        lacks_disputed_marks,
    })
}

/// Downloads each distinct list once. A peer whose list cannot be downloaded counts as having no
/// mark. If more than half of the peers have that list, its failure is an error.
fn download(
    peers: &Peers,
    epoch: Epoch,
    digests: &Count<InvalidBlobsDigest>,
    options: &FetchOptions,
    reporter: Reporter<'_>,
) -> Result<Downloads> {
    let mut downloads = Downloads::new();
    let wanted = digests.values().copied().collect();
    for (digest, download) in ask::lists(peers, epoch, wanted, options) {
        let cause = match download {
            Ok(download) => {
                downloads.insert(digest, download);
                continue;
            }
            Err(cause) => cause,
        };

        let holders = Escaped(joined(digests.holders(|other| *other == digest), ", "));
        let problem = format!(
            "cannot download the list of invalid blobs for epoch {epoch} from {holders}: {cause}"
        );
        if digests.winner() == Some(&digest) {
            return Err(CliError::new(FailureKind::Transport, problem));
        }
        reporter.warn(problem);
    }
    Ok(downloads)
}

/// Chooses lists that together have every `disputed` mark that the node lacks.
fn lists_with_disputed_marks(
    disputed: &[Dispute],
    digests: &Count<InvalidBlobsDigest>,
    downloads: &Downloads,
) -> Vec<InvalidBlobsDigest> {
    let mut chosen = Vec::new();
    for dispute in disputed.iter().filter(|dispute| !dispute.node_has_it) {
        // The lists that have this mark.
        let candidates: Vec<InvalidBlobsDigest> = digests
            .votes()
            .iter()
            .filter(|vote| dispute.peers.contains(&vote.voter))
            .filter_map(|vote| vote.value)
            .collect();
        if candidates.iter().any(|digest| chosen.contains(digest)) {
            continue;
        }

        // The shortest list adds the fewest other marks.
        let length = |digest: &InvalidBlobsDigest| {
            downloads.get(digest).map(|found| found.list.blobs().len())
        };
        chosen.extend(candidates.into_iter().min_by_key(length));
    }
    chosen
}
