//! Finds out which marks of invalid blobs a repair from the node's own snapshot can rely on.
//!
//! A snapshot of format version 1 has no marks, and no other node supplies a list. So the marks
//! come from the list that the hook has written next to the snapshot, or else only from the tables
//! that are being repaired.

use std::path::Path;

use snapshot_file::filesystem::is_io_failure;
use snapshot_file::naming::invalid_blobs_path;
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_store::restore::last_restore;

use super::own_snapshot::OwnSnapshot;
use super::{Reporter, Request};
use crate::error::{CliError, FailureKind, Result};
use crate::input::{NodeDatabase, node_rows, read_list};
use crate::interrupt::causing_signal;
use crate::output::one_line;

/// The complete list next to the `own` snapshot of `epoch`, with the node's marks at that boundary.
/// A later restore of `db` outdates the list, because it may have removed a false mark.
///
/// So this repair is the list's only chance, and a failure to read it is an error.
pub(super) fn list_of_hook(
    db: &Path,
    own: &OwnSnapshot,
    epoch: Epoch,
    reporter: Reporter<'_>,
) -> Result<Option<InvalidBlobs>> {
    let path = invalid_blobs_path(&own.path);
    let is_absent = path.try_exists().is_ok_and(|exists| !exists);
    if is_absent || !is_newer_than_last_restore(db, epoch)? {
        return Ok(None);
    }

    match read_list(&path) {
        Ok(list) => Ok((list.epoch() == epoch && list.is_complete()).then_some(list)),
        Err(error) if error.is_unsound => {
            let cause = one_line(&error);
            reporter.warn(format_args!("the hook's list is not used: {cause}"));
            Ok(None)
        }
        Err(error) => Err(error.advise("try again, or move that list away to repair without it")),
    }
}

/// Keeps the marks of the hook's `list`, but not its claim to be complete, for a node whose
/// `aggregate_blob_info` was emptied. The hook may have written the list after that loss.
pub(super) fn as_partial(list: &InvalidBlobs, reporter: Reporter<'_>) -> InvalidBlobs {
    reporter
        .warn("the hook's list counts as incomplete, because aggregate_blob_info has lost rows");
    InvalidBlobs::new(list.epoch(), list.blobs().to_vec()).expect("the marks are from a valid list")
}

/// Whether the node is known to have written its files of `epoch` after any restore of `db`.
fn is_newer_than_last_restore(db: &Path, epoch: Epoch) -> Result<bool> {
    match last_restore(db) {
        Ok(last) => Ok(last.is_none_or(|restore| restore.precedes(epoch))),
        Err(error) if is_io_failure(&error) => {
            Err(CliError::new(FailureKind::Database, error).context(db.display()))
        }
        // A corrupt record must not prevent the repair that replaces it.
        Err(_) => Ok(false),
    }
}

/// Why the node's tables may lack marks, although the table that has the marks looks intact.
pub(super) fn doubt(
    request: &Request<'_>,
    own: &OwnSnapshot,
    reporter: Reporter<'_>,
) -> Result<Option<&'static str>> {
    // Lost writes can leave no trace in the tables. The peers' lists will show such a loss.
    if own.has_peers {
        return Ok(Some("the peers have not confirmed the node's marks"));
    }

    let has_lost_rows = has_lost_rows(request, &own.path, reporter)?;
    Ok(has_lost_rows.then_some("the tables have lost rows, so they may lack marks too"))
}

/// Whether the node's tables cannot have come from its own `snapshot`, as `status` checks it.
fn has_lost_rows(request: &Request<'_>, snapshot: &Path, reporter: Reporter<'_>) -> Result<bool> {
    let tables = node_rows::families_in(request.db);
    let recovery = request.options.wal_recovery;
    let checked = NodeDatabase::read(request.db, &tables, recovery, reporter.meter)
        .and_then(|database| node_rows::check(&database, Some(snapshot)));
    match checked {
        Ok(contradiction) => Ok(contradiction.is_some()),
        Err(error) if causing_signal(&error).is_some() => Err(error),
        // A corrupt block shows no such loss, and the restore itself judges a damaged log.
        Err(error) => Ok(error.shows_lost_writes() && !error.has_damaged_log()),
    }
}
