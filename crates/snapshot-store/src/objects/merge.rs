//! The merge phase of the external sort by blob ID. It merges *runs*, which are sorted sequences of
//! encoded [`Item`]s in temporary files. One call merges one *part*: the items whose blob ID has
//! its first byte in a given range.
//!
//! The number of runs grows with the rows, but the cost per item should stay constant. A heap of
//! runs would switch to another run for each item, which is a cache miss once there are hundreds.
//! So the merge works in *rounds*:
//!
//! 1. Refill the buffer of each run.
//! 2. Choose the *bound*: the smallest blob ID at which a buffer ends.
//! 3. Take the items up to the bound from all buffers, and sort them.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::{io, iter};

use snapshot_format::BlobId;

use super::item::{self, Item, LONGEST, corruption_error};
use super::sorted::{Checksum, Place, Run, Sorted, prefix, sort};

/// The limits on the size of a run's buffer, in bytes.
const MIN_BUFFER: u64 = 4 << 10;
const MAX_BUFFER: u64 = 256 << 10;

/// The number of items that are copied before any is decoded, so that their cache misses overlap.
const BATCH: usize = 64;

/// Calls `on_item` with the items of `part` from all runs, ordered by blob ID. After the last item,
/// fails if the items that were read have another checksum than the items that were written.
///
/// The buffers of the runs take `budget` bytes. Sorting a round takes up to half as much in
/// addition.
pub(super) fn merge<E>(
    sorted: &Sorted,
    part: &Range<usize>,
    budget: usize,
    map_error: impl Fn(io::Error) -> E,
    mut on_item: impl FnMut(&BlobId, &Item) -> Result<(), E>,
) -> Result<(), E> {
    let mut round = Round::new(sorted, part, budget);
    let mut read_checksum = Checksum::default();
    let mut batch = [[0; LONGEST]; BATCH];
    while round.advance().map_err(&map_error)? {
        for places in round.places.chunks(BATCH) {
            // A copy of a constant length is faster, so it may include bytes after the item.
            for (copy, place) in batch.iter_mut().zip(places) {
                copy.copy_from_slice(&round.bytes[place.range().start..][..LONGEST]);
            }
            for (copy, place) in batch.iter().zip(places) {
                let mut bytes = &copy[..place.range().len()];
                read_checksum.add(bytes);
                let (blob_id, item) = item::read(&mut bytes).map_err(&map_error)?;
                on_item(&blob_id, &item)?;
            }
        }
    }

    let mut written_checksum = Checksum::default();
    for sum in &sorted.checksums[part.clone()] {
        written_checksum.join(*sum);
    }
    if read_checksum != written_checksum {
        return Err(map_error(corruption_error()));
    }
    Ok(())
}

/// The state of the merge in its current round.
struct Round<'a> {
    runs: Vec<RunReader<'a>>,
    /// The buffers of all runs, and then room for the longest item, so that each item can be copied
    /// with that length.
    bytes: Vec<u8>,
    /// The locations in `bytes` of this round's items, ordered by blob ID.
    places: Vec<Place>,
}

impl<'a> Round<'a> {
    /// Divides `budget` among the runs in proportion to their bytes in `part`, so that all buffers
    /// reach about the same blob ID.
    fn new(sorted: &'a Sorted, part: &Range<usize>, budget: usize) -> Self {
        let file_range = |run: &Run| run.starts[part.start]..run.starts[part.end];
        let total: u64 = sorted.runs.iter().map(|run| length(&file_range(run))).sum();
        let buffered_fraction = budget as f64 / total as f64;

        let mut runs = Vec::new();
        let mut end = 0;
        for run in &sorted.runs {
            let unread = file_range(run);
            if unread.is_empty() {
                continue;
            }

            let wanted = (length(&unread) as f64 * buffered_fraction) as u64;
            let size = wanted.clamp(MIN_BUFFER, MAX_BUFFER).min(length(&unread));
            let start = end;
            end += size as usize;
            runs.push(RunReader {
                file: &run.file,
                unread,
                buffer: start..end,
                pending: start..start,
                bound: None,
            });
        }
        Self {
            runs,
            bytes: vec![0; end + LONGEST],
            places: Vec::new(),
        }
    }

    /// Moves on to the next round. Returns `false` if no items remain. A round always makes
    /// progress, because it takes all complete items of the buffer that sets the bound.
    fn advance(&mut self) -> io::Result<bool> {
        for run in &mut self.runs {
            run.fill(&mut self.bytes)?;
        }

        // All items before the bound are in the buffers. If every run was read to its end, the
        // round takes all remaining items.
        let bound = self.runs.iter().filter_map(|run| run.bound).min();
        let bound = bound.unwrap_or(BlobId::new([u8::MAX; 32]));

        self.places.clear();
        for run in &mut self.runs {
            let places = iter::from_fn(|| run.take(&self.bytes, &bound));
            self.places.extend(places);
        }
        sort(&mut self.places, &self.bytes);
        Ok(!self.places.is_empty())
    }
}

const fn length(bytes: &Range<u64>) -> u64 {
    bytes.end - bytes.start
}

/// Reads one part of a run into its buffer, which is a range of the bytes of a [`Round`].
struct RunReader<'a> {
    file: &'a File,
    /// The bytes of the file that have not been in the buffer yet.
    unread: Range<u64>,
    /// This run's range of [`Round::bytes`].
    buffer: Range<usize>,
    /// The bytes of the buffer that no round has taken yet.
    pending: Range<usize>,
    /// The blob ID of the last complete item in the buffer. `None` once nothing is left to read
    /// from the file.
    bound: Option<BlobId>,
}

impl RunReader<'_> {
    /// Takes the next item of the buffer, unless it comes after `bound`.
    #[inline]
    fn take(&mut self, bytes: &[u8], bound: &BlobId) -> Option<Place> {
        let (blob_id, length) = item::peek(&bytes[self.pending.clone()])?;
        // This condition is equivalent to `blob_id > *bound`. `prefix` returns the first eight
        // bytes as an integer, which is faster to compare and decides for nearly all items.
        if prefix(&blob_id) >= prefix(bound) && blob_id > *bound {
            return None;
        }
        let start = self.pending.start;
        self.pending.start += length;
        Some(Place::new(&blob_id, start..self.pending.start))
    }

    /// Fills the buffer, if a quarter of it is free. Filling it in every round would move most of
    /// it for a few new items.
    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let free = self.buffer.len() - self.pending.len();
        if self.unread.is_empty() || free < self.buffer.len() / 4 {
            return Ok(());
        }

        // Move the remaining items to the front, and read more bytes after them.
        let read_len = length(&self.unread).min(free as u64);
        let moved_end = self.buffer.start + self.pending.len();
        bytes.copy_within(self.pending.clone(), self.buffer.start);
        self.pending = self.buffer.start..moved_end + read_len as usize;
        let room = &mut bytes[moved_end..self.pending.end];
        match self.file.read_exact_at(room, self.unread.start) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(corruption_error());
            }
            result => result?,
        }
        self.unread.start += read_len;

        // A run that was read to its end does not limit the round.
        self.bound = if self.unread.is_empty() {
            None
        } else {
            last_blob_id(&bytes[self.pending.clone()])
        };
        Ok(())
    }
}

/// The blob ID of the last complete item in `items`.
fn last_blob_id(mut items: &[u8]) -> Option<BlobId> {
    let mut last = None;
    while let Some((blob_id, length)) = item::peek(items) {
        last = Some(blob_id);
        items = &items[length..];
    }
    last
}
