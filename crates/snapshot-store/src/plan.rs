//! Cuts a table into key ranges with similar numbers of rows, so that threads can scan it in
//! parallel.
//!
//! RocksDB knows the first key, the last key and the number of rows of each SST file. This module
//! treats keys as numbers, and assumes that a file's rows are evenly spread between its first and
//! last key.
//!
//! Where a table is cut affects only the speed: any cut gives the same rows in the same order.

/// A range of keys from `lower` (inclusive) to `upper` (exclusive). `None` means unbounded, so the
/// default range is the whole table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    pub(crate) lower: Option<[u8; 16]>,
    pub(crate) upper: Option<[u8; 16]>,
}

/// The number of rows in an SST file or a memtable, and the inclusive bounds of their keys.
#[derive(Clone, Debug)]
pub struct Extent {
    first: u128,
    last: u128,
    rows: f64,
}

impl Extent {
    pub(crate) fn new(first: &[u8], last: &[u8], rows: u64) -> Self {
        Self {
            first: key_to_number(first),
            last: key_to_number(last),
            rows: rows as f64,
        }
    }

    /// An extent whose keys are unknown, so that it spans the whole key space.
    pub(crate) const fn anywhere(rows: u64) -> Self {
        Self {
            first: 0,
            last: u128::MAX,
            rows: rows as f64,
        }
    }

    /// The average number of rows per possible key.
    fn density(&self) -> f64 {
        self.rows / ((self.last - self.first) as f64 + 1.0)
    }
}

/// Converts the first 16 bytes of a key to a number, preserving the order of keys. A shorter key is
/// padded with zeros.
fn key_to_number(key: &[u8]) -> u128 {
    let mut bytes = [0; 16];
    for (to, from) in bytes.iter_mut().zip(key) {
        *to = *from;
    }
    u128::from_be_bytes(bytes)
}

/// Cuts the key space into ranges of about `target_rows` or somewhat fewer, in key order.
pub(crate) fn cut(extents: &[Extent], target_rows: u64) -> Vec<KeyRange> {
    /// Tolerates rounding errors, so that a range of exactly the right size is not divided.
    const ROUNDING: f64 = 1.0 + 1e-9;

    let total: f64 = extents.iter().map(|extent| extent.rows).sum();
    let range_count = (total / target_rows.max(1) as f64 / ROUNDING).ceil();
    let rows_per_range = total / range_count * ROUNDING;

    let mut ranges = Vec::new();
    let mut lower = None;
    for key in split_keys(extents, rows_per_range) {
        let upper = Some(key.to_be_bytes());
        ranges.push(KeyRange { lower, upper });
        lower = upper;
    }
    ranges.push(KeyRange { lower, upper: None });
    ranges
}

/// Walks through the key space, and returns a key after each `rows_per_range` estimated rows.
fn split_keys(extents: &[Extent], rows_per_range: f64) -> Vec<u128> {
    // The density of rows changes only where an extent starts or ends.
    let mut edges: Vec<u128> = extents
        .iter()
        .flat_map(|extent| [extent.first, extent.last.saturating_add(1)])
        .collect();
    edges.sort_unstable();

    let mut keys = Vec::new();
    // The number of rows that the current range still needs.
    let mut rows_needed = rows_per_range;
    for pair in edges.windows(2) {
        let mut from = pair[0];
        let to = pair[1];
        let density = density_at(extents, from);

        // Split as long as more rows are left before `to` than the current range needs.
        while density * (to - from) as f64 > rows_needed {
            let keys_needed = (rows_needed / density).ceil().max(1.0);
            from = from.saturating_add(keys_needed as u128).min(to);
            keys.push(from);
            rows_needed = rows_per_range;
        }
        rows_needed -= density * (to - from) as f64;
    }
    keys
}

/// The summed density of all extents that contain `key`.
fn density_at(extents: &[Extent], key: u128) -> f64 {
    extents
        .iter()
        .filter(|extent| extent.first <= key && key <= extent.last)
        .map(Extent::density)
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ranges cover every key once: each begins where the one before ends.
    fn assert_covers(ranges: &[KeyRange]) {
        assert_eq!(ranges.first().and_then(|range| range.lower), None);
        assert_eq!(ranges.last().and_then(|range| range.upper), None);
        for pair in ranges.windows(2) {
            assert_eq!(pair[0].upper, pair[1].lower);
            assert!(pair[0].upper.is_some());
            assert!(pair[0].lower < pair[1].lower);
        }
    }

    fn starts(ranges: &[KeyRange]) -> Vec<u128> {
        let starts = ranges.iter().filter_map(|range| range.lower);
        starts.map(u128::from_be_bytes).collect()
    }

    #[test]
    fn parallel_scan_splits_a_table_into_equal_key_ranges_if_keys_are_evenly_spread() {
        let ranges = cut(&[Extent::anywhere(1_000_000)], 30_000);
        assert_covers(&ranges);
        assert_eq!(ranges.len(), 34);
        let starts = starts(&ranges);
        let even = u128::MAX / 34;
        for pair in starts.windows(2) {
            assert!(
                (pair[1] - pair[0]).abs_diff(even) < even / 1000,
                "{starts:?}"
            );
        }
    }

    #[test]
    fn parallel_scan_splits_a_dense_cluster_of_keys_into_several_ranges() {
        let cluster = Extent::new(&[0x7f; 32], &[0x7f, 0x7f, 0x80], 1_000_000);
        let ranges = cut(&[cluster], 40_000);
        assert_covers(&ranges);
        let inside = starts(&ranges)
            .into_iter()
            .filter(|start| start.to_be_bytes().starts_with(&[0x7f, 0x7f]));
        assert_eq!(ranges.len(), 25, "{ranges:?}");
        assert_eq!(inside.count(), 24, "{ranges:?}");
    }

    #[test]
    fn parallel_scan_plans_valid_key_ranges_even_for_an_empty_table_or_identical_keys() {
        assert_eq!(cut(&[], 1), [KeyRange::default()]);
        let ranges = cut(&[Extent::new(&[9; 32], &[9; 32], 1_000_000)], 1);
        assert_covers(&ranges);
        assert_eq!(cut(&[Extent::anywhere(100)], 0).len(), 100);
    }
}
