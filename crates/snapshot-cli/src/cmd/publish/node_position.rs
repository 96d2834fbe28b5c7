//! Compares a node's snapshots with its database's *position* in the event stream, for `publish
//! --config`.
//!
//! If a database is lost or rolled back, the node's snapshot files can survive, and are then ahead
//! of the database. No store may be changed in that state, for two reasons:
//!
//! - The record of the last restore is gone with the database. Correct snapshots would seem to come
//!   from discarded tables, and be withdrawn from the store.
//! - The list of invalid blobs is read from the database, and would lack the later marks.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use snapshot_file::BoundaryRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, Event, VersionedDecoder};
use snapshot_transport::{Catalog, Files, Location};

use super::node_files::ADVICE_IF_NO_WRITER;
use super::plan::{Holdings, SnapshotFile, Writer};
use crate::advice::hint::quoted_path;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, FailureKind, Result};
use crate::input::history::{INCOMPLETE_HISTORY, advice_if_incomplete};
use crate::input::{Boundary, NodeDatabase, Position, SnapshotSetting, artifacts, with_store};
use crate::output::{Escaped, Output};

/// An upper bound on the size of a snapshot's header.
const MAX_HEADER_BYTES: usize = 512;

/// Fails if the database `db` is behind the node's newest snapshot file, which is in `holdings`, or
/// behind a snapshot that the node has published. `catalog` is the index of the store at
/// `location`.
pub(super) fn require_caught_up(
    db: &Path,
    database: &NodeDatabase,
    holdings: &Holdings,
    location: &Location,
    catalog: &Catalog,
    out: &mut Output,
) -> Result<()> {
    let position = &database.position;

    // A node with incomplete history has skipped events that had expired. The checks below cannot
    // detect that, because its event cursor has still advanced.
    if position.has_incomplete_history {
        out.warn_once(format!(
            "the node {INCOMPLETE_HISTORY}; {}",
            advice_if_incomplete()
        ));
    }

    let behind_error = |boundary: Boundary| {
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
        database.advice_if_behind(db)
    );

    if let Some(file) = &holdings.snapshot {
        // A file that cannot be read is reported when it is sent.
        let boundary = Boundary::of_artifact(&file.path).unwrap_or(Boundary::of_epoch(file.epoch));
        if position.is_behind(boundary) {
            let was_repair_undone = holdings.has_gone_back(catalog);
            let advice = if was_repair_undone {
                advice_after_undone_repair(db, file)
            } else {
                usual_advice
            };
            return Err(behind_error(boundary).advise(advice));
        }
    }

    // The node's files may have been lost together with its database, so check the store too.
    let Some(epoch) = holdings.later_published_epoch(catalog) else {
        return Ok(());
    };
    let boundary = published_boundary(location, epoch, out)?;
    if !position.is_behind(boundary) {
        return Ok(());
    }
    let may_list_discarded_tables = holdings.is_outdated(catalog);
    if !may_list_discarded_tables {
        return Err(behind_error(boundary).advise(usual_advice));
    }
    Err(behind_error(boundary).advise(format!(
        "if you went back from a wrong repair, delete the directory {epoch} and catalog.json from \
         the store, and run this again; {usual_advice}"
    )))
}

/// The advice for an operator who has undone a repair, but has left `file`, a snapshot of the
/// discarded tables, in `db`.
fn advice_after_undone_repair(db: &Path, file: &SnapshotFile) -> String {
    let mut steps = format!("delete {}", quoted_path(&file.path));
    // Once the file is deleted, a checkpoint of the same epoch would be taken for the node's state.
    // The checkpoint may have the only copy of some slivers, so it is moved and not deleted.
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
    let first_bytes = with_store(location, out, |store| store.read(&name, MAX_HEADER_BYTES))?;

    let mut boundary = Boundary::of_epoch(epoch);
    // Decoding errors are ignored. If the file is missing or corrupt, the boundary has only its
    // epoch.
    let _ = VersionedDecoder::new().push(&first_bytes.unwrap_or_default(), |item| {
        if let Some(Event::Header(header)) = item.event() {
            boundary = header.into();
        }
    });
    Ok(boundary)
}

/// Warns if the database `db` has passed a whole epoch since the node's newest file.
pub(super) fn warn_of_outdated_file(
    db: &Path,
    position: &Position,
    holdings: &Holdings,
    location: &Location,
    out: &mut Output,
) {
    let Some(file) = &holdings.snapshot else {
        return;
    };
    // A node writes no snapshots while it catches up, which it does after every restore.
    if file.writer == Writer::Restore || position.may_be_catching_up {
        return;
    }

    let Some(epoch) = position.epoch().filter(|epoch| file.is_outdated_in(*epoch)) else {
        return;
    };

    let was_rolled_back = later_checkpoints(db, file)
        .values()
        .any(|checkpoint| is_from_before_rollback(checkpoint, file));
    let cause = if was_rolled_back {
        "the database was rolled back, and a node writes no snapshots while it catches up: wait \
         for the next epoch boundary, and check the node's log if this warning remains"
    } else {
        "unless the node has just caught up, it writes no more snapshot files: check \
         blob_info_snapshot in its configuration, and its log"
    };
    out.warn(format_args!(
        "{}: the snapshot of epoch {} is outdated, because the database is in epoch {epoch}; \
         {cause}",
        Escaped(location),
        file.epoch
    ));
}

/// Reports a checkpoint of `db` that is later than the node's newest `file`. That is a failure if
/// the node has had a whole epoch to write a newer file.
pub(super) fn report_later_checkpoint(
    db: &Path,
    file: &SnapshotFile,
    setting: SnapshotSetting,
    out: &mut Output,
) -> Result<()> {
    let mut present = later_checkpoints(db, file);
    present.insert(file.epoch, file.path.clone());
    let read_position = |out: &mut Output| Ok(NodeDatabase::open(db, out)?.position);
    artifacts::ignore_checkpoints_ahead_of(read_position, &mut present, out)?;
    present.remove(&file.epoch);

    // After a rollback, the database reaches an old checkpoint's epoch by catching up, when a node
    // writes no snapshots. Such a checkpoint is no evidence that the node has stopped writing them.
    let mut newest_epoch = None;
    for (epoch, checkpoint) in present {
        if is_from_before_rollback(&checkpoint, file) {
            out.note_once(&format!(
                "ignoring {}, because it is older than the snapshot of epoch {} \
                 (docs/checkpoints.md, \"After a rollback\")",
                Escaped(checkpoint.display()),
                file.epoch
            ));
        } else {
            newest_epoch = Some(epoch);
        }
    }
    let Some(epoch) = newest_epoch else {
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
    let advice = format!("look for errors in the node's log; {ADVICE_IF_NO_WRITER}");
    out.failed(&CliError::new(FailureKind::Snapshot, message).advise(setting.if_enabled(&advice)));
    Ok(())
}

/// The checkpoints of `db` that have a later epoch than the node's newest `file`.
fn later_checkpoints(db: &Path, file: &SnapshotFile) -> BTreeMap<Epoch, PathBuf> {
    // An error is ignored here, because the search for `file` has already read this directory.
    let mut present = artifacts::list(&db.join(SNAPSHOTS)).unwrap_or_default();
    present.retain(|epoch, path| *epoch > file.epoch && path.is_dir());
    present
}

/// Whether `checkpoint`, which has a later epoch than `file`, was taken before `file` was written.
/// The database must then have returned to an earlier epoch in between.
fn is_from_before_rollback(checkpoint: &Path, file: &SnapshotFile) -> bool {
    let modified = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified());
    // The hook writes this record once, when it takes the checkpoint.
    let record = checkpoint.join(BoundaryRecord::FILE);
    match (modified(&record), modified(&file.path)) {
        (Ok(taken), Ok(written)) => taken < written,
        _ => false,
    }
}
