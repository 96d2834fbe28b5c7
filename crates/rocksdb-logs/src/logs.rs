//! The rule that no write is missing from the write-ahead logs: each batch begins with the sequence
//! number behind the batch before it, and the logs reach the last write that was flushed to a table
//! file.
//!
//! RocksDB numbers every operation, but does not compare the numbers when it replays logs. Only a
//! gap between them shows that a block or file was lost. An ingested table file also leaves a gap,
//! whose number the manifest has.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::batch::HEAD;
use crate::error::{Fault, LogKind, WalError};
use crate::files::{ingestions_in_info_logs, was_killed};
use crate::manifest::{Manifest, read_manifest};
use crate::physical::{BLOCK, Log, PAGE, Tail};
use crate::records::{Fragment, LogicalRecord, read_fragments};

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
    /// Files that do not end with a record. RocksDB must be told to tolerate that, and then reads
    /// the same batches.
    pub uneven_ends: u64,
}

/// Verifies write-ahead logs one by one, in the order of their numbers.
#[derive(Debug, Default)]
pub struct WalVerifier {
    pub(crate) summary: WalSummary,
    last: Option<LastBatch>,
    /// The sequence numbers of ingested table files, which are in no log.
    ingested: BTreeSet<u64>,
    /// The database in which more ingested files are looked up at the first gap.
    dir: Option<PathBuf>,
    /// The first gap or overlap. Reading continues after it.
    pub(crate) gap: Option<WalError>,
    /// Damage behind the last batch. It does not matter if the next batch continues that one.
    pub(crate) damage: Option<WalError>,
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

    pub(crate) fn of_database(dir: &Path, manifest: &Manifest) -> Self {
        Self {
            ingested: manifest.lone_operations.clone(),
            dir: Some(dir.to_path_buf()),
            ..Self::new()
        }
    }

    /// Verifies the next file, read from `source`; `path` is only named in errors.
    ///
    /// # Errors
    ///
    /// [`WalError`] if the file is not whole, does not continue the files before it, or cannot be
    /// read. The verifier is of no use after that.
    pub fn file<R: Read>(&mut self, path: &Path, number: u64, source: R) -> Result<(), WalError> {
        let read = self.read(path, number, source, |_| {});
        match self.gap.take() {
            Some(gap) => Err(gap),
            None => read,
        }
    }

    /// As [`Self::file`], but leaves a gap in `self.gap`, and passes each valid fragment on.
    pub(crate) fn read(
        &mut self,
        path: &Path,
        number: u64,
        source: impl Read,
        mut on_fragment: impl FnMut(&Fragment<'_>),
    ) -> Result<(), WalError> {
        let log = Log {
            path,
            kind: LogKind::Wal,
            number,
        };
        let mut head = Vec::with_capacity(HEAD);
        let contents = read_fragments(log, source, |fragment| {
            fragment.collect(&mut head, HEAD);
            if fragment.is_last && !fragment.is_compressed {
                self.push(log, fragment.record, &head)?;
            }
            on_fragment(fragment);
            Ok(())
        })?;

        if contents.compressed {
            // Its sequence numbers are not read: they cannot prove earlier damage harmless, and any
            // may follow.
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
        if let Err(gap) = self.compare(log.path, record.offset, sequence) {
            self.gap.get_or_insert(gap);
        }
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

    /// Fails unless the logs reach the last write that was flushed to a table file.
    pub(crate) fn require_flushed(&mut self, manifest: &Manifest) -> Result<(), WalError> {
        let flushed = manifest.flushed;
        match &self.last {
            Some(last) if last.end <= flushed.sequence => {
                self.compare(&manifest.path, flushed.offset, flushed.sequence + 1)
            }
            _ => Ok(()),
        }
    }

    /// Compares the sequence number `got`, which `path` has at `offset`, with the one that must
    /// come next.
    fn compare(&mut self, path: &Path, offset: u64, got: u64) -> Result<(), WalError> {
        let Some(last) = &self.last else {
            return Ok(());
        };
        // Only files and whole blocks get lost, so nothing is missing between two records of one
        // block.
        let is_same_block = last.path == path && last.block == offset / BLOCK as u64;
        if got == last.end || (got > last.end && is_same_block) {
            return Ok(());
        }

        if let Some(dir) = self.dir.take() {
            // A new manifest omits ingested files that were compacted, but the info logs have them.
            self.ingested.extend(ingestions_in_info_logs(&dir));
            // A running node may have ingested a file since its manifest was read.
            let present = read_manifest(&dir).unwrap_or_default();
            self.ingested.extend(present.lone_operations);
        }
        if got > last.end && (last.end..got).all(|number| self.ingested.contains(&number)) {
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

/// Whether `error` about the logs in `dir` only says that the last process was killed in the midst
/// of a write.
///
/// The kernel then ends the write behind a whole page (`generic_perform_write`). RocksDB writes a
/// record of more than 1 MiB in pieces, which can also end behind the header at the start of a
/// block (`WritableFileWriter::Append`). A copy that was cut can end there, too, but a process that
/// closed the database leaves only whole records.
#[must_use]
pub fn is_killed_write(dir: &Path, error: &WalError) -> bool {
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
