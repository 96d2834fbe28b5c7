//! Checks the lock, the manifest and the write-ahead logs of a database before RocksDB opens it,
//! because RocksDB overlooks some damage, and aborts the process on other damage. Also decides
//! which damage to the logs is tolerated. Nothing here writes.
//!
//! A *torn tail* is an incomplete last record in the last log. An *extract* is a copy of the logs
//! with only the writes to selected column families, which RocksDB replays faster than the whole
//! WAL.

use std::fs;
use std::path::Path;

use rocksdb::DBRecoveryMode;
use rocksdb_logs::{
    Extract, Fault, Keep, LaterLogs, LogSizes, Loss, Manifest, Scan, TableFiles, Wal, WalError,
};
use snapshot_file::lock::{self, LockState};
use snapshot_file::{Progress, Stage, Unit, with_causes};

use super::ahead_of_wal::AheadOfWal;
use super::directory::{
    has_restored_files, require_database, require_no_dropped_files, require_own_logs,
};
use super::error::{OpenError, OpenWarning, unreadable};
use super::rocksdb_repair;

const READING_WAL: Stage = Stage {
    name: "reading the WAL",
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

/// How damage to the write-ahead logs is treated (`docs/troubleshooting.md`, "The WAL").
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum WalRecovery {
    /// Any damage is an error. Only this mode guarantees that all rows are there. A record that a
    /// killed node left incomplete does not count as damage: the node never acknowledged that
    /// write, and drops it at its next start.
    #[default]
    Absolute,
    /// An incomplete last record of the last log is dropped. All other damage is an error.
    TolerateTornTail,
    /// The first damaged record and everything after it are dropped.
    PointInTime,
}

/// RocksDB's recovery modes for logs with extra bytes after their last complete record. Both are
/// tried, because each accepts some logs that the other rejects. `TolerateCorruptedTailRecords`
/// rejects a wrong checksum, and zeroes after an incomplete record. `PointInTime` rejects a
/// database whose SST files have rows from after the damage.
const TAIL_MODES: &[DBRecoveryMode] = &[
    DBRecoveryMode::TolerateCorruptedTailRecords,
    DBRecoveryMode::PointInTime,
];

/// The faster order for logs that `TolerateCorruptedTailRecords` is expected to reject, which it
/// would do only after reading the whole WAL.
const TAIL_MODES_REVERSED: &[DBRecoveryMode] = &[
    DBRecoveryMode::PointInTime,
    DBRecoveryMode::TolerateCorruptedTailRecords,
];

/// Damage to the write-ahead logs that is tolerated, and how RocksDB can read them despite it.
#[derive(Clone, Copy)]
pub(crate) struct Damage {
    /// The modes in which RocksDB may read the logs, to be tried in this order.
    pub(super) modes: &'static [DBRecoveryMode],
    /// Whether the last record of the last log is incomplete, and nothing else is wrong.
    pub(super) is_torn_tail: bool,
}

impl Damage {
    pub(crate) const NONE: Self = Self {
        modes: &[DBRecoveryMode::AbsoluteConsistency],
        is_torn_tail: false,
    };

    /// All records are intact, but a log has harmless bytes after its last record.
    pub(super) const TRAILING_BYTES: Self = Self {
        modes: TAIL_MODES,
        is_torn_tail: false,
    };

    /// A running node appends to the last log.
    pub(super) const GROWING: Self = Self {
        modes: &[DBRecoveryMode::TolerateCorruptedTailRecords],
        is_torn_tail: true,
    };

    /// The damage that `error` reports, if `recovery` tolerates it.
    fn tolerated(error: &WalError, recovery: WalRecovery) -> Option<Self> {
        let is_torn_tail = matches!(error, WalError::TornTail { .. });
        let modes: &[DBRecoveryMode] = match recovery {
            WalRecovery::Absolute => return None,
            WalRecovery::TolerateTornTail => {
                if !is_torn_tail {
                    return None;
                }
                if has_bytes_after_torn_record(error) {
                    TAIL_MODES_REVERSED
                } else {
                    TAIL_MODES
                }
            }
            WalRecovery::PointInTime => {
                if matches!(error, WalError::Io { .. }) {
                    return None;
                }
                &[DBRecoveryMode::PointInTime]
            }
        };
        Some(Self {
            modes,
            is_torn_tail,
        })
    }
}

/// Whether `error` is a torn tail that is followed by more bytes, such as the zeroes that a power
/// failure leaves.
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
        // The record was partly written over zeroes or old data, and the rest of those remains.
        Fault::Overwritten => true,
        // For this fault, `offset` is the end of the record's last fragment.
        Fault::Unfinished { .. } => fs::metadata(path).is_ok_and(|log| log.len() > *offset),
        _ => false,
    }
}

/// The results of the pass over the WAL.
pub(crate) struct Examined {
    /// The manifest against which the logs were checked.
    pub(crate) manifest: Manifest,
    /// The size of the logs that RocksDB replays.
    pub(crate) bytes: u64,
    pub(crate) damage: Damage,
    /// The writes that are dropped, if the damage is a corrupt or incomplete record.
    pub(crate) loss: Option<Loss>,
    /// The sizes of the logs without those writes.
    pub(crate) remaining: LogSizes,
    /// The column families whose SST files have writes from after the damage.
    pub(crate) ahead_of_wal: AheadOfWal,
    /// Whether the WAL may have a hole: some writes are lost, but later writes remain.
    pub(crate) has_gap: bool,
    /// Whether an atomic write to several column families may have survived only in part, because
    /// one of them flushed it before it was lost from the WAL.
    pub(crate) may_have_partial_writes: bool,
    /// The extract for the wanted column families. `None` if RocksDB has to replay the whole WAL.
    pub(crate) extract: Option<Extract>,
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
    examine_with(
        path,
        options,
        wanted,
        LaterLogs::Discard,
        progress,
        warnings,
    )
}

/// Like [`examine`], but `later_logs` says whether to keep the logs that follow a corrupt log.
pub(crate) fn examine_with(
    path: &Path,
    options: &OpenOptions,
    wanted: &[(&str, Keep)],
    later_logs: LaterLogs,
    progress: &Progress,
    warnings: &mut Vec<OpenWarning>,
) -> Result<Examined, OpenError> {
    require_database(path)?;

    let mut is_live = false;
    if let LockState::Held { pid } = lock::holder(path)? {
        if !options.allow_live {
            let path = path.to_path_buf();
            return Err(OpenError::InUse { path, pid });
        }
        warnings.push(OpenWarning::Live { pid });
        is_live = true;
    }

    require_own_logs(path)?;
    let manifest_warning = verify_manifest(path, is_live)?;
    let manifest = rocksdb_logs::read_manifest(path)?;
    if manifest.is_truncated() {
        let manifest = manifest.path;
        return Err(OpenError::TruncatedManifest { manifest });
    }

    let examined = verify_logs(
        path,
        manifest,
        options.wal_recovery,
        wanted,
        later_logs,
        progress,
        warnings,
    )?;
    warnings.extend(manifest_warning);
    Ok(examined)
}

/// Checks the manifest. Returns a warning if the directory has SST files that the manifest does not
/// list.
fn verify_manifest(path: &Path, is_live: bool) -> Result<Option<OpenWarning>, OpenError> {
    if let Err(error) = rocksdb_logs::verify_manifest(path) {
        let Some(manifest) = rocksdb_repair::manifest_not_moved_back(&error) else {
            return Err(error.into());
        };
        let path = path.to_path_buf();
        let files = vec![manifest];
        return Err(OpenError::UnfinishedRepair { path, files });
    }

    let (manifest, files) = match rocksdb_logs::compare_table_files(path)? {
        TableFiles::Compared {
            manifest,
            unreferenced,
        } => (manifest, unreferenced),
        // The manifest has an unknown field, so RocksDB would not open the database either.
        TableFiles::NotCompared { manifest, tag } => {
            let error = WalError::UnknownField {
                path: manifest,
                tag,
            };
            return Err(error.into());
        }
    };
    require_no_dropped_files(path, &rocksdb_logs::read_manifest(path)?)?;
    if files.is_empty() {
        return Ok(None);
    }

    // A checkpoint has only files that it needs, so an unlisted file is an error. In other
    // databases, a process that was killed while it wrote SST files leaves unlisted files, which
    // RocksDB ignores.
    let is_checkpoint = !is_live
        && rocksdb_logs::is_checkpoint(path)
        && !has_restored_files(path).map_err(unreadable(path))?;
    if is_checkpoint {
        return Err(OpenError::UnreferencedFiles { manifest, files });
    }
    Ok(Some(OpenWarning::UnreferencedFiles { manifest, files }))
}

/// Checks the write-ahead logs in one pass, which also extracts the `wanted` column families.
fn verify_logs(
    path: &Path,
    manifest: Manifest,
    wal_recovery: WalRecovery,
    wanted: &[(&str, Keep)],
    later_logs: LaterLogs,
    progress: &Progress,
    warnings: &mut Vec<OpenWarning>,
) -> Result<Examined, OpenError> {
    let mut tolerate = |error| warn_or_fail(path, error, wal_recovery, warnings);
    // The directory listing already shows a missing log or an invalid name, so check it before the
    // slow pass.
    let listing_damage = match rocksdb_logs::require_logs(path, &manifest) {
        Ok(()) => None,
        Err(error) => Some(tolerate(error)?),
    };

    let wal = match (Wal::list(path), listing_damage) {
        (Ok(wal), _) => wal,
        // A log has an invalid name, which was tolerated above. The logs cannot be scanned, so
        // leave them to RocksDB and assume the worst.
        (Err(WalError::FileName { .. }), Some(damage)) => {
            return Ok(Examined {
                manifest,
                bytes: 0,
                damage,
                loss: None,
                remaining: LogSizes::default(),
                ahead_of_wal: AheadOfWal::default(),
                has_gap: true,
                may_have_partial_writes: true,
                extract: None,
            });
        }
        (Err(error), _) => return Err(error.into()),
    };

    let scan = scan_wal(&wal, &manifest, wanted, later_logs, progress)?;
    let loss = scan.loss.as_ref();
    let keeps_later_writes = loss.is_some_and(|loss| loss.keeps_later_writes);
    let has_flushed_since_loss = loss.is_some_and(|loss| manifest.max_log_number() > loss.log);
    // `loss` describes only corrupt and incomplete records.
    let has_other_fault = match scan.verified {
        Ok(_) | Err(WalError::Damaged { .. } | WalError::TornTail { .. }) => false,
        Err(_) => true,
    };
    let has_gap = listing_damage.is_some() || keeps_later_writes || has_other_fault;

    let damage = match (listing_damage, scan.verified) {
        (Some(damage), _) => damage,
        (None, Err(error)) => tolerate(error)?,
        (None, Ok(summary)) if summary.uneven_ends > 0 => Damage::TRAILING_BYTES,
        (None, Ok(_)) => Damage::NONE,
    };
    Ok(Examined {
        bytes: wal.size(&manifest),
        damage,
        ahead_of_wal: AheadOfWal::find(path, &manifest, loss),
        has_gap,
        may_have_partial_writes: has_gap || has_flushed_since_loss,
        loss: scan.loss,
        remaining: scan.remaining,
        extract: scan.extract,
        manifest,
    })
}

/// Reads the WAL once. `progress` advances in bytes, and can cancel the pass.
pub(super) fn scan_wal(
    wal: &Wal,
    manifest: &Manifest,
    wanted: &[(&str, Keep)],
    later_logs: LaterLogs,
    progress: &Progress,
) -> Result<Scan, WalError> {
    progress.enter(READING_WAL, wal.size(manifest));
    wal.scan_with(manifest, wanted, later_logs, &|bytes| {
        progress.advance(bytes);
        progress.check()
    })
}

/// Converts a fault of the logs to a warning if `wal_recovery` tolerates it, and otherwise fails.
fn warn_or_fail(
    path: &Path,
    error: WalError,
    wal_recovery: WalRecovery,
    warnings: &mut Vec<OpenWarning>,
) -> Result<Damage, OpenError> {
    let is_killed_write = rocksdb_logs::is_killed_write(path, &error);
    let recovery = match wal_recovery {
        // The node was killed during its last write. It never acknowledged that write, so nothing
        // is lost by dropping it.
        WalRecovery::Absolute if is_killed_write => WalRecovery::TolerateTornTail,
        wal_recovery => wal_recovery,
    };
    let Some(damage) = Damage::tolerated(&error, recovery) else {
        return Err(error.into());
    };

    warnings.push(match error {
        WalError::TornTail { path: log, .. } if is_killed_write => {
            let bytes = fs::metadata(&log).map_or(0, |log| log.len());
            OpenWarning::KilledWrite { log, bytes }
        }
        error => OpenWarning::DamagedWal {
            cause: with_causes(&error),
        },
    });
    Ok(damage)
}
