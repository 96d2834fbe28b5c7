//! Verifies by sequence numbers that no write is missing from the write-ahead logs.
//!
//! Each record of a log is a batch of operations, and RocksDB gives every operation the next
//! sequence number. So each batch must begin where the previous batch ended, and the logs must
//! reach the last write that was flushed to a table file. Only a gap in the numbers shows that a 32
//! KiB block or a file was lost, but RocksDB does not compare them when it replays logs.
//!
//! An *ingested* table file is added to the database directly, so its sequence number is in no log.
//! That gap is accepted if the manifest or RocksDB's info log has the number.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::batch::{BATCH_HEADER_LEN, BatchHeader};
use crate::error::{Fault, LogKind, WalError};
use crate::files::{ingestions_in_info_logs, parse_file_number, was_killed};
use crate::manifest::{Manifest, read_manifest};
use crate::physical::{BLOCK_SIZE, Log, PAGE_SIZE, Tail, has_numbered_header};
use crate::records::{Fragment, LogicalRecord, read_fragments};

/// RocksDB packs a sequence number and an operation type into 64 bits.
const MAX_SEQUENCE: u64 = (1 << 56) - 1;

/// What the write-ahead logs of a database hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WalSummary {
    /// Log files, empty ones included.
    pub files: u64,
    /// Bytes of those files, up to the end of the last record of each file.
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
    /// Files that RocksDB has recycled (reused), and that end with the rest of an older log.
    pub recycled_tails: u64,
    /// Files that do not end with a record. RocksDB must be told to tolerate that, and then reads
    /// the same batches.
    pub uneven_ends: u64,
}

/// Verifies write-ahead logs one by one, in the order of their numbers.
#[derive(Debug, Default)]
pub struct WalVerifier {
    pub(crate) summary: WalSummary,
    last_batch: Option<LastBatch>,
    /// The sequence numbers of ingested table files, which are in no log.
    ingested: BTreeSet<u64>,
    /// The database directory, until it is searched for more ingested files at the first gap.
    dir_to_search: Option<PathBuf>,
    /// The first gap or overlap. Reading continues after it.
    pub(crate) gap: Option<WalError>,
    /// Damage after the last batch, which the caller stores here. The damage is harmless if the
    /// next batch has the next sequence number: RocksDB then recovered up to the damage, and
    /// continued in a new log.
    pub(crate) pending_damage: Option<WalError>,
}

/// The batch that was read last.
#[derive(Debug, Default)]
struct LastBatch {
    path: PathBuf,
    /// The block of the file in which the batch began.
    block: u64,
    /// The sequence number with which the next batch must begin.
    next_sequence: u64,
}

impl WalVerifier {
    /// Starts before the first file.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    pub(crate) fn of_database(dir: &Path, manifest: &Manifest) -> Self {
        Self {
            ingested: manifest.ingested_sequences.clone(),
            dir_to_search: Some(dir.to_path_buf()),
            ..Self::new()
        }
    }

    /// Verifies the next file, read from `source`; `path` is only named in errors.
    ///
    /// # Errors
    ///
    /// [`WalError`] if the file is corrupt, does not continue the files before it, or cannot be
    /// read. The verifier is of no use after that.
    pub fn file<R: Read>(&mut self, path: &Path, number: u64, source: R) -> Result<(), WalError> {
        let result = self.read(path, number, source, |_| {});
        match self.gap.take() {
            Some(gap) => Err(gap),
            None => result,
        }
    }

    /// Like [`Self::file`], but stores a gap in `self.gap` instead of returning it, and calls
    /// `on_fragment` with each valid piece of a record.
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
        let mut header = Vec::with_capacity(BATCH_HEADER_LEN);
        let contents = read_fragments(log, source, |fragment| {
            fragment.collect_prefix(&mut header, BATCH_HEADER_LEN);
            if fragment.is_last && !fragment.is_compressed {
                self.verify_batch(log, fragment.record, &header)?;
            }
            on_fragment(fragment);
            Ok(())
        })?;

        if contents.compressed {
            // The sequence numbers of a compressed log are not read. So they cannot prove earlier
            // damage harmless, and the next log may start with any number.
            if contents.records > 0
                && let Some(damage) = self.pending_damage.take()
            {
                return Err(damage);
            }
            self.last_batch = None;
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

    /// Checks the `header` of the next batch, and adds its operations to the summary.
    fn verify_batch(
        &mut self,
        log: Log<'_>,
        record: LogicalRecord,
        header: &[u8],
    ) -> Result<(), WalError> {
        let Some(BatchHeader { sequence, count }) = BatchHeader::parse(header) else {
            let fault = Fault::ShortBatch {
                expected: BATCH_HEADER_LEN,
                got: record.length,
            };
            return Err(log.damaged(record.offset, fault));
        };
        if sequence > MAX_SEQUENCE {
            return Err(log.damaged(record.offset, Fault::SequenceTooLarge { got: sequence }));
        }

        if let Some(damage) = self.pending_damage.take() {
            let expected = self.last_batch.as_ref().map(|last| last.next_sequence);
            if expected != Some(sequence) {
                return Err(damage);
            }
            self.summary.uneven_ends += 1;
        }
        if let Err(gap) = self.check_sequence(log.path, record.offset, sequence) {
            self.gap.get_or_insert(gap);
        }

        if count > 0 {
            self.summary.first_sequence.get_or_insert(sequence);
            self.summary.last_sequence = Some(sequence + count - 1);
            self.summary.operations += count;
        }
        let last = self.last_batch.get_or_insert_default();
        log.path.clone_into(&mut last.path);
        last.block = record.offset / BLOCK_SIZE as u64;
        last.next_sequence = sequence + count;
        Ok(())
    }

    /// Fails unless the logs reach the last write that was flushed to a table file.
    pub(crate) fn require_flushed(&mut self, manifest: &Manifest) -> Result<(), WalError> {
        let flushed = manifest.flushed;
        match &self.last_batch {
            Some(last) if last.next_sequence <= flushed.sequence => {
                self.check_sequence(&manifest.path, flushed.offset, flushed.sequence + 1)
            }
            _ => Ok(()),
        }
    }

    /// Compares the sequence number `got`, which `path` has at `offset`, with the one that must
    /// come next.
    fn check_sequence(&mut self, path: &Path, offset: u64, got: u64) -> Result<(), WalError> {
        let Some(last) = &self.last_batch else {
            return Ok(());
        };
        let expected = last.next_sequence;
        // Only files and whole blocks get lost, so skipped numbers between two records of one block
        // do not mean that a record is missing.
        let is_same_block = last.path == path && last.block == offset / BLOCK_SIZE as u64;
        if got == expected || (got > expected && is_same_block) {
            return Ok(());
        }

        if let Some(dir) = self.dir_to_search.take() {
            // A new manifest omits ingested files that were compacted, but the info logs have them.
            self.ingested.extend(ingestions_in_info_logs(&dir));
            // A running node may have ingested a file since its manifest was read.
            let current_manifest = read_manifest(&dir).unwrap_or_default();
            self.ingested.extend(current_manifest.ingested_sequences);
        }
        if got > expected && (expected..got).all(|number| self.ingested.contains(&number)) {
            return Ok(());
        }

        let path = path.to_path_buf();
        let previous = last.path.clone();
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

/// Whether `error` about the logs in `dir` only means that the last process was killed in the
/// middle of a write.
///
/// The log must end where an interrupted write can end:
///
/// - after a whole page, because the kernel writes page by page (`generic_perform_write`);
/// - after the record header at the start of a block, because RocksDB writes a record of more than
///   1 MiB in pieces that can end there (`WritableFileWriter::Append`); or
/// - in zeroes, because a power failure can preserve the length of a file without its last pages.
///
/// A truncated copy can end at the same places. So RocksDB's info log must also show that the
/// process was killed: a process that closes the database leaves only whole records.
#[must_use]
pub fn is_killed_write(dir: &Path, error: &WalError) -> bool {
    /// A piece of 1 MiB has at least this many whole blocks.
    const BLOCKS_PER_PIECE: u64 = 31;

    let WalError::TornTail {
        path,
        offset,
        fault,
    } = error
    else {
        return false;
    };
    if !was_killed(dir) {
        return false;
    }

    let preceding_blocks = offset / BLOCK_SIZE as u64;
    let is_at_block_start = offset.is_multiple_of(BLOCK_SIZE as u64);
    match fault {
        Fault::Overwritten => {
            // In a recycled file, a corrupt last record has this fault too.
            let ends_in_zeroes = matches!(has_numbered_header(path, *offset), Ok(false));
            ends_in_zeroes && is_after_last_flush(dir, path)
        }
        Fault::TruncatedPayload { got: 0, .. } if is_at_block_start => {
            preceding_blocks >= BLOCKS_PER_PIECE
        }
        // The log ends between two fragments of a record, which is at the end of a block.
        Fault::Unfinished { .. } => true,
        _ => fs::metadata(path).is_ok_and(|metadata| metadata.len() % PAGE_SIZE == 0),
    }
}

/// Whether no column family has flushed since the log `path`. A flush starts a new log, so the
/// writes to an earlier log were complete.
fn is_after_last_flush(dir: &Path, path: &Path) -> bool {
    let digits = path.file_stem().and_then(|stem| stem.to_str());
    let Some(number) = digits.and_then(parse_file_number) else {
        return false;
    };
    read_manifest(dir).is_ok_and(|manifest| manifest.max_log_number() <= number)
}
