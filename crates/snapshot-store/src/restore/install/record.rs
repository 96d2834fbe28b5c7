//! Makes the [`RestoreRecord`] survive the node's own backup and restore, by a copy among the
//! node's snapshots. [`origin`](crate::origin) explains the copy's name, and reads it.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io;

use rocksdb_logs::read_manifest;
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{RestoreRecord, filesystem};

use crate::database::OpenError;
use crate::files::if_exists;
use crate::origin::{DIRECTORY, copy_name, marker_path};
use crate::restore::error::{RestoreError, cannot};
use crate::restore::target_lock::TargetLock;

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
pub(in crate::restore) fn preserve(lock: &TargetLock) -> Result<(), RestoreError> {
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

    let copy = dir.join(copy_name(&manifest));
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
