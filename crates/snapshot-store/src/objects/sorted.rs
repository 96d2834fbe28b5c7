//! The data that both phases of the external sort by blob ID share: writing runs, and merging them.
//!
//! An *item* is an encoded record that starts with a blob ID, usually for a blob object. A *run* is
//! a sorted sequence of items in a temporary file. A *part* is a range of values of a blob ID's
//! first byte. Each part can be merged independently.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use snapshot_format::BlobId;
use twox_hash::XxHash3_64;

/// The target number of objects in a part. A restore writes one SST file of `aggregate_blob_info`
/// for each part. A row takes at most 158 bytes, so that file is smaller than a node's own files of
/// 64 MiB.
const OBJECTS_PER_PART: u64 = 256 << 10;

/// The number of values that the first byte of a blob ID can have.
pub(super) const FIRST_BYTES: usize = 256;

/// A checksum of any number of items, whatever their order. If it is the same for the items that
/// were written and for those that were read, none was lost or changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) items: u64,
    hash_sum: u64,
}

impl Checksum {
    pub(super) fn add(&mut self, item: &[u8]) {
        let hash_sum = XxHash3_64::oneshot(item);
        self.join(Self { items: 1, hash_sum });
    }

    /// Adds a database row as one item.
    pub(crate) fn add_row(&mut self, key: &[u8], value: &[u8]) {
        let hash_sum = XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(key), value);
        self.join(Self { items: 1, hash_sum });
    }

    pub(crate) fn join(&mut self, other: Self) {
        self.items += other.items;
        self.hash_sum = self.hash_sum.wrapping_add(other.hash_sum);
    }
}

/// Items that are ordered by blob ID, in a section of a temporary file.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) file: Arc<File>,
    /// `starts[b]` is the file offset of the items whose blob ID starts with the byte `b`. One more
    /// entry has the offset at which the run ends.
    pub(super) starts: Vec<u64>,
}

/// The output of one or more sorters: runs that have yet to be merged.
#[derive(Debug)]
pub(crate) struct Sorted {
    pub(super) runs: Vec<Run>,
    /// Entry `b` covers the items of all runs whose blob ID starts with the byte `b`.
    pub(super) checksums: [Checksum; FIRST_BYTES],
}

impl Default for Sorted {
    fn default() -> Self {
        Self {
            runs: Vec::new(),
            checksums: [Checksum::default(); FIRST_BYTES],
        }
    }
}

impl Sorted {
    /// Divides the blob IDs into parts of at most about [`OBJECTS_PER_PART`] objects, unless that
    /// needs more parts than there are first bytes.
    pub(crate) fn parts(&self) -> Vec<Range<usize>> {
        equal_parts(self.objects().div_ceil(OBJECTS_PER_PART))
    }

    pub(crate) fn join(&mut self, other: Self) {
        self.runs.extend(other.runs);
        for (sum, other) in self.checksums.iter_mut().zip(other.checksums) {
            sum.join(other);
        }
    }

    pub(crate) fn objects(&self) -> u64 {
        self.checksums.iter().map(|sum| sum.items).sum()
    }
}

/// Divides the first bytes into about `wanted` equal parts. Their number is a power of two.
pub(super) fn equal_parts(wanted: u64) -> Vec<Range<usize>> {
    let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
    let count = wanted.clamp(1, FIRST_BYTES).next_power_of_two();
    let width = FIRST_BYTES / count;
    let parts = (0..count).map(|part| part * width..(part + 1) * width);
    parts.collect()
}

/// The first eight bytes of a blob ID as a number. Blob IDs are hashes, so it nearly always decides
/// their order.
#[inline]
pub(crate) fn prefix(blob_id: &BlobId) -> u64 {
    let (words, _) = blob_id.as_bytes().as_chunks();
    u64::from_be_bytes(words[0])
}

pub(super) fn first_byte(prefix: u64) -> usize {
    let [first, ..] = prefix.to_be_bytes();
    usize::from(first)
}

/// The location of an encoded item in a buffer. Sorting moves these instead of the items.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// The [`prefix`] of the item's blob ID.
    pub(super) prefix: u64,
    start: u32,
    end: u32,
}

impl Place {
    pub(super) fn new(blob_id: &BlobId, bytes: Range<usize>) -> Self {
        Self {
            prefix: prefix(blob_id),
            start: bytes.start as u32,
            end: bytes.end as u32,
        }
    }

    pub(super) const fn range(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// Sorts the places of items in `bytes` by blob ID.
pub(super) fn sort(places: &mut [Place], bytes: &[u8]) {
    places.sort_unstable_by_key(|place| place.prefix);
    // Items with the same prefix are ordered by their bytes, which start with the entire blob ID.
    for ties in places.chunk_by_mut(|a, b| a.prefix == b.prefix) {
        ties.sort_unstable_by_key(|place| &bytes[place.range()]);
    }
}
