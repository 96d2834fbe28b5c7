//! Loads only the rows of a snapshot into a new database, to measure a lower bound for the cost of
//! a restore. A node cannot resume from such a database: use [`mod@crate::restore`] for that.

use std::fs;
use std::path::Path;

use snapshot_format::{PerTable, Table};

use crate::restore::{PathProblem, Plan, RestoreError, RestoreOptions, Source};
use snapshot_file::{Progress, SnapshotSummary};

/// The result of [`bulk_load`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadSummary {
    /// The snapshot.
    pub snapshot: SnapshotSummary,
    /// The number of SST files of each table. An empty table has none.
    pub files: PerTable<u64>,
    /// The total size of each table's SST files, in bytes.
    pub bytes: PerTable<u64>,
}

/// Loads the snapshot file `snapshot` into a new database in the directory `dir`, which must not
/// contain any files.
///
/// The marks of a version 2 snapshot are loaded too, as the only rows of `aggregate_blob_info`.
/// `progress` starts over with each stage.
///
/// # Errors
///
/// If the snapshot is corrupt, `dir` is not empty, or a write fails. `dir` is then unchanged.
pub fn bulk_load(
    snapshot: &Path,
    dir: &Path,
    progress: &Progress,
) -> Result<LoadSummary, RestoreError> {
    let has_files = fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some());
    if has_files {
        return Err(PathProblem::NotEmpty.at(dir).into());
    }

    let source = Source::open(&[snapshot.to_path_buf()])?;
    let report = Plan::new(source, dir, &RestoreOptions::default())?.load(progress)?;

    let family_of = |table: Table| {
        report
            .families
            .iter()
            .find(|family| family.name == table.name())
    };
    Ok(LoadSummary {
        snapshot: report.snapshot,
        files: PerTable::from_fn(|table| family_of(table).map_or(0, |family| family.files)),
        bytes: PerTable::from_fn(|table| family_of(table).map_or(0, |family| family.bytes)),
    })
}
