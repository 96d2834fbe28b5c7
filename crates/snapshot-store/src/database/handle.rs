//! An open database, and the resources that must live as long as RocksDB reads it.

use std::path::{Path, PathBuf};

use node_tables::AnyFamily;
use rocksdb::{ColumnFamilyDescriptor, Options};
use rocksdb_logs::HeldFiles;
use tempfile::TempDir;

use super::ahead_of_wal::AheadOfWal;
use super::error::OpenWarning;
use super::read_only::ReadOnlyDb;
use crate::merge::MergeFailures;
use crate::options::MergeRules;

/// A node's database, opened read-only. Its rows do not change while it is open.
pub struct Database {
    pub(crate) db: ReadOnlyDb,
    pub(super) path: PathBuf,
    /// `None` with a node's own merge operators, which record no failures.
    pub(crate) failures: Option<MergeFailures>,
    pub(super) warnings: Vec<OpenWarning>,
    pub(super) ahead_of_wal: AheadOfWal,
    /// The bytes of a table file that a scan reads at a time; 0 leaves that to RocksDB and the
    /// kernel.
    pub(crate) read_ahead: usize,
    /// The files of a running node. They must be dropped after `db`.
    pub(super) held: Option<Held>,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Database {
    pub(super) fn new(db: ReadOnlyDb, path: &Path, failures: MergeFailures) -> Self {
        Self {
            db,
            path: path.to_path_buf(),
            failures: Some(failures),
            warnings: Vec::new(),
            ahead_of_wal: AheadOfWal::default(),
            read_ahead: 0,
            held: None,
        }
    }
}

/// The files of a running node, and the directory of symlinks to them that RocksDB has open.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) links: TempDir,
    pub(super) files: HeldFiles,
}

/// The `column_families` and `default`, with the options to scan them. A column family without
/// options in `rules` is left out, so reading it fails.
pub(super) fn descriptors(
    column_families: &[AnyFamily],
    rules: &MergeRules,
    failures: &MergeFailures,
) -> Vec<ColumnFamilyDescriptor> {
    let families = column_families.iter().filter_map(|family| {
        let options = rules.reader_options(*family, failures)?;
        Some(ColumnFamilyDescriptor::new(family.name(), options))
    });
    // RocksDB always opens this column family, although nothing reads it. Without a merge operator,
    // RocksDB refuses operands in the log or takes them for damage. This one is never called.
    let mut options = Options::default();
    options.set_merge_operator("stand-in", |_, _, _| None, |_, _, _| None);
    let default = ColumnFamilyDescriptor::new("default", options);
    families.chain([default]).collect()
}
