//! Reads the marks of invalid blobs from the database of a node that may be running.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use node_tables::{ColumnFamily, NodeStatus};
use snapshot_format::{Epoch, Header, InvalidBlobs};
use snapshot_store::restore::lacks_marks;
use snapshot_store::{Database, TableView as _, all_invalid_blobs};

use super::database::open_running;
use crate::args::OpenArgs;
use crate::error::{CliError, FailureKind, Result};
use crate::output::Output;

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
    /// The node lags, but has seen all events before a snapshot that it wrote or was restored from.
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
    let database = open(db, &OpenArgs::default(), out)?;
    if let Some(header) = header {
        require_reached(&database, header)?;
    }
    Ok(NodeMarks {
        list: list_all(&database, epoch, out)?,
        gap: Gap::of(&database)?,
    })
}

impl Gap {
    pub(crate) fn of(database: &Database) -> Result<Option<Self>> {
        let status = database.node_state().status()?;
        if let Some(NodeStatus::RecoveryCatchUpWithIncompleteHistory { .. }) = status {
            return Ok(Some(Self::IncompleteHistory));
        }
        if lacks_marks(database.path()) {
            return Ok(Some(Self::RestoredWithoutList));
        }
        if let Some(NodeStatus::RecoveryCatchUp) = status {
            return Ok(Some(Self::CatchingUp));
        }
        Ok(None)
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

/// Opens the marks and the node's state as of one moment. So if the state shows that the node has
/// reached an epoch, the database has all marks from before that epoch.
pub(crate) fn open(db: &Path, args: &OpenArgs, out: &mut Output) -> Result<Database> {
    open_running(db, &[ColumnFamily::AggregateBlobInfo], args, out)
}

/// Lists every blob that was declared invalid before `epoch`.
pub(crate) fn list_all(database: &Database, epoch: Epoch, out: &Output) -> Result<InvalidBlobs> {
    let list = out
        .meter()
        .stages(|progress| all_invalid_blobs(database, epoch, progress))?;
    Ok(list)
}

/// Rejects a database whose node has not handled all events before the snapshot with `header`.
pub(crate) fn require_reached(database: &Database, header: &Header) -> Result<()> {
    require_used(database)?;

    let next = database.node_state().next_event_index()?;
    // The snapshot's cursor points after the event that starts the epoch. A checkpoint is taken
    // while that event is handled, so its cursor may be one less.
    if next.is_some_and(|next| next.saturating_add(1) < header.event_cursor().element_index) {
        return Err(not_reached(database.path(), header.epoch()));
    }
    Ok(())
}

/// Rejects the empty database that a node creates when it starts without one. It has no event
/// cursor that would show how far it is behind.
pub(crate) fn require_used(database: &Database) -> Result<()> {
    if database.node_state().next_event_index()?.is_some() {
        return Ok(());
    }

    let mut blobs = database.scan_aggregate()?;
    if blobs.next()?.is_some() {
        return Ok(());
    }
    let message = format!("the database {} is empty", database.path().display());
    Err(CliError::new(FailureKind::Database, message)
        .advise("recover the node (docs/recovery.md, \"A lost database\")"))
}

pub(crate) fn not_reached(path: &Path, epoch: Epoch) -> CliError {
    CliError::usage(format!(
        "the node that uses {} has not reached epoch {epoch}, and may not know all of its invalid \
         blobs: use the database of a node that has",
        path.display()
    ))
}
