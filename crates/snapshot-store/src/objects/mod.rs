//! Sorts blob objects by blob ID in bounded memory, so that the objects of each blob can be counted
//! for `aggregate_blob_info`. Other facts about a blob ([`BlobFacts`]), such as its mark, can be
//! sorted along with them. Nothing here touches a database.
//!
//! This is an external merge sort. A [`Sorter`] collects [items](Item) in memory. Whenever its
//! budget is used up, it sorts them and appends them to an anonymous temporary file, as a *run*.
//! [`groups`] merges the runs.
//!
//! The first byte of the blob ID divides the items into *parts*, such as `0..64`. Each run records
//! the offset at which each first byte starts, so that threads can merge different parts
//! concurrently. Blob IDs are hashes, so the parts have similar sizes. Uneven parts would only be
//! slower.

mod item;
mod merge;
mod sorted;

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use node_tables::Tally;
use snapshot_file::publish;
use snapshot_format::BlobId;

pub(crate) use item::{BlobFacts, Item};
use merge::merge;
pub(crate) use sorted::{Checksum, Sorted, prefix};
use sorted::{FIRST_BYTES, Place, Run, first_byte, sort};

/// The bytes of memory for sorting objects, and later for merging runs, shared by all threads.
pub(crate) const SORT_BUDGET: usize = 12 << 20;

/// Bytes that are written to a run at a time.
const WRITE_BUFFER: usize = 256 << 10;

/// Collects items, and writes them to a temporary file in sorted runs.
pub(crate) struct Sorter<'a> {
    scratch: &'a Path,
    budget: usize,
    /// The encoded items of the next run.
    bytes: Vec<u8>,
    /// The location of each item in `bytes`.
    places: Vec<Place>,
    /// The file that holds all runs. It is created for the first run.
    file: Option<Arc<File>>,
    file_len: u64,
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
            file_len: 0,
            sorted: Sorted::default(),
        }
    }

    pub(crate) fn push(&mut self, blob_id: &BlobId, item: &Item) -> io::Result<()> {
        if self.places.is_empty() {
            // Growing the lists step by step would take twice the memory for a while.
            self.bytes.reserve_exact(self.budget + item::LONGEST);
            let min_bytes_per_item = item::SHORTEST + size_of::<Place>();
            self.places
                .reserve_exact(self.budget / min_bytes_per_item + 1);
        }

        let start = self.bytes.len();
        item::write(blob_id, item, &mut self.bytes);
        let place = Place::new(blob_id, start..self.bytes.len());
        self.sorted.checksums[first_byte(place.prefix)].add(&self.bytes[start..]);
        self.places.push(place);

        let used = self.bytes.len() + size_of_val(self.places.as_slice());
        if used >= self.budget {
            self.write_run()?;
        }
        Ok(())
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
        sort(&mut self.places, &self.bytes);

        let mut out = io::BufWriter::with_capacity(WRITE_BUFFER, &*file);
        let mut starts = Vec::with_capacity(FIRST_BYTES + 1);
        for place in &self.places {
            // `starts[b]` is the offset of the first item whose blob ID starts with `b` or a higher
            // byte. So this item's offset fills all missing entries up to its first byte.
            starts.resize(first_byte(place.prefix) + 1, self.file_len);
            out.write_all(&self.bytes[place.range()])?;
            self.file_len += place.range().len() as u64;
        }
        starts.resize(FIRST_BYTES + 1, self.file_len);
        self.bytes.clear();
        self.places.clear();
        out.flush()?;
        drop(out);

        self.file = Some(Arc::clone(&file));
        self.sorted.runs.push(Run { file, starts });
        Ok(())
    }
}

/// Merges one of the [`parts`](Sorted::parts) with `budget` bytes of memory. Calls `on_group` for
/// each blob ID, in order, with the count of its objects and what else is known of the blob.
pub(crate) fn groups<E>(
    sorted: &Sorted,
    part: &Range<usize>,
    budget: usize,
    map_error: impl Fn(io::Error) -> E,
    mut on_group: impl FnMut(&BlobId, &Tally, &BlobFacts) -> Result<(), E>,
) -> Result<(), E> {
    // The blob ID whose items are being collected, and the summary of its items so far.
    let mut current: Option<BlobId> = None;
    let mut tally = Tally::default();
    let mut known = BlobFacts::default();

    merge(sorted, part, budget, map_error, |blob_id, item| {
        if let Some(finished) = &current
            && finished != blob_id
        {
            on_group(finished, &tally, &known)?;
            tally = Tally::default();
            known = BlobFacts::default();
        }
        current = Some(*blob_id);

        match *item {
            Item::Object(object) => tally.add(&object),
            Item::Counted {
                certified_epoch,
                end_epoch,
            } => tally.add(&item::expand_counted(certified_epoch, end_epoch)),
            Item::Facts(facts) => {
                known.invalid = known.invalid.or(facts.invalid);
                known.has_metadata |= facts.has_metadata;
            }
        }
        Ok(())
    })?;

    if let Some(last) = current {
        on_group(&last, &tally, &known)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::convert::identity;
    use std::fs;
    use std::os::unix::fs::FileExt as _;

    use node_tables::BlobObject;
    use snapshot_format::Epoch;

    use super::sorted::equal_parts;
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
        let mut found = Vec::new();
        merge(sorted, &part, 10_000, identity, |blob_id, _| {
            found.push(*blob_id);
            Ok(())
        })?;
        Ok(found)
    }

    #[test]
    fn external_sort_orders_blob_ids_whether_it_needs_one_temporary_file_or_many() {
        // The blob IDs are spread over all parts, crowded into one part, or all equal.
        for spread in [u64::MAX / 2500, 0x0100_0000, 0] {
            let blob_ids = (0..5000).map(|number| blob_id(number % 2500, spread));
            let mut expected: Vec<BlobId> = blob_ids.clone().collect();
            expected.sort();
            for (budget, runs) in [(1 << 20, 1..2), (8000, 21..5000)] {
                let sorted = sort(blob_ids.clone(), budget);
                assert!(runs.contains(&sorted.runs.len()), "{}", sorted.runs.len());
                for wanted in [1, 2, 3, 64] {
                    let parts = equal_parts(wanted).into_iter();
                    let found = parts.flat_map(|part| merged(&sorted, part).unwrap());
                    assert_eq!(found.collect::<Vec<_>>(), expected);
                }
            }
        }
    }

    #[test]
    fn external_sort_orders_blob_ids_that_differ_only_in_their_last_bytes() {
        // With 0xff, the blob IDs share their first eight bytes with the highest possible blob ID,
        // which the merge uses as its final upper bound.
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
    fn external_sort_groups_all_objects_of_a_blob_across_buffers_and_temporary_files() {
        let dir = tempfile::tempdir().unwrap();
        let certified_epoch = Some(Epoch(3));
        let end_epoch = Epoch(9);
        let objects = [
            BlobObject::Pooled { certified_epoch },
            item::expand_counted(certified_epoch, end_epoch),
        ];
        let known = BlobFacts {
            invalid: None,
            has_metadata: true,
        };

        // Each run is several times as long as its buffer. The lowest and the highest blob ID alone
        // fill many buffers.
        let mut sorter = Sorter::new(dir.path(), 60_000);
        // For each blob: the number of its objects, and whether it has metadata.
        let mut expected = BTreeMap::<BlobId, (u64, bool)>::new();
        for number in 0..30_000 {
            let id = match number % 5 {
                0 => BlobId::new([0; 32]),
                1 => BlobId::new([0xff; 32]),
                _ => blob_id(number % 7000, 0x9e37_79b9_7f4a_7c15),
            };
            let object = objects[number as usize % 2];
            let item = match number % 3 {
                0 => Item::counted(object),
                _ => Item::Object(object),
            };
            sorter.push(&id, &item).unwrap();
            expected.entry(id).or_default().0 += 1;
        }

        // These items are pushed in order, so each of their runs covers a narrow range of blob IDs.
        for (id, (_, has_metadata)) in expected.iter_mut().step_by(2) {
            sorter.push(id, &Item::Facts(known)).unwrap();
            *has_metadata = true;
        }
        let sorted = sorter.finish().unwrap();

        for (parts, budget) in [(1, 0), (1, 400_000), (4, 0), (1, usize::MAX)] {
            let mut found = Vec::new();
            for part in equal_parts(parts) {
                let grouped = groups(&sorted, &part, budget, identity, |id, tally, known| {
                    found.push((*id, (tally.objects(), known.has_metadata)));
                    Ok(())
                });
                grouped.unwrap();
            }
            assert_eq!(found, Vec::from_iter(expected.clone()), "{parts}, {budget}");
        }
    }

    #[test]
    fn external_sort_fails_if_its_temporary_file_is_truncated() {
        let sorted = sort((0..10).map(|number| blob_id(number, 5)), 1 << 16);
        // The run has 10 items of 37 bytes.
        for length in (0..370).rev() {
            sorted.runs[0].file.set_len(length).unwrap();
            let error = merged(&sorted, 0..256).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{length} bytes");
        }
    }

    #[test]
    fn external_sort_fails_if_its_temporary_file_has_a_flipped_bit() {
        // The run is longer than its read buffer, so that some flipped bits hit the buffer's last
        // blob ID, which decides how far the merge advances.
        let sorted = sort((0..300).map(|number| blob_id(number, 5)), 1 << 16);
        let file = &sorted.runs[0].file;
        for offset in (0..300 * 37).step_by(test_support::sweep::size(11, 1)) {
            let mut byte = [0];
            file.read_exact_at(&mut byte, offset).unwrap();
            for bit in [1, 0x80] {
                file.write_all_at(&[byte[0] ^ bit], offset).unwrap();
                assert!(merged(&sorted, 0..256).is_err(), "byte {offset}");
            }
            file.write_all_at(&byte, offset).unwrap();
        }
    }
}
