//! Explains why RocksDB cannot open a database. One cause, the limit on open files, can also be
//! checked in advance.

use std::path::Path;

use node_tables::AnyFamily;
use rustix::process::{Resource, getrlimit};

use super::error::OpenError;
use super::examine::Damage;
use super::table_files::{require_family_files, require_known_format};
use crate::rocks::missing_compression;

/// The number of files that a process has open at most besides table files, and besides those of
/// worker threads.
pub(crate) const OTHER_FILES: u64 = 40;

/// Fails if the process may not open `needed` files to work on the database in `path`.
pub(crate) fn require_open_files(path: &Path, needed: u64) -> Result<(), OpenError> {
    if open_files_limit() < needed {
        return Err(too_many_files(path, needed));
    }
    Ok(())
}

fn open_files_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The error if the limit on open files is too low. An `estimate` that the limit already meets was
/// too low as well.
pub(super) fn too_many_files(path: &Path, estimate: u64) -> OpenError {
    let limit = open_files_limit();
    OpenError::TooManyFiles {
        path: path.to_path_buf(),
        limit,
        needed: if estimate > limit {
            estimate
        } else {
            limit.saturating_mul(2)
        },
    }
}

/// Converts the error with which RocksDB failed to open the database in `path`, whose logs have
/// this damage.
pub(crate) fn explain(path: &Path, damage: Damage, source: rocksdb::Error) -> OpenError {
    let path = path.to_path_buf();
    let text = source.to_string();
    let manifest = rocksdb_logs::read_manifest(&path).unwrap_or_default();
    let families = manifest.families.values();

    if text.contains("Too many open files") {
        let opened = families.filter(|family| AnyFamily::from_name(&family.name).is_some());
        let tables: usize = opened.map(|family| family.tables.len()).sum();
        return too_many_files(&path, tables as u64 + OTHER_FILES);
    }

    // These are the messages of RocksDB 8.10 and 11.8 (`DBImpl::RecoverLogFiles`).
    if text.contains("ahead of WALs") || text.contains("beyond the point of corruption") {
        let was_tolerated = damage
            .modes
            .contains(&rocksdb::DBRecoveryMode::TolerateCorruptedTailRecords);
        return OpenError::AheadOfLogs {
            path,
            torn: damage.is_torn_tail && !was_tolerated,
            source,
        };
    }

    if let Some(method) = missing_compression(&source) {
        return OpenError::Compression { path, method };
    }

    // The table files may have a format that this RocksDB does not know.
    for family in families {
        if let Ok(format) = require_family_files(&path, family)
            && let Err(newer_format) = require_known_format(&path, format)
        {
            return newer_format;
        }
    }
    OpenError::RocksDb { path, source }
}
