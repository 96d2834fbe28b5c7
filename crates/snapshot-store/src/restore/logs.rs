//! Cuts damaged write-ahead logs of a database whose tables are replaced.
//!
//! RocksDB recovers logs up to the damage only if no table is newer than that. The tables that a
//! restore adds are newer, so the logs are cut at the damage first.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use rocksdb_logs::{Loss, Manifest};

use super::error::{Finding, Obstacle, RestoreError, cannot};
use super::state;
use super::target_lock::TargetLock;
use crate::files::{if_exists, numbered_files};

/// The obstacle if a column family that stays has rows from after a corrupt record. No node opens
/// such a database.
pub(super) fn find_obstacle(dir: &Path, manifest: &Manifest, loss: &Loss) -> Option<Finding> {
    let is_ahead = manifest.families.values().any(|family| {
        !state::is_replaced(&family.name)
            && family.log_number > loss.log
            && !family.tables.is_empty()
    });
    if loss.is_torn_tail || !is_ahead {
        return None;
    }
    Some(Obstacle::AheadOfLog.at(&dir.join(format!("{:06}.log", loss.log))))
}

/// Renames RocksDB's report `LOG`, as RocksDB does when a process opens the database. The report
/// mentions logs that may be missing. Their loss is accepted now, and must not be reported again at
/// each start of the node.
fn retire_report(dir: &Path) -> io::Result<()> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let old = format!("LOG.old.{}", since.unwrap_or_default().as_micros());
    match fs::rename(dir.join("LOG"), dir.join(old)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Cuts the `loss` off the logs of the locked database, durably. A node would drop it, too.
pub(super) fn cut(lock: &TargetLock, loss: Option<&Loss>) -> Result<(), RestoreError> {
    let dir = lock.directory()?;
    let cuts = loss.map_or(&[][..], |loss| &loss.cuts);
    // The offsets are from the start of the restore. The lock does not reach a node on another
    // machine on every network file system, and that node's writes must not be cut.
    for cut in cuts {
        let log = if_exists(fs::metadata(&cut.path)).map_err(cannot("read", &cut.path))?;
        if log.is_none_or(|log| log.len() != cut.from) {
            return Err(Obstacle::Started.at(dir).into());
        }
    }

    let mut logs = numbered_files(dir).map_err(cannot("read", dir))?;
    logs.retain(|(_, name)| name.as_encoded_bytes().ends_with(b".log"));
    // The last log is cut first, so that a node drops the same writes after an interruption.
    for (_, name) in logs.iter().rev() {
        let log = dir.join(name);
        // A log without a cut is only synced.
        let length = cuts.iter().find(|cut| cut.path == log).map(|cut| cut.to);
        truncate_and_sync(&log, length).map_err(cannot("cut", &log))?;
    }

    // This must come after the cuts. The report shows that the node was killed, and without it, a
    // repeated run would reject an incomplete record that is still in the log.
    retire_report(dir).map_err(cannot("rename LOG in", dir))
}

fn truncate_and_sync(log: &Path, length: Option<u64>) -> io::Result<()> {
    let file = File::options().write(true).open(log)?;
    if let Some(length) = length {
        file.set_len(length)?;
    }
    file.sync_all()
}
