//! Finds the column families that have flushed since a damaged log.
//!
//! RocksDB drops all writes from a corrupt or incomplete record on, but fails if a column family
//! has flushed since that log (`DBImpl::RecoverLogFiles`). It checks only the column families that
//! it opens, and a node opens all of them. So a reader's success proves nothing about the node.
//! RocksDB overlooks some damage, and a node then runs with writes missing.

use std::path::{Path, PathBuf};

use rocksdb_logs::{Loss, Manifest};

use super::error::OpenError;

/// The column families that have flushed since a damaged log. There are none if the WAL is intact.
#[derive(Debug, Default)]
pub(crate) struct AheadOfWal {
    log: PathBuf,
    pub(crate) families: Vec<String>,
}

impl AheadOfWal {
    pub(crate) fn find(dir: &Path, manifest: &Manifest, loss: Option<&Loss>) -> Self {
        let Some(loss) = loss else {
            return Self::default();
        };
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
