//! Sorts blob objects, and what else is known of blobs, by blob ID in bounded memory, so that the objects of each blob
//! can be counted. Nothing here touches a database.
//!
//! A [`Sorter`] sorts items in memory and writes them as runs into a file without a name. [`groups`] merges the runs.
//! Each run knows where the blob IDs of each first byte begin, so that threads can merge parts of the runs side by
//! side. The parts are equally large, because blob IDs are hashes; only speed depends on that.

mod item;
mod merge;

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use node_tables::Tally;
use snapshot_file::publish;
use snapshot_format::BlobId;
use twox_hash::XxHash3_64;

pub(crate) use item::{Item, Known};
use merge::Merge;

/// Bytes of memory in which all threads together sort objects, and later merge runs.
pub(crate) const SORT_BUDGET: usize = 12 << 20;

/// Bytes that are written to a run at a time.
const WRITE_BUFFER: usize = 256 << 10;

/// About how many objects one SST file of aggregate rows stands for. A row takes at most 158 bytes, so the file is
/// smaller than a node's own files of 64 MiB.
const OBJECTS_PER_FILE: u64 = 256 << 10;

/// The number of values that a first byte can have.
const FIRST_BYTES: usize = 256;

/// A checksum of any number of items, whatever their order. If it is the same for the items that were written and for
/// those that were read, none was lost or changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Checksum {
    objects: u64,
    checks: u64,
}

impl Checksum {
    fn add(&mut self, item: &[u8]) {
        self.join(Self {
            objects: 1,
            checks: XxHash3_64::oneshot(item),
        });
    }

    fn join(&mut self, other: Self) {
        self.objects += other.objects;
        self.checks = self.checks.wrapping_add(other.checks);
    }
}

#[derive(Debug)]
struct Run {
    file: Arc<File>,
    /// Where the objects of each first byte begin, and where the last end.
    starts: Vec<u64>,
}

#[derive(Debug)]
pub(crate) struct Sorted {
    runs: Vec<Run>,
    /// The checksums of all items by the first byte of their blob IDs.
    sums: [Checksum; FIRST_BYTES],
}

impl Default for Sorted {
    fn default() -> Self {
        let (runs, sums) = (Vec::new(), [Checksum::default(); FIRST_BYTES]);
        Self { runs, sums }
    }
}

impl Sorted {
    /// Divides the blob IDs into parts, given by their first bytes. A thread makes an SST file of each part.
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
        self.sums.iter().map(|sum| sum.objects).sum()
    }
}

/// Divides the first bytes into about `wanted` equal parts. Their number is a power of two.
fn divided(wanted: u64) -> Vec<Range<usize>> {
    let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
    let count = wanted.clamp(1, FIRST_BYTES).next_power_of_two();
    let each = FIRST_BYTES / count;
    let parts = (0..count).map(|part| part * each..(part + 1) * each);
    parts.collect()
}

/// The place of an item among the bytes that a [`Sorter`] holds.
#[derive(Clone, Copy)]
struct Place {
    prefix: u64,
    start: u32,
    end: u32,
}

pub(crate) struct Sorter<'a> {
    scratch: &'a Path,
    budget: usize,
    /// The items of the next run, encoded, and the place of each.
    bytes: Vec<u8>,
    places: Vec<Place>,
    /// The file of all runs, and its length.
    file: Option<Arc<File>>,
    length: u64,
    sorted: Sorted,
}

impl<'a> Sorter<'a> {
    /// A sorter that holds `budget` bytes in memory and writes runs into the directory `scratch`.
    pub(crate) fn new(scratch: &'a Path, budget: usize) -> Self {
        Self {
            scratch,
            budget,
            bytes: Vec::new(),
            places: Vec::new(),
            file: None,
            length: 0,
            sorted: Sorted::default(),
        }
    }

    pub(crate) fn push(&mut self, blob_id: &BlobId, item: &Item) -> io::Result<()> {
        if self.places.is_empty() {
            // Growing the lists step by step would take twice the memory for a while.
            self.bytes.reserve_exact(self.budget + item::LONGEST);
            let shortest = item::SHORTEST + size_of::<Place>();
            self.places.reserve_exact(self.budget / shortest + 1);
        }
        let start = self.bytes.len();
        item::write(blob_id, item, &mut self.bytes);
        let prefix = prefix(blob_id);
        self.sorted.sums[first_byte(prefix)].add(&self.bytes[start..]);
        self.places.push(Place {
            prefix,
            start: start as u32,
            end: self.bytes.len() as u32,
        });
        match self.bytes.len() + size_of_val(self.places.as_slice()) < self.budget {
            true => Ok(()),
            false => self.write_run(),
        }
    }

    /// Writes the last run, and returns all of them.
    pub(crate) fn finish(mut self) -> io::Result<Sorted> {
        self.write_run()?;
        Ok(self.sorted)
    }

    fn write_run(&mut self) -> io::Result<()> {
        if self.places.is_empty() {
            return Ok(());
        }
        let file = match &self.file {
            Some(file) => Arc::clone(file),
            None => Arc::new(publish::unnamed_file(self.scratch)?),
        };
        let mut out = io::BufWriter::with_capacity(WRITE_BUFFER, &*file);
        let mut starts = Vec::with_capacity(FIRST_BYTES + 1);
        let bytes = |place: &Place| &self.bytes[place.start as usize..place.end as usize];
        self.places.sort_unstable_by_key(|place| place.prefix);
        for same in self.places.chunk_by_mut(|a, b| a.prefix == b.prefix) {
            same.sort_unstable_by_key(bytes);
        }
        for place in &self.places {
            starts.resize(first_byte(place.prefix) + 1, self.length);
            out.write_all(bytes(place))?;
            self.length += u64::from(place.end - place.start);
        }
        self.bytes.clear();
        self.places.clear();
        out.flush()?;
        drop(out);
        starts.resize(FIRST_BYTES + 1, self.length);
        self.file = Some(Arc::clone(&file));
        self.sorted.runs.push(Run { file, starts });
        Ok(())
    }
}

/// The first eight bytes of a blob ID as a number. Blob IDs are hashes, so it nearly always decides their order.
fn prefix(blob_id: &BlobId) -> u64 {
    let (words, _) = blob_id.as_bytes().as_chunks();
    u64::from_be_bytes(words[0])
}

fn first_byte(prefix: u64) -> usize {
    let [first, ..] = prefix.to_be_bytes();
    usize::from(first)
}

/// Merges one of the [`parts`](Sorted::parts) with `budget` bytes of memory. Calls `on_group` for each blob ID, in
/// order, with the count of its objects and what else is known of the blob.
pub(crate) fn groups<E>(
    sorted: &Sorted,
    part: &Range<usize>,
    budget: usize,
    error: impl Fn(io::Error) -> E,
    mut on_group: impl FnMut(&BlobId, &Tally, &Known) -> Result<(), E>,
) -> Result<(), E> {
    let mut merge = Merge::new(sorted, part.clone(), budget).map_err(&error)?;
    let mut next = merge.next().map_err(&error)?;
    while let Some((blob_id, _)) = next {
        let (mut tally, mut known) = (Tally::default(), Known::default());
        while let Some((_, item)) = next.filter(|(same, _)| *same == blob_id) {
            match item {
                Item::Object(object) => tally.add(&object),
                Item::Known(more) => {
                    known.invalid = known.invalid.or(more.invalid);
                    known.has_metadata |= more.has_metadata;
                }
            }
            next = merge.next().map_err(&error)?;
        }
        on_group(&blob_id, &tally, &known)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;
    use std::{fs, iter};

    use node_tables::BlobObject;
    use snapshot_format::Epoch;

    use super::*;

    fn blob_id(number: u64, spread: u64) -> BlobId {
        let mut bytes = [7; 32];
        bytes[..8].copy_from_slice(&number.wrapping_mul(spread).to_be_bytes());
        BlobId::new(bytes)
    }

    fn sort(blob_ids: impl Iterator<Item = BlobId>, budget: usize) -> Sorted {
        let dir = tempfile::tempdir().unwrap();
        let mut sorter = Sorter::new(dir.path(), budget);
        let certified_epoch = Some(Epoch(3));
        let item = Item::Object(BlobObject::Pooled { certified_epoch });
        blob_ids.for_each(|id| sorter.push(&id, &item).unwrap());
        let sorted = sorter.finish().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        sorted
    }

    fn merged(sorted: &Sorted, part: Range<usize>) -> io::Result<Vec<BlobId>> {
        let mut merge = Merge::new(sorted, part, 10_000)?;
        let items = iter::from_fn(|| merge.next().transpose());
        items.map(|item| item.map(|(blob_id, _)| blob_id)).collect()
    }

    #[test]
    fn any_number_of_runs_and_parts_gives_the_same_order() {
        // Spread over all parts, crowded into one, and all but equal.
        for spread in [u64::MAX / 2500, 0x0100_0000, 0] {
            let blob_ids = (0..5000).map(|number| blob_id(number % 2500, spread));
            let mut expected: Vec<BlobId> = blob_ids.clone().collect();
            expected.sort();
            for (budget, runs) in [(1 << 20, 1..2), (8000, 21..5000)] {
                let sorted = sort(blob_ids.clone(), budget);
                assert!(runs.contains(&sorted.runs.len()), "{}", sorted.runs.len());
                for wanted in [1, 2, 3, 64] {
                    let parts = divided(wanted).into_iter();
                    let found = parts.flat_map(|part| merged(&sorted, part).unwrap());
                    assert_eq!(found.collect::<Vec<_>>(), expected);
                }
            }
        }
    }

    #[test]
    fn blob_ids_that_differ_only_in_their_last_bytes_are_ordered() {
        // The highest prefix is also that of a run which has ended.
        for fill in [0, 7, 0xff] {
            let blob_ids = (0..3000_u16).map(|number| {
                let mut bytes = [fill; 32];
                bytes[30..].copy_from_slice(&(number % 1000).wrapping_mul(40_503).to_be_bytes());
                BlobId::new(bytes)
            });
            let mut expected: Vec<BlobId> = blob_ids.clone().collect();
            expected.sort();
            for budget in [1, 3000, 50_000, 1 << 20] {
                let sorted = sort(blob_ids.clone(), budget);
                assert_eq!(merged(&sorted, 0..256).unwrap(), expected);
            }
        }
    }

    #[test]
    fn a_run_that_was_cut_is_an_error() {
        let sorted = sort((0..10).map(|number| blob_id(number, 5)), 1 << 16);
        for length in (0..370).rev() {
            sorted.runs[0].file.set_len(length).unwrap();
            let error = merged(&sorted, 0..256).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{length} bytes");
        }
    }

    #[test]
    fn a_run_that_changed_is_an_error() {
        let sorted = sort((0..10).map(|number| blob_id(number, 5)), 1 << 16);
        let file = &sorted.runs[0].file;
        for offset in [0, 40, 100, 369] {
            let mut byte = [0];
            file.read_exact_at(&mut byte, offset).unwrap();
            file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
            assert!(merged(&sorted, 0..256).is_err(), "byte {offset}");
            file.write_all_at(&byte, offset).unwrap();
        }
    }
}
