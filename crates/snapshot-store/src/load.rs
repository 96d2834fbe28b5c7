//! Loads only the rows of a snapshot into a new database, to measure the least that a restore
//! takes. A node cannot resume from such a database: use [`mod@crate::restore`] for that.

use std::fs;
use std::path::Path;

use snapshot_format::{PerTable, Table};

use crate::restore::{Obstacle, Plan, RestoreError, RestoreOptions, Source};
use snapshot_file::{Progress, SnapshotSummary};

/// What was loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadSummary {
    /// The snapshot.
    pub snapshot: SnapshotSummary,
    /// SST files of each table. An empty table has none.
    pub files: PerTable<u64>,
    /// Bytes of the SST files of each table.
    pub bytes: PerTable<u64>,
}

/// Loads the snapshot file `snapshot` into a new database in the directory `dir`, which must not
/// exist.
///
/// The marks of a version 2 snapshot are loaded too, as the only rows of `aggregate_blob_info`.
/// `progress` starts over with each stage.
///
/// # Errors
///
/// If the snapshot is damaged, `dir` exists, or something cannot be written. `dir` is then as it
/// was.
pub fn bulk_load(
    snapshot: &Path,
    dir: &Path,
    progress: &Progress,
) -> Result<LoadSummary, RestoreError> {
    if fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(Obstacle::NotEmpty.at(dir).into());
    }

    let source = Source::open(&[snapshot.to_path_buf()])?;
    let report = Plan::new(source, dir, &RestoreOptions::default())?.load(progress)?;

    let family_of = |table: Table| {
        let mut families = report.families.iter();
        families.find(|family| family.name == table.name())
    };
    Ok(LoadSummary {
        snapshot: report.snapshot,
        files: PerTable::from_fn(|table| family_of(table).map_or(0, |family| family.files)),
        bytes: PerTable::from_fn(|table| family_of(table).map_or(0, |family| family.bytes)),
    })
}
