//! Opens a node's database read-only. A directory that is not a database, a damaged database, and
//! one that is in use are refused. Nothing is written into its directory, not even a lock or log
//! file.

mod error;
mod examine;
mod opener;
mod read_only;
mod running;

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use rocksdb::{ColumnFamilyDescriptor, DBRecoveryMode, Options};
use rocksdb_logs::Keep;
use rustix::process::{Resource, getrlimit};
use snapshot_file::lock::{self, LockState};
use snapshot_file::{Progress, Stage, Unit};
use snapshot_format::Table;

use crate::files::exists;
use crate::merge::MergeFailures;
use crate::node_state::NodeState;
use crate::options;
use crate::rocks::{Db, limit_open_files, missing_compression};

pub(crate) use self::error::unreadable;
pub use self::error::{OpenError, OpenWarning, OptionsFileError};
pub use self::examine::WalRecovery;
pub(crate) use self::examine::{
    Damage, Examined, require_all_files, require_family_files, require_files, require_known_format,
};
use self::examine::{require_own_logs, verify_logs, verify_manifest};
pub use self::opener::{OpenStep, Opener, Replay};
pub(crate) use self::read_only::{Logs, ReadOnlyDb};
use self::running::Held;
pub use self::running::retry_while_running;

/// RocksDB does not report how far it is, so this stage has no total.
pub(crate) const REPLAYING_WAL: Stage = Stage {
    name: "replaying the WAL",
    unit: Unit::Bytes,
};

/// How a database is opened.
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    /// What to do with a damaged write-ahead log.
    pub wal_recovery: WalRecovery,
    /// Whether to open a database that a running process has open. The rows that are read are then
    /// undefined.
    pub allow_live: bool,
}

/// The bytes that are read at a time past the page cache, where the kernel does not read ahead.
const DIRECT_READ_BYTES: usize = 512 << 10;

/// A node's database, opened read-only. Its rows do not change while it is open.
pub struct Database {
    pub(crate) db: ReadOnlyDb,
    path: PathBuf,
    pub(crate) failures: MergeFailures,
    warnings: Vec<OpenWarning>,
    /// The bytes of a table file that a scan reads at a time; 0 leaves that to RocksDB and the
    /// kernel.
    pub(crate) read_ahead: usize,
    /// The files of a running node. They must be dropped after `db`.
    held: Option<Held>,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Database {
    /// Opens the three snapshot tables of the database in the directory `path`, and no other column
    /// family.
    ///
    /// # Errors
    ///
    /// If the directory is not a node's database, is in use, or is damaged.
    pub fn open(path: &Path, options: &OpenOptions) -> Result<Self, OpenError> {
        Self::open_column_families(path, &Table::ALL.map(ColumnFamily::from), options)
    }

    /// As [`Self::open`], for the column families given.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn open_column_families(
        path: &Path,
        column_families: &[ColumnFamily],
        options: &OpenOptions,
    ) -> Result<Self, OpenError> {
        Self::open_observed(path, column_families, options, None, |_| {})
    }

    /// As [`Self::open_column_families`]. If no other directory takes temporary files, they go to
    /// `spare`, where the caller writes anyway. Calls `observe` after each step, for tests in which
    /// a node starts in between.
    #[doc(hidden)]
    pub fn open_observed(
        path: &Path,
        column_families: &[ColumnFamily],
        options: &OpenOptions,
        spare: Option<&Path>,
        observe: impl FnMut(OpenStep),
    ) -> Result<Self, OpenError> {
        let opener = Opener {
            path,
            column_families,
            with_node_state: false,
            spare,
            progress: &Progress::new(),
        };
        opener.open(options, Replay::Wal, observe)
    }

    /// Opens the database or working copy `path` with `logs`, which are recovered as a node would
    /// recover them. No file is checked before.
    ///
    /// The tables are read once, so they are read with direct I/O if the file system allows that.
    pub(crate) fn open_with_logs(
        path: &Path,
        logs: &Logs<'_>,
        column_families: &[ColumnFamily],
    ) -> Result<Self, OpenError> {
        // Errors name the database, and not its working copy.
        let original = match logs {
            Logs::Of(database) => database,
            Logs::Own | Logs::Extract(_) => path,
        };
        let failures = MergeFailures::new();
        let db = ReadOnlyDb::open(path, logs, Some(path), |dir, mut options| {
            options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
            options.set_paranoid_checks(true);
            limit_open_files(&mut options);
            // Direct I/O makes the read-back of a large restore faster. It would slow `create` by
            // up to 30%.
            let mut open = |is_direct: bool| {
                options.set_use_direct_reads(is_direct);
                let descriptors = descriptors(column_families, &failures);
                Db::open_cf_descriptors_read_only(&options, dir, descriptors, false)
            };
            // Opening reads the end of each table file, so a refusal shows now and not during a
            // scan.
            let opened = open(true).or_else(|_| open(false));
            opened.map_err(|source| explain(original, Damage::NONE, source))
        })?;
        Ok(Self {
            read_ahead: DIRECT_READ_BYTES,
            ..Self::new(db, path, failures)
        })
    }

    fn new(db: ReadOnlyDb, path: &Path, failures: MergeFailures) -> Self {
        Self {
            db,
            path: path.to_path_buf(),
            failures,
            warnings: Vec::new(),
            read_ahead: 0,
            held: None,
        }
    }

    /// The state of the node, as of the same moment as the tables. It is empty unless the database
    /// was opened with [`Opener::with_node_state`].
    #[doc(hidden)]
    #[must_use]
    pub fn node_state(&self) -> NodeState<'_> {
        NodeState {
            db: &self.db,
            path: &self.path,
        }
    }

    /// The database's directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What the user should know about the database.
    #[must_use]
    pub fn warnings(&self) -> &[OpenWarning] {
        &self.warnings
    }
}

/// Rejects a directory that is not a database, is in use, or is corrupt. Reads the WAL once, and
/// extracts the `wanted` column families from it. Adds to `warnings` what the user should know.
pub(crate) fn examine(
    path: &Path,
    options: &OpenOptions,
    wanted: &[(&str, Keep)],
    progress: &Progress,
    warnings: &mut Vec<OpenWarning>,
) -> Result<Examined, OpenError> {
    require_database(path)?;
    if let LockState::Held { pid } = lock::holder(path)? {
        if !options.allow_live {
            let path = path.to_path_buf();
            return Err(OpenError::InUse { path, pid });
        }
        warnings.push(OpenWarning::Live { pid });
    }
    require_own_logs(path)?;
    let live = !warnings.is_empty();
    let unreferenced = verify_manifest(path, live)?;
    let examined = verify_logs(path, options.wal_recovery, wanted, progress, warnings)?;
    warnings.extend(unreferenced);
    Ok(examined)
}

fn descriptors(
    column_families: &[ColumnFamily],
    failures: &MergeFailures,
) -> Vec<ColumnFamilyDescriptor> {
    let families = column_families.iter().map(|family| {
        let options = options::reader_options(*family, failures);
        ColumnFamilyDescriptor::new(family.name(), options)
    });
    // RocksDB always opens this column family, although nothing reads it. Without a merge operator,
    // RocksDB refuses operands in the log or takes them for damage. This one is never called.
    let mut options = Options::default();
    options.set_merge_operator("stand-in", |_, _, _| None, |_, _, _| None);
    let default = ColumnFamilyDescriptor::new("default", options);
    families.chain([default]).collect()
}

/// Refuses a directory that is not a database, with advice for the usual mistakes.
fn require_database(path: &Path) -> Result<(), OpenError> {
    let is_dir = |name: &str| path.join(name).is_dir();
    let is_backup_repository =
        || is_dir("meta") && (is_dir("private") || is_dir("shared") || is_dir("shared_checksum"));
    let given = path.to_path_buf();
    if path.to_str().is_none() {
        return Err(OpenError::NotUtf8 { path: given });
    }
    let entries = fs::read_dir(path).map_err(unreadable(path))?;
    if exists(&path.join("CURRENT")).map_err(unreadable(path))? {
        return Ok(());
    }
    if exists(&path.join(WORKING)).map_err(unreadable(path))? {
        return Err(OpenError::Unrestored { path: given });
    }
    if is_backup_repository() {
        return Err(OpenError::BackupRepository { path: given });
    }
    let inner: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    let is_named = |path: &Path, start: &str| {
        path.file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(start.as_bytes()))
    };
    // A database that has only lost `CURRENT` is the one that was meant. A node keeps its event
    // databases inside it.
    let is_meant = inner.iter().any(|it| is_named(it, "MANIFEST-"));
    let others = inner
        .into_iter()
        .filter(|it| !is_meant && !is_named(it, "event"));
    Err(OpenError::NotADatabase {
        path: given,
        found: others
            .filter(|it| exists(&it.join("CURRENT")).unwrap_or(false))
            .max(),
    })
}

/// The file that marks a database in which an interrupted restore left tables without their rows.
/// It has the digest of the snapshot. Only the first version of this program left such databases,
/// which RocksDB reads as if complete.
pub(crate) const UNFINISHED_FILE: &str = "RESTORE-UNFINISHED";

/// The column family that marks such a database, and keeps a node from opening it.
pub(crate) const UNFINISHED_FAMILY: &str = "restore_unfinished";

/// The working directory of a restore inside a database. Without `CURRENT` beside it, there is no
/// database yet.
pub(crate) const WORKING: &str = snapshot_file::RestoreRecord::WORKING;

/// Rejects a database in which an interrupted restore of an old release left tables without their
/// rows. Only the manifest is read. The temporary directory `restore.tmp` does not count: it exists
/// before the first table is dropped, and after the last one is complete.
///
/// # Errors
///
/// [`OpenError::Unfinished`], or if the directory cannot be read.
pub fn require_finished(path: &Path) -> Result<(), OpenError> {
    let file = path.join(UNFINISHED_FILE);
    let is_guarded = || {
        // A manifest that cannot be read is reported later.
        let manifest = rocksdb_logs::read_manifest(path);
        manifest.is_ok_and(|manifest| manifest.family(UNFINISHED_FAMILY).is_some())
    };
    if !exists(&file).map_err(unreadable(&file))? && !is_guarded() {
        return Ok(());
    }
    // The file counts as a mark even if it cannot be read.
    let mut text = String::new();
    let _ = File::open(&file).and_then(|file| file.take(1024).read_to_string(&mut text));
    let digest = text.lines().find_map(|line| line.strip_prefix("digest "));
    Err(OpenError::Unfinished {
        path: path.to_path_buf(),
        digest: digest.and_then(|digest| digest.parse().ok()),
    })
}

/// The number of files that a process has open at most besides table files, and besides those of
/// worker threads.
pub(crate) const OTHER_FILES: u64 = 40;

/// Fails if the process may not open `needed` files to work on the database in `path`.
pub(crate) fn require_open_files(path: &Path, needed: u64) -> Result<(), OpenError> {
    match open_files_limit() {
        limit if limit < needed => Err(too_many_files(path, needed)),
        _ => Ok(()),
    }
}

fn open_files_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The error if the limit on open files is too low. An `estimate` that the limit already meets was
/// too low as well.
fn too_many_files(path: &Path, estimate: u64) -> OpenError {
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
        let opened = families.filter(|family| ColumnFamily::from_name(&family.name).is_some());
        let tables: usize = opened.map(|family| family.tables.len()).sum();
        return too_many_files(&path, tables as u64 + OTHER_FILES);
    }
    // These are the messages of RocksDB 8.10 and 11.8 (`DBImpl::RecoverLogFiles`).
    if text.contains("ahead of WALs") || text.contains("beyond the point of corruption") {
        return OpenError::AheadOfLogs {
            path,
            torn: damage.is_torn_tail,
            source,
        };
    }
    if let Some(method) = missing_compression(&source) {
        return OpenError::Compression { path, method };
    }
    let mut formats = families.filter_map(|family| require_family_files(&path, family).ok());
    let newer = formats.find_map(|format| require_known_format(&path, format).err());
    newer.unwrap_or(OpenError::RocksDb { path, source })
}
