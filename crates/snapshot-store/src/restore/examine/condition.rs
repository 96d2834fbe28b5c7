//! Whether a node can start on a database, as far as its files show.

use std::path::{Path, PathBuf};

use node_tables::{ColumnFamily, NODE_STATUS_FAMILY, NodeStatus};
use rocksdb_logs::{Extract, Keep};
use snapshot_file::Progress;

use super::target;
use crate::database::node_state::{self, CURSOR_FAMILIES, NodeState};
use crate::database::{self, Database, Logs, OpenError, OpenOptions, OpenWarning, WalRecovery};
use crate::files::exists;
use crate::merge::MergeFailure;
use crate::plan::KeyRange;
use crate::restore::error::{RestoreError, cannot};
use crate::restore::workdir::{legacy, staging};
use crate::rocks::is_checksum_mismatch;
use crate::scan::{RangeScan, RowCursor as _, ScanError};

const POOLS: ColumnFamily = ColumnFamily::StoragePoolInfo;

/// The condition of a database before a node starts on it.
#[derive(Debug)]
#[non_exhaustive]
pub enum Condition {
    /// All files that the manifest names are there, with the right lengths, and the logs are intact
    /// as far as the node needs them. RocksDB can open the database.
    Whole {
        /// Which writes the node will drop from its logs, and which files it does not need.
        warnings: Vec<OpenWarning>,
    },
    /// There is neither a database nor an interrupted restore. A node would create an empty
    /// database, so restore first unless the node is to replay all events.
    Absent,
    /// A restore is running. A node that starts now has no database, or one that is being replaced,
    /// so wait.
    Restoring,
    /// A restore was killed before the database was complete, or in earlier versions before it had
    /// its name. A node would make an empty database, so restore again first.
    Unnamed,
    /// The node's own tool has not finished wiping the database. A node does not start until that
    /// tool has run again.
    Wiping,
}

/// Tells in which condition the database in the directory `path` is, from its files alone: RocksDB
/// does not open it, and nothing is written.
///
/// # Errors
///
/// [`RestoreError::Open`] if files are missing or damaged, or another process has the database
/// open; [`RestoreError::Refused`] if something else has the name of a database that was being
/// replaced.
pub fn condition(path: &Path) -> Result<Condition, RestoreError> {
    Ok(Inspection::of(path, &Progress::new())?.condition)
}

/// The condition of a database, and what else the same pass over its WAL shows.
#[derive(Debug)]
pub struct Inspection {
    /// As from [`condition`].
    pub condition: Condition,
    path: PathBuf,
    /// The unflushed writes of the event cursor, the node's status and the storage pools.
    extract: Option<Extract>,
}

impl Inspection {
    /// Examines the database in `path`. `progress` advances in bytes of the WAL.
    ///
    /// # Errors
    ///
    /// As [`condition`].
    pub fn of(path: &Path, progress: &Progress) -> Result<Self, RestoreError> {
        let path = target::resolve(path)?;
        if let Some(condition) = without_database(&path)? {
            return Ok(Self {
                condition,
                path,
                extract: None,
            });
        }

        let wal_recovery = if rocksdb_logs::is_checkpoint(&path) {
            // A checkpoint has all rows in its tables, and may end within the node's next record.
            WalRecovery::TolerateTornTail
        } else {
            WalRecovery::Absolute
        };
        let options = OpenOptions {
            wal_recovery,
            ..OpenOptions::default()
        };
        database::require_finished(&path)?;
        let names = CURSOR_FAMILIES
            .into_iter()
            .chain([NODE_STATUS_FAMILY, POOLS.name()]);
        let wanted: Vec<_> = names.map(|name| (name, Keep::Rows)).collect();
        let mut warnings = Vec::new();
        let examined = database::examine(&path, &options, &wanted, progress, &mut warnings)?;
        examined.ahead_of_wal.require_none()?;
        database::require_all_files(&path)?;
        Ok(Self {
            condition: Condition::Whole { warnings },
            path,
            extract: examined.extract,
        })
    }

    /// Describes the contents of a directory without a database, if they suggest a wrong path.
    #[must_use]
    pub fn unusual_contents(&self) -> Option<OpenError> {
        database::find_unusual_contents(&self.path).ok()?
    }

    /// As [`next_event_index`](crate::next_event_index), without another pass over the WAL.
    ///
    /// # Errors
    ///
    /// If RocksDB cannot read the event cursor.
    pub fn next_event_index(&self) -> Result<Option<u64>, OpenError> {
        let path = &self.path;
        let logs = Logs::from_extract(path, self.extract.as_ref());
        let db = &node_state::open_existing(path, &logs, &CURSOR_FAMILIES)?;
        NodeState { db, path }.next_event_index()
    }

    /// As [`node_status`](crate::node_status), without another pass over the WAL.
    #[doc(hidden)]
    pub fn node_status(&self) -> Result<Option<NodeStatus>, OpenError> {
        let path = &self.path;
        let logs = Logs::from_extract(path, self.extract.as_ref());
        let db = &node_state::open_existing(path, &logs, &[NODE_STATUS_FAMILY])?;
        NodeState { db, path }.status()
    }

    /// As [`Database::unknown_pool`], without another pass over the WAL.
    #[doc(hidden)]
    pub fn unknown_pool(&self) -> Result<Option<MergeFailure>, ScanError> {
        let logs = Logs::from_extract(&self.path, self.extract.as_ref());
        match Database::open_with_logs(&self.path, None, &logs, &[POOLS.into()]) {
            Ok(database) => database.unknown_pool(),
            Err(OpenError::RocksDb { source, .. }) if is_checksum_mismatch(&source) => {
                Err(ScanError::from_rocksdb(POOLS.into(), source))
            }
            Err(_) => Ok(None),
        }
    }
}

impl Database {
    /// The extension of a storage pool that the database lacks, on which a node panics.
    ///
    /// # Errors
    ///
    /// If a block of the table has a wrong checksum. Any other failure proves nothing about the
    /// node: it may have no such table, or newer operands.
    #[doc(hidden)]
    pub fn unknown_pool(&self) -> Result<Option<MergeFailure>, ScanError> {
        let read_all = || {
            let mut rows = RangeScan::new(self, POOLS, &KeyRange::default())?;
            while rows.next()?.is_some() {}
            Ok(())
        };
        match read_all() {
            Err(ScanError::Merge { failure, .. }) if failure.extends_unknown_pool() => {
                Ok(Some(*failure))
            }
            Err(error) if error.is_checksum_mismatch() => Err(error),
            Ok(()) | Err(_) => Ok(None),
        }
    }
}

/// The condition of `path` if it has no database. `None` if it has a database or stray files, which
/// the caller must examine.
fn without_database(path: &Path) -> Result<Option<Condition>, RestoreError> {
    if staging::is_held(path)? {
        return Ok(Some(Condition::Restoring));
    }
    let unreadable = cannot("read", path);
    if target::find_wipe(path).map_err(&unreadable)?.is_some() {
        return Ok(Some(Condition::Wiping));
    }

    if exists(&path.join("CURRENT")).map_err(&unreadable)? {
        return Ok(None);
    }
    if staging::is_left(path).map_err(&unreadable)? || legacy::is_unnamed(path)? {
        return Ok(Some(Condition::Unnamed));
    }
    // If there are other files, examining them explains what is wrong.
    let obstacle = staging::find_obstacle(path).map_err(&unreadable)?;
    Ok(obstacle.is_none().then_some(Condition::Absent))
}
