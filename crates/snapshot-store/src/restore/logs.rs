//! Cuts damaged write-ahead logs of a database whose tables are replaced.
//!
//! RocksDB recovers logs up to the damage only if no table is newer than that. The tables that a restore adds are
//! newer, so the logs are cut at the damage first.

use std::cmp::Ordering;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use rocksdb_logs::{Fault, LogKind, Manifest, WalError};

use super::error::{Finding, Obstacle, RestoreError, cannot};
use super::state;
use crate::database::{OpenError, WalRecovery};
use crate::files::{number, numbered_files};

/// The place in the write-ahead logs from which on all writes are lost.
#[derive(Clone, Copy)]
struct LogLoss {
    /// The number of the damaged log.
    log: u64,
    /// The byte at which the damaged record starts.
    start: u64,
}

/// Finds the damage in the logs of the database in `dir`. An incomplete record at the end of the last log is none. Nor
/// are gaps between intact records, which RocksDB does not notice.
fn find_damage(dir: &Path) -> Result<Option<LogLoss>, OpenError> {
    let (path, start) = match rocksdb_logs::verify_wals(dir) {
        Err(WalError::Damaged {
            path,
            kind: LogKind::Wal,
            offset,
            fault,
        }) => match fault {
            Fault::Interrupted { started } => (path, started),
            _ => (path, offset),
        },
        Err(error @ WalError::Io { .. }) => return Err(error.into()),
        _ => return Ok(None),
    };
    let log = path.file_name().and_then(number);
    Ok(log.map(|log| LogLoss { log, start }))
}

/// Finds out whether a column family that stays has later rows than those before the damage. No node opens such a
/// database, so that is an obstacle.
pub(super) fn examine(dir: &Path, manifest: &Manifest) -> Result<Option<Finding>, OpenError> {
    let damage = find_damage(dir)?.filter(|damage| {
        let mut families = manifest.families.values();
        families.any(|family| {
            !state::is_replaced(&family.name)
                && family.log_number > damage.log
                && !family.tables.is_empty()
        })
    });
    Ok(damage.map(|damage| Obstacle::AheadOfLog.at(&dir.join(format!("{:06}.log", damage.log)))))
}

/// Renames RocksDB's report `LOG`, as RocksDB does when a process opens the database. The report mentions logs that may
/// be missing. Their loss is accepted now, and must not be reported again at each start of the node.
fn retire_report(dir: &Path) -> io::Result<()> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let old = format!("LOG.old.{}", since.unwrap_or_default().as_micros());
    match fs::rename(dir.join("LOG"), dir.join(old)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Cuts off, durably, what a node drops of the logs of the database in `dir` when it recovers them with `recovery`. The
/// last log is cut first, so that a node that starts in between drops the same.
pub(super) fn cut(dir: &Path, recovery: WalRecovery) -> Result<(), RestoreError> {
    let mut logs = numbered_files(dir).map_err(cannot("read", dir))?;
    logs.retain(|(_, name)| name.as_encoded_bytes().ends_with(b".log"));
    let cut_and_sync = |damage: Option<LogLoss>| {
        logs.iter().rev().try_for_each(|(number, name)| {
            let length = damage.and_then(|damage| match number.cmp(&damage.log) {
                Ordering::Less => None,
                Ordering::Equal => Some(damage.start),
                Ordering::Greater => Some(0),
            });
            let log = dir.join(name);
            let cut = File::options().write(true).open(&log).and_then(|file| {
                length.map_or(Ok(()), |length| file.set_len(length))?;
                file.sync_all()
            });
            cut.map_err(cannot("cut", &log))
        })
    };
    if recovery == WalRecovery::PointInTime {
        cut_and_sync(find_damage(dir)?)?;
    }
    // The last log may still end with an incomplete record.
    rocksdb_logs::cut_torn_tail(dir).map_err(OpenError::from)?;
    cut_and_sync(None)?;
    // The report shows that the node was killed. Without it, a run that begins again would refuse an incomplete record.
    retire_report(dir).map_err(cannot("rename LOG in", dir))
}
