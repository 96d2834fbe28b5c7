//! Builds the list from a node's database or a checkpoint.
//!
//! A node knows all blobs of a list only once it has reached the list's epoch. Two things show how
//! far it is: the [`Position`], which is the event cursor and the epochs that its database records,
//! and the [`Labels`], which are the values in a checkpoint's name and `BOUNDARY` file.

use std::collections::BTreeSet;
use std::path::Path;

use node_tables::ColumnFamily;
use snapshot_file::lock::{self, LockState};
use snapshot_file::{Hashing, SnapshotReader, Unit};
use snapshot_format::{BlobId, CommonFields, Epoch, Event, InvalidBlobs, SectionId};
use snapshot_store::{Database, InvalidBlobsScanError, TableView};

use super::args::InvalidBlobsArgs;
use crate::error::{CliError, Result};
use crate::input::node_marks::{self, Incompleteness, not_reached, require_reached};
use crate::input::{
    Access, Boundary, Input, LIST_WITHOUT_THIS_PROGRAM, Labels, Position, open_families,
    read_labels,
};
use crate::output::{Escaped, Output};

pub(super) fn list(args: &InvalidBlobsArgs, out: &mut Output) -> Result<InvalidBlobs> {
    let path = args.db.path();
    let labels = read_labels(path, out)?;
    // Read the snapshot first to fail early: opening the database reads its WAL, which is slow.
    let boundary = match &args.snapshot {
        Some(snapshot) => Some(Boundary::from(SnapshotReader::open(snapshot)?.header())),
        None => None,
    };
    let (database, list) = args.read_list(&labels, boundary, out)?;

    if let Some(snapshot) = &args.snapshot
        && seems_from_other_network(&database, snapshot, out)?
    {
        out.warn(format_args!(
            "the database {} has none of the blobs in a sample of {}; unless those blobs have \
             expired since, the two are probably from different networks, and the list is \
             useless: use the database of a node on the snapshot's network",
            Escaped(path.display()),
            Escaped(snapshot.display())
        ));
    }
    check_completeness(list, &database, path, out)
}

/// Warns if the node may not know all invalid blobs. Returns `list`, labeled partial if the node
/// has missed events or was restored without a list.
fn check_completeness(
    mut list: InvalidBlobs,
    database: &Database,
    path: &Path,
    out: &mut Output,
) -> Result<InvalidBlobs> {
    let restored_epoch = database.position()?.restored;
    let Some(cause) = Incompleteness::of(database)? else {
        return Ok(list);
    };

    let consequence = if cause == Incompleteness::CatchingUp {
        // A restore gives a node the marks up to the restored epoch, even before it has caught up.
        if restored_epoch.is_some_and(|restored| restored >= list.epoch()) {
            return Ok(list);
        }
        // The node lags, but it has reached the list's epoch, so the list keeps its label.
        "may be incomplete even if it is labeled complete"
    } else {
        list = as_partial(&list)?;
        "may be incomplete, and is labeled partial"
    };
    out.warn(format_args!(
        "the node that uses {} {cause}, so the list {consequence}: use the database of another \
         node that is Active; {LIST_WITHOUT_THIS_PROGRAM}",
        Escaped(path.display())
    ));
    Ok(list)
}

/// Returns `list` with the label "partial".
fn as_partial(list: &InvalidBlobs) -> Result<InvalidBlobs> {
    let partial = InvalidBlobs::new(list.epoch(), list.blobs().to_vec());
    Ok(partial.map_err(InvalidBlobsScanError::from)?)
}

/// The number of blobs that [`seems_from_other_network`] takes from a snapshot.
const SAMPLE_SIZE: usize = 1000;

/// Whether `database` has none of the first blobs of `snapshot`. False for a snapshot without
/// blobs.
fn seems_from_other_network(
    database: &dyn TableView,
    snapshot: &Path,
    out: &Output,
) -> Result<bool> {
    let mut sample = BTreeSet::new();
    out.meter().during("comparing", Unit::Bytes, |progress| {
        Input::file(snapshot).read(Hashing::File, progress, |item| {
            if let Some(Event::Entry(entry)) = item.event()
                && sample.len() < SAMPLE_SIZE
                && let Ok(row) = CommonFields::read(SectionId::Table(entry.table), entry.value)
                && let Some(blob_id) = row.blob_id
            {
                sample.insert(blob_id);
            }
        })
    })?;

    let scan_error = |source| {
        let path = database.path().to_path_buf();
        CliError::from(InvalidBlobsScanError::Scan { path, source })
    };
    let mut rows = database.scan_aggregate().map_err(scan_error)?;
    while let Some((key, _)) = rows.next().map_err(scan_error)? {
        let blob_id = <[u8; BlobId::LEN]>::try_from(key).map(BlobId::new);
        if blob_id.is_ok_and(|blob_id| sample.contains(&blob_id)) {
            return Ok(false);
        }
    }
    Ok(!sample.is_empty())
}

/// Rejects the database in `path` if its node lacks events from before a snapshot's `boundary`.
fn require_events_before(path: &Path, position: &Position, boundary: Boundary) -> Result<()> {
    // A snapshot without an event cursor has only its epoch to compare, and that may be any number
    // that was given to `create`. A database without a cursor is always checked: it may be empty.
    let only_database_has_cursor = boundary.next_event.is_none() && position.next_event.is_some();
    if only_database_has_cursor {
        return Ok(());
    }
    require_reached(path, position, boundary)
}

/// Whether the node that uses the database in `path` has certainly reached `epoch`. Fails if it
/// certainly has not.
fn is_epoch_confirmed(
    path: &Path,
    position: &Position,
    labels: &Labels,
    epoch: Epoch,
) -> Result<bool> {
    // This is `None` unless the database is a checkpoint whose labels match its position.
    let checkpoint_epoch = labels.true_epoch(position);
    // `None` compares as less than every epoch.
    let certainly_reached = position
        .epoch()
        .max(position.restored)
        .max(checkpoint_epoch);
    if certainly_reached >= Some(epoch) {
        return Ok(true);
    }

    // A node records an epoch when it begins to collect garbage. If it stopped just before that, it
    // still records the previous epoch, but has all marks. A running node does not stay there.
    let latest_possible = position.latest_epoch().max(checkpoint_epoch);
    let is_in_previous_epoch =
        latest_possible.is_some_and(|latest| latest.0.checked_add(1) == Some(epoch.0));
    let is_running = || matches!(lock::holder(path), Ok(LockState::Held { .. }));
    let may_be_at_boundary = checkpoint_epoch.is_none() && is_in_previous_epoch && !is_running();
    if latest_possible.is_some_and(|latest| latest < epoch) && !may_be_at_boundary {
        return Err(not_reached(path, epoch));
    }
    Ok(false)
}

impl InvalidBlobsArgs {
    /// Lists every invalid blob, if the node has reached the epoch. The list is partial if that is
    /// unknown.
    fn read_list(
        &self,
        labels: &Labels,
        boundary: Option<Boundary>,
        out: &mut Output,
    ) -> Result<(Database, InvalidBlobs)> {
        let path = self.db.path();
        let families = [ColumnFamily::AggregateBlobInfo];
        let (database, position) =
            open_families(path, labels, &families, Access::Running, &self.open, out)?;
        let position = position?;

        let epoch = match boundary {
            Some(boundary) => {
                require_events_before(path, &position, boundary)?;
                boundary.epoch
            }
            None => self.epoch(&position, labels, out)?,
        };
        // Without a snapshot's event cursor, only the epochs can be compared.
        let has_cursor = boundary.is_some_and(|boundary| boundary.next_event.is_some());
        let is_confirmed = has_cursor || is_epoch_confirmed(path, &position, labels, epoch)?;

        let mut list = node_marks::list_all(&database, epoch, out)?;
        if !is_confirmed {
            out.warn(format_args!(
                "cannot confirm that the node that uses {} has reached epoch {epoch}, so the list \
                 may be incomplete, and is labeled partial: to confirm the epoch, pass --snapshot \
                 with a file that a node wrote in that epoch, which has an event cursor",
                Escaped(path.display())
            ));
            list = as_partial(&list)?;
        }
        Ok((database, list))
    }

    /// The epoch of the list: `--epoch`, or else the epoch in a checkpoint's labels unless the
    /// database contradicts them, or else the epoch that the database records.
    fn epoch(&self, position: &Position, labels: &Labels, out: &Output) -> Result<Epoch> {
        let path = self.db.path();
        if let Some(epoch) = self.epoch.or_else(|| labels.true_epoch(position)) {
            return Ok(epoch);
        }
        let epoch = position.epoch().ok_or_else(|| {
            let path = path.display();
            CliError::usage(format!(
                "{path} does not record its epoch: pass --epoch, or the snapshot with --snapshot"
            ))
        })?;
        out.note(format_args!(
            "the list is for epoch {epoch}, the node's current epoch; to compare it with other \
             nodes, pass the snapshot of that epoch with --snapshot"
        ));
        Ok(epoch)
    }
}
