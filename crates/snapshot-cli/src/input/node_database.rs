//! The database of a node that may be running, as `publish --config` and `status` read it.

use std::path::Path;

use super::position::Position;
use crate::error::Result;
use crate::output::Output;

/// The advice for a database that is behind a snapshot of its own node.
pub(crate) const ADVICE_IF_BEHIND: &str = "if the database was lost, recover the node \
    (docs/recovery.md, \"A lost database\"); if it is from a backup, let the node catch up";

/// The node's position and its marks of invalid blobs, from one pass over the WAL. It keeps files
/// on the disk that the node deletes, so it should be dropped early.
pub(crate) struct NodeDatabase {
    pub(crate) position: Position,
    #[cfg(feature = "database")]
    pub(super) opened: snapshot_store::Database,
}

impl NodeDatabase {
    /// Whether this build can read databases.
    pub(crate) const IS_SUPPORTED: bool = cfg!(feature = "database");

    #[cfg(feature = "database")]
    pub(crate) fn open(db: &Path, out: &mut Output) -> Result<Self> {
        let families = [node_tables::ColumnFamily::AggregateBlobInfo];
        let args = crate::args::OpenArgs::default();
        let opened = super::database::open_running(db, &families, &args, out)?;
        Ok(Self {
            position: Position::read(&opened)?,
            opened,
        })
    }

    #[cfg(not(feature = "database"))]
    pub(crate) fn open(_: &Path, _: &mut Output) -> Result<Self> {
        use crate::error::{CliError, FailureKind};

        Err(CliError::not_built(FailureKind::Database, "read databases"))
    }
}
