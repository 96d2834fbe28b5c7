//! Remembers that a database was restored without a complete list of invalid blobs.
//!
//! The [`RestoreRecord`] says so, but the node's own backup and restore delete that file: they keep
//! only RocksDB's files and subdirectories. So an empty file in a subdirectory repeats the fact.
//!
//! The name of that file has the ID of the column family `aggregate_blob_info`, which each restore
//! creates again. The file therefore does not apply to other tables, such as the ones that an
//! operator goes back to.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use snapshot_file::{RestoreRecord, filesystem};

use super::error::{RestoreError, cannot};
use super::renames::DIRECTORY;
use crate::database::OpenError;
use crate::files::if_exists;

const PREFIX: &str = "MARKS_MISSING-";

/// Whether the database in `db` was restored without all marks of invalid blobs.
#[must_use]
pub fn lacks_marks(db: &Path) -> bool {
    if let Ok(Some(record)) = RestoreRecord::read(db) {
        return record.lacks_marks;
    }
    has_any_marker(db) && marker(db).is_ok_and(|path| path.exists())
}

/// Creates or removes the marker for the present tables of `db`, durably.
pub(super) fn note(db: &Path, lacks_marks: bool) -> Result<(), RestoreError> {
    if !lacks_marks && !has_any_marker(db) {
        return Ok(());
    }

    let dir = db.join(DIRECTORY);
    let path = marker(db)?;
    if !lacks_marks {
        if_exists(fs::remove_file(&path)).map_err(cannot("remove", &path))?;
    } else if !path.exists() {
        filesystem::create_dir_like_parent(&dir).map_err(cannot("create", &dir))?;
        filesystem::sync_dir(db).map_err(cannot("sync", db))?;
        let file = File::create_new(&path).map_err(cannot("create", &path))?;
        filesystem::inherit_owner(&file, &dir);
    }
    filesystem::sync_dir(&dir).map_err(cannot("sync", &dir))
}

/// Whether any tables of `db` have a marker. This saves reading the manifest, which can be large.
fn has_any_marker(db: &Path) -> bool {
    let Ok(entries) = fs::read_dir(db.join(DIRECTORY)) else {
        return false;
    };
    entries
        .flatten()
        .any(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX))
}

/// The path of the marker for the present tables of `db`.
fn marker(db: &Path) -> Result<PathBuf, OpenError> {
    let manifest = rocksdb_logs::read_manifest(db)?;
    let id = manifest
        .families
        .iter()
        .find(|(_, family)| family.name == ColumnFamily::AggregateBlobInfo.name())
        .map_or(0, |(id, _)| *id);
    Ok(db.join(DIRECTORY).join(format!("{PREFIX}{id}")))
}
