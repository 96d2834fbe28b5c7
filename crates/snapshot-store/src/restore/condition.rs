//! Whether a node can start on a database, as far as its files show.

use std::path::Path;

use super::error::{RestoreError, cannot};
use super::{legacy, staging, target};
use crate::database::{self, OpenOptions, OpenWarning, WalRecovery};
use crate::files::exists;

/// The condition of a database before a node starts on it.
#[derive(Debug)]
#[non_exhaustive]
pub enum Condition {
    /// All files that the manifest names are there, with the right lengths, and the logs are intact as far as the node
    /// needs them. The node can start.
    Whole {
        /// Which writes the node will drop from its logs, and which files it does not need.
        warnings: Vec<OpenWarning>,
    },
    /// There is neither a database nor an interrupted restore. A node would create an empty database, so restore
    /// first unless the node is to replay all events.
    Absent,
    /// A restore is running. A node that starts now has no database, or one that is being replaced, so wait.
    Restoring,
    /// A restore was killed before the database was complete, or in earlier versions before it had its name. A node
    /// would make an empty database, so restore again first.
    Unnamed,
    /// The node's own tool has not finished wiping the database. A node does not start until that tool has run again.
    Wiping,
}

/// Tells in which condition the database in the directory `path` is, from its files alone: RocksDB does not open it,
/// and nothing is written.
///
/// # Errors
///
/// [`RestoreError::Open`] if files are missing or damaged, or another process has the database open;
/// [`RestoreError::Refused`] if something else has the name of a database that was being replaced.
pub fn condition(path: &Path) -> Result<Condition, RestoreError> {
    let path = target::resolve(path)?;
    if staging::is_held(&path)? {
        return Ok(Condition::Restoring);
    }
    if target::unfinished_wipe(&path).is_some() {
        return Ok(Condition::Wiping);
    }
    let unreadable = cannot("read", &path);
    if !exists(&path.join("CURRENT")).map_err(&unreadable)? {
        if staging::is_left(&path).map_err(&unreadable)? || legacy::is_unnamed(&path)? {
            return Ok(Condition::Unnamed);
        }
        let obstacle = staging::find_obstacle(&path).map_err(&unreadable)?;
        if obstacle.is_none() {
            return Ok(Condition::Absent);
        }
    }
    let wal_recovery = match rocksdb_logs::opened_for_writing(&path) {
        Some(_) => WalRecovery::Absolute,
        // A checkpoint has all rows in its tables, and may have a part of the record that the node wrote meanwhile.
        None => WalRecovery::TolerateTornTail,
    };
    let options = OpenOptions {
        wal_recovery,
        ..OpenOptions::default()
    };
    database::require_finished(&path)?;
    let mut warnings = Vec::new();
    database::examine(&path, &options, &mut warnings)?;
    database::require_all_files(&path)?;
    Ok(Condition::Whole { warnings })
}
