//! Restores the tables of a node from a snapshot, which is verified meanwhile (`docs/recovery.md`).
//!
//! [`restore`] does everything. A caller that wants to stop in between calls the stages one by one: [`Source::open`],
//! [`Plan::new`], [`Plan::build`], [`Tables::build_aggregate`], [`Built::install`]. Only the last one changes the
//! target. Each ends soon after its [`Progress`] is cancelled.

mod aggregate;
mod build;
mod error;
mod install;
mod legacy;
mod logs;
mod options;
mod preflight;
mod report;
mod source;
mod sst;
mod staging;
pub(crate) mod state;

use std::path::{Path, PathBuf};

/// Released under these names, before they moved to `node_tables`.
#[doc(hidden)]
pub use node_tables::{BlobObject, Doubts, PermanentObject, Tally, TooManyObjects};

pub use self::aggregate::{AggregateSummary, BlobCounts};
pub use self::build::{Built, Tables};
use self::error::cannot;
pub use self::error::{Finding, Obstacle, RestoreError};
pub use self::options::{CursorError, MAX_THREADS, OtherFamilies, RestoreOptions, ToldCursor};
pub use self::preflight::{Plan, Preflight, Verified};
pub use self::report::{Action, FamilySummary, RestoreReport, RestoreWarning};
pub use self::source::Source;
pub use self::staging::kept;
use crate::files::exists;
use crate::open::{self, OpenOptions, OpenWarning, WalRecovery};
use snapshot_file::{Progress, lock};

/// Restores a snapshot to the database directory `target`. `files` is one file or pipe, or all chunks of one snapshot.
///
/// A directory that does not exist, or is empty, becomes a new database. With
/// [`RestoreOptions::replace_tables`] the blob info tables of the database there are replaced; the
/// database must be closed. If the target holds exactly these tables already, nothing is done.
///
/// `progress` names each stage, and starts over with it.
///
/// # Errors
///
/// If the snapshot is damaged or not the expected one, if there is an obstacle, or if something cannot be written. The
/// target is then as it was, except after [`RestoreError::NotDurable`]. A second call finishes a restore that was
/// interrupted.
pub fn restore(
    files: &[PathBuf],
    target: &Path,
    options: &RestoreOptions,
    progress: &Progress,
) -> Result<RestoreReport, RestoreError> {
    recover(files, target, options)?;
    Plan::new(Source::open(files)?, target, options)?
        .build(progress)?
        .build_aggregate(progress)?
        .install(progress)
}

/// Finishes what a killed run left at `target`. A database that lost its name gets it back, and the old database is
/// kept if that run or `options` ask for it. A caller of the single stages calls this first. It does nothing if it
/// would remove one of `files`, or while a node has the database open.
///
/// # Errors
///
/// If another run is working on `target`, or something cannot be renamed, synced or removed.
pub fn recover(
    files: &[PathBuf],
    target: &Path,
    options: &RestoreOptions,
) -> Result<(), RestoreError> {
    let target = preflight::resolve(target)?;
    if files.iter().any(|file| staging::contains(&target, file)) {
        return Ok(());
    }
    legacy::finish(&target, options.keep_old)?;
    // The preflight reports a database that cannot be locked.
    if !staging::is_held(&target)?
        && let Ok(Ok(_held)) = lock::hold(&target)
    {
        staging::clear(&target)?;
    }
    Ok(())
}

/// The condition of a database before a node starts on it.
#[derive(Debug)]
#[non_exhaustive]
pub enum Condition {
    /// All files that the manifest names are there, with the right lengths, and the logs are intact as far as the node
    /// needs them.
    Whole {
        /// Which writes the node will drop from its logs, and which files it does not need.
        warnings: Vec<OpenWarning>,
    },
    /// There is neither a database nor an interrupted restore. A node would make an empty database.
    Absent,
    /// A restore is running. A node that starts now has no database, or one that is being replaced.
    Restoring,
    /// A restore was killed before the database was complete, or in earlier versions before it had its name. A node
    /// would make an empty database, so restore again first.
    Unnamed,
}

/// Tells in which condition the database in the directory `path` is, from its files alone: RocksDB does not open it,
/// and nothing is written.
///
/// # Errors
///
/// [`RestoreError::Open`] if files are missing or damaged, or another process has the database open;
/// [`RestoreError::Refused`] if something else has the name of a database that was being replaced.
pub fn condition(path: &Path) -> Result<Condition, RestoreError> {
    let path = preflight::resolve(path)?;
    if staging::is_held(&path)? {
        return Ok(Condition::Restoring);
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
    open::require_finished(&path)?;
    let mut warnings = Vec::new();
    open::examine(&path, &options, &mut warnings)?;
    open::require_all_files(&path)?;
    Ok(Condition::Whole { warnings })
}
