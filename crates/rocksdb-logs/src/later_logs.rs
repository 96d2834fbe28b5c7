//! Reads the write-ahead logs after a corrupt log, to find which of their writes a repair can keep.
//!
//! RocksDB drops all writes after a corrupt record, but it keeps replaying if writes are merely
//! missing. So a repair that truncates the corrupt log can keep the later logs, each up to its own
//! first corrupt record.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use crate::error::WalError;
use crate::extract::Extractor;
use crate::logs::WalVerifier;

/// What a pass over the WAL does with the logs after a corrupt log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterLogs {
    /// They are not read, as a node would not replay them.
    Discard,
    /// They are read and kept if possible. Their writes must then be copied to an extract (a
    /// filtered copy of the WAL), because RocksDB cannot read the original logs before the corrupt
    /// log is truncated.
    Keep,
}

/// The valid start of a log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ValidPart {
    pub(crate) batches: u64,
    /// The offset of the first corrupt or incomplete record; `None` if the whole log is valid.
    pub(crate) end: Option<u64>,
}

/// Reads the later logs in the order of their numbers.
pub(crate) struct LaterLogReader {
    parts: BTreeMap<u64, ValidPart>,
    /// The sequence number of the last write so far.
    last_sequence: Option<u64>,
    /// Whether a log repeats sequence numbers. The logs are then from different databases or points
    /// in time.
    has_overlap: bool,
}

impl LaterLogReader {
    /// `last_sequence` is the sequence number of the last write before the corrupt record.
    pub(crate) const fn new(last_sequence: Option<u64>) -> Self {
        Self {
            parts: BTreeMap::new(),
            last_sequence,
            has_overlap: false,
        }
    }

    /// Reads the next log up to its first corrupt record, and adds its writes to the `extractor`.
    pub(crate) fn read(
        &mut self,
        number: u64,
        path: &Path,
        source: impl Read,
        extractor: &mut Extractor<'_>,
    ) -> Result<(), WalError> {
        let mut part = ValidPart::default();
        // The start of a record whose last fragment was not read.
        let mut unfinished_start = None;
        let mut verifier = WalVerifier::new();
        extractor.start_log(number);
        let result = verifier.read(path, number, source, |fragment| {
            unfinished_start = fragment.unfinished_record_start();
            part.batches += u64::from(fragment.is_last);
            extractor.push(fragment);
        });

        match result {
            Ok(()) => {}
            Err(WalError::Damaged { offset, .. }) => {
                // If the damage is in a later fragment of a record, the whole record is dropped.
                part.end = Some(unfinished_start.unwrap_or(offset));
            }
            Err(error) => return Err(error),
        }
        self.parts.insert(number, part);

        let summary = &verifier.summary;
        if let (Some(first), Some(previous_last)) = (summary.first_sequence, self.last_sequence) {
            self.has_overlap |= first <= previous_last;
        }
        self.has_overlap |= matches!(verifier.gap, Some(WalError::SequenceOverlap { .. }));
        self.last_sequence = self.last_sequence.max(summary.last_sequence);
        Ok(())
    }

    /// The parts to keep, by the number of their log; `None` if the logs cannot be kept.
    pub(crate) fn finish(self) -> Option<BTreeMap<u64, ValidPart>> {
        if self.has_overlap {
            return None;
        }
        Some(self.parts)
    }
}
