//! Compares a checkpoint's name and `BOUNDARY` file with what its database records.
//!
//! Both stay as they are when a node is started on the checkpoint, and then describe other rows.

use std::fmt::{self, Display, Formatter};

use snapshot_file::BoundaryRecord;
use snapshot_format::Epoch;
use snapshot_store::{Database, OpenError};

use super::header::epoch_from_name;

/// Why a database is not at the boundary that its name or its `BOUNDARY` file gives.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mislabeled {
    /// The database is in another epoch than `label` gives.
    Epoch {
        label: &'static str,
        claimed: Epoch,
        recorded: Epoch,
    },
    /// The node has handled events after the one in the `BOUNDARY` file.
    LaterEvents { boundary: u64, handled: u64 },
}

impl Mislabeled {
    /// Examines `database`, which must have been opened with the state of its node.
    pub(super) fn find(database: &Database) -> Result<Option<Self>, OpenError> {
        let path = database.path();
        let state = database.node_state();
        // A file that cannot be read labels nothing, and causes its own warning.
        let boundary = match BoundaryRecord::read_versioned(path) {
            Ok(Some((record, _version))) => Some(record),
            Ok(None) | Err(_) => None,
        };

        let labels = [
            ("name", epoch_from_name(path)),
            ("BOUNDARY file", boundary.map(|record| record.epoch)),
        ];
        for (label, claimed) in labels {
            if let Some(claimed) = claimed
                && let Some(recorded) = state.collection_epoch()?
                && !can_be_at_boundary(claimed, recorded)
            {
                return Ok(Some(Self::Epoch {
                    label,
                    claimed,
                    recorded,
                }));
            }
        }

        // An earlier index proves nothing: the cursor waits for blobs that are being fetched.
        if let Some(record) = boundary
            && let Some(next) = state.next_event_index()?
            && next > record.event_cursor().element_index
        {
            return Ok(Some(Self::LaterEvents {
                boundary: record.event_index,
                handled: next - 1,
            }));
        }
        Ok(None)
    }
}

/// Whether a node whose garbage collector has `recorded` this epoch can be at the start of
/// `claimed`. At the boundary itself, the record may still have the previous epoch.
fn can_be_at_boundary(claimed: Epoch, recorded: Epoch) -> bool {
    recorded == claimed || recorded.0.checked_add(1) == Some(claimed.0)
}

impl Display for Mislabeled {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        const HAS_RUN: &str = "a node has run on this checkpoint since it was taken";
        match *self {
            Self::Epoch {
                label,
                claimed,
                recorded,
            } => {
                let cause = if recorded > claimed {
                    HAS_RUN
                } else {
                    "its node has not collected the garbage of that boundary"
                };
                write!(
                    f,
                    "the database records epoch {recorded}, but its {label} gives epoch \
                     {claimed}: {cause}, or it is labeled wrongly"
                )
            }
            Self::LaterEvents { boundary, handled } => write!(
                f,
                "the database has handled event {handled}, but its BOUNDARY file gives event \
                 {boundary}: {HAS_RUN}"
            ),
        }
    }
}
