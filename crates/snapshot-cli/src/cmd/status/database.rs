//! What `status` reads from the node's database. A build without RocksDB reads nothing.

#[cfg(feature = "database")]
pub(super) use self::with_rocksdb::{earlier_database, lacks_marks, read_list, tables_id};
#[cfg(not(feature = "database"))]
pub(super) use self::without_rocksdb::{earlier_database, lacks_marks, read_list, tables_id};

#[cfg(feature = "database")]
mod with_rocksdb {
    use std::path::{Path, PathBuf};

    use node_tables::ColumnFamily;
    use snapshot_file::SnapshotReader;
    use snapshot_format::{Epoch, InvalidBlobs};
    pub(crate) use snapshot_store::restore::lacks_marks;

    use crate::error::Result;
    use crate::input::node_marks;
    use crate::output::Output;

    /// The marks in `db` for the node's snapshot or checkpoint `artifact`.
    pub(crate) fn read_list(
        db: &Path,
        epoch: Epoch,
        artifact: &Path,
        out: &mut Output,
    ) -> Result<InvalidBlobs> {
        // A checkpoint has no header.
        let reader = SnapshotReader::open(artifact).ok();
        let header = reader.as_ref().map(SnapshotReader::header);
        Ok(node_marks::read(db, epoch, header, out)?.list)
    }

    /// A number that changes whenever the table with the marks is replaced: the ID of its column
    /// family.
    pub(crate) fn tables_id(db: &Path) -> Option<u32> {
        let families = rocksdb_logs::read_manifest(db).ok()?.families;
        let name = ColumnFamily::AggregateBlobInfo.name();
        let (id, _) = families.iter().find(|(_, family)| family.name == name)?;
        Some(*id)
    }

    /// The database that an earlier `--keep-old` has left, if it still exists.
    pub(crate) fn earlier_database(db: &Path) -> Option<PathBuf> {
        let kept = snapshot_store::restore::kept(&db.canonicalize().ok()?);
        kept.exists().then_some(kept)
    }
}

#[cfg(not(feature = "database"))]
mod without_rocksdb {
    use std::path::{Path, PathBuf};

    use snapshot_format::{Epoch, InvalidBlobs};

    use crate::error::{CliError, FailureKind, Result};
    use crate::output::Output;

    pub(crate) fn read_list(_: &Path, _: Epoch, _: &Path, _: &mut Output) -> Result<InvalidBlobs> {
        Err(CliError::not_built(FailureKind::Database, "read databases"))
    }

    pub(crate) const fn lacks_marks(_: &Path) -> bool {
        false
    }

    pub(crate) const fn tables_id(_: &Path) -> Option<u32> {
        None
    }

    pub(crate) const fn earlier_database(_: &Path) -> Option<PathBuf> {
        None
    }
}
