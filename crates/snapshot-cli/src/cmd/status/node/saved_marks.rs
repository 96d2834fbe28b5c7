//! Caches the node's marks of invalid blobs, and the peers' lists, between runs of `status`.
//!
//! Reading the marks scans a large table, so they are saved for the rest of the epoch. So are the
//! peers' lists, for the runs in which their stores fail.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, Epoch, EventId, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};

use super::database::{self, LazyDatabase};
use crate::error::Result;
use crate::input::Boundary;
use crate::output::Output;
use crate::peers::{Count, Lists};

/// A peer's list is not cached if it has more marks than this. Real networks have only a few.
const MAX_SAVED_MARKS: usize = 10_000;

/// A mark, as the state file stores it.
type StoredMark = (BlobId, Epoch, EventId);

/// The cached marks of one epoch.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SavedMarks {
    /// The value of [`database::tables_id`] when the node's marks were read. A restore changes it.
    tables_id: Option<u32>,
    /// The key of the node's own list in `lists`.
    own: InvalidBlobsDigest,
    /// The node's list and the peers' lists.
    lists: BTreeMap<InvalidBlobsDigest, Vec<StoredMark>>,
}

/// Returns the `cached` marks, unless a restore has replaced the tables since. Otherwise reads the
/// marks from `database`, whose path is `db`.
pub(crate) fn own_marks(
    cached: Option<SavedMarks>,
    db: &Path,
    database: &mut LazyDatabase,
    boundary: Boundary,
    out: &mut Output,
) -> Result<SavedMarks> {
    // If the ID cannot be read, assume that the tables are the same.
    let tables_id = database::tables_id(db);
    if let Some(cached) = cached
        && (tables_id.is_none() || tables_id == cached.tables_id)
    {
        return Ok(cached);
    }

    let list = database::read_list(database.open(db, out)?, boundary, out)?;
    Ok(SavedMarks {
        tables_id,
        own: list.digest(),
        lists: BTreeMap::from([(list.digest(), to_stored(&list))]),
    })
}

impl SavedMarks {
    pub(crate) fn own(&self) -> Vec<InvalidBlob> {
        self.lists
            .get(&self.own)
            .map(|marks| from_stored(marks))
            .unwrap_or_default()
    }

    /// Adds the saved lists of `epoch` to those that were downloaded.
    pub(crate) fn add_to(&self, lists: &mut Lists, epoch: Epoch) {
        for (digest, marks) in &self.lists {
            // The cache omits the list's flag `is_complete`, which counting marks does not need.
            if let Ok(list) = InvalidBlobs::new(epoch, from_stored(marks)) {
                lists.read.entry(*digest).or_insert(list);
                lists.failures.remove(digest);
            }
        }
    }

    /// Replaces the peers' cached lists with the entries of `lists` that a peer votes for.
    pub(crate) fn remember(&mut self, lists: &Lists, votes: &Count<InvalidBlobsDigest>) {
        self.lists.retain(|digest, _| *digest == self.own);
        for digest in votes.values() {
            if let Some(list) = lists.read.get(digest)
                && list.blobs().len() <= MAX_SAVED_MARKS
            {
                self.lists.insert(*digest, to_stored(list));
            }
        }
    }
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
