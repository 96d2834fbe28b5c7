//! What `status` reads from the node's database. A build without RocksDB reads nothing.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use snapshot_file::filesystem::is_io_failure;
use snapshot_file::lock::{self, LockState};

#[cfg(feature = "database")]
pub(crate) use self::with_rocksdb::{
    earlier_database, is_checksum_mismatch, lacks_marks, read_list, tables_id,
};
#[cfg(not(feature = "database"))]
pub(crate) use self::without_rocksdb::{
    earlier_database, is_checksum_mismatch, lacks_marks, read_list, tables_id,
};
use crate::advice::procedure::LostWrites;
use crate::advice::storage_dir::{has_database, is_rocksdb_file, names_in};
use crate::error::{CliError, Result};
use crate::input::artifacts::{changed, stamp_of};
use crate::input::{NodeDatabase, Position};
use crate::output::{Output, one_line};

/// The node's database. It is opened on first use and then stays open, because opening it reads a
/// WAL of up to 10 GiB.
pub(crate) struct LazyDatabase {
    /// An ID that changes whenever the node starts or stops. `None` if there is no database.
    pub(crate) run_id: Option<String>,
    /// Whether the database could not be opened, or has a corrupt table.
    pub(crate) has_failed: bool,
    /// Whether the database must be read even if an earlier result about it is saved.
    pub(crate) needs_reading: bool,
    /// Evidence of lost writes, with the error that describes it and names the repair.
    pub(crate) lost_writes: Option<(LostWrites, CliError)>,
    /// Whether the database is optional, and this user lacks the permission to read it.
    pub(crate) is_access_denied: bool,
    opened: Option<NodeDatabase>,
}

impl LazyDatabase {
    /// `is_optional` says that the user has asked only about the snapshots, with `--snapshot-dir`.
    pub(crate) fn new(db: &Path, is_optional: bool) -> Self {
        Self {
            run_id: identify_run(db),
            has_failed: false,
            needs_reading: false,
            lost_writes: None,
            is_access_denied: is_optional && has_database(db) && lacks_read_access(db),
            opened: None,
        }
    }

    pub(crate) fn open(&mut self, db: &Path, out: &mut Output) -> Result<&NodeDatabase> {
        let database = match self.opened.take() {
            Some(database) => database,
            None => NodeDatabase::open(db, out)
                .and_then(NodeDatabase::require_intact_logs)
                .and_then(NodeDatabase::require_intact_status)
                .inspect_err(|_| self.has_failed = true)?,
        };
        Ok(self.opened.insert(database))
    }

    /// Opens the database for its position.
    pub(crate) fn position(&mut self, db: &Path, out: &mut Output) -> Result<Position> {
        let position = self.open(db, out).map(|database| database.position);
        // The caller reports no error. Forget the failure, so that the later check of the database
        // opens it again, and reports the error.
        self.has_failed = false;
        position
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.opened.is_some()
    }

    /// Warns that `error` has the given `effect` on this run. If `error` is evidence of lost
    /// writes, it is kept instead, so that it is printed with the verdict.
    pub(crate) fn report(&mut self, effect: &str, error: CliError, out: &mut Output) {
        let Some(lost_writes) = error.lost_writes() else {
            let problem = format!("{effect}: {}", one_line(&error));
            // A hint could name another repair than the one that the known loss needs.
            if self.lost_writes.is_some() {
                return out.warn(problem);
            }
            return out.warn_with_hint(&problem, &error);
        };
        self.has_failed = true;
        let error = error.context("the node's database may have lost writes");
        self.lost_writes = Some((lost_writes, error));
    }

    pub(crate) fn close(&mut self) {
        self.opened = None;
    }
}

/// Returns an ID that changes when the node starts or stops. While the node is stopped, the ID also
/// changes with the WAL, the manifest and RocksDB's info log, `LOG`.
fn identify_run(db: &Path) -> Option<String> {
    // RocksDB replaces `CURRENT` at every successful start, and so does every restore.
    let current = match stamp_of(&db.join("CURRENT")) {
        Ok(current) => current,
        // With a unique ID, no saved result applies, and the database is opened.
        Err(error) if error.cause().is_some_and(is_io_failure) => {
            return Some(format!("unknown {:?}", SystemTime::now()));
        }
        Err(_) => return None,
    };
    if let Ok(LockState::Held { pid }) = lock::holder(db) {
        return Some(format!("{current} running {pid:?}"));
    }

    // A crash can leave a WAL or manifest that prevents the node from starting. A failed start
    // changes only `LOG`.
    let mut logs = names_in(db).unwrap_or_default();
    logs.retain(|name| name.ends_with(".log") || name.starts_with("MANIFEST-") || name == "LOG");
    let last_change = logs.iter().filter_map(|name| changed(&db.join(name))).max();
    Some(format!("{current} stopped {} {last_change:?}", logs.len()))
}

/// Whether this user lacks the permission to list `db`, or to read one of RocksDB's files there.
fn lacks_read_access(db: &Path) -> bool {
    let is_denied = |path: &Path| {
        File::open(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };
    let is_needed = |name: &str| is_rocksdb_file(name) || name == "LOCK" || name.ends_with(".log");
    let names = names_in(db).unwrap_or_default();
    let mut needed = names.iter().filter(|name| is_needed(name));
    is_denied(db) || needed.any(|name| is_denied(&db.join(name)))
}

#[cfg(feature = "database")]
mod with_rocksdb {
    use std::path::{Path, PathBuf};

    use node_tables::ColumnFamily;
    use snapshot_format::InvalidBlobs;

    use crate::error::{CliError, Result};
    pub(crate) use crate::input::node_marks::lacks_marks;
    use crate::input::{Boundary, NodeDatabase, node_marks};
    use crate::output::Output;

    /// Reads the marks of the blobs that were declared invalid before `boundary`.
    pub(crate) fn read_list(
        database: &NodeDatabase,
        boundary: Boundary,
        out: &Output,
    ) -> Result<InvalidBlobs> {
        Ok(node_marks::read(database, boundary, out)?.list)
    }

    pub(crate) fn is_checksum_mismatch(error: &CliError) -> bool {
        error.is_checksum_mismatch()
    }

    /// A number that changes whenever the table with the marks is replaced: the ID of its column
    /// family.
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

    use snapshot_format::InvalidBlobs;

    use crate::error::{CliError, FailureKind, Result};
    use crate::input::{Boundary, NodeDatabase};
    use crate::output::Output;

    pub(crate) fn read_list(_: &NodeDatabase, _: Boundary, _: &Output) -> Result<InvalidBlobs> {
        Err(CliError::not_built(FailureKind::Database, "read databases"))
    }

    pub(crate) const fn is_checksum_mismatch(_: &CliError) -> bool {
        false
    }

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
