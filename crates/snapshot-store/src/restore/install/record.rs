//! Copies the [`RestoreRecord`], the file that says which snapshot the tables were restored from,
//! into the node's snapshot directory.
//!
//! The node's own backup and restore lose the original file, but keep that subdirectory. The copy's
//! name contains the IDs of the restored column families, so that the copy does not apply to other
//! tables, such as the tables of an older backup. [`origin`](crate::origin) reads the copy.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io;

use rocksdb_logs::read_manifest;
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{RestoreRecord, filesystem};

use crate::database::OpenError;
use crate::files::{if_exists, may_write_in};
use crate::origin::{DIRECTORY, copy_name, marker_path};
use crate::restore::error::{RestoreError, cannot};
use crate::restore::target_lock::TargetLock;

/// Shuffles the names of the new column `families`. `seed` identifies the restored content.
///
/// RocksDB assigns IDs to column families in the order of their creation. With a fixed order, all
/// new databases would have the same IDs. The record of a restore after a lost disk would then also
/// apply to a backup from before the loss.
pub(super) fn shuffle(families: &mut [&str], seed: impl Hash) {
    families.sort_by_cached_key(|name| {
        let mut hasher = DefaultHasher::new();
        (name, &seed).hash(&mut hasher);
        hasher.finish()
    });
}

/// Durably copies the record of the locked database, under the name for its current tables.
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
    // Tables that have all marks are complete without the copy. In that case, a directory that is
    // not writable is no reason to fail.
    if !record.lacks_marks && dir.exists() && !may_write_in(&dir).map_err(cannot("read", &dir))? {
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
    // The node must be able to read the copy, so give it to the owner of the database.
    let current_metadata = fs::metadata(db.join("CURRENT")).map_err(cannot("read", db))?;
    File::open(&copy)
        .and_then(|file| filesystem::Owner::of(&current_metadata).give_if_permitted(&file))
        .map_err(cannot("set the owner of", &copy))?;

    // The empty file `MARKS_MISSING-<ID>` exists if the tables may lack marks of invalid blobs.
    let marker = marker_path(db, &manifest);
    if !record.lacks_marks {
        if_exists(fs::remove_file(&marker)).map_err(cannot("remove", &marker))?;
    } else if !marker.exists() {
        let file = File::create_new(&marker).map_err(cannot("create", &marker))?;
        filesystem::inherit_owner(&file, &dir);
    }
    filesystem::sync_dir(&dir).map_err(cannot("sync", &dir))
}
