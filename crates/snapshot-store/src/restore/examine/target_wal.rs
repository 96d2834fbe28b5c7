//! Checks the WAL of the database that a restore repairs, to learn which writes are lost and which
//! remain.
//!
//! The WAL consists of several files, the *logs*. The *loss* is the part of the WAL that the
//! restore drops, starting at a corrupt or incomplete record. The restore *cuts* (truncates) the
//! logs to remove it. If writes from after the lost ones remain in the logs, the WAL has a *gap*.

use std::path::Path;
use std::time::Instant;

use rocksdb::DBRecoveryMode;
use rocksdb_logs::{Cut, Extract, Keep, LaterLogs, LogSizes, Loss, Manifest};
use snapshot_file::Progress;

use super::preflight::Preflight;
use crate::database::node_state::{CURSOR_FAMILIES, NODE_RECOVERY_MODE};
use crate::database::{self, Examined, Logs, OpenError, OpenOptions, OpenWarning, WalRecovery};
use crate::restore::logs::LogLengths;
use crate::restore::report::RestoreWarning;

/// The results of the pass over the WAL. The default is an intact WAL.
#[derive(Debug, Default)]
pub(in crate::restore) struct TargetWal {
    /// The manifest against which the logs were checked. It does not change under the lock.
    pub(in crate::restore) manifest: Manifest,
    /// The lengths of the logs before the pass.
    pub(in crate::restore) lengths: LogLengths,
    /// The size of the logs that RocksDB replays.
    bytes: u64,
    /// Whether the WAL is corrupt or incomplete, and the options tolerate that.
    pub(in crate::restore) is_corrupt: bool,
    /// Whether a write to several column families may have been flushed in one, and lost in
    /// another.
    may_have_partial_writes: bool,
    /// Whether the WAL may have a gap.
    has_gap: bool,
    /// The part of the WAL that the restore cuts off.
    loss: Option<Loss>,
    /// The sizes of the logs after that cut.
    remaining: LogSizes,
    /// The column families that have flushed since the log with the `loss`. Their SST files may
    /// contain writes from after the cut.
    flushed_after_loss: Vec<String>,
    /// A copy of the unflushed writes to the column families that the restore reads. RocksDB
    /// replays this extract instead of reading the whole WAL again.
    extract: Option<Extract>,
}

impl TargetWal {
    /// Reads the WAL of the locked database in `path`, and extracts the `wanted` column families.
    pub(in crate::restore) fn examine(
        path: &Path,
        wal_recovery: WalRecovery,
        wanted: &[(&str, Keep)],
        preflight: &mut Preflight,
        progress: &Progress,
    ) -> Result<Self, OpenError> {
        let options = OpenOptions {
            wal_recovery,
            ..OpenOptions::default()
        };
        // Only `PointInTime` tolerates a corrupt log, so only it needs to read the logs after one.
        let later_logs = match wal_recovery {
            WalRecovery::PointInTime => LaterLogs::Keep,
            WalRecovery::Absolute | WalRecovery::TolerateTornTail => LaterLogs::Discard,
        };

        let lengths = LogLengths::read(path).map_err(database::unreadable(path))?;
        let start = Instant::now();
        let mut warnings = Vec::new();
        let examined =
            database::examine_with(path, &options, wanted, later_logs, progress, &mut warnings)?;
        let mut wal = Self::new(examined, lengths);
        preflight.wal_time = start.elapsed();
        preflight.wal_bytes = wal.bytes;

        for mut warning in warnings {
            if let OpenWarning::DamagedWal { cause } = &mut warning {
                wal.is_corrupt = true;
                if let Some(loss) = &wal.loss
                    && let Some(suffix) = describe_later_logs(loss)
                {
                    cause.push_str(&suffix);
                }
            }
            preflight.warnings.push(RestoreWarning::Database(warning));
        }
        Ok(wal)
    }

    fn new(examined: Examined, lengths: LogLengths) -> Self {
        Self {
            manifest: examined.manifest,
            lengths,
            bytes: examined.bytes,
            is_corrupt: false,
            may_have_partial_writes: examined.may_have_partial_writes,
            has_gap: examined.has_gap,
            loss: examined.loss,
            remaining: examined.remaining,
            flushed_after_loss: examined.ahead_of_wal.families,
            extract: examined.extract,
        }
    }

    /// The logs with the writes that remain, for RocksDB to replay on the database in `path`.
    pub(super) fn logs(&self, path: &Path) -> Result<Logs<'static>, OpenError> {
        let extract = self.extract.as_ref();
        let Some(loss) = &self.loss else {
            return Ok(Logs::from_extract(path, extract));
        };
        if !self.is_corrupt {
            // The loss is a killed node's incomplete last record, which RocksDB drops by itself.
            return Ok(Logs::from_extract(path, extract));
        }

        // RocksDB must not see the original logs. It would stop at the corrupt record, and then
        // refuse each column family that has flushed since.
        let fallback_dir = Some(path);
        match extract {
            Some(extract) => Logs::only_extract(path, fallback_dir, extract),
            None => Logs::after_cuts(path, &loss.cuts),
        }
    }

    /// The mode in which RocksDB accepts [`Self::logs`].
    pub(super) fn recovery_mode(&self) -> DBRecoveryMode {
        // In the mode that a node uses, `NODE_RECOVERY_MODE`, RocksDB refuses a column family that
        // has flushed since an incomplete last record. That record has not been cut off yet.
        let is_torn_tail = self.loss.as_ref().is_some_and(|loss| loss.is_torn_tail);
        if is_torn_tail && self.has_flushed_after_loss() {
            return DBRecoveryMode::TolerateCorruptedTailRecords;
        }
        NODE_RECOVERY_MODE
    }

    /// Frees the memory of the extract. RocksDB replays the original logs from then on.
    pub(super) fn drop_extract(&mut self) {
        self.extract = None;
    }

    /// The cuts that the logs need, or `None` if the WAL is intact. The list is empty if the damage
    /// needs no cut, as with a missing log.
    pub(in crate::restore) fn cuts(&self) -> Option<&[Cut]> {
        match &self.loss {
            Some(loss) => Some(&loss.cuts),
            None if self.is_corrupt => Some(&[]),
            None => None,
        }
    }

    /// The sizes of the logs after the cuts.
    pub(in crate::restore) const fn remaining(&self) -> &LogSizes {
        &self.remaining
    }

    /// Whether the tolerated damage is worse than an incomplete last record.
    pub(in crate::restore) fn has_damaged_log(&self) -> bool {
        let is_torn_tail = self.loss.as_ref().is_some_and(|loss| loss.is_torn_tail);
        self.is_corrupt && (self.has_gap || !is_torn_tail)
    }

    /// Whether writes are given up that the node may have acknowledged: by this restore, or by an
    /// earlier repair since the node last ran.
    pub(in crate::restore) const fn has_accepted_loss(&self) -> bool {
        self.is_corrupt || self.may_have_partial_writes || self.manifest.has_accepted_logs()
    }

    /// Whether a column family has flushed since the first log that must be cut.
    pub(super) const fn has_flushed_after_loss(&self) -> bool {
        !self.flushed_after_loss.is_empty()
    }

    /// Whether the database keeps writes from after the cut, in its SST files or in later logs.
    pub(in crate::restore) fn keeps_writes_after_cut(&self) -> bool {
        self.has_flushed_after_loss() || self.keeps_later_logs()
    }

    /// Whether the event cursor may have passed events whose other writes are lost.
    pub(super) fn may_have_skipped_events(&self) -> bool {
        let is_cursor_ahead = self
            .flushed_after_loss
            .iter()
            .any(|name| CURSOR_FAMILIES.contains(&name.as_str()));
        is_cursor_ahead || self.has_gap
    }

    fn keeps_later_logs(&self) -> bool {
        let loss = self.loss.as_ref();
        loss.is_some_and(|loss| loss.keeps_later_writes)
    }
}

/// Says what a repair does with the logs after a corrupt log, as a suffix for the warning about
/// that log. Returns `None` if there are no later logs, or all are empty.
fn describe_later_logs(loss: &Loss) -> Option<String> {
    // The first cut belongs to the corrupt log. `from` and `to` are a log's old and new lengths.
    let later = loss.cuts.get(1..)?;
    if !loss.keeps_later_writes {
        let last_nonempty = later.iter().rfind(|cut| cut.from > 0)?;
        return Some(format!(
            "; a repair also discards the later logs up to {}",
            last_nonempty.path.display()
        ));
    }

    let mut text = "; a repair truncates that log, and keeps the later logs".to_owned();
    if later.iter().any(|cut| cut.to < cut.from) {
        text += ", each up to its first corrupt or incomplete record";
    }
    Some(text)
}
