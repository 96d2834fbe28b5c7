//! Builds a snapshot's list of invalid blobs from a node's tables. `docs/format.md` specifies the
//! list ("The list of invalid blobs"), and has the requirements that are cited as `SF-n`.
//!
//! A *complete* list has every blob that was found invalid before the snapshot (SF-119).
//!
//! All nodes build the same list, even after they have passed the epoch boundary:
//!
//! - A blob's mark in `aggregate_blob_info` has the epoch in which the blob was reported invalid.
//!   The Walrus contract accepts a report only during the epoch that the report names.
//! - The snapshot is taken at the event that starts an epoch. So the marks that existed at that
//!   moment are exactly the marks of earlier epochs.
//! - No later event or garbage collection changes or removes a mark.

use snapshot_file::{Progress, Stage, Unit};
use snapshot_format::{Epoch, InvalidBlobs};

use crate::marks::{InvalidBlobsScanError, for_each_mark};
use crate::origin::read_lacks_marks;
use crate::scan::TableView;

/// The stage that is reported as progress.
const SCANNING_MARKS: Stage = Stage {
    name: "looking for invalid blobs",
    unit: Unit::Rows,
};

/// The total of a stage whose amount of work is not known.
const UNKNOWN_TOTAL: u64 = 0;

/// Makes the complete list for the snapshot of `epoch`: every blob that was found invalid in an
/// earlier epoch.
///
/// `view` must include `aggregate_blob_info`, as a checkpoint that was opened for format version 2
/// does. The node must have reached `epoch`, and may have processed any number of events since.
///
/// A database that was restored without all marks cannot know every such blob, so its list is not
/// labelled [complete](InvalidBlobs::is_complete).
///
/// # Errors
///
/// If a row or the record of the database's last restore cannot be read.
pub fn all_invalid_blobs(
    view: &dyn TableView,
    epoch: Epoch,
    progress: &Progress,
) -> Result<InvalidBlobs, InvalidBlobsScanError> {
    progress.enter(SCANNING_MARKS, UNKNOWN_TOTAL);
    let mut blobs = Vec::new();
    for_each_mark(view, progress, |mark| {
        if mark.epoch < epoch {
            blobs.push(mark);
        }
        Ok::<_, InvalidBlobsScanError>(())
    })?;

    let lacks_marks = read_lacks_marks(view.path()).map_err(|source| {
        let path = view.path().to_path_buf();
        InvalidBlobsScanError::Origin { path, source }
    })?;
    if lacks_marks {
        return Ok(InvalidBlobs::new(epoch, blobs)?);
    }
    Ok(InvalidBlobs::complete(epoch, blobs)?)
}
