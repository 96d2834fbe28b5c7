//! Reads the marks of invalid blobs from the database of a node that may be running.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use node_tables::NodeStatus;
use snapshot_file::position::{Boundary, Position};
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_store::restore::read_lacks_marks;
use snapshot_store::{Database, InvalidBlobsScanError, all_invalid_blobs};

use super::database::NodeDatabase;
use crate::advice::procedure::Procedure;
use crate::error::{CliError, FailureKind, Result};
use crate::input::history::explain_missing_row;
use crate::output::Output;

/// The marks that a node has for one epoch's snapshot.
pub(crate) struct NodeMarks {
    pub(crate) list: InvalidBlobs,
    /// Set if `list` may lack some marks.
    pub(crate) incompleteness: Option<Incompleteness>,
}

/// The reason why a node may not know all invalid blobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Incompleteness {
    /// The node never saw the network's oldest events.
    IncompleteHistory,
    /// The database was restored without a complete list of invalid blobs.
    RestoredWithoutList,
    /// The node has yet to handle recent events. It does have all marks for any snapshot that it
    /// wrote or was restored from.
    CatchingUp,
}

/// Reads the marks from before `boundary`. Fails unless the node has handled all events before it.
///
/// `database` shows the marks and the node's position in the event stream at the same moment. So if
/// the position has reached the boundary, the database has all earlier marks.
pub(crate) fn read(database: &NodeDatabase, boundary: Boundary, out: &Output) -> Result<NodeMarks> {
    let NodeDatabase {
        opened, position, ..
    } = database;
    require_reached(opened.path(), position, boundary)?;
    Ok(NodeMarks {
        list: list_before(database, boundary.epoch, out)?,
        incompleteness: Incompleteness::of(opened)?,
    })
}

/// Reads the marks of all epochs, however far the node has advanced.
pub(crate) fn read_all(database: &NodeDatabase, out: &Output) -> Result<InvalidBlobs> {
    let after_every_epoch = Epoch(u32::MAX);
    list_before(database, after_every_epoch, out)
}

fn list_before(database: &NodeDatabase, epoch: Epoch, out: &Output) -> Result<InvalidBlobs> {
    list_all(&database.opened, epoch, out)
        .map_err(|error| explain_missing_row(error, database.opened.path(), &database.position))
}

impl Incompleteness {
    pub(crate) fn of(database: &Database) -> Result<Option<Self>> {
        let status = database.node_state().status()?;
        if status
            .as_ref()
            .is_some_and(NodeStatus::has_incomplete_history)
        {
            return Ok(Some(Self::IncompleteHistory));
        }
        if lacks_marks(database.path())? {
            return Ok(Some(Self::RestoredWithoutList));
        }
        if let Some(NodeStatus::RecoveryCatchUp) = status {
            return Ok(Some(Self::CatchingUp));
        }
        Ok(None)
    }
}

/// Completes the sentence "the node ...".
impl Display for Incompleteness {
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

/// Whether the database in `db` was restored without a complete list of invalid blobs.
pub(crate) fn lacks_marks(db: &Path) -> Result<bool> {
    read_lacks_marks(db).map_err(|source| {
        let path = db.to_owned();
        InvalidBlobsScanError::Origin { path, source }.into()
    })
}

/// Lists every blob that was declared invalid before `epoch`.
pub(crate) fn list_all(database: &Database, epoch: Epoch, out: &Output) -> Result<InvalidBlobs> {
    let list = out
        .meter()
        .stages(|progress| all_invalid_blobs(database, epoch, progress))?;
    Ok(list)
}

/// Rejects the database in `path` if its node has not handled all events before `boundary`.
pub(crate) fn require_reached(path: &Path, position: &Position, boundary: Boundary) -> Result<()> {
    if !position.is_behind(boundary) {
        return Ok(());
    }
    if position.next_event.is_some() {
        return Err(not_reached(path, boundary.epoch));
    }

    let message = format!(
        "the database {} is empty, or has lost its event cursor",
        path.display()
    );
    Err(CliError::new(FailureKind::Database, message).advise(Procedure::of(path).to_string()))
}

pub(crate) fn not_reached(path: &Path, epoch: Epoch) -> CliError {
    CliError::usage(format!(
        "the node that uses {} has not reached epoch {epoch}, and may not know all of its invalid \
         blobs: use the database of a node that has",
        path.display()
    ))
}
