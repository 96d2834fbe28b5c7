//! The rule that no write is missing from the write-ahead logs: each batch begins with the sequence number behind the
//! batch before it, and the logs reach the last write that was flushed to a table file.
//!
//! RocksDB numbers every operation, but does not compare the numbers when it replays logs. Only a gap between them
//! shows that a block or file was lost. An ingested table file also leaves a gap, whose number the manifest has.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::error::{Fault, LogKind, WalError, io_error};
use crate::files::{opened_for_writing, reported_ingestions, reported_logs, wal_files, was_killed};
use crate::manifest::{Manifest, read_manifest};
use crate::physical::{BLOCK, Log, Tail};
use crate::records::{LogicalRecord, read_log};

/// Length of the header of a write batch: a sequence number and a count. What follows is not read.
const HEAD: usize = 12;

/// RocksDB packs a sequence number and an operation type into 64 bits.
const MAX_SEQUENCE: u64 = (1 << 56) - 1;

/// What the write-ahead logs of a database hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WalSummary {
    /// Log files, empty ones included.
    pub files: u64,
    /// Bytes of those files, without the tails of recycled ones.
    pub bytes: u64,
    /// Write batches.
    pub batches: u64,
    /// Operations in the batches of uncompressed files.
    pub operations: u64,
    /// Sequence number of the first such operation.
    pub first_sequence: Option<u64>,
    /// Sequence number of the last such operation.
    pub last_sequence: Option<u64>,
    /// Compressed files: their records are intact, but their sequence numbers were not compared.
    pub unsequenced_files: u64,
    /// Files that end with the rest of the older file they were recycled from.
    pub recycled_tails: u64,
    /// Files that do not end with a record. RocksDB must be told to tolerate that, and then reads the same batches.
    pub uneven_ends: u64,
}

/// Verifies write-ahead logs one by one, in the order of their numbers.
#[derive(Debug, Default)]
pub struct WalVerifier {
    summary: WalSummary,
    last: Option<LastBatch>,
    /// The sequence numbers of ingested table files, which are in no log.
    ingested: BTreeSet<u64>,
    /// Damage behind the last batch. It does not matter if the next batch continues that one.
    damage: Option<WalError>,
}

/// The batch that was read last.
#[derive(Debug, Default)]
struct LastBatch {
    path: PathBuf,
    /// The block of the file in which the batch began.
    block: u64,
    /// The sequence number behind its operations, with which the next batch must begin.
    end: u64,
}

impl WalVerifier {
    /// Starts before the first file.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Verifies the next file, read from `source`; `path` is only named in errors.
    ///
    /// # Errors
    ///
    /// [`WalError`] if the file is not whole, does not continue the files before it, or cannot be read. The verifier is
    /// of no use after that.
    pub fn file<R: Read>(&mut self, path: &Path, number: u64, source: R) -> Result<(), WalError> {
        let log = Log {
            path,
            kind: LogKind::Wal,
            number,
        };
        let contents = read_log(log, source, HEAD, |batch, head| self.push(log, batch, head))?;
        if contents.compressed {
            // Its sequence numbers are not read: they cannot prove earlier damage harmless, and any may follow.
            if let Some(damage) = self.damage.take_if(|_| contents.records > 0) {
                return Err(damage);
            }
            self.last = None;
        }
        let summary = &mut self.summary;
        summary.files += 1;
        summary.bytes += contents.bytes;
        summary.batches += contents.records;
        summary.unsequenced_files += u64::from(contents.compressed);
        summary.recycled_tails += u64::from(contents.tail == Some(Tail::OlderLog));
        summary.uneven_ends += u64::from(contents.tail.is_some());
        Ok(())
    }

    /// Returns what the files held.
    #[must_use]
    pub fn finish(self) -> WalSummary {
        self.summary
    }

    fn push(&mut self, log: Log<'_>, record: LogicalRecord, head: &[u8]) -> Result<(), WalError> {
        let head = head.split_first_chunk();
        let head = head.and_then(|(sequence, rest)| Some((sequence, rest.first_chunk()?)));
        let Some((sequence, count)) = head else {
            let fault = Fault::ShortBatch {
                expected: HEAD,
                got: record.length,
            };
            return Err(log.damaged(record.offset, fault));
        };
        let sequence = u64::from_le_bytes(*sequence);
        let count = u64::from(u32::from_le_bytes(*count));
        if sequence > MAX_SEQUENCE {
            return Err(log.damaged(record.offset, Fault::SequenceTooLarge { got: sequence }));
        }
        if let Some(damage) = self.damage.take() {
            if self.last.as_ref().is_none_or(|last| last.end != sequence) {
                return Err(damage);
            }
            self.summary.uneven_ends += 1;
        }
        self.compare(log.path, record.offset, sequence)?;
        if count > 0 {
            self.summary.first_sequence.get_or_insert(sequence);
            self.summary.last_sequence = Some(sequence + count - 1);
            self.summary.operations += count;
        }
        let last = self.last.get_or_insert_default();
        log.path.clone_into(&mut last.path);
        last.block = record.offset / BLOCK as u64;
        last.end = sequence + count;
        Ok(())
    }

    /// Compares the sequence number `got`, which `path` has at `offset`, with the one that must come next.
    fn compare(&self, path: &Path, offset: u64, got: u64) -> Result<(), WalError> {
        let Some(last) = &self.last else {
            return Ok(());
        };
        // Only files and whole blocks get lost, so nothing is missing between two records of one block.
        let is_same_block = last.path == path && last.block == offset / BLOCK as u64;
        let mut missing = last.end..got;
        if got >= last.end
            && (is_same_block || missing.all(|number| self.ingested.contains(&number)))
        {
            return Ok(());
        }
        let (path, previous, expected) = (path.to_path_buf(), last.path.clone(), last.end);
        Err(if got > expected {
            WalError::SequenceGap {
                path,
                offset,
                expected,
                got,
                previous,
            }
        } else {
            WalError::SequenceOverlap {
                path,
                offset,
                expected,
                got,
                previous,
            }
        })
    }
}

/// Verifies the write-ahead logs of the database directory `dir` that RocksDB replays. Logs below the smallest number
/// that the manifest needs are ignored.
///
/// Every file must be whole, and every batch must begin with the sequence number behind the batch before it, in the
/// same file or an earlier one. The logs must reach the last write that a flush put into a table file, and none may
/// have been emptied. Files may end in zeroes, or with the rest of the older file they were recycled from. Damage is
/// accepted if the next log begins with the number that is missing: the database was recovered up to there and then
/// written to again (`DBImpl::RecoverLogFiles`). A directory without logs, such as a checkpoint, passes with an empty
/// summary.
///
/// # Errors
///
/// [`WalError`] for the first byte, in the order of the file numbers, that breaks this, or if the directory or a file
/// cannot be read.
pub fn verify_wals(dir: &Path) -> Result<WalSummary, WalError> {
    // A manifest that cannot be read is reported by `read_manifest`.
    let mut manifest = read_manifest(dir).unwrap_or_default();
    let verified = verify_wals_of(dir, &manifest);
    if !matches!(verified, Err(WalError::SequenceGap { .. })) {
        return verified;
    }
    // A manifest that was begun anew lacks ingested files that were merged with others. RocksDB's reports have them.
    manifest.lone_operations.extend(reported_ingestions(dir));
    verify_wals_of(dir, &manifest)
}

fn verify_wals_of(dir: &Path, manifest: &Manifest) -> Result<WalSummary, WalError> {
    let logs = wal_files(dir)?.split_off(&manifest.first_log());
    let mut verifier = WalVerifier {
        ingested: manifest.lone_operations.clone(),
        ..WalVerifier::new()
    };
    let first_path = logs.values().next().cloned().unwrap_or_default();
    for (index, (number, path)) in logs.into_iter().enumerate() {
        let is_first = index == 0;
        let source = File::open(&path).map_err(io_error(&path))?;
        let (had_damage, before) = (verifier.damage.is_some(), verifier.summary.clone());
        let verified = verifier.file(&path, number, source);
        let has_batch = verifier.summary.batches > before.batches;
        match verified {
            // This is new damage, and not that of an earlier file: there was none, or this file continues behind it.
            Err(error @ WalError::Damaged { .. })
                if !had_damage || verifier.summary.uneven_ends > before.uneven_ends =>
            {
                verifier.damage = Some(error);
            }
            Ok(()) if !has_batch && manifest.is_followed(number, is_first) => {
                let manifest = manifest.path.clone();
                let emptied = WalError::MissingLog { path, manifest };
                return Err(verifier.damage.unwrap_or(emptied));
            }
            verified => verified?,
        }
        // If the first batch of all does not continue the tables, the batches in between were in the first log.
        let first_sequence = verifier.summary.first_sequence;
        if !is_first
            && before.batches == 0
            && (manifest.last_in_tables.zip(first_sequence))
                .is_some_and(|(last, first)| first > last + 1)
        {
            return Err(WalError::MissingLog {
                path: first_path,
                manifest: manifest.path.clone(),
            });
        }
    }
    if let Some(damage) = verifier.damage {
        return Err(damage_of_last_log(damage));
    }
    let flushed = manifest.flushed;
    let last = verifier.last.as_ref();
    if last.is_some_and(|last| last.end <= flushed.sequence) {
        verifier.compare(&manifest.path, flushed.offset, flushed.sequence + 1)?;
    }
    Ok(verifier.finish())
}

/// The error for damage that no later log continues. It is a torn tail if the log is intact up to its last record.
fn damage_of_last_log(damage: WalError) -> WalError {
    match damage {
        WalError::Damaged {
            path,
            offset,
            fault,
            ..
        } if fault.is_end_of_file() => WalError::TornTail {
            path,
            offset,
            fault,
        },
        damage => damage,
    }
}

/// Whether `error` about the logs in `dir` only says that the last process was killed in the midst of a write.
///
/// The kernel then ends the write behind a whole page (`generic_perform_write`). RocksDB writes a record of more than
/// 1 MiB in pieces, which can also end behind the header at the start of a block (`WritableFileWriter::Append`). A copy
/// that was cut can end there, too, but a process that closed the database leaves only whole records.
#[must_use]
pub fn is_killed_write(dir: &Path, error: &WalError) -> bool {
    const PAGE: u64 = 4096;
    /// A piece of 1 MiB has at least this many whole blocks.
    const BLOCKS_OF_PIECE: u64 = 31;

    let WalError::TornTail {
        path,
        offset,
        fault,
    } = error
    else {
        return false;
    };
    let (blocks, rest) = (offset / BLOCK as u64, offset % BLOCK as u64);
    was_killed(dir)
        && match fault {
            Fault::Overwritten => false,
            Fault::TruncatedPayload { got: 0, .. } if rest == 0 => blocks >= BLOCKS_OF_PIECE,
            // Whole fragments of a record that is not complete end with their block.
            Fault::Unfinished { .. } => true,
            _ => fs::metadata(path).is_ok_and(|log| log.len() % PAGE == 0),
        }
}

/// Cuts an incomplete last record off the last log in the directory `dir`, a copy of a database's, so that all logs are
/// whole. Other damage stays.
///
/// # Errors
///
/// If a file cannot be read or cut.
pub fn cut_torn_tail(dir: &Path) -> Result<(), WalError> {
    loop {
        let (path, end) = match verify_wals(dir) {
            Err(WalError::TornTail {
                path,
                fault: Fault::Unfinished { started },
                ..
            }) => (path, started),
            Err(WalError::TornTail { path, offset, .. }) => (path, offset),
            Err(error @ WalError::Io { .. }) => return Err(error),
            Ok(_) | Err(_) => return Ok(()),
        };
        // The log can now end with complete fragments of an incomplete record, which the next round cuts.
        let file = File::options().write(true).open(&path);
        file.and_then(|file| file.set_len(end))
            .map_err(io_error(&path))?;
    }
}

/// Refuses the database directory `dir` if it lacks a write-ahead log that `manifest` needs or that RocksDB's own
/// report mentions. [`verify_wals`] finds gaps between the logs that are there.
///
/// # Errors
///
/// [`WalError`] with what is missing, or if the directory cannot be read.
pub fn require_logs(dir: &Path, manifest: &Manifest) -> Result<(), WalError> {
    let reported = reported_logs(dir);
    let logs = wal_files(dir)?;
    let missing = |number, witness: &Path| WalError::MissingLog {
        path: dir.join(format!("{number:06}.log")),
        manifest: witness.to_path_buf(),
    };
    for (number, synced) in &manifest.tracked_logs {
        // A log that was never synced need not have been there after a crash (`WalSet::CheckWals`).
        let Some(expected) = *synced else { continue };
        let path = logs
            .get(number)
            .ok_or_else(|| missing(*number, &manifest.path))?;
        let got = fs::metadata(path).map_err(io_error(path))?.len();
        if got < expected {
            return Err(WalError::ShortLog {
                path: path.clone(),
                manifest: manifest.path.clone(),
                expected,
                got,
            });
        }
    }
    let newest = logs.keys().next_back().copied();
    let mut needed = manifest.needed_logs(newest.unwrap_or(0));
    match opened_for_writing(dir).filter(|name| *name != "LOCK") {
        Some(witness) if newest.is_none() => {
            let dir = dir.to_path_buf();
            return Err(WalError::NoLog { dir, witness });
        }
        Some(_) => {}
        // A checkpoint lacks logs that were empty (`WalManager::GetSortedWalsOfType`), as the last one may have been.
        None => {
            needed = needed.split_off(&(manifest.number + 1));
            needed.pop_last();
        }
    }
    // A number below the manifest's own may stand for a later log: see `needed_logs`.
    let is_missing = |number: &u64| {
        let mut numbers = logs.range(*number..=manifest.number.max(*number));
        numbers.next().is_none()
    };
    if let Some(number) = needed.into_iter().find(is_missing) {
        return Err(missing(number, &manifest.path));
    }
    let mut reported = reported.range(manifest.first_log()..);
    match reported.find(|number| !logs.contains_key(number)) {
        Some(number) => Err(missing(*number, &dir.join("LOG"))),
        None => Ok(()),
    }
}
