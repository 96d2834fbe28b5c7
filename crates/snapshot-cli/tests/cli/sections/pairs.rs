//! Pairs of valid files that differ in one byte, or in the variant of one row.
//!
//! The pairs are made from the bytes of the accepted vectors alone, so a new variant or version has
//! pairs as soon as it has a vector.

use std::collections::BTreeSet;
use std::ops::Range;

use snapshot_format::{FormatVersion, Header, Versioned, VersionedDecoder};
use snapshot_tools::row::AnyRow;
use test_support::sweep;

use super::vector::{Vector, VectorRow};

pub(super) struct Pair {
    pub(super) a: Vector,
    pub(super) b: Vector,
    pub(super) place: Place,
    /// The offset of the changed byte in the header, key or value.
    position: usize,
}

/// The part of the files that differs. A row is given by its index among all rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Header,
    Key(usize),
    Value(usize),
    Variant(usize),
}

/// Returns one pair for each changed field, as the libraries report it. A full sweep, which is the
/// exhaustive mode of the tests, gets one pair for each byte of that field. Changes that the
/// libraries overlook form a separate class, so they are sampled too.
pub(super) fn pairs() -> Vec<Pair> {
    let is_full = sweep::is_full();

    let mut pairs = Vec::new();
    for version in FormatVersion::ALL {
        let vectors = Vector::with_chunks(*version);
        // The newest version has the header fields of all others.
        if is_full || FormatVersion::ALL.last() == Some(version) {
            pairs.extend(with_changed_header(&vectors));
        }
        pairs.extend(with_changed_row(&vectors));
    }

    let mut seen = BTreeSet::new();
    pairs.retain(|pair| seen.insert((pair.class(), if is_full { pair.position } else { 0 })));
    pairs
}

/// Changes each byte of one header for each framing, length and pattern of zero fields.
fn with_changed_header(vectors: &[Vector]) -> Vec<Pair> {
    let mut seen = BTreeSet::new();
    let mut pairs = Vec::new();
    for vector in vectors {
        let fields = header_of(vector).fields().into_iter();
        let known: Vec<bool> = fields.map(|(_, value)| value.is_some()).collect();
        let is_whole = vector.header.chunk().is_whole();
        if !seen.insert((
            vector.is_counted(),
            vector.header_bytes.len(),
            known,
            is_whole,
        )) {
            continue;
        }

        pairs.extend(with_changed_bytes(
            vector,
            &vector.header_bytes,
            Place::Header,
        ));
    }
    pairs
}

/// Changes each byte of one row for each section, variant and length, and gives that row the value
/// of each other variant. Only counted files are used, since they have every variant.
fn with_changed_row(vectors: &[Vector]) -> Vec<Pair> {
    let mut seen = BTreeSet::new();
    let mut samples: Vec<(&Vector, usize, usize, &VectorRow)> = Vec::new();
    for vector in vectors.iter().filter(|vector| vector.is_counted()) {
        let sections = vector.sections.iter().enumerate();
        let rows = sections.flat_map(|(section, rows)| rows.iter().map(move |row| (section, row)));
        for (index, (section, row)) in rows.enumerate() {
            if seen.insert((section, vector.variant(row), row.value.len())) {
                samples.push((vector, section, index, row));
            }
        }
    }

    let mut pairs = Vec::new();
    for &(vector, section, index, row) in &samples {
        pairs.extend(with_changed_bytes(
            vector,
            &row.key_bytes,
            Place::Key(index),
        ));
        let after_variant = row.value.start + 1..row.value.end;
        pairs.extend(with_changed_bytes(
            vector,
            &after_variant,
            Place::Value(index),
        ));

        for &(other_vector, other_section, _, other_row) in &samples {
            if other_section != section || other_vector.variant(other_row) == vector.variant(row) {
                continue;
            }
            let other_value = &other_vector.bytes[other_row.value.clone()];
            for value in [
                other_value,
                &overlaid(other_value, &vector.bytes[row.value.clone()]),
            ] {
                pairs.extend(vector.with_value(row, value).map(|b| Pair {
                    a: vector.clone(),
                    b,
                    place: Place::Variant(index),
                    position: 0,
                }));
            }
        }
    }
    pairs
}

/// Changes each of the `bytes` of `vector`, wherever the result is a valid file.
fn with_changed_bytes(vector: &Vector, bytes: &Range<usize>, place: Place) -> Vec<Pair> {
    let pair = |(position, offset)| {
        Some(Pair {
            b: vector.changed_at(offset)?,
            a: vector.clone(),
            place,
            position,
        })
    };
    bytes.clone().enumerate().filter_map(pair).collect()
}

/// Returns `value` with the bytes after its variant overwritten by `original`, as far as both
/// reach. If one variant only appends fields to the other, all their shared fields are then equal.
fn overlaid(value: &[u8], original: &[u8]) -> Vec<u8> {
    let mut value = value.to_vec();
    let shared = value.len().min(original.len());
    value[1..shared].copy_from_slice(&original[1..shared]);
    value
}

impl Pair {
    /// A key that is equal for pairs that differ in the same fields, as the libraries report them.
    fn class(&self) -> String {
        let (Place::Key(index) | Place::Value(index) | Place::Variant(index)) = self.place else {
            let [a, b] = [&self.a, &self.b].map(|vector| header_of(vector).fields());
            let changed = a.iter().zip(&b).filter(|(a, b)| a != b);
            let fields: Vec<_> = changed.map(|((name, a), _)| (name, a.is_some())).collect();
            return format!("{} {} {fields:?}", self.a.version, self.a.header.framing());
        };

        let [a, b] = [&self.a, &self.b].map(|vector| row_of(vector, index));
        let other_fields = b.fields();
        let mut changed = a.fields();
        changed.retain(|field| !other_fields.contains(field));
        let names: Vec<&str> = changed.iter().map(|(name, _)| *name).collect();
        let variants = (a.variant(), b.variant());
        format!("{} {variants:?} {} {names:?}", a.table(), a.id() == b.id())
    }
}

fn header_of(vector: &Vector) -> Versioned<Header> {
    let mut decoder = VersionedDecoder::new();
    decoder.push(&vector.bytes, |_| {}).expect("a valid file");
    decoder.header().expect("a header")
}

fn row_of(vector: &Vector, index: usize) -> AnyRow {
    let mut rows = Vec::new();
    let pushed = VersionedDecoder::new().push(&vector.bytes, |item| rows.extend(AnyRow::of(&item)));
    pushed.expect("a valid file");
    rows.swap_remove(index)
}
