//! Remembers that the operator has accepted the gaps (lost writes) in a repaired WAL.
//!
//! A repaired WAL still lacks the writes that were lost, until the node has started and flushed it.
//! These gaps must not be reported again, but new damage must be. So the repair records the size of
//! each log in RocksDB's manifest, and gaps are accepted only while all logs have these exact
//! sizes.
//!
//! The record takes effect when the repair switches to that manifest. RocksDB skips the record, and
//! omits it from the new manifest that it writes when the node starts (ADR 0008).

use std::collections::BTreeMap;

/// The size of each log that is not empty, by its number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSizes(BTreeMap<u64, LogSize>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LogSize {
    bytes: u64,
    /// A log that the disk overwrites with zeroes keeps its length, but loses write batches.
    batches: u64,
}

impl LogSizes {
    /// Adds a log. An empty log is ignored, because a node that fails to start adds one.
    pub(crate) fn insert(&mut self, number: u64, bytes: u64, batches: u64) {
        if bytes > 0 {
            self.0.insert(number, LogSize { bytes, batches });
        }
    }

    /// Whether the logs from number `first` on have the same sizes in `other`.
    pub(crate) fn matches(&self, other: &Self, first: u64) -> bool {
        self.0.range(first..).eq(other.0.range(first..))
    }

    /// The first log from number `first` on that has fewer batches in `current` than in `self`.
    pub(crate) fn find_shortened(&self, current: &Self, first: u64) -> Option<u64> {
        let (number, _) = self.0.range(first..).find(|(number, size)| {
            let batches = current.0.get(number).map_or(0, |size| size.batches);
            batches < size.batches
        })?;
        Some(*number)
    }

    /// Like [`Self::matches`], but compares only the lengths in bytes.
    pub(crate) fn matches_lengths(&self, other: &Self, first: u64) -> bool {
        self.lengths(first).eq(other.lengths(first))
    }

    fn lengths(&self, first: u64) -> impl Iterator<Item = (u64, u64)> {
        let logs = self.0.range(first..);
        logs.map(|(number, size)| (*number, size.bytes))
    }

    /// The number, the bytes and the batches of each log, each as a little-endian `u64`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut encoded = Vec::new();
        for (number, size) in &self.0 {
            for value in [*number, size.bytes, size.batches] {
                encoded.extend(value.to_le_bytes());
            }
        }
        encoded
    }

    pub(crate) fn decode(mut encoded: &[u8]) -> Option<Self> {
        let mut sizes = Self::default();
        while !encoded.is_empty() {
            let number = take_u64(&mut encoded)?;
            let bytes = take_u64(&mut encoded)?;
            let batches = take_u64(&mut encoded)?;
            sizes.insert(number, bytes, batches);
        }
        Some(sizes)
    }
}

fn take_u64(bytes: &mut &[u8]) -> Option<u64> {
    let (value, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u64::from_le_bytes(*value))
}
