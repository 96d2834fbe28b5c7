//! The WAL of the database whose tables are replaced: which writes it has lost, and which remain.

use std::path::Path;
use std::time::Instant;

use rocksdb::DBRecoveryMode;
use rocksdb_logs::{Cut, Extract, Keep, LaterLogs, LogSizes, Loss, Manifest};
use snapshot_file::Progress;

use super::preflight::Preflight;
use crate::database::node_state::{AS_NODE, CURSOR_FAMILIES};
use crate::database::{self, Examined, Logs, OpenError, OpenOptions, OpenWarning, WalRecovery};
use crate::restore::logs::LogLengths;
use crate::restore::report::RestoreWarning;

/// The results of the pass over the WAL. The default is an intact WAL.
#[derive(Debug, Default)]
pub(in crate::restore) struct TargetWal {
    /// The manifest against which the logs were checked. It does not change under the lock.
    pub(in crate::restore) manifest: Manifest,
    /// The damage that the operator accepts.
    recovery: WalRecovery,
    /// The lengths of the logs before the pass.
    pub(in crate::restore) lengths: LogLengths,
    /// The size of the logs that RocksDB replays.
    bytes: u64,
    /// Whether the WAL is corrupt or incomplete, and the options tolerate that.
    pub(in crate::restore) is_corrupt: bool,
    /// Whether one column family may have kept a write whose part in another one is lost.
    may_have_partial_writes: bool,
    /// Whether later writes than the lost ones may remain in the logs.
    pub(super) has_gap: bool,
    /// The part of the WAL that the restore cuts off.
    loss: Option<Loss>,
    /// The sizes of the logs after that cut.
    remaining: LogSizes,
    /// The column families that have flushed since the log with the `loss`.
    ahead_of_wal: Vec<String>,
    /// The unflushed writes of the column families that are read. It saves a pass over the WAL.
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
        // The other modes refuse a corrupt log, so they need not read the logs after it.
        let later_logs = match wal_recovery {
            WalRecovery::PointInTime => LaterLogs::Keep,
            WalRecovery::Absolute | WalRecovery::TolerateTornTail => LaterLogs::Discard,
        };

        let lengths = LogLengths::read(path).map_err(database::unreadable(path))?;
        let start = Instant::now();
        let mut warnings = Vec::new();
        let examined =
            database::examine_with(path, &options, wanted, later_logs, progress, &mut warnings)?;
        let mut wal = Self::new(examined, wal_recovery, lengths);
        preflight.wal_time = start.elapsed();
        preflight.wal_bytes = wal.bytes;

        for mut warning in warnings {
            if let OpenWarning::DamagedWal { cause } = &mut warning {
                wal.is_corrupt = true;
                cause.extend(wal.loss.as_ref().and_then(describe_later_logs));
            }
            preflight.warnings.push(RestoreWarning::Database(warning));
        }
        Ok(wal)
    }

    fn new(examined: Examined, recovery: WalRecovery, lengths: LogLengths) -> Self {
        Self {
            manifest: examined.manifest,
            recovery,
            lengths,
            bytes: examined.bytes,
            is_corrupt: false,
            may_have_partial_writes: examined.may_have_partial_writes,
            has_gap: examined.has_gap,
            loss: examined.loss,
            remaining: examined.remaining,
            ahead_of_wal: examined.ahead_of_wal.families,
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
        match extract {
            Some(extract) => Logs::only_extract(path, Some(path), extract),
            None => Logs::after_cuts(path, &loss.cuts),
        }
    }

    /// The mode in which RocksDB accepts [`Self::logs`].
    pub(super) fn recovery_mode(&self) -> DBRecoveryMode {
        // Until an incomplete last record is cut off, a node's mode refuses the column families
        // that have flushed since.
        let is_torn_tail = self.loss.as_ref().is_some_and(|loss| loss.is_torn_tail);
        if is_torn_tail && self.is_ahead_of_wal() {
            return DBRecoveryMode::TolerateCorruptedTailRecords;
        }
        AS_NODE
    }

    /// Frees the memory of the extract. RocksDB replays the original logs from then on.
    pub(super) fn drop_extract(&mut self) {
        self.extract = None;
    }

    /// How the logs must be cut; `None` if the WAL is intact. A missing log needs no cut.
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

    /// Whether the restore gives up writes that the node may have acknowledged. A blob can then
    /// have its slivers or its flag `is_metadata_stored`, but not its metadata.
    pub(super) const fn gives_up_writes(&self) -> bool {
        self.is_corrupt || self.may_have_partial_writes
    }

    /// Whether the flags `is_metadata_stored` must be rebuilt from `metadata`.
    ///
    /// An operator who accepts lost writes may know of damage that the logs no longer show, because
    /// a node has started on them. Nothing else could correct the flags of such a node.
    pub(super) fn may_have_wrong_flags(&self) -> bool {
        self.gives_up_writes() || self.recovery == WalRecovery::PointInTime
    }

    /// Whether a column family has flushed since the first log that must be cut.
    pub(super) const fn is_ahead_of_wal(&self) -> bool {
        !self.ahead_of_wal.is_empty()
    }

    /// Whether the database keeps writes from after the cut, in its SST files or in later logs.
    pub(in crate::restore) fn keeps_writes_after_cut(&self) -> bool {
        self.is_ahead_of_wal() || self.keeps_later_logs()
    }

    /// Whether the event cursor may have passed events whose other writes are lost.
    pub(super) fn may_have_skipped_events(&self) -> bool {
        let is_cursor_ahead = self
            .ahead_of_wal
            .iter()
            .any(|name| CURSOR_FAMILIES.contains(&name.as_str()));
        is_cursor_ahead || self.has_gap
    }

    fn keeps_later_logs(&self) -> bool {
        let loss = self.loss.as_ref();
        loss.is_some_and(|loss| loss.keeps_later_writes)
    }
}

/// The end of the warning about a corrupt log, if there are later logs with any bytes.
fn describe_later_logs(loss: &Loss) -> Option<String> {
    let later = loss.cuts.get(1..)?;
    if !loss.keeps_later_writes {
        let last = later.iter().rfind(|cut| cut.from > 0)?;
        return Some(format!(
            "; a repair also discards the later logs up to {}",
            last.path.display()
        ));
    }

    let mut text = "; a repair truncates that log, and keeps the later logs".to_owned();
    if later.iter().any(|cut| cut.to < cut.from) {
        text += ", each up to its first corrupt or incomplete record";
    }
    Some(text)
}
