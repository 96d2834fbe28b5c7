//! The node's marks of invalid blobs and the peers' lists, as the state keeps them.
//!
//! Reading the marks scans a large table, so they are kept for the rest of the epoch. So are the
//! peers' lists, which are downloaded only if their digests differ from the node's.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, Epoch, EventId, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};
use snapshot_transport::{FetchOptions, Proof};
use snapshot_trust::ShardCount;

use super::database;
use crate::error::Result;
use crate::output::{Escaped, Output, joined};
use crate::peers::{Count, MarkCount, OwnMarks, Peers, Vote, ask};

/// The length of the longest list of a peer that is kept in the state. A network has a few marks.
const MAX_KEPT_MARKS: usize = 10_000;

/// A mark, as the state stores it.
type StoredMark = (BlobId, Epoch, EventId);

/// What is known of the marks of one epoch.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct KeptMarks {
    /// The value of [`database::tables_id`] when the node's marks were read.
    tables_id: Option<u32>,
    own: InvalidBlobsDigest,
    /// The node's list and the peers' lists.
    lists: BTreeMap<InvalidBlobsDigest, Vec<StoredMark>>,
    /// The list that each peer's store had in the last run.
    pub(super) votes: Vec<Vote<InvalidBlobsDigest>>,
}

/// Reads the marks of the database `db`, unless the `earlier` marks are from its present tables.
pub(super) fn own_marks(
    earlier: Option<KeptMarks>,
    db: &Path,
    epoch: Epoch,
    artifact: &Path,
    out: &mut Output,
) -> Result<KeptMarks> {
    // An ID that cannot be read is no sign of a restore.
    let tables_id = database::tables_id(db);
    if let Some(earlier) = earlier
        && (tables_id.is_none() || tables_id == earlier.tables_id)
    {
        return Ok(earlier);
    }

    let list = database::read_list(db, epoch, artifact, out)?;
    Ok(KeptMarks {
        tables_id,
        own: list.digest(),
        lists: BTreeMap::from([(list.digest(), to_stored(&list))]),
        votes: Vec::new(),
    })
}

impl KeptMarks {
    /// Downloads the lists with these `digests` that are not known yet.
    pub(super) fn download_lists(
        &mut self,
        peers: &Peers,
        epoch: Epoch,
        digests: &Count<InvalidBlobsDigest>,
        out: &mut Output,
    ) {
        let unknown: BTreeSet<InvalidBlobsDigest> = digests
            .values()
            .filter(|digest| !self.lists.contains_key(digest))
            .copied()
            .collect();
        // No snapshot is fetched, so the proof is not used.
        let unused = Proof::BlobId {
            blob_id: BlobId::ZERO,
            shards: ShardCount::MAINNET,
        };
        let options = FetchOptions::new(Vec::new(), unused);

        for (digest, download) in ask::lists(peers, epoch, unknown, &options) {
            match download {
                Ok(fetched) => {
                    self.lists.insert(digest, to_stored(&fetched.list));
                }
                Err(cause) => out.warn(format_args!(
                    "the list of invalid blobs of {} differs from this node's, and is not counted, \
                     because it cannot be downloaded: {cause}",
                    Escaped(joined(digests.holders(|other| *other == digest), ", "))
                )),
            }
        }
    }

    /// Counts the marks of the node, and of peers that have the lists with these `digests`.
    pub(super) fn count(&self, digests: &Count<InvalidBlobsDigest>) -> MarkCount {
        let lists: BTreeMap<InvalidBlobsDigest, Vec<InvalidBlob>> = self
            .lists
            .iter()
            .map(|(digest, marks)| (*digest, from_stored(marks)))
            .collect();
        let marks_of = |digest| lists.get(&digest).map(Vec::as_slice);

        let of_peers = digests.map(|vote| marks_of(vote.value?));
        let own = marks_of(self.own).unwrap_or_default();
        MarkCount::new(&of_peers, OwnMarks::Voting(own))
    }

    /// Keeps the peers' votes and lists for the next run.
    pub(super) fn remember(&mut self, votes: Vec<Vote<InvalidBlobsDigest>>) {
        self.votes = votes;
        self.lists.retain(|digest, marks| {
            let is_listed = self.votes.iter().any(|vote| vote.value == Some(*digest));
            *digest == self.own || (is_listed && marks.len() <= MAX_KEPT_MARKS)
        });
    }
}

fn to_stored(list: &InvalidBlobs) -> Vec<StoredMark> {
    let marks = list.blobs().iter();
    marks
        .map(|mark| (mark.blob_id, mark.epoch, mark.event_id))
        .collect()
}

fn from_stored(marks: &[StoredMark]) -> Vec<InvalidBlob> {
    let restore = |&(blob_id, epoch, event_id): &StoredMark| InvalidBlob {
        blob_id,
        epoch,
        event_id,
    };
    marks.iter().map(restore).collect()
}
