//! Finds out whether events have changed a database's tables since its epoch began.
//!
//! A stopped node is usually in the middle of an epoch. Its rows then differ from every correct
//! snapshot of that epoch, and a comparison would make the node look wrong.
//!
//! A database does not record which event began its epoch, so that event is read from the node's
//! snapshot or checkpoint of the epoch. If neither records it, the tables are searched for a row
//! that was registered or certified during the epoch.

use std::path::{Path, PathBuf};

use snapshot_file::RestoreRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::position::{Boundary, Position};
use snapshot_format::{CommonFields, Epoch, SectionId, Table};
use snapshot_store::{Database, KeyRange, TableView as _};

use crate::args::SNAPSHOTS;
use crate::output::Escaped;

/// The number of rows that are examined in each table, to avoid a second scan of all rows. Object
/// IDs are hashes, so the first rows are a random sample.
const SAMPLED_ROWS: usize = 100_000;

/// Says that `database` is past the boundary of `epoch`, and what to compare instead. Returns
/// `None` if nothing shows that.
pub(super) fn describe(database: &Database, position: &Position, epoch: Epoch) -> Option<String> {
    let alternative = match find_saved_boundary(database.path(), epoch) {
        // Only events that have changed a table count as applied.
        Some(saved) if position.last_applied_event >= Some(saved.next_event) => {
            Escaped(saved.path.display()).to_string()
        }
        None if has_later_row(database, epoch) => {
            "the snapshot that the node writes at its next boundary".to_owned()
        }
        _ => return None,
    };
    Some(format!(
        "{} is past the boundary of epoch {epoch}, so its rows can differ from the snapshots of \
         that epoch without a fault: compare {alternative} instead",
        Escaped(database.path().display())
    ))
}

/// A snapshot or checkpoint that records the event of its boundary.
struct SavedBoundary {
    path: PathBuf,
    /// The index of the first event after the boundary.
    next_event: u64,
}

/// Finds the node's snapshot or checkpoint of `epoch`, including a snapshot that a restore saved.
fn find_saved_boundary(db: &Path, epoch: Epoch) -> Option<SavedBoundary> {
    let names = [
        ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string(),
        ArtifactName::finished(ArtifactKind::Checkpoint, epoch).to_string(),
        RestoreRecord::SNAPSHOT.to_owned(),
    ];
    names.into_iter().find_map(|name| {
        let path = db.join(SNAPSHOTS).join(name);
        let boundary = Boundary::of_artifact(&path).filter(|found| found.epoch == epoch)?;
        let next_event = boundary.next_event?;
        Some(SavedBoundary { path, next_event })
    })
}

/// Whether a sampled row was registered or certified after the boundary of `epoch`. Errors are
/// ignored here, because the command reports them when it reads all rows.
fn has_later_row(database: &Database, epoch: Epoch) -> bool {
    for table in Table::ALL {
        let Ok(mut rows) = database.scan(table.into(), &KeyRange::default()) else {
            continue;
        };
        for _ in 0..SAMPLED_ROWS {
            let Ok(Some((_, value))) = rows.next() else {
                break;
            };
            let fields = CommonFields::read(SectionId::Table(table), value);
            if fields.is_ok_and(|fields| fields.is_after_boundary_of(epoch)) {
                return true;
            }
        }
    }
    false
}
