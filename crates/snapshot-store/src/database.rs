//! Opens a node's database read-only. A directory that is not a database, a damaged database, and one that is in use
//! are refused. Nothing is written, not even a lock or log file.

mod error;
mod examine;
mod running;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::ops::Deref;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rocksdb::{ColumnFamilyDescriptor, DBRecoveryMode, Options};
use rustix::process::{Resource, getrlimit};
use snapshot_format::Table;

use crate::files::exists;
use crate::merge::MergeFailures;
use crate::rocks::{Db, limit_open_files, missing_compression, options_with};
use crate::{limits, options};
use node_tables::ColumnFamily;
use snapshot_file::filesystem::{in_temporary_dir, is_same_file, require_writable_dir};
use snapshot_file::lock::{self, LockState};
use tempfile::TempDir;

pub(crate) use self::error::unreadable;
pub use self::error::{OpenError, OpenWarning, OptionsFileError};
pub use self::examine::WalRecovery;
pub(crate) use self::examine::{
    Damage, require_all_files, require_family_files, require_files, require_known_format,
};
use self::examine::{require_own_logs, verify_logs};
pub use self::running::retry_while_running;

/// How far the opening of a database is.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenStep {
    /// All files were checked, and RocksDB has not seen any.
    Examined,
    /// RocksDB has opened the database. Its files are now compared with those that were checked.
    Opened,
}

/// How a database is opened.
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    /// What to do with a damaged write-ahead log.
    pub wal_recovery: WalRecovery,
    /// Whether to open a database that a running process has open. The rows that are read are then undefined.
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
    /// The bytes of a table file that a scan reads at a time; 0 leaves that to RocksDB and the kernel.
    pub(crate) read_ahead: usize,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Database {
    /// Opens the three snapshot tables of the database in the directory `path`, and no other column family.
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

    /// As [`Self::open_column_families`]. If no other directory takes temporary files, they go to `spare`, where the
    /// caller writes anyway. Calls `observe` after each step, for tests in which a node starts in between.
    #[doc(hidden)]
    pub fn open_observed(
        path: &Path,
        column_families: &[ColumnFamily],
        options: &OpenOptions,
        spare: Option<&Path>,
        mut observe: impl FnMut(OpenStep),
    ) -> Result<Self, OpenError> {
        require_database(path)?;
        require_finished(path)?;
        let stamp = Stamp::take(path).map_err(unreadable(&path.join("CURRENT")))?;
        let opened =
            Self::open_stamped(path, column_families, options, spare, &stamp, &mut observe);
        opened.map_err(|error| {
            // A node that starts changes its files, which can look like damage.
            let is_changed = Stamp::take(path).is_ok_and(|now| now != stamp);
            match is_changed && !options.allow_live {
                true => OpenError::Changed { path: path.into() },
                false => error,
            }
        })
    }

    fn open_stamped(
        path: &Path,
        column_families: &[ColumnFamily],
        options: &OpenOptions,
        spare: Option<&Path>,
        stamp: &Stamp,
        observe: &mut dyn FnMut(OpenStep),
    ) -> Result<Self, OpenError> {
        let mut warnings = Vec::new();
        let damage = examine(path, options, &mut warnings)?;
        require_files(path, column_families)?;
        limits::require_for_reading()?;
        observe(OpenStep::Examined);

        let failures = MergeFailures::new();
        let db = ReadOnlyDb::open(path, spare, |dir, mut options| {
            options.set_paranoid_checks(true);
            // This opens all files at once, so that a missing one is reported now and not half-way.
            options.set_max_open_files(-1);
            let mut open = |mode: &DBRecoveryMode| {
                options.set_wal_recovery_mode(*mode);
                let families = descriptors(column_families, &failures);
                Db::open_cf_descriptors_read_only(&options, dir, families, false)
            };
            // If no mode that tolerates the damage works, the error of the first one counts.
            let mut modes = damage.modes.iter();
            let mut opened = open(modes.next().unwrap_or(&DBRecoveryMode::AbsoluteConsistency));
            for mode in modes {
                opened = opened.or_else(|error| open(mode).map_err(|_| error));
            }
            opened.map_err(|source| explain(path, damage, source))
        })?;
        observe(OpenStep::Opened);
        require_unchanged(path, stamp, options, &mut warnings)?;
        Ok(Self {
            db,
            path: path.to_path_buf(),
            failures,
            warnings,
            read_ahead: 0,
        })
    }

    /// Opens the working copy `path` of a database, whose write-ahead logs are in the directory `logs`. The logs are
    /// recovered as a node would do it. No file is checked before.
    ///
    /// The tables are read once, so they are read past the page cache, unless the file system refuses that.
    pub(crate) fn open_with_logs(
        path: &Path,
        logs: &Path,
        column_families: &[ColumnFamily],
    ) -> Result<Self, OpenError> {
        let failures = MergeFailures::new();
        let db = ReadOnlyDb::open(path, Some(path), |dir, mut options| {
            options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
            options.set_paranoid_checks(true);
            options.set_wal_dir(logs);
            limit_open_files(&mut options);
            // Direct I/O makes the read-back of a large restore faster. It would slow `create` by up to 30%.
            let mut open = |is_direct: bool| {
                options.set_use_direct_reads(is_direct);
                let descriptors = descriptors(column_families, &failures);
                Db::open_cf_descriptors_read_only(&options, dir, descriptors, false)
            };
            // Opening reads the end of each table file, so a refusal shows now and not during a scan.
            let opened = open(true).or_else(|_| open(false));
            opened.map_err(|source| explain(logs, Damage::NONE, source))
        })?;
        Ok(Self {
            db,
            path: path.to_path_buf(),
            failures,
            warnings: Vec::new(),
            read_ahead: DIRECT_READ_BYTES,
        })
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

/// Refuses a directory that is no database, is in use, or is damaged. Returns the tolerated damage to the logs, and
/// adds to `warnings` what the user should know.
pub(crate) fn examine(
    path: &Path,
    options: &OpenOptions,
    warnings: &mut Vec<OpenWarning>,
) -> Result<Damage, OpenError> {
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
    verify_logs(path, options.wal_recovery, live, warnings)
}

fn descriptors(
    column_families: &[ColumnFamily],
    failures: &MergeFailures,
) -> Vec<ColumnFamilyDescriptor> {
    let families = column_families.iter().map(|family| {
        let options = options::reader_options(*family, failures);
        ColumnFamilyDescriptor::new(family.name(), options)
    });
    // RocksDB always opens this column family, although nothing reads it. Without a merge operator, RocksDB refuses
    // operands in the log or takes them for damage. This one is never called.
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
    // A database that has only lost `CURRENT` is the one that was meant. A node keeps its event databases inside it.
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

/// The file that marks a database in which an interrupted restore left tables without their rows. It has the digest of
/// the snapshot. Only the first version of this program left such databases, which RocksDB reads as if complete.
pub(crate) const UNFINISHED_FILE: &str = "RESTORE-UNFINISHED";

/// The column family that marks such a database, and keeps a node from opening it.
pub(crate) const UNFINISHED_FAMILY: &str = "restore_unfinished";

/// The working directory of a restore inside a database. Without `CURRENT` beside it, there is no database yet.
pub(crate) const WORKING: &str = snapshot_file::RestoreRecord::WORKING;

/// Rejects a database in which an interrupted restore of an old release left tables without their rows. Only the manifest
/// is read. The temporary directory `restore.tmp` does not count: it exists before the first table is dropped, and after
/// the last one is complete.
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

/// Refuses a database on which a node has started since `stamp` was taken. RocksDB now has all logs in memory and all
/// tables open, so a node that starts later cannot change the rows that are read. It can only make reading fail.
fn require_unchanged(
    path: &Path,
    stamp: &Stamp,
    options: &OpenOptions,
    warnings: &mut Vec<OpenWarning>,
) -> Result<(), OpenError> {
    if matches!(warnings.first(), Some(OpenWarning::Live { .. })) {
        return Ok(());
    }
    // The files are compared before the lock is checked. In the other order, a node could start unseen in between.
    let is_unchanged = Stamp::take(path).is_ok_and(|now| now == *stamp);
    let pid = match lock::holder(path)? {
        LockState::Held { pid } => pid,
        _ if is_unchanged => return Ok(()),
        _ => None,
    };
    if !options.allow_live {
        return Err(OpenError::Changed { path: path.into() });
    }
    warnings.insert(0, OpenWarning::Live { pid });
    Ok(())
}

/// The number of files that a process has open at most besides table files, and besides those of worker threads.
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

/// The error if the limit on open files is too low. An `estimate` that the limit already meets was too low as well.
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

/// Converts the error with which RocksDB failed to open the database in `path`, whose logs have this damage.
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

/// The files that a node changes as soon as it opens its database: RocksDB begins a manifest and names it in `CURRENT`.
#[derive(Debug, PartialEq, Eq)]
struct Stamp {
    current: Vec<u8>,
    /// The length of the manifest that `CURRENT` names, in bytes; 0 if it is missing, which is reported when it is
    /// read.
    manifest: u64,
    /// The names and lengths of the write-ahead logs.
    logs: BTreeMap<OsString, u64>,
}

impl Stamp {
    fn take(dir: &Path) -> io::Result<Self> {
        let mut logs = BTreeMap::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name();
            if name.as_encoded_bytes().ends_with(b".log") {
                logs.insert(name, entry.metadata()?.len());
            }
        }
        let current = fs::read(dir.join("CURRENT"))?;
        let manifest = dir.join(String::from_utf8_lossy(&current).trim_end());
        Ok(Self {
            current,
            manifest: fs::metadata(manifest).map_or(0, |manifest| manifest.len()),
            logs,
        })
    }
}

/// A database that is open for reading. RocksDB gets a temporary directory of links to the files of the database, if it
/// would change or not survive the database's own directory.
///
/// There are two reasons. Even if RocksDB 8.10 opens a database read-only, it deletes its `*.trash` files
/// (`SanitizeOptions`), which a node deletes slowly on purpose. And if the manifest keeps track of the logs, RocksDB
/// ends the process unless an option tells it to compare them (`DBImpl::Recover`, in 11.8 too).
#[derive(Debug)]
pub(crate) struct ReadOnlyDb {
    db: Db,
    /// The directory that RocksDB has open, if that is not the database's own. It must be dropped after `db`.
    _links: Option<TempDir>,
}

impl ReadOnlyDb {
    /// Calls `open` with the directory and the options for RocksDB. If no directory for temporary files takes the links
    /// to the database in the directory `path`, they are made in `spare`.
    pub(crate) fn open(
        path: &Path,
        spare: Option<&Path>,
        open: impl FnOnce(&Path, Options) -> Result<Db, OpenError>,
    ) -> Result<Self, OpenError> {
        let (links, options) = make_links(path, spare)?.unzip();
        let dir = links.as_ref().map_or(path, TempDir::path);
        let mut options = options.unwrap_or_default();
        // The thread that opens the database opens all files. By default, RocksDB begins threads for that.
        options.set_max_file_opening_threads(1);
        Ok(Self {
            db: open(dir, options)?,
            _links: links,
        })
    }
}

impl Deref for ReadOnlyDb {
    type Target = Db;

    fn deref(&self) -> &Db {
        &self.db
    }
}

/// Makes links to the files of a database, and the options to open them. `None` if RocksDB can open the directory
/// `path` itself.
fn make_links(path: &Path, spare: Option<&Path>) -> Result<Option<(TempDir, Options)>, OpenError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(path).map_err(unreadable(path))? {
        names.push(entry.map_err(unreadable(path))?.file_name());
    }
    let is_trash = |name: &[u8]| name.ends_with(b".trash");
    let has_trash = names.iter().any(|name| is_trash(name.as_encoded_bytes()));
    let manifest = rocksdb_logs::read_manifest(path)?;
    if !has_trash && manifest.tracked_logs.is_empty() {
        return Ok(None);
    }
    let real = fs::canonicalize(path).map_err(unreadable(path))?;
    let others = [Path::new("/dev/shm")].into_iter().chain(spare);
    let made = in_temporary_dir(others.map(Path::to_path_buf), |dir| {
        // The working directory can be the database. Only a restore may write there, and names it as `spare`.
        if spare != Some(dir) && is_same_file(dir, &real) {
            return Err(io::Error::other("is the database"));
        }
        require_writable_dir(dir)?;
        let links = TempDir::with_prefix_in("blob-snapshot-", dir)?;
        for name in &names {
            let bytes = name.as_encoded_bytes();
            if !is_trash(bytes) && !bytes.starts_with(b"OPTIONS-") {
                symlink(real.join(name), links.path().join(name))?;
            }
        }
        let options = options_with("track_and_verify_wals_in_manifest=true", links.path())?;
        Ok((links, options))
    });
    let path = path.to_path_buf();
    let made = made.map_err(|source| OpenError::Links { path, source })?;
    Ok(Some(made.0))
}
