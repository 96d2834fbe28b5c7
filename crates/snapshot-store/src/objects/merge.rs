//! Merges sorted runs into the order of blob IDs.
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

use super::item::{self, Item, LONGEST, changed};
use super::sorted::{Checksum, Place, Run, Sorted, prefix, sort};

/// The least and the most bytes of the buffer of a run.
const MIN_BUFFER: u64 = 4 << 10;
const MAX_BUFFER: u64 = 256 << 10;

/// The number of items that are copied before any is decoded, so that the processor waits for the
/// memory of several at once.
const BATCH: usize = 64;

/// Calls `on_item` with the items of one part of all runs, in order. After the last one, fails if
/// the checksums differ.
///
/// The buffers of the runs take `budget` bytes, and the places of their items up to half as many.
pub(super) fn merge<E>(
    sorted: &Sorted,
    part: &Range<usize>,
    budget: usize,
    error: impl Fn(io::Error) -> E,
    mut on_item: impl FnMut(&BlobId, &Item) -> Result<(), E>,
) -> Result<(), E> {
    let mut round = Round::new(sorted, part, budget);
    let mut read = Checksum::default();
    let mut batch = [[0; LONGEST]; BATCH];
    while round.advance().map_err(&error)? {
        for places in round.places.chunks(BATCH) {
            // A copy of a constant length is faster, so it may include bytes after the item.
            for (copy, place) in batch.iter_mut().zip(places) {
                copy.copy_from_slice(&round.bytes[place.range().start..][..LONGEST]);
            }
            for (copy, place) in batch.iter().zip(places) {
                let mut bytes = &copy[..place.range().len()];
                read.add(bytes);
                let (blob_id, item) = item::read(&mut bytes).map_err(&error)?;
                on_item(&blob_id, &item)?;
            }
        }
    }

    let mut written = Checksum::default();
    for sum in &sorted.sums[part.clone()] {
        written.join(*sum);
    }
    if read != written {
        return Err(error(changed()));
    }
    Ok(())
}

/// The items that come next of all runs.
struct Round<'a> {
    runs: Vec<RunReader<'a>>,
    /// The buffers of all runs, and then room for the longest item, so that each item can be copied
    /// with that length.
    bytes: Vec<u8>,
    /// The items of this round, in order.
    places: Vec<Place>,
}

impl<'a> Round<'a> {
    /// Divides `budget` among the runs by their bytes in `part`, so that all buffers reach about
    /// the same blob ID.
    fn new(sorted: &'a Sorted, part: &Range<usize>, budget: usize) -> Self {
        let section = |run: &Run| run.starts[part.start]..run.starts[part.end];
        let total: u64 = sorted.runs.iter().map(|run| length(&section(run))).sum();
        let share = budget as f64 / total as f64;

        let mut runs = Vec::new();
        let mut end = 0;
        for run in &sorted.runs {
            let unread = section(run);
            if unread.is_empty() {
                continue;
            }

            let wanted = (length(&unread) as f64 * share) as u64;
            let size = wanted.clamp(MIN_BUFFER, MAX_BUFFER).min(length(&unread));
            let start = end;
            end += size as usize;
            runs.push(RunReader {
                file: &run.file,
                unread,
                buffer: start..end,
                rest: start..start,
                last: None,
            });
        }
        Self {
            runs,
            bytes: vec![0; end + LONGEST],
            places: Vec::new(),
        }
    }

    /// Moves on to the next round, and returns whether it has items. It has at least those in the
    /// buffer that ends first.
    fn advance(&mut self) -> io::Result<bool> {
        for run in &mut self.runs {
            run.fill(&mut self.bytes)?;
        }

        // No run has an unread item before this blob ID.
        let bound = self.runs.iter().filter_map(|run| run.last).min();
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
    buffer: Range<usize>,
    /// The bytes of the buffer that no round has taken yet.
    rest: Range<usize>,
    /// The blob ID of the last whole item in the buffer, unless the buffer has the end of the part.
    last: Option<BlobId>,
}

impl RunReader<'_> {
    /// Takes the next item of the buffer, unless it comes after `bound`.
    #[inline]
    fn take(&mut self, bytes: &[u8], bound: &BlobId) -> Option<Place> {
        let (blob_id, length) = item::peek(&bytes[self.rest.clone()])?;
        // Comparing the prefixes is faster, and decides for nearly all items.
        if prefix(&blob_id) >= prefix(bound) && blob_id > *bound {
            return None;
        }
        let start = self.rest.start;
        self.rest.start += length;
        Some(Place::new(&blob_id, start..self.rest.start))
    }

    /// Fills the buffer, if a quarter of it is free. Filling it in every round would move most of
    /// it for a few new items.
    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let free = self.buffer.len() - self.rest.len();
        if self.unread.is_empty() || free < self.buffer.len() / 4 {
            return Ok(());
        }

        // Move the remaining items to the front, and read more bytes after them.
        let more = length(&self.unread).min(free as u64);
        let kept_end = self.buffer.start + self.rest.len();
        bytes.copy_within(self.rest.clone(), self.buffer.start);
        self.rest = self.buffer.start..kept_end + more as usize;
        let room = &mut bytes[kept_end..self.rest.end];
        match self.file.read_exact_at(room, self.unread.start) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(changed()),
            read => read?,
        }
        self.unread.start += more;

        // A run that was read to its end does not limit the round.
        self.last = if self.unread.is_empty() {
            None
        } else {
            last_blob_id(&bytes[self.rest.clone()])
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
