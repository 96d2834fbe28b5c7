//! Computes the size of a snapshot without writing it.
//!
//! A snapshot has a *section* for each table and, from version 2 on, for the marks. An *entry* is a
//! row as it is encoded in a section.

use alloc::vec;
use alloc::vec::Vec;
use core::convert::Infallible;

use crate::encode::{Encoder, Sink, emit};
use crate::framing::Framing;
use crate::header::{ChunkPosition, CountedHeader, Header, SealedHeader};
use crate::id::{Epoch, EventId, TransactionDigest};
use crate::limits::KEY_LEN;
use crate::record::InvalidBlob;
use crate::section::SectionId;
use crate::table::PerTable;
use crate::version::FormatVersion;
use crate::versioned::Versioned;

/// A sink that only counts bytes, to estimate a size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CountingSink {
    /// The number of bytes written.
    pub bytes: u64,
}

impl Sink for CountingSink {
    type Error = Infallible;

    fn write(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.bytes += bytes.len() as u64;
        Ok(())
    }
}

/// Length in bytes of a snapshot of `version` with `header` and no entries.
pub(super) fn empty_size(header: &Header, version: FormatVersion) -> u64 {
    let sink = CountingSink::default();
    let encoder = match header {
        Header::Sealed(header) => {
            // An encoder refuses a chunk index out of range. The size does not depend on the index.
            let chunk = ChunkPosition::WHOLE;
            Encoder::sealed_versioned(sink, &SealedHeader { chunk, ..*header }, version)
        }
        Header::Counted(header) => {
            let zero_counts = Versioned::from_counts(version, |_section| 0);
            Encoder::counted_versioned(sink, header, zero_counts)
        }
    };
    encoder
        .and_then(Encoder::finish_versioned)
        .expect("the sink takes all bytes and no entries were announced")
        .size
}

/// Length in bytes of an entry whose value has `value_len` bytes.
pub(super) fn entry_size(framing: Framing, value_len: usize) -> u64 {
    let mut bytes = Vec::new();
    emit::entry(&mut bytes, framing, &[0; KEY_LEN], &vec![0; value_len]);
    bytes.len() as u64
}

/// The exact size in bytes of a version 1 snapshot, given the length of each value.
pub fn size(header: &Header, values: impl IntoIterator<Item = usize>) -> u64 {
    let framing = header.framing();
    let entry_sizes = values.into_iter().map(|len| entry_size(framing, len));
    empty_size(header, FormatVersion::V1) + entry_sizes.sum::<u64>()
}

/// An upper bound on the size in bytes of a version 1 snapshot with these entry counts, for
/// checking free disk space. The bound is reached if all objects are certified, because their
/// values then include the optional `certified_epoch`.
#[must_use]
pub fn max_size(framing: Framing, counts: &PerTable<u64>) -> u64 {
    let longest_header = match framing {
        Framing::Sealed => {
            let mut header = SealedHeader::offline(Epoch(0));
            header.event_cursor.event_id = Some(EXAMPLE_EVENT);
            Header::Sealed(header)
        }
        Framing::Counted => Header::Counted(CountedHeader {
            epoch: Epoch(0),
            event_id: EXAMPLE_EVENT,
            next_event_index: 0,
        }),
    };
    let table_sizes = counts
        .iter()
        .map(|(table, count)| SectionId::Table(table).max_size_of_rows(framing, *count));
    let size_without_rows = empty_size(&longest_header, FormatVersion::V1);
    table_sizes.fold(size_without_rows, u64::saturating_add)
}

impl SectionId {
    /// An upper bound on the bytes that `count` rows of this section add to a snapshot.
    #[doc(hidden)]
    #[must_use]
    pub fn max_size_of_rows(self, framing: Framing, count: u64) -> u64 {
        count.saturating_mul(entry_size(framing, self.max_value_len()))
    }
}

/// The size in bytes of the section with `count` marks, which version 2 adds to version 1.
#[must_use]
pub fn marks_size(framing: Framing, count: u64) -> u64 {
    const TAG_LEN: u64 = 1;
    const COUNT_LEN: u64 = 8;
    let end_marker_len = match framing {
        Framing::Sealed => 1,
        Framing::Counted => 0,
    };
    count
        .saturating_mul(entry_size(framing, InvalidBlob::VALUE_LEN))
        .saturating_add(TAG_LEN + COUNT_LEN + end_marker_len)
}

/// An event ID to compute lengths with. All event IDs have the same length.
const EXAMPLE_EVENT: EventId = EventId {
    tx_digest: TransactionDigest::new([0; 32]),
    event_seq: 0,
};
