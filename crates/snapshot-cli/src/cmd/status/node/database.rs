//! What `status` learns from the files beside the node's tables, without opening the database. A
//! build without RocksDB learns nothing.

#[cfg(feature = "database")]
pub(crate) use self::with_rocksdb::{
    backups, earlier_database, has_had_rocksdb_repair, lacks_marks, read_manifest,
};
#[cfg(not(feature = "database"))]
pub(crate) use self::without_rocksdb::{
    backups, earlier_database, has_had_rocksdb_repair, lacks_marks, read_manifest,
};

/// The facts in one reading of the current manifest.
pub(crate) struct ManifestFacts {
    /// The manifest's file number. RocksDB writes a new manifest at each successful start.
    pub(crate) number: u64,
    /// A number that changes whenever a repair replaces the tables: the ID of the column family
    /// `aggregate_blob_info`.
    pub(crate) tables_id: u32,
    /// The oldest log that RocksDB still needs.
    pub(crate) first_log: u64,
    /// An upper bound for the newest log that the manifest knows.
    pub(crate) last_log: u64,
}

#[cfg(feature = "database")]
mod with_rocksdb {
    use std::path::{Path, PathBuf};

    use node_tables::ColumnFamily;
    pub(crate) use rocksdb_logs::has_had_repair as has_had_rocksdb_repair;

    use super::ManifestFacts;
    pub(crate) use crate::input::node_marks::lacks_marks;

    pub(crate) fn read_manifest(db: &Path) -> Option<ManifestFacts> {
        let manifest = rocksdb_logs::read_manifest(db).ok()?;
        let name = ColumnFamily::AggregateBlobInfo.name();
        let mut families = manifest.families.iter();
        let (tables_id, _) = families.find(|(_, family)| family.name == name)?;
        Some(ManifestFacts {
            number: manifest.number,
            tables_id: *tables_id,
            first_log: manifest.first_log(),
            // The manifest's own number counts, because a start creates its log just before it.
            last_log: manifest.max_log_number().max(manifest.number),
        })
    }

    /// Returns the backup that a restore with `--keep-old` has left, if it still exists.
    pub(crate) fn earlier_database(db: &Path) -> Option<PathBuf> {
        let backup = snapshot_store::restore::kept(&db.canonicalize().ok()?);
        backup.exists().then_some(backup)
    }

    /// Returns the backups next to `db` and inside it. [`earlier_database`] looks only where this
    /// process could create a backup, and the timer's service may write in neither place.
    pub(crate) fn backups(db: &Path) -> Vec<PathBuf> {
        let Ok(db) = db.canonicalize() else {
            return Vec::new();
        };
        // A backup has the same name in both places.
        let backup = snapshot_store::restore::kept(&db);
        let name = backup.file_name().unwrap_or_default();

        let mut places = vec![db.with_file_name(name), db.join(name)];
        places.retain(|place| place.exists());
        places
    }
}

#[cfg(not(feature = "database"))]
mod without_rocksdb {
    use std::path::{Path, PathBuf};

    use super::ManifestFacts;
    use crate::error::Result;

    pub(crate) const fn lacks_marks(_: &Path) -> Result<bool> {
        Ok(false)
    }

    pub(crate) const fn read_manifest(_: &Path) -> Option<ManifestFacts> {
        None
    }

    pub(crate) const fn has_had_rocksdb_repair(_: &Path) -> bool {
        false
    }

    pub(crate) const fn earlier_database(_: &Path) -> Option<PathBuf> {
        None
    }

    pub(crate) const fn backups(_: &Path) -> Vec<PathBuf> {
        Vec::new()
    }
}
