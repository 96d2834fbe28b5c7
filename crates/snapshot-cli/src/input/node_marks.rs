//! Reads the marks of invalid blobs from the database of a node that may be running.

use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};

use node_tables::{ColumnFamily, NodeStatus};
use snapshot_format::{Epoch, Header, InvalidBlobs};
use snapshot_store::restore::lacks_marks;
use snapshot_store::{
    Database, all_invalid_blobs, next_event_index, node_status, retry_while_running,
};

use crate::args::OpenArgs;
use crate::error::{CliError, Result};
use crate::interrupt::clean_up_on_signals;
use crate::output::{OUTPUT_DISK, Output};

/// The marks that a node has for one epoch's snapshot.
pub(crate) struct NodeMarks {
    pub(crate) list: InvalidBlobs,
    pub(crate) gap: Option<Gap>,
}

/// The reason why a node may not know all invalid blobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gap {
    IncompleteHistory,
    RestoredWithoutList,
    /// The node has still seen all events before a snapshot that it wrote or was restored from.
    CatchingUp,
}

/// Reads the marks from before `epoch` in the database `db`. If the `header` of that epoch's
/// snapshot is given, fails unless the node has handled all events before it.
pub(crate) fn read(
    db: &Path,
    epoch: Epoch,
    header: Option<&Header>,
    out: &mut Output,
) -> Result<NodeMarks> {
    if let Some(header) = header {
        require_reached(db, *header)?;
    }
    let (_, list) = read_marks(db, epoch, &OpenArgs::default(), out)?;
    let gap = Gap::of(db)?;
    Ok(NodeMarks { list, gap })
}

impl Gap {
    pub(crate) fn of(db: &Path) -> Result<Option<Self>> {
        Ok(match retry_while_running(db, || node_status(db))? {
            Some(NodeStatus::RecoveryCatchUpWithIncompleteHistory { .. }) => {
                Some(Self::IncompleteHistory)
            }
            _ if lacks_marks(db) => Some(Self::RestoredWithoutList),
            Some(NodeStatus::RecoveryCatchUp) => Some(Self::CatchingUp),
            _ => None,
        })
    }
}

/// Completes the sentence "the node ...".
impl Display for Gap {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::IncompleteHistory => {
                "has not caught up, and never saw the network's oldest events"
            }
            Self::RestoredWithoutList => "was restored without a complete list of invalid blobs",
            Self::CatchingUp => "has not caught up after a restore or an outage",
        })
    }
}

pub(crate) fn open_running(path: &Path, open: &OpenArgs) -> Result<Database> {
    let (families, recovery) = ([ColumnFamily::AggregateBlobInfo], open.wal_recovery.into());
    let spare = OUTPUT_DISK.get().map(PathBuf::as_path);
    clean_up_on_signals();
    Database::open_running(path, &families, recovery, spare, |_| {}).map_err(CliError::from)
}

/// Lists every invalid blob. The node's progress must be read first, so that a running node has
/// written all marks.
pub(crate) fn read_marks(
    path: &Path,
    epoch: Epoch,
    open: &OpenArgs,
    out: &mut Output,
) -> Result<(Database, InvalidBlobs)> {
    let database = open_running(path, open)?;
    for warning in database.warnings() {
        out.warn(format_args!("{}: {warning}", path.display()));
    }
    let list = (out.meter()).stages(|it| all_invalid_blobs(&database, epoch, it))?;
    Ok((database, list))
}

/// Rejects a database whose node has not handled all events before the snapshot with `header`, and
/// returns that header.
pub(crate) fn require_reached(path: &Path, header: Header) -> Result<Header> {
    let next = retry_while_running(path, || next_event_index(path))?;
    // The snapshot's cursor is behind the event that begins the epoch. A checkpoint is taken while
    // that event is handled.
    if next.is_some_and(|next| next.saturating_add(1) < header.event_cursor().element_index) {
        return Err(not_reached(path, header.epoch()));
    }
    Ok(header)
}

pub(crate) fn not_reached(path: &Path, epoch: Epoch) -> CliError {
    CliError::usage(format!(
        "the node that uses {} has not reached epoch {epoch}, and may not know all of its invalid \
         blobs: use the database of a node that has",
        path.display()
    ))
}
