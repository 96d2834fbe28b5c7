//! Checks the lock, the manifest and the write-ahead logs of a database before RocksDB opens it,
//! and decides which damage to the logs is tolerated. RocksDB would overlook these faults, or end
//! the process. Nothing here writes.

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
    has_manifest_of_repair, has_restored_files, require_database, require_own_logs,
};
use super::error::{OpenError, OpenWarning, unreadable};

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

/// The modes for logs that end in harmless bytes. Each accepts some logs that the other rejects.
/// The first rejects a wrong checksum, and zeroes after an incomplete record. The second rejects a
/// database whose tables have rows from after the damage.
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
    pub(super) is_torn_tail: bool,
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
        let is_torn_tail = matches!(error, WalError::TornTail { .. });
        let modes: &[DBRecoveryMode] = match recovery {
            WalRecovery::Absolute => return None,
            WalRecovery::TolerateTornTail => {
                if !is_torn_tail {
                    return None;
                }
                if has_bytes_after_torn_record(error) {
                    LENIENT_REVERSED
                } else {
                    LENIENT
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
    pub(crate) ahead_of_wal: AheadOfWal,
    /// Whether later writes than the lost ones may remain in the logs.
    pub(crate) has_gap: bool,
    /// Whether one column family may have flushed a write whose part in another one is lost.
    pub(crate) may_have_partial_writes: bool,
    /// `None` if RocksDB has to replay the WAL itself.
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

/// As [`examine`], with a choice of what happens to the logs after a corrupt log.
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
    let unreferenced = verify_manifest(path, is_live)?;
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
    warnings.extend(unreferenced);
    Ok(examined)
}

/// Checks the manifest. Returns a warning if there are table files that it does not know.
fn verify_manifest(path: &Path, is_live: bool) -> Result<Option<OpenWarning>, OpenError> {
    rocksdb_logs::verify_manifest(path)?;
    let (manifest, files) = match rocksdb_logs::compare_table_files(path)? {
        TableFiles::Compared {
            manifest,
            unreferenced,
        } => (manifest, unreferenced),
        // RocksDB does not open such a database either.
        TableFiles::NotCompared { manifest, tag } => {
            let error = WalError::UnknownField {
                path: manifest,
                tag,
            };
            return Err(error.into());
        }
    };
    if files.is_empty() {
        return Ok(None);
    }

    let listed = rocksdb_logs::read_manifest(path)?;
    if has_manifest_of_repair(path, &listed).map_err(unreadable(path))? {
        let path = path.to_path_buf();
        return Err(OpenError::UnfinishedRepair { path, files });
    }

    // A checkpoint has only files that it needs. In other databases, a process that was killed
    // while it wrote table files leaves unknown ones, which RocksDB ignores.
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
    let mut tolerate = |error| tolerate(path, error, wal_recovery, warnings);
    // A missing log, or one with an invalid name, is found before the long pass.
    let listing_damage = match rocksdb_logs::require_logs(path, &manifest) {
        Ok(()) => None,
        Err(error) => Some(tolerate(error)?),
    };

    let wal = match (Wal::list(path), listing_damage) {
        (Ok(wal), _) => wal,
        // The tolerated fault is a log with an invalid name. RocksDB decides what to do with it.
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
    let has_gap = listing_damage.is_some()
        || scan
            .loss
            .as_ref()
            .is_some_and(|loss| loss.keeps_later_writes)
        || !matches!(
            scan.verified,
            Ok(_) | Err(WalError::Damaged { .. } | WalError::TornTail { .. })
        );
    let has_flushed_since_loss = scan
        .loss
        .as_ref()
        .is_some_and(|loss| manifest.max_log_number() > loss.log);

    let damage = match (listing_damage, scan.verified) {
        (Some(damage), _) => damage,
        (None, Err(error)) => tolerate(error)?,
        (None, Ok(summary)) if summary.uneven_ends > 0 => Damage::UNEVEN_END,
        (None, Ok(_)) => Damage::NONE,
    };
    Ok(Examined {
        bytes: wal.size(&manifest),
        damage,
        ahead_of_wal: AheadOfWal::find(path, &manifest, scan.loss.as_ref()),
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
