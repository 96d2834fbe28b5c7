//! Finds out whether events have changed a database's tables since its epoch began.
//!
//! A stopped node is usually in the middle of an epoch. Its rows then differ from every correct
//! snapshot of that epoch, and a comparison would make the node look wrong.
//!
//! A database does not record which event began its epoch. The node's own snapshot does. Without
//! one, a row that was registered or certified in the epoch is the evidence.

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
    let alternative = match artifact_of(database.path(), epoch) {
        // Events that have changed no table do not matter.
        Some((path, next_event)) if position.last_applied_event >= Some(next_event) => {
            Escaped(path.display()).to_string()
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

/// The node's snapshot or checkpoint of `epoch`, and the index of the first event after it.
fn artifact_of(db: &Path, epoch: Epoch) -> Option<(PathBuf, u64)> {
    let names = [
        ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string(),
        ArtifactName::finished(ArtifactKind::Checkpoint, epoch).to_string(),
        RestoreRecord::SNAPSHOT.to_owned(),
    ];
    names.into_iter().find_map(|name| {
        let path = db.join(SNAPSHOTS).join(name);
        let boundary = Boundary::of_artifact(&path).filter(|found| found.epoch == epoch)?;
        Some((path, boundary.next_event?))
    })
}

/// Errors are ignored here, because the command reports them when it reads all rows.
fn has_later_row(database: &Database, epoch: Epoch) -> bool {
    for table in Table::ALL {
        let Ok(mut rows) = database.scan(table, &KeyRange::default()) else {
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
