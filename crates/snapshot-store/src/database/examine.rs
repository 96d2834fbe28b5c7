//! Checks a database before RocksDB opens it. RocksDB would overlook these faults, or end the
//! process. Nothing here writes.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rocksdb::{BlockBasedOptions, DBRecoveryMode, Env, Options};
use rocksdb_logs::{Extract, Family, Fault, Keep, Loss, Manifest, Scan, TableFiles, Wal, WalError};

use super::error::{OpenError, OpenWarning, OptionsFileError, unreadable};
use crate::files::numbered_files;
use crate::rocks::Db;
use node_tables::ColumnFamily;
use snapshot_file::{Progress, Stage, Unit, with_causes};

const READING_WAL: Stage = Stage {
    name: "reading the WAL",
    unit: Unit::Bytes,
};

/// How damage to the write-ahead logs is treated (`docs/tables.md`, "The WAL").
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum WalRecovery {
    /// Any damage is an error. Only this mode guarantees that all rows are there. The last record
    /// of a killed node is no damage: the node never acknowledged it, and drops it, too.
    #[default]
    Absolute,
    /// An incomplete last record of the last log is dropped. All other damage is an error.
    TolerateTornTail,
    /// The first damaged record and everything after it are dropped.
    PointInTime,
}

/// The modes for logs that end in harmless bytes. Each accepts some logs that the other refuses:
/// the first refuses checksums that do not match and zeroes behind an incomplete record, the second
/// tables that have later rows.
const LENIENT: &[DBRecoveryMode] = &[
    DBRecoveryMode::TolerateCorruptedTailRecords,
    DBRecoveryMode::PointInTime,
];

/// The same modes, for logs that the first would refuse only after it has read all of them.
const LENIENT_REVERSED: &[DBRecoveryMode] = &[
    DBRecoveryMode::PointInTime,
    DBRecoveryMode::TolerateCorruptedTailRecords,
];

/// The tolerated damage to the write-ahead logs.
#[derive(Clone, Copy)]
pub(crate) struct Damage {
    /// The modes in which RocksDB may read the logs, to be tried in this order.
    pub(super) modes: &'static [DBRecoveryMode],
    /// Whether the last record of the last log is incomplete, and nothing else is wrong.
    pub(crate) is_torn_tail: bool,
}

impl Damage {
    pub(crate) const NONE: Self = Self {
        modes: &[DBRecoveryMode::AbsoluteConsistency],
        is_torn_tail: false,
    };

    /// A log ends with harmless bytes.
    pub(super) const UNEVEN_END: Self = Self {
        modes: LENIENT,
        is_torn_tail: false,
    };

    /// A running node appends to the last log.
    pub(super) const GROWING: Self = Self {
        modes: &[DBRecoveryMode::TolerateCorruptedTailRecords],
        is_torn_tail: true,
    };

    /// The damage that `error` reports, if `recovery` tolerates it.
    fn tolerated(error: &WalError, recovery: WalRecovery) -> Option<Self> {
        let modes: &[DBRecoveryMode] = match (recovery, error) {
            (WalRecovery::Absolute, _) | (WalRecovery::PointInTime, WalError::Io { .. }) => {
                return None;
            }
            (WalRecovery::PointInTime, _) => &[DBRecoveryMode::PointInTime],
            _ if has_bytes_after_torn_record(error) => LENIENT_REVERSED,
            (_, WalError::TornTail { .. }) => LENIENT,
            _ => return None,
        };
        Some(Self {
            modes,
            is_torn_tail: matches!(error, WalError::TornTail { .. }),
        })
    }
}

/// Whether `error` is an incomplete last record that zeroes follow, as after a power failure.
fn has_bytes_after_torn_record(error: &WalError) -> bool {
    let WalError::TornTail {
        path,
        offset,
        fault,
    } = error
    else {
        return false;
    };
    match fault {
        Fault::Overwritten => true,
        Fault::Unfinished { .. } => fs::metadata(path).is_ok_and(|log| log.len() > *offset),
        _ => false,
    }
}

/// The results of the pass over the WAL.
pub(crate) struct Examined {
    /// The size of the logs that RocksDB replays.
    pub(crate) bytes: u64,
    pub(crate) damage: Damage,
    /// The writes that a node drops, if the damage is a corrupt or incomplete record.
    pub(crate) loss: Option<Loss>,
    /// `None` if RocksDB has to replay the WAL itself.
    pub(crate) extract: Option<Extract>,
}

/// Refuses a database whose newest `OPTIONS-*` file names another directory for the write-ahead
/// logs. RocksDB would read the tables without these logs. A checkpoint has its own logs, whatever
/// the node's options say.
pub(super) fn require_own_logs(path: &Path) -> Result<(), OpenError> {
    if rocksdb_logs::opened_for_writing(path).is_none() {
        return Ok(());
    }
    let failed = |path: &Path, source| OptionsFileError::Io {
        path: path.to_path_buf(),
        source,
    };
    let is_options = |name: &[u8]| name.starts_with(b"OPTIONS-") && !name.contains(&b'.');
    let mut files = numbered_files(path).map_err(|source| failed(path, source))?;
    files.retain(|(_, name)| is_options(name.as_encoded_bytes()));
    let Some((_, newest)) = files.pop() else {
        return Ok(());
    };
    let options = path.join(newest);
    let text = fs::read(&options).map_err(|source| failed(&options, source))?;
    let own = fs::canonicalize(path).map_err(unreadable(path))?;
    match wal_dir(&String::from_utf8_lossy(&text)) {
        Some(wal_dir) if fs::canonicalize(&wal_dir).ok() != Some(own) => {
            Err(OpenError::LogsElsewhere {
                path: path.to_path_buf(),
                wal_dir,
                options,
            })
        }
        _ => Ok(()),
    }
}

/// The directory for logs in the section `[DBOptions]` of an options file. RocksDB 8.10 writes none
/// if the logs are in the database's own directory.
fn wal_dir(text: &str) -> Option<PathBuf> {
    let lines = text.lines().map(str::trim);
    let section = lines.skip_while(|line| *line != "[DBOptions]").skip(1);
    let mut options = section.take_while(|line| !line.starts_with('['));
    let escaped = options.find_map(|line| line.strip_prefix("wal_dir="))?;
    let (mut dir, mut chars) = (String::new(), escaped.chars());
    while let Some(char) = chars.next() {
        // RocksDB puts a backslash before some characters.
        let escaped = (char == '\\').then(|| chars.next()).flatten();
        dir.push(match escaped {
            Some('n') => '\n',
            Some('r') => '\r',
            escaped => escaped.unwrap_or(char),
        });
    }
    (!dir.is_empty()).then(|| dir.into())
}

/// Refuses a database if a file of any column family is missing, has another length, or is in
/// another directory. RocksDB checks only the column families that it opens.
pub(crate) fn require_all_files(path: &Path) -> Result<(), OpenError> {
    let manifest = rocksdb_logs::read_manifest(path)?;
    let mut families = manifest.families.values();
    families.try_for_each(|family| require_family_files(path, family).map(drop))
}

/// As [`require_all_files`], for the column families that are opened. They must exist, too.
pub(crate) fn require_files(
    path: &Path,
    column_families: &[ColumnFamily],
) -> Result<(), OpenError> {
    let manifest = rocksdb_logs::read_manifest(path)?;
    require_families(path, &manifest, column_families)?;
    let names = column_families.iter().map(|family| family.name());
    let opened = names.chain(["default"]);
    let mut families = opened.filter_map(|name| manifest.family(name));
    families.try_for_each(|family| require_family_files(path, family).map(drop))
}

pub(super) fn require_families(
    path: &Path,
    manifest: &Manifest,
    column_families: &[ColumnFamily],
) -> Result<(), OpenError> {
    /// How many column families an error lists.
    const LISTED: usize = 12;

    let names = column_families.iter().map(|family| family.name());
    let is_missing = |name: &&str| manifest.family(name).is_none();
    let missing: Vec<_> = names.filter(is_missing).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let present = manifest.families.values().map(|family| family.name.clone());
    Err(OpenError::MissingColumnFamily {
        path: path.to_path_buf(),
        missing,
        present: present.take(LISTED).collect(),
    })
}

/// As [`require_all_files`], for a single column family. Returns the newest format of its table
/// files.
pub(crate) fn require_family_files(path: &Path, family: &Family) -> Result<u32, OpenError> {
    require_family_files_in(path, path, family)
}

/// As [`require_family_files`], but reads the files from `dir`. Errors name the files in `path`.
pub(super) fn require_family_files_in(
    path: &Path,
    dir: &Path,
    family: &Family,
) -> Result<u32, OpenError> {
    let path_ids = family.tables.values().map(|file| file.path_id);
    if let Some(path_id) = path_ids.max().filter(|path_id| *path_id > 0) {
        return Err(OpenError::OtherPath {
            path: path.to_path_buf(),
            family: family.name.clone(),
            path_id,
        });
    }
    let tables = family.tables.iter();
    let tables = tables.map(|(number, table)| (format!("{number:06}.sst"), table.size));
    let blobs = family.blob_sizes();
    let blobs = blobs.map(|(number, size)| (format!("{number:06}.blob"), size));
    let mut newest = 0;
    for (name, expected) in tables.chain(blobs) {
        let file = path.join(&name);
        let source = dir.join(&name);
        let family = family.name.clone();
        let got = match fs::metadata(&source) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(OpenError::MissingFile { file, family });
            }
            metadata => metadata.map_err(unreadable(&file))?.len(),
        };
        if got != expected {
            return Err(OpenError::WrongSize {
                file,
                family,
                expected,
                got,
            });
        }
        if name.ends_with(".sst") {
            // A file system that lost a page in a power failure has zeroes in its place.
            let Some(format) = format_of(&source, got).map_err(unreadable(&file))? else {
                return Err(OpenError::CutTable { file, family });
            };
            newest = newest.max(format);
        }
    }
    Ok(newest)
}

/// Checks the manifest. Returns a warning if there are table files that it does not know.
pub(super) fn verify_manifest(path: &Path, live: bool) -> Result<Option<OpenWarning>, OpenError> {
    rocksdb_logs::verify_manifest(path)?;
    let (manifest, files) = match rocksdb_logs::compare_table_files(path)? {
        TableFiles::Compared {
            manifest,
            unreferenced,
        } => (manifest, unreferenced),
        // RocksDB does not open such a database either.
        TableFiles::NotCompared {
            manifest: path,
            tag,
        } => return Err(WalError::UnknownField { path, tag }.into()),
    };
    if files.is_empty() {
        return Ok(None);
    }

    // A checkpoint has only files that it needs. In other databases, a process that was killed
    // while it wrote table files leaves unknown ones, which RocksDB ignores.
    if !live && rocksdb_logs::opened_for_writing(path).is_none() {
        return Err(OpenError::UnreferencedFiles { manifest, files });
    }
    Ok(Some(OpenWarning::UnreferencedFiles { manifest, files }))
}

/// Checks the write-ahead logs in one pass, which also extracts the `wanted` column families.
pub(super) fn verify_logs(
    path: &Path,
    wal_recovery: WalRecovery,
    wanted: &[(&str, Keep)],
    progress: &Progress,
    warnings: &mut Vec<OpenWarning>,
) -> Result<Examined, OpenError> {
    let manifest = rocksdb_logs::read_manifest(path)?;
    let mut tolerate = |error| tolerate(path, error, wal_recovery, warnings);
    // A missing log is rejected before the long pass.
    let missing_log = match rocksdb_logs::require_logs(path, &manifest) {
        Ok(()) => None,
        Err(error) => Some(tolerate(error)?),
    };

    let wal = match (Wal::list(path), missing_log) {
        (Ok(wal), _) => wal,
        // The tolerated fault is a log with an invalid name. RocksDB decides what to do with it.
        (Err(WalError::FileName { .. }), Some(damage)) => {
            return Ok(Examined {
                bytes: 0,
                damage,
                loss: None,
                extract: None,
            });
        }
        (Err(error), _) => return Err(error.into()),
    };
    let scan = scan_wal(&wal, &manifest, wanted, progress)?;
    let damage = match (missing_log, scan.verified) {
        (Some(damage), _) => damage,
        (None, Err(error)) => tolerate(error)?,
        (None, Ok(summary)) if summary.uneven_ends > 0 => Damage::UNEVEN_END,
        (None, Ok(_)) => Damage::NONE,
    };
    Ok(Examined {
        bytes: wal.size(&manifest),
        damage,
        loss: scan.loss,
        extract: scan.extract,
    })
}

/// Reads the WAL once. `progress` advances in bytes, and can cancel the pass.
pub(super) fn scan_wal(
    wal: &Wal,
    manifest: &Manifest,
    wanted: &[(&str, Keep)],
    progress: &Progress,
) -> Result<Scan, WalError> {
    progress.enter(READING_WAL, wal.size(manifest));
    wal.scan(manifest, wanted, &|bytes| {
        progress.advance(bytes);
        progress.check()
    })
}

/// Converts a fault of the logs to a warning if `wal_recovery` tolerates it, and otherwise fails.
fn tolerate(
    path: &Path,
    error: WalError,
    wal_recovery: WalRecovery,
    warnings: &mut Vec<OpenWarning>,
) -> Result<Damage, OpenError> {
    let is_killed = rocksdb_logs::is_killed_write(path, &error);
    let recovery = match wal_recovery {
        // The node never acknowledged the last write, and drops it, too.
        WalRecovery::Absolute if is_killed => WalRecovery::TolerateTornTail,
        wal_recovery => wal_recovery,
    };
    let Some(damage) = Damage::tolerated(&error, recovery) else {
        return Err(error.into());
    };

    warnings.push(match error {
        WalError::TornTail { path: log, .. } if is_killed => {
            let bytes = fs::metadata(&log).map_or(0, |log| log.len());
            OpenWarning::KilledWrite { log, bytes }
        }
        error => OpenWarning::DamagedWal {
            cause: with_causes(&error),
        },
    });
    Ok(damage)
}

/// The newest table format of RocksDB 8.10 (`kLatestFormatVersion`). This program's RocksDB, which
/// may be newer, reads it.
const NEWEST_FORMAT: u32 = 6;

/// The last bytes of each table file. The number of its format is in front of them
/// (`Footer::EncodeTo`).
const MAGIC: [u8; 8] = 0x88e2_41b7_85f4_cff7_u64.to_le_bytes();

/// Rejects the database in `path` if the linked RocksDB cannot read table files of `format`.
pub(crate) fn require_known_format(path: &Path, format: u32) -> Result<(), OpenError> {
    if format <= NEWEST_FORMAT || is_known(format) {
        return Ok(());
    }
    let path = path.to_path_buf();
    Err(OpenError::NewerTables { path, format })
}

/// The format of a table file of `length` bytes; `None` if it has no valid footer.
fn format_of(file: &Path, length: u64) -> io::Result<Option<u32>> {
    /// A larger number is corruption. RocksDB gets a new format about every two years.
    const PLAUSIBLE: u32 = 15;

    let mut end = [0; 12];
    File::open(file)?.read_exact_at(&mut end, length.saturating_sub(12))?;
    let [f0, f1, f2, f3, magic @ ..] = end;
    let format = u32::from_le_bytes([f0, f1, f2, f3]);
    Ok((magic == MAGIC && (1..=PLAUSIBLE).contains(&format)).then_some(format))
}

/// Whether this program's RocksDB knows a format. It has no function for that, but refuses options
/// with an unknown format (`BlockBasedTableFactory::ValidateOptions`).
fn is_known(format: u32) -> bool {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(i32::try_from(format).unwrap_or(i32::MAX));
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    Env::mem_env().is_ok_and(|memory| {
        options.set_env(&memory);
        Db::open(&options, "/format").is_ok()
    })
}
