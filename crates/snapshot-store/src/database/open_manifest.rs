//! Checks a running node's files against the manifest that the node has open. The manifest in the
//! directory may be missing, or may be an outdated copy.

use std::fs::File;
use std::path::Path;

use node_tables::ColumnFamily;
use rocksdb_logs::{Wal, WalError};

use super::error::{OpenError, unreadable};
use super::running::MAX_ATTEMPTS;
use super::table_files::{require_families, require_family_files};

/// Whether the database in `path` would be complete if the manifest `open` were copied to `named`:
/// all its SST files and blob files exist, and its WAL is intact. This reads the whole WAL.
#[doc(hidden)]
#[must_use]
pub fn is_complete_with_manifest(path: &Path, open: &Path, named: &Path) -> bool {
    let mut last_message = String::new();
    for _ in 0..MAX_ATTEMPTS {
        let Err(error) = require_complete(path, open, named) else {
            return true;
        };

        // The node may have deleted a file since the manifest was read. Messages name the file, so
        // the same message twice in a row is not such a race.
        let message = error.to_string();
        if message == last_message {
            break;
        }
        last_message = message;
    }
    false
}

fn require_complete(path: &Path, open: &Path, named: &Path) -> Result<(), OpenError> {
    let source = File::open(open).map_err(unreadable(open))?;
    let manifest = rocksdb_logs::read_manifest_log(named, source)?;

    // The node's other databases, such as `events`, have manifests of the same names.
    require_families(path, &manifest, &[ColumnFamily::PerObjectBlobInfo])?;
    for family in manifest.families.values() {
        require_family_files(path, family)?;
    }

    rocksdb_logs::require_logs(path, &manifest)?;
    let scan = Wal::list(path)?.scan(&manifest, &[], &|_| Ok(()))?;
    match scan.verified {
        // The node may be writing the last record.
        Ok(_) | Err(WalError::TornTail { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
