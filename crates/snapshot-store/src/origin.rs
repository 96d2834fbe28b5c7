//! Finds the [`RestoreRecord`] of the restore that installed the present tables of a database.
//!
//! The node's own backup and restore keep only RocksDB's files and the subdirectories, so the
//! record has a copy among the node's snapshots. That copy also stays if the operator returns to
//! other tables, from an older backup or by going back. So its name has the IDs of the column
//! families that the restore created, and it applies only while the manifest has those IDs.
//!
//! Release 0.4 kept only one fact in this way, as the empty file `MARKS_MISSING-<ID>`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use node_tables::{AnyFamily, ColumnFamily, GARBAGE_COLLECTOR_FAMILY, NODE_STATUS_FAMILY};
use rocksdb_logs::{Manifest, read_manifest};
use snapshot_file::{RestoreRecord, filesystem};
use snapshot_format::FormatVersion;

use crate::files::exists;

/// The directory in which a node keeps its snapshots, below its database.
pub(crate) const DIRECTORY: &str = "blob_info_snapshots";

const MARKS_MISSING: &str = "MARKS_MISSING";

/// The restore that installed the present tables of the database in `db`, if one did. Unlike
/// [`RestoreRecord::read`], this also finds it after the node's own backup and restore.
///
/// # Errors
///
/// If the record cannot be read, or the manifest that says whether its copy applies.
pub fn last_restore(db: &Path) -> io::Result<Option<RestoreRecord>> {
    let record = RestoreRecord::read(db)?;
    if record.is_some() || !exists(&db.join("CURRENT"))? || !has_any(db, RestoreRecord::FILE)? {
        return Ok(record);
    }

    let copy = db.join(DIRECTORY).join(copy_name(&read_live_manifest(db)?));
    RestoreRecord::read_copy(&copy).map_err(naming(&copy))
}

/// Whether the database in `db` was restored without all marks of invalid blobs. It counts as such
/// if the record of its restore cannot be read.
#[must_use]
pub fn lacks_marks(db: &Path) -> bool {
    read_lacks_marks(db).unwrap_or(true)
}

/// As [`lacks_marks`], but fails if the record cannot be read.
pub(crate) fn read_lacks_marks(db: &Path) -> io::Result<bool> {
    if let Some(record) = last_restore(db)? {
        return Ok(record.lacks_marks);
    }
    if !exists(&db.join("CURRENT"))? {
        return Ok(false);
    }
    if has_any(db, MARKS_MISSING)? {
        return exists(&marker_path(db, &read_live_manifest(db)?));
    }

    // A checkpoint has the IDs of its node's column families, and is next to the node's copy.
    if !rocksdb_logs::is_checkpoint(db) {
        return Ok(false);
    }
    let checkpoint = fs::canonicalize(db)?;
    let copy = filesystem::parent(&checkpoint).join(copy_name(&read_live_manifest(db)?));
    let record = RestoreRecord::read_copy(&copy).map_err(naming(&copy))?;
    Ok(record.is_some_and(|record| record.lacks_marks))
}

/// Reads the manifest of a running node, which may be appending to it, or replacing it.
fn read_live_manifest(db: &Path) -> io::Result<Manifest> {
    let manifest = read_manifest(db).or_else(|_| read_manifest(db));
    manifest.map_err(io::Error::other)
}

/// Adds `path` to the message of an error.
fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Whether any tables of `db` have a file with this `prefix`. This saves reading the manifest,
/// which can be large.
fn has_any(db: &Path, prefix: &str) -> io::Result<bool> {
    let dir = db.join(DIRECTORY);
    // A symlink to a disk that is not mounted exists, and fails below.
    if !exists(&dir).map_err(naming(&dir))? {
        return Ok(false);
    }
    for entry in fs::read_dir(&dir).map_err(naming(&dir))? {
        let name = entry.map_err(naming(&dir))?.file_name();
        if name.to_string_lossy().starts_with(prefix) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The name of the record's copy for the tables in `manifest`.
pub(crate) fn copy_name(manifest: &Manifest) -> String {
    let mut name = RestoreRecord::FILE.to_owned();
    for family in identifying_families() {
        name += &format!("-{}", id_of(family, manifest));
    }
    name
}

/// Every restore creates these column families, so a name stays the same when a version adds one.
fn identifying_families() -> Vec<&'static str> {
    AnyFamily::restored_from(FormatVersion::V1)
        .into_iter()
        .map(AnyFamily::name)
        .chain([NODE_STATUS_FAMILY, GARBAGE_COLLECTOR_FAMILY])
        .collect()
}

pub(crate) fn marker_path(db: &Path, manifest: &Manifest) -> PathBuf {
    let id = id_of(ColumnFamily::AggregateBlobInfo.name(), manifest);
    db.join(DIRECTORY).join(format!("{MARKS_MISSING}-{id}"))
}

/// The ID of the column family `name`; 0 if it does not exist.
fn id_of(name: &str, manifest: &Manifest) -> u32 {
    let mut families = manifest.families.iter();
    let found = families.find(|(_, family)| family.name == name);
    found.map_or(0, |(id, _)| *id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With another list, the copies that released versions wrote would no longer be found.
    #[test]
    fn record_copy_is_named_after_the_released_column_families() {
        let released = [
            "per_object_blob_info",
            "per_object_pooled_blob_info",
            "storage_pool_info",
            "aggregate_blob_info",
            "latest_handled_event_index",
            "event_cursor",
            "node_status",
            "garbage_collector_last_completed_epoch",
        ];
        assert_eq!(identifying_families(), released);
    }
}
