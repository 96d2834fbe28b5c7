//! Sorted runs in temporary files: the order of their items, where their parts lie, and their
//! checksums.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use snapshot_format::BlobId;
use twox_hash::XxHash3_64;

/// About how many objects one SST file of aggregate rows stands for. A row takes at most 158 bytes,
/// so the file is smaller than a node's own files of 64 MiB.
const OBJECTS_PER_FILE: u64 = 256 << 10;

/// The number of values that a first byte can have.
pub(super) const FIRST_BYTES: usize = 256;

/// A checksum of any number of items, whatever their order. If it is the same for the items that
/// were written and for those that were read, none was lost or changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) items: u64,
    checks: u64,
}

impl Checksum {
    pub(super) fn add(&mut self, item: &[u8]) {
        let checks = XxHash3_64::oneshot(item);
        self.join(Self { items: 1, checks });
    }

    pub(crate) fn add_row(&mut self, key: &[u8], value: &[u8]) {
        let checks = XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(key), value);
        self.join(Self { items: 1, checks });
    }

    pub(crate) fn join(&mut self, other: Self) {
        self.items += other.items;
        self.checks = self.checks.wrapping_add(other.checks);
    }
}

/// Items that are ordered by blob ID, in a section of a temporary file.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) file: Arc<File>,
    /// Where the objects of each first byte begin, and where the last end.
    pub(super) starts: Vec<u64>,
}

/// The output of one or more sorters: runs that have yet to be merged.
#[derive(Debug)]
pub(crate) struct Sorted {
    pub(super) runs: Vec<Run>,
    /// The checksums of all items by the first byte of their blob IDs.
    pub(super) sums: [Checksum; FIRST_BYTES],
}

impl Default for Sorted {
    fn default() -> Self {
        Self {
            runs: Vec::new(),
            sums: [Checksum::default(); FIRST_BYTES],
        }
    }
}

impl Sorted {
    /// Divides the blob IDs into parts, given by their first bytes. A thread makes an SST file of
    /// each part.
    pub(crate) fn parts(&self) -> Vec<Range<usize>> {
        divided(self.objects().div_ceil(OBJECTS_PER_FILE))
    }

    pub(crate) fn join(&mut self, other: Self) {
        self.runs.extend(other.runs);
        for (sum, other) in self.sums.iter_mut().zip(other.sums) {
            sum.join(other);
        }
    }

    pub(crate) fn objects(&self) -> u64 {
        self.sums.iter().map(|sum| sum.items).sum()
    }
}

/// Divides the first bytes into about `wanted` equal parts. Their number is a power of two.
pub(super) fn divided(wanted: u64) -> Vec<Range<usize>> {
    let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
    let count = wanted.clamp(1, FIRST_BYTES).next_power_of_two();
    let each = FIRST_BYTES / count;
    let parts = (0..count).map(|part| part * each..(part + 1) * each);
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

/// The place of an item among the bytes of many.
#[derive(Clone, Copy)]
pub(super) struct Place {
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
    for same in places.chunk_by_mut(|a, b| a.prefix == b.prefix) {
        same.sort_unstable_by_key(|place| &bytes[place.range()]);
    }
}
