//! What `status` learns from the files beside the node's tables, without opening the database. A
//! build without RocksDB learns nothing.

#[cfg(feature = "database")]
pub(crate) use self::with_rocksdb::{earlier_database, lacks_marks, tables_id};
#[cfg(not(feature = "database"))]
pub(crate) use self::without_rocksdb::{earlier_database, lacks_marks, tables_id};

#[cfg(feature = "database")]
mod with_rocksdb {
    use std::path::{Path, PathBuf};

    use node_tables::ColumnFamily;

    pub(crate) use crate::input::node_marks::lacks_marks;

    /// A number that changes whenever a repair replaces the tables: the ID of the column family
    /// `aggregate_blob_info`.
    pub(crate) fn tables_id(db: &Path) -> Option<u32> {
        let families = rocksdb_logs::read_manifest(db).ok()?.families;
        let name = ColumnFamily::AggregateBlobInfo.name();
        let (id, _) = families.iter().find(|(_, family)| family.name == name)?;
        Some(*id)
    }

    /// Returns the backup that a restore with `--keep-old` has left, if it still exists.
    pub(crate) fn earlier_database(db: &Path) -> Option<PathBuf> {
        let backup = snapshot_store::restore::kept(&db.canonicalize().ok()?);
        backup.exists().then_some(backup)
    }
}

#[cfg(not(feature = "database"))]
mod without_rocksdb {
    use std::path::{Path, PathBuf};

    use crate::error::Result;

    pub(crate) const fn lacks_marks(_: &Path) -> Result<bool> {
        Ok(false)
    }

    pub(crate) const fn tables_id(_: &Path) -> Option<u32> {
        None
    }

    pub(crate) const fn earlier_database(_: &Path) -> Option<PathBuf> {
        None
    }
}
