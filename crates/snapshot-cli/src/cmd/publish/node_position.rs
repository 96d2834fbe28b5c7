//! Checks the node's snapshots against its database, before `publish --config` changes a store.
//!
//! The snapshots stay when the database is lost or rolled back, but the record of a restore does
//! not. A database that is behind them would withdraw right snapshots, and publish wrong lists.

use std::path::Path;

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, Event, VersionedDecoder};
use snapshot_transport::{Catalog, Files, Location};

use super::plan::{Holdings, SnapshotFile, Writer};
use crate::advice::hint::quoted_path;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, FailureKind, Result};
use crate::input::history::{INCOMPLETE_HISTORY, advice_if_incomplete};
use crate::input::{Boundary, Position, advice_if_behind, artifacts, with_store};
use crate::output::{Escaped, Output};

/// More bytes than the header of a snapshot has.
const HEADER_BYTES: usize = 512;

/// Fails if the database `db` is behind the node's newest file, or behind what the node has
/// published in the store at `location`.
pub(super) fn require_caught_up(
    db: &Path,
    position: &Position,
    holdings: &Holdings,
    location: &Location,
    catalog: &Catalog,
    out: &mut Output,
) -> Result<()> {
    // A node with incomplete history skips events, so its cursor passes the checks below.
    if position.has_incomplete_history {
        out.warn_once(format!(
            "the node {INCOMPLETE_HISTORY}; {}",
            advice_if_incomplete()
        ));
    }

    let behind = |boundary: Boundary| {
        let state = match position.next_event {
            Some(_) => position.to_string(),
            None => "empty".to_owned(),
        };
        let message = format!(
            "the database {} is {state}, and so behind the node's own snapshot of {boundary}",
            db.display()
        );
        CliError::new(FailureKind::Database, message)
            .context(format_args!("{location} stays as it is"))
    };
    let usual_advice = format!(
        "{}; after a network reset, delete the node's old snapshots, and publish to a new store",
        advice_if_behind(db)
    );

    if let Some(file) = &holdings.snapshot {
        // A file that cannot be read is reported when it is sent.
        let boundary = Boundary::of_artifact(&file.path).unwrap_or(Boundary::of_epoch(file.epoch));
        if position.is_behind(boundary) {
            if !holdings.has_gone_back(catalog) {
                return Err(behind(boundary).advise(usual_advice));
            }
            return Err(behind(boundary).advise(advice_on_discarded(db, file)));
        }
    }

    // The node's files may have been lost together with its database.
    let Some(epoch) = holdings.later_published_epoch(catalog) else {
        return Ok(());
    };
    let boundary = published_boundary(location, epoch, out)?;
    if !position.is_behind(boundary) {
        return Ok(());
    }
    if !holdings.is_outdated(catalog) {
        return Err(behind(boundary).advise(usual_advice));
    }
    Err(behind(boundary).advise(format!(
        "if you went back from a wrong repair, delete the directory {epoch} and catalog.json from \
         the store, and run this again; {usual_advice}"
    )))
}

/// The advice for a `file` that stayed in `db` when the operator went back to the old tables.
fn advice_on_discarded(db: &Path, file: &SnapshotFile) -> String {
    let mut steps = format!("delete {}", quoted_path(&file.path));
    // Without the file, its checkpoint would speak for the node. It may have the only copy of
    // some slivers, so it is not deleted.
    let name = ArtifactName::finished(ArtifactKind::Checkpoint, file.epoch);
    if db.join(SNAPSHOTS).join(name.to_string()).exists() {
        steps += &format!(", move {name} out of that directory");
    }
    format!(
        "that snapshot is from the tables that you discarded, and the node would vote for it: \
         {steps}, and run this again to withdraw their snapshots"
    )
}

/// The boundary in the header of the store's snapshot of `epoch`.
fn published_boundary(location: &Location, epoch: Epoch, out: &mut Output) -> Result<Boundary> {
    let name = Files::of(epoch).snapshot;
    let start = with_store(location, out, |store| store.read(&name, HEADER_BYTES))?;

    let mut boundary = Boundary::of_epoch(epoch);
    // If the file is missing or corrupt, only its epoch is known.
    let _ = VersionedDecoder::new().push(&start.unwrap_or_default(), |item| {
        if let Some(Event::Header(header)) = item.event() {
            boundary = header.into();
        }
    });
    Ok(boundary)
}

/// Warns if the database has passed a whole epoch since the node's newest file.
pub(super) fn warn_of_outdated_file(
    position: &Position,
    holdings: &Holdings,
    location: &Location,
    out: &mut Output,
) {
    // A node skips boundaries while it catches up, which it does after every restore.
    if let Some(file) = &holdings.snapshot
        && file.writer == Writer::Node
        && !position.may_be_catching_up
        && let Some(epoch) = position.epoch()
        && file.is_outdated_in(epoch)
    {
        out.warn(format_args!(
            "{}: the snapshot of epoch {} is outdated, because the database is in epoch {epoch}; \
             unless the node has just caught up, it writes no more snapshot files: check \
             blob_info_snapshot in its configuration, and its log",
            Escaped(location),
            file.epoch
        ));
    }
}

/// Reports a checkpoint of `db` that is later than the node's newest `file`. That is a failure if
/// the node has had a whole epoch to write a newer file.
pub(super) fn report_later_checkpoint(
    db: &Path,
    file: &SnapshotFile,
    out: &mut Output,
) -> Result<()> {
    // A directory that cannot be read was reported when `file` was looked for.
    let mut artifacts = artifacts::list(&db.join(SNAPSHOTS)).unwrap_or_default();
    artifacts.retain(|epoch, path| *epoch > file.epoch && path.is_dir());
    let Some((&epoch, _)) = artifacts.last_key_value() else {
        return Ok(());
    };

    if !file.is_outdated_in(epoch) {
        return out.sentence(format_args!(
            "the node has a checkpoint of epoch {epoch}, but has not written its snapshot file"
        ));
    }
    let message = format!(
        "the node writes no more snapshot files: its newest one is from epoch {}, but it has a \
         checkpoint of epoch {epoch}",
        file.epoch
    );
    let advice = "set the hook's mode to snapshot or live, or look for errors in the node's log";
    out.failed(&CliError::new(FailureKind::Snapshot, message).advise(advice));
    Ok(())
}
