//! How a table is cut into key ranges, so that threads can scan it side by side.
//!
//! Where a table is cut affects only the speed: any cut gives the same rows in the same order.

/// A range of keys: from `lower` on, up to but without `upper`; an absent bound is the table's end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    pub(crate) lower: Option<[u8; 16]>,
    pub(crate) upper: Option<[u8; 16]>,
}

/// Rows known to lie between two keys, both included: an SST file, or a memtable.
#[derive(Clone, Debug)]
pub struct Extent {
    first: u128,
    last: u128,
    rows: f64,
}

impl Extent {
    pub(crate) fn new(first: &[u8], last: &[u8], rows: u64) -> Self {
        Self {
            first: prefix(first),
            last: prefix(last),
            rows: rows as f64,
        }
    }

    pub(crate) const fn anywhere(rows: u64) -> Self {
        Self {
            first: 0,
            last: u128::MAX,
            rows: rows as f64,
        }
    }

    /// Rows for each possible key, if they are evenly spread.
    fn density(&self) -> f64 {
        self.rows / ((self.last - self.first) as f64 + 1.0)
    }
}

/// The first 16 bytes of a key as a number that orders as keys do; shorter keys end in zeros.
fn prefix(key: &[u8]) -> u128 {
    let mut bytes = [0; 16];
    for (to, from) in bytes.iter_mut().zip(key) {
        *to = *from;
    }
    u128::from_be_bytes(bytes)
}

/// Cuts the key space into ranges of about `target` rows or somewhat fewer, in key order.
pub(crate) fn cut(extents: &[Extent], target: u64) -> Vec<KeyRange> {
    /// Tolerates rounding errors, so that a range of exactly the right size is not divided.
    const ROUNDING: f64 = 1.0 + 1e-9;

    let total: f64 = extents.iter().map(|extent| extent.rows).sum();
    let range_count = (total / target.max(1) as f64 / ROUNDING).ceil();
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
    let mut missing = rows_per_range;
    for pair in edges.windows(2) {
        let mut from = pair[0];
        let to = pair[1];
        let density = density_at(extents, from);

        // Split as long as more rows are left before `to` than the current range needs.
        while density * (to - from) as f64 > missing {
            let step = (missing / density).ceil().max(1.0);
            from = from.saturating_add(step as u128).min(to);
            keys.push(from);
            missing = rows_per_range;
        }
        missing -= density * (to - from) as f64;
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
    fn even_keys_are_cut_evenly() {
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
    fn crowded_keys_are_cut_where_they_are() {
        let crowd = Extent::new(&[0x7f; 32], &[0x7f, 0x7f, 0x80], 1_000_000);
        let ranges = cut(&[crowd], 40_000);
        assert_covers(&ranges);
        let inside = starts(&ranges).into_iter().filter(|it| it >> 112 == 0x7f7f);
        assert_eq!(ranges.len(), 25, "{ranges:?}");
        assert_eq!(inside.count(), 24, "{ranges:?}");
    }

    #[test]
    fn equal_keys_and_empty_tables_end() {
        assert_eq!(cut(&[], 1), [KeyRange::default()]);
        let ranges = cut(&[Extent::new(&[9; 32], &[9; 32], 1_000_000)], 1);
        assert_covers(&ranges);
        assert_eq!(cut(&[Extent::anywhere(100)], 0).len(), 100);
    }
}
