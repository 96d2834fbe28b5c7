//! The database of a node that may be running, as `publish --config` and `status` read it.

use std::path::Path;

use snapshot_file::position::Position;

use crate::error::Result;
use crate::output::Output;

/// The advice for a database that is behind a snapshot of its own node.
pub(crate) const ADVICE_IF_BEHIND: &str = "if the database was lost, recover the node \
    (docs/recovery.md, \"A lost database\"); if it is from a backup, let the node catch up";

/// The node's position, its marks of invalid blobs and its storage pools, from one pass over the
/// WAL. It keeps files on the disk that the node deletes, so it should be dropped early.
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
        use node_tables::ColumnFamily::{AggregateBlobInfo, StoragePoolInfo};
        use snapshot_store::OpenError;
        use snapshot_store::wal::WalError;

        use crate::args::{OpenArgs, WalMode};
        use crate::input::{Access, Labels, open_families};

        // Older nodes have no storage pools. Opening reports a manifest that cannot be read.
        let mut families = vec![AggregateBlobInfo];
        let manifest = rocksdb_logs::read_manifest(db);
        if manifest.is_ok_and(|manifest| manifest.family(StoragePoolInfo.name()).is_some()) {
            families.push(StoragePoolInfo);
        }

        let mut open = |wal_recovery| {
            let args = OpenArgs {
                wal_recovery,
                ..OpenArgs::default()
            };
            open_families(
                db,
                &Labels::default(),
                &families,
                Access::AsNode,
                &args,
                out,
            )
        };
        // The second mode would also accept a missing log, which no crash explains.
        let (opened, position) =
            open(WalMode::TolerateTornTail).or_else(|error| match error.cause() {
                Some(OpenError::Log(WalError::Damaged { .. })) => open(WalMode::PointInTime),
                _ => Err(error),
            })?;
        Ok(Self {
            position: position?,
            opened,
        })
    }

    #[cfg(not(feature = "database"))]
    pub(crate) fn open(_: &Path, _: &mut Output) -> Result<Self> {
        use crate::error::{CliError, FailureKind};

        Err(CliError::not_built(FailureKind::Database, "read databases"))
    }

    /// Describes the extension of an unknown storage pool, if the database has one.
    #[cfg(feature = "database")]
    pub(crate) fn unknown_pool(&self) -> Option<String> {
        let row = self.opened.unknown_pool()?;
        Some(crate::input::history::describe_unknown_pool(&row))
    }

    #[cfg(not(feature = "database"))]
    pub(crate) const fn unknown_pool(&self) -> Option<String> {
        None
    }
}
