//! The node's marks of invalid blobs and the peers' lists, as the state keeps them.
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

/// The length of the longest list of a peer that is saved in the state. A network has a few marks.
const MAX_SAVED_MARKS: usize = 10_000;

/// A mark, as the state stores it.
type StoredMark = (BlobId, Epoch, EventId);

/// What is known of the marks of one epoch.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SavedMarks {
    /// The value of [`database::tables_id`] when the node's marks were read.
    tables_id: Option<u32>,
    own: InvalidBlobsDigest,
    /// The node's list and the peers' lists.
    lists: BTreeMap<InvalidBlobsDigest, Vec<StoredMark>>,
}

/// Reads the marks of the database `db`, unless the `earlier` marks are from its present tables.
pub(crate) fn own_marks(
    earlier: Option<SavedMarks>,
    db: &Path,
    database: &mut LazyDatabase,
    boundary: Boundary,
    out: &mut Output,
) -> Result<SavedMarks> {
    // An ID that cannot be read is no sign of a restore.
    let tables_id = database::tables_id(db);
    if let Some(earlier) = earlier
        && (tables_id.is_none() || tables_id == earlier.tables_id)
    {
        return Ok(earlier);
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
            // Only the marks of a saved list are counted, so it need not say if it is complete.
            if let Ok(list) = InvalidBlobs::new(epoch, from_stored(marks)) {
                lists.read.entry(*digest).or_insert(list);
                lists.failures.remove(digest);
            }
        }
    }

    /// Keeps the `lists` that have `votes`, for the next run.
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
    let restore = |&(blob_id, epoch, event_id): &StoredMark| InvalidBlob {
        blob_id,
        epoch,
        event_id,
    };
    marks.iter().map(restore).collect()
}
