//! Opens the database of a running node so that no earlier write is missing.
//!
//! RocksDB reads the manifest first and the write-ahead logs afterwards. If the node flushes a column family in between
//! and deletes a log, the rows of that log are silently missing. The node records each flush in the manifest before it
//! deletes the log, so an unchanged log number proves that this did not happen.

use std::path::Path;

use node_tables::ColumnFamily;
use snapshot_file::lock::{self, LockState};

use super::{Database, OpenError, OpenOptions, OpenStep, OpenWarning, WalRecovery};

/// The number of attempts. An attempt fails only if the node flushes, compacts or deletes a log at the wrong moment.
const ATTEMPTS: usize = 20;

impl Database {
    /// Opens the column families of a node that may be running. They have every write that the node completed before
    /// this call, and any number of later writes. So rows that the node never changes again are exact.
    ///
    /// `spare` and `observe` are as in `open_observed`.
    ///
    /// # Errors
    ///
    /// As [`Self::open`], except that the database may be in use.
    pub fn open_running(
        path: &Path,
        column_families: &[ColumnFamily],
        wal_recovery: WalRecovery,
        spare: Option<&Path>,
        mut observe: impl FnMut(OpenStep),
    ) -> Result<Self, OpenError> {
        retry_while_running(path, || {
            let is_running = is_running(path);
            let options = OpenOptions {
                // The last record may be incomplete because the node is writing it.
                wal_recovery: if is_running {
                    WalRecovery::TolerateTornTail
                } else {
                    wal_recovery
                },
                allow_live: is_running,
            };
            let mut flushed = Vec::new();
            let mut database =
                Self::open_observed(path, column_families, &options, spare, |step| {
                    flushed.push(log_numbers(path, column_families));
                    observe(step);
                })?;
            if is_running {
                if !matches!(&flushed[..], [Some(before), Some(after)] if before == after) {
                    return Err(OpenError::Busy { path: path.into() });
                }
                database
                    .warnings
                    .retain(|warning| !is_normal_while_running(warning));
            }
            Ok(database)
        })
    }
}

/// Calls `read` again if it fails while a node has the database in `path` open, because the node may have deleted a
/// file that `read` needed.
///
/// # Errors
///
/// The error of the last attempt.
pub fn retry_while_running<T>(
    path: &Path,
    mut read: impl FnMut() -> Result<T, OpenError>,
) -> Result<T, OpenError> {
    for _ in 1..ATTEMPTS {
        match read() {
            Err(_) if is_running(path) => {}
            result => return result,
        }
    }
    read()
}

fn is_running(path: &Path) -> bool {
    matches!(lock::holder(path), Ok(LockState::Held { .. }))
}

/// The oldest log with unflushed rows of each column family; `None` if the manifest cannot be read.
fn log_numbers(path: &Path, column_families: &[ColumnFamily]) -> Option<Vec<u64>> {
    let manifest = rocksdb_logs::read_manifest(path).ok()?;
    column_families
        .iter()
        .map(|family| Some(manifest.family(family.name())?.log_number))
        .collect()
}

/// Whether `warning` only reports the node, or a log record or table file that the node is writing.
const fn is_normal_while_running(warning: &OpenWarning) -> bool {
    matches!(
        warning,
        OpenWarning::Live { .. }
            | OpenWarning::KilledWrite { .. }
            | OpenWarning::DamagedWal { .. }
            | OpenWarning::UnreferencedFiles { .. }
    )
}
