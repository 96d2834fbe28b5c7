//! Caches the peers' lists of invalid blobs, for the runs of `status` in which their stores fail.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, Epoch, EventId, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};

use crate::peers::{Count, Lists};

/// A peer's list is not cached if it has more marks than this. Real networks have only a few.
const MAX_SAVED_MARKS: usize = 10_000;

/// A mark, as the state file stores it.
type StoredMark = (BlobId, Epoch, EventId);

/// The cached lists of one epoch.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SavedLists {
    lists: BTreeMap<InvalidBlobsDigest, Vec<StoredMark>>,
}

impl SavedLists {
    /// Takes the entries of `lists` that a peer votes for.
    pub(crate) fn new(lists: &Lists, votes: &Count<InvalidBlobsDigest>) -> Self {
        let mut saved = BTreeMap::new();
        for digest in votes.values() {
            if let Some(list) = lists.read.get(digest)
                && list.blobs().len() <= MAX_SAVED_MARKS
            {
                saved.insert(*digest, to_stored(list));
            }
        }
        Self { lists: saved }
    }

    /// Adds the saved lists of `epoch` to those that were downloaded.
    pub(crate) fn add_to(&self, lists: &mut Lists, epoch: Epoch) {
        for (digest, marks) in &self.lists {
            if let Some(list) = to_list(epoch, marks, digest) {
                lists.read.entry(*digest).or_insert(list);
                lists.failures.remove(digest);
            }
        }
    }
}

/// Rebuilds a cached list. The cache omits whether the list is complete, but its `digest` covers
/// that label.
fn to_list(
    epoch: Epoch,
    marks: &[StoredMark],
    digest: &InvalidBlobsDigest,
) -> Option<InvalidBlobs> {
    let complete = InvalidBlobs::complete(epoch, from_stored(marks)).ok()?;
    if complete.digest() == *digest {
        return Some(complete);
    }
    InvalidBlobs::new(epoch, from_stored(marks)).ok()
}

fn to_stored(list: &InvalidBlobs) -> Vec<StoredMark> {
    let marks = list.blobs().iter();
    marks
        .map(|mark| (mark.blob_id, mark.epoch, mark.event_id))
        .collect()
}

fn from_stored(marks: &[StoredMark]) -> Vec<InvalidBlob> {
    let to_mark = |&(blob_id, epoch, event_id): &StoredMark| InvalidBlob {
        blob_id,
        epoch,
        event_id,
    };
    marks.iter().map(to_mark).collect()
}
