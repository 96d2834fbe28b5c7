//! What the damage of a database means: which column families it hits, which remedy applies, and
//! whether RocksDB still opens the database. The advice of all commands follows from this.
//!
//! An error names only the first fault that a command has met, so the other files are checked too.
//! Nothing here writes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use rocksdb::{ErrorKind, Options};
use rocksdb_logs::{DamagedPart, Fault, WalError};
use snapshot_file::filesystem::parent;

use super::startup;
use crate::database::node_state::{AS_NODE, open_families};
use crate::database::{Logs, OpenError, damaged_files, manifest_if_stopped};
use crate::files::{logs_in, numbered_files};
use crate::restore::state::is_replaced;
use crate::rocks::Db;

/// The way out that keeps the most of a damaged database.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// A repair replaces every column family that is known to be damaged.
    ReplaceTables,
    /// A repair that may drop the damaged part of the WAL.
    CutWal,
    /// `CURRENT` must name the manifest again, if there is one.
    RewriteCurrent,
    /// A repair does not replace the damaged files, but all others are worth keeping.
    KeepOtherFiles,
    /// The manifest is unusable, so nothing says which files have which rows.
    NewDatabase,
}

/// Whether RocksDB opens a database as a node does.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opens {
    Yes,
    No,
    /// For example, a node reads only some of its SST files when it starts.
    Unknown,
}

/// The meaning of a database's damage.
#[doc(hidden)]
#[derive(Debug)]
pub struct Diagnosis {
    /// The database's directory.
    pub db: PathBuf,
    pub remedy: Remedy,
    /// Whether the error is about the WAL. Worse damage may decide the remedy.
    pub is_wal_damaged: bool,
    /// The column families with a damaged SST or blob file.
    families: BTreeSet<String>,
    /// `None` if only a replay of the WAL can tell.
    opens: Option<Opens>,
    /// Whether RocksDB may replay writes that follow the lost ones.
    may_replay_after_gap: bool,
}

impl Diagnosis {
    /// Diagnoses the database that `error` is about. `None` if the error shows no damage, or names
    /// its own remedy.
    #[must_use]
    pub fn of(error: &OpenError) -> Option<Self> {
        let refused = |db, remedy| Self::new(db, remedy, Some(Opens::No));

        // No wildcard: each new error needs a decision.
        let mut diagnosis = match error {
            OpenError::MissingFile { file, family }
            | OpenError::WrongSize { file, family, .. }
            | OpenError::CutTable { file, family } => {
                let mut diagnosis = Self::of_files(parent(file), Remedy::ReplaceTables);
                diagnosis.add_family(family);
                diagnosis
            }
            OpenError::UnopenableTable { file, family, .. } => {
                let mut diagnosis = Self::of_unopenable_table(parent(file));
                diagnosis.add_family(family);
                diagnosis
            }
            OpenError::RocksDb { path, source } if source.kind() == ErrorKind::Corruption => {
                Self::of_corruption(path, source)
            }

            OpenError::AheadOfLogs { path, .. } => Self::of_files(path, Remedy::CutWal),
            OpenError::UnrecoverableWal { log, .. } => Self::of_files(parent(log), Remedy::CutWal),
            OpenError::Log(error) => match error.damaged_part()? {
                (db, DamagedPart::Wal) => Self::of_files(db, Remedy::CutWal),
                (db, DamagedPart::Manifest) => Self::of_manifest(db),
                (db, DamagedPart::Current) => refused(db, Remedy::RewriteCurrent),
            },
            OpenError::TruncatedManifest { manifest } => Self::of_manifest(parent(manifest)),

            OpenError::NotADatabase { path, found: None } if has_rocksdb_files(path) => {
                refused(path, Remedy::RewriteCurrent)
            }
            OpenError::Unreadable { path, .. }
                if path.ends_with("CURRENT") && matches!(path.try_exists(), Ok(false)) =>
            {
                refused(parent(path), Remedy::RewriteCurrent)
            }

            // Another operation has not finished, or has mixed two copies.
            OpenError::Unfinished { .. }
            | OpenError::Unrestored { .. }
            | OpenError::UnfinishedRepair { .. }
            | OpenError::UnreferencedFiles { .. }
            // This is not a node's database, or not one that this program can read.
            | OpenError::NotADatabase { .. }
            | OpenError::BackupRepository { .. }
            | OpenError::MissingColumnFamily { .. }
            | OpenError::LogsElsewhere { .. }
            | OpenError::OtherPath { .. }
            | OpenError::NotUtf8 { .. }
            | OpenError::Compression { .. }
            | OpenError::NewerTables { .. }
            // A node is using it.
            | OpenError::InUse { .. }
            | OpenError::Changed { .. }
            | OpenError::Busy { .. }
            // The system has refused something.
            | OpenError::Unreadable { .. }
            | OpenError::Lock(_)
            | OpenError::OptionsFile(_)
            | OpenError::Limit(_)
            | OpenError::TooManyFiles { .. }
            | OpenError::Links { .. }
            | OpenError::RocksDb { .. } => return None,
        };
        diagnosis.may_replay_after_gap = diagnosis.is_wal_damaged && !replays_without_gap(error);
        Some(diagnosis)
    }

    /// The damaged column families that a repair does not replace.
    pub fn unrepairable_families(&self) -> impl Iterator<Item = &str> {
        let names = self.families.iter().map(String::as_str);
        names.filter(|name| !is_replaced(name))
    }

    /// Whether RocksDB opens the database. This may take a pass over the WAL.
    #[must_use]
    pub fn opens(&self) -> Opens {
        let opens = self.opens.unwrap_or_else(|| replay_wal(&self.db));
        // A node also flushes what it has replayed. That fails with `Merge operator failed` if an
        // operand after a gap needs a row that is lost.
        if opens == Opens::Yes && (self.may_replay_after_gap || self.has_unreported_wal_damage()) {
            return Opens::Unknown;
        }
        opens
    }

    /// Whether the WAL is damaged too, although the error is about another file.
    fn has_unreported_wal_damage(&self) -> bool {
        if self.is_wal_damaged {
            return false;
        }
        let Some(manifest) = manifest_if_stopped(&self.db) else {
            return true;
        };
        rocksdb_logs::require_logs(&self.db, &manifest).is_err()
            || rocksdb_logs::verify_wals(&self.db).is_err()
    }

    fn new(db: &Path, remedy: Remedy, opens: Option<Opens>) -> Self {
        Self {
            db: db.to_path_buf(),
            remedy,
            is_wal_damaged: remedy == Remedy::CutWal,
            families: BTreeSet::new(),
            opens,
            may_replay_after_gap: false,
        }
    }

    /// Checks all SST and blob files. The `remedy` applies unless they show worse damage.
    fn of_files(db: &Path, remedy: Remedy) -> Self {
        let Some(manifest) = manifest_if_stopped(db) else {
            return Self::new(db, remedy, Some(Opens::Unknown));
        };

        let mut diagnosis = Self::new(db, remedy, None);
        for (family, error) in damaged_files(db, &manifest) {
            diagnosis.add_family(&family.name);
            // RocksDB compares the size of every SST file (`DBImpl::CheckConsistency`), but reads
            // only a few of them (`VersionBuilder::LoadTableHandlers`).
            if matches!(error, OpenError::CutTable { .. }) {
                diagnosis.opens.get_or_insert(Opens::Unknown);
            } else if !error.is_about_blob_file() {
                diagnosis.opens = Some(Opens::No);
            }
        }

        // A node with a lock that this process cannot see may have compacted those files.
        if manifest_if_stopped(db) != Some(manifest) {
            return Self::new(db, remedy, Some(Opens::Unknown));
        }
        diagnosis
    }

    /// A node could not open an SST file after a repair. That says nothing about the present.
    fn of_unopenable_table(db: &Path) -> Self {
        let mut diagnosis = Self::of_files(db, Remedy::ReplaceTables);
        diagnosis.opens.get_or_insert(Opens::Unknown);

        if let Some(manifest) = manifest_if_stopped(db)
            && startup::fails_before_repair(db, &manifest)
        {
            diagnosis.opens = Some(Opens::No);
        }
        diagnosis
    }

    /// RocksDB has found corruption inside a file, and names that file only in its message.
    fn of_corruption(db: &Path, error: &rocksdb::Error) -> Self {
        let mut diagnosis = Self::of_files(db, Remedy::ReplaceTables);
        diagnosis.opens.get_or_insert(Opens::Unknown);

        let is_named = |number: &u64| error.as_ref().contains(&format!("/{number:06}.sst"));
        let manifest = rocksdb_logs::read_manifest(db).unwrap_or_default();
        for family in manifest.families.values() {
            if family.tables.keys().any(is_named) {
                diagnosis.add_family(&family.name);
            }
        }
        diagnosis
    }

    fn of_manifest(db: &Path) -> Self {
        let is_truncated = rocksdb_logs::read_manifest(db).is_ok_and(|read| read.is_truncated());
        // RocksDB takes some damage for the end of the manifest.
        let is_rejected = Db::list_cf(&Options::default(), db)
            .is_err_and(|error| error.kind() == ErrorKind::Corruption);
        let opens = if is_truncated || is_rejected {
            Opens::No
        } else {
            Opens::Unknown
        };
        Self::new(db, Remedy::NewDatabase, Some(opens))
    }

    fn add_family(&mut self, name: &str) {
        self.families.insert(name.to_owned());
        if !is_replaced(name) {
            self.remedy = Remedy::KeepOtherFiles;
        }
    }
}

/// Whether RocksDB replays the WAL without a gap, in spite of the damage that `error` reports. It
/// then stops at the damage, or loses nothing to it.
fn replays_without_gap(error: &OpenError) -> bool {
    let OpenError::Log(error) = error else {
        return false;
    };
    match error {
        WalError::TornTail { .. } => true,
        WalError::Damaged { fault, path, .. } => match fault {
            // RocksDB does not read the padding of a block.
            Fault::Padding => true,
            // RocksDB skips zeroes, and continues with the next block.
            Fault::Zeroed => false,
            // RocksDB takes some damage for the end of a log, and continues with the next log. Of
            // several corrupt logs, it remembers only the last.
            _ => !has_other_log(path),
        },
        _ => false,
    }
}

/// Whether another log than `log` has any bytes, or may have.
fn has_other_log(log: &Path) -> bool {
    let Ok(logs) = logs_in(parent(log)) else {
        return true;
    };
    logs.iter().any(|other| {
        let is_empty = fs::metadata(other).is_ok_and(|file| file.len() == 0);
        other.file_name() != log.file_name() && !is_empty
    })
}

fn has_rocksdb_files(dir: &Path) -> bool {
    numbered_files(dir).is_ok_and(|files| !files.is_empty())
}

/// Asks RocksDB whether it accepts the WAL. It overlooks some damage, and of several corrupt logs
/// it may remember only the last, so our own reader cannot tell.
///
/// RocksDB refuses a column family that has flushed since the corruption. So it is enough to open
/// the one that has flushed last, which keeps the other unflushed slivers out of memory.
fn replay_wal(db: &Path) -> Opens {
    let Some(manifest) = manifest_if_stopped(db) else {
        return Opens::Unknown;
    };
    // RocksDB ends the process if a file is in another directory.
    let families = manifest.families.values();
    let mut tables = families.flat_map(|family| family.tables.values());
    if tables.any(|table| table.path_id > 0) {
        return Opens::Unknown;
    }

    let last_flushed = manifest
        .families
        .values()
        // The default column family is opened in any case.
        .filter(|family| !family.tables.is_empty() && family.name != "default")
        .max_by_key(|family| family.log_number)
        .map(|family| family.name.as_str());
    match open_families(db, &Logs::Own, AS_NODE, None, last_flushed) {
        Ok(_) => Opens::Yes,
        Err(OpenError::AheadOfLogs { .. }) => Opens::No,
        Err(_) => Opens::Unknown,
    }
}
