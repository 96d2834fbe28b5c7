//! Makes the [`RestoreRecord`] survive the node's own backup and restore.
//!
//! They keep only RocksDB's files and the subdirectories, so the record has a copy among the node's
//! snapshots. That copy also stays if the operator returns to other tables, from an older backup or
//! by going back. So its name has the IDs of the column families that the restore created, and it
//! applies only while the manifest has those IDs.
//!
//! Release 0.4 kept only one fact in this way, as the empty file `MARKS_MISSING-<ID>`.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io;
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use rocksdb_logs::{Manifest, read_manifest};
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{RestoreRecord, filesystem};
use snapshot_format::FormatVersion;

use super::error::{RestoreError, cannot};
use super::renames::DIRECTORY;
use super::state::created_families;
use super::target_lock::TargetLock;
use crate::database::OpenError;
use crate::files::{exists, if_exists};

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

    let copy = copy_path(db, &read_live_manifest(db)?);
    RestoreRecord::read_copy(&copy).map_err(naming(&copy))
}

/// Whether the database in `db` was restored without all marks of invalid blobs. It counts as such
/// if the record of its restore cannot be read.
#[must_use]
pub fn lacks_marks(db: &Path) -> bool {
    let read = || -> io::Result<bool> {
        if let Some(record) = last_restore(db)? {
            return Ok(record.lacks_marks);
        }
        if !exists(&db.join("CURRENT"))? || !has_any(db, MARKS_MISSING)? {
            return Ok(false);
        }
        exists(&marker_path(db, &read_live_manifest(db)?))
    };
    read().unwrap_or(true)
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

/// Puts the new column `families` in the order in which a restore of `content` creates them.
///
/// RocksDB numbers them in that order. With a fixed order, all new databases would have the same
/// IDs, and a backup from before a lost disk would pass for the tables that were restored after it.
pub(super) fn shuffle(families: &mut [&str], content: impl Hash) {
    families.sort_by_cached_key(|name| {
        let mut hasher = DefaultHasher::new();
        (name, &content).hash(&mut hasher);
        hasher.finish()
    });
}

/// Copies the record of the locked database for its present tables, durably.
pub(super) fn preserve(lock: &TargetLock) -> Result<(), RestoreError> {
    let db = lock.directory()?;
    let record = match RestoreRecord::read(db) {
        Ok(Some(record)) => record,
        Err(error) if error.kind() != io::ErrorKind::InvalidData => {
            return Err(cannot("read", db)(error));
        }
        // A restore that changes nothing leaves a missing or corrupt record as it is.
        _ => return Ok(()),
    };
    let dir = db.join(DIRECTORY);
    // The tables are complete without the copy, so it needs no permission that they do not need.
    if !record.lacks_marks && dir.exists() && filesystem::require_writable_dir(&dir).is_err() {
        return Ok(());
    }

    let manifest = read_manifest(db).map_err(OpenError::from)?;
    filesystem::create_dir_like_parent(&dir).map_err(cannot("create", &dir))?;
    filesystem::sync_dir(db).map_err(cannot("sync", db))?;

    let copy = copy_path(db, &manifest);
    if RestoreRecord::read_copy(&copy).unwrap_or_default() != Some(record) {
        let mut file = AtomicFile::create(&copy, Replace::Allow)?;
        file.append(&record.encode().map_err(cannot("write", &copy))?)?;
        file.commit()?;
    }
    // The user of the database must be able to read the copy.
    let owner = fs::metadata(db.join("CURRENT")).map_err(cannot("read", db))?;
    File::open(&copy)
        .and_then(|file| filesystem::Owner::of(&owner).give_if_permitted(&file))
        .map_err(cannot("set the owner of", &copy))?;

    let marker = marker_path(db, &manifest);
    if !record.lacks_marks {
        if_exists(fs::remove_file(&marker)).map_err(cannot("remove", &marker))?;
    } else if !marker.exists() {
        let file = File::create_new(&marker).map_err(cannot("create", &marker))?;
        filesystem::inherit_owner(&file, &dir);
    }
    filesystem::sync_dir(&dir).map_err(cannot("sync", &dir))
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

fn copy_path(db: &Path, manifest: &Manifest) -> PathBuf {
    let mut name = RestoreRecord::FILE.to_owned();
    // Every restore creates these, so the name stays the same when a version adds a table.
    for family in created_families(FormatVersion::V1) {
        name += &format!("-{}", id_of(family, manifest));
    }
    db.join(DIRECTORY).join(name)
}

fn marker_path(db: &Path, manifest: &Manifest) -> PathBuf {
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
        assert_eq!(created_families(FormatVersion::V1), released);
    }
}
