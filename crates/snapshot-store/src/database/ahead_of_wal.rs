//! Finds the column families that are *ahead of the WAL*: their SST files have writes that are
//! newer than a corrupt or incomplete record in the write-ahead log.
//!
//! When RocksDB opens a database, it drops that record and all later writes. It cannot drop writes
//! that are already in SST files, so it fails if a column family is ahead
//! (`DBImpl::RecoverLogFiles`).
//!
//! This program cannot rely on that check. RocksDB checks only the column families that it opens,
//! and this program opens a few, whereas a node opens all. RocksDB also overlooks some damage, and
//! a node then runs with writes missing.

use std::path::{Path, PathBuf};

use rocksdb_logs::{Loss, Manifest};

use super::error::OpenError;

/// The column families that are ahead of the WAL. There are none if the WAL is intact.
#[derive(Debug, Default)]
pub(crate) struct AheadOfWal {
    /// The log file that has the damaged record.
    log: PathBuf,
    pub(crate) families: Vec<String>,
}

impl AheadOfWal {
    /// Compares the `manifest` of the database in `dir` with `loss`, the part of the WAL that is
    /// dropped because of damage.
    pub(crate) fn find(dir: &Path, manifest: &Manifest, loss: Option<&Loss>) -> Self {
        let Some(loss) = loss else {
            return Self::default();
        };
        // A column family has flushed all its writes from the logs before its `log_number`.
        let families = manifest
            .families
            .values()
            .filter(|family| family.log_number > loss.log && !family.tables.is_empty());
        Self {
            log: dir.join(format!("{:06}.log", loss.log)),
            families: families.map(|family| family.name.clone()).collect(),
        }
    }

    pub(crate) fn require_none(&self) -> Result<(), OpenError> {
        match self.families.first() {
            Some(family) => Err(OpenError::UnrecoverableWal {
                log: self.log.clone(),
                family: family.clone(),
            }),
            None => Ok(()),
        }
    }
}
