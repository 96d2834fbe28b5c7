//! Loads the valid snapshots in `golden-vectors/v*/accept`, and locates their sections. A section
//! holds the rows of one table.
//!
//! The sections are found by the grammar in `docs/format.md` alone. This module knows neither their
//! number nor their names, so it cannot overlook the same section as the product.

use std::fs;
use std::ops::Range;

use snapshot_format::{DecodeError, FormatVersion, Framing, Header, VersionedDecoder};

use crate::support::names;

const KEY_LEN: usize = 32;
const COUNT_LEN: usize = 8;
const CHECKSUM_LEN: usize = 8;

/// A valid snapshot file.
#[derive(Clone)]
pub(super) struct Vector {
    pub(super) name: String,
    pub(super) bytes: Vec<u8>,
    pub(super) version: FormatVersion,
    pub(super) header: Header,
    /// The offsets of the header in the file.
    pub(super) header_bytes: Range<usize>,
    /// The rows of each section, in file order.
    pub(super) sections: Vec<Vec<VectorRow>>,
}

#[derive(Clone)]
pub(super) struct VectorRow {
    pub(super) key: [u8; KEY_LEN],
    /// The offsets of the key and of the value in the file.
    pub(super) key_bytes: Range<usize>,
    pub(super) value: Range<usize>,
}

impl Vector {
    /// The accepted vectors of `version`, except chunks.
    pub(super) fn of(version: FormatVersion) -> Vec<Self> {
        let mut vectors = Self::with_chunks(version);
        vectors.retain(|vector| vector.header.chunk().is_whole());
        vectors
    }

    /// A counted vector of `version` with rows in every section.
    pub(super) fn full(version: FormatVersion) -> Self {
        Self::of(version)
            .into_iter()
            .filter(Self::is_counted)
            .find(|vector| vector.sections.iter().all(|rows| !rows.is_empty()))
            .expect("a counted vector with rows in every section")
    }

    /// All accepted vectors of `version`, including chunks of split snapshots.
    pub(super) fn with_chunks(version: FormatVersion) -> Vec<Self> {
        let directory = test_support::golden::path(&format!("v{version}/accept"));
        names(&directory)
            .iter()
            .filter(|name| name.ends_with(".bin"))
            .map(|name| {
                let bytes = fs::read(directory.join(name)).expect("a vector");
                Self::parse(format!("v{version}/{name}"), bytes).expect("an accepted vector")
            })
            .collect()
    }

    pub(super) fn parse(name: String, bytes: Vec<u8>) -> Result<Self, DecodeError> {
        let mut decoder = VersionedDecoder::new();
        decoder.push(&bytes, |_| {})?;
        let decoded = decoder.end()?;

        let mut cursor = Cursor {
            bytes: &bytes,
            framing: decoded.header.framing(),
            offset: 0,
        };
        let _magic_and_version = cursor.take(8);
        Ok(Self {
            name,
            version: decoded.version,
            header: decoded.header,
            header_bytes: cursor.field(),
            sections: cursor.sections(),
            bytes,
        })
    }

    pub(super) fn is_counted(&self) -> bool {
        self.header.framing() == Framing::Counted
    }

    /// All rows, in file order.
    pub(super) fn rows(&self) -> impl Iterator<Item = &VectorRow> {
        self.sections.iter().flatten()
    }

    /// The keys and values of all rows, in an order that does not depend on the framing.
    pub(super) fn sorted_rows(&self) -> Vec<([u8; KEY_LEN], &[u8])> {
        let mut rows: Vec<_> = self
            .rows()
            .map(|row| (row.key, &self.bytes[row.value.clone()]))
            .collect();
        rows.sort_unstable();
        rows
    }

    /// The enum variant of the row's value, which is the value's first byte.
    pub(super) fn variant(&self, row: &VectorRow) -> u8 {
        self.bytes[row.value.start]
    }

    /// This file with another byte at `offset`. A sealed file gets a new checksum.
    pub(super) fn with_byte(&self, offset: usize, byte: u8) -> Result<Self, DecodeError> {
        let name = format!("{} with {byte} at {offset}", self.name);
        let mut bytes = self.bytes.clone();
        bytes[offset] = byte;

        let parsed = Self::parse(name.clone(), bytes.clone());
        let Err(DecodeError::ChecksumMismatch { expected, .. }) = parsed else {
            return parsed;
        };
        bytes.truncate(bytes.len() - CHECKSUM_LEN);
        bytes.extend(expected.0.to_be_bytes());
        Self::parse(name, bytes)
    }

    /// A valid file that differs from this file in one bit at `offset`, if there is one.
    pub(super) fn changed_at(&self, offset: usize) -> Option<Self> {
        (0..8).find_map(|bit| self.with_byte(offset, self.bytes[offset] ^ (1 << bit)).ok())
    }

    /// The valid files that differ from this file in one byte of `row`'s value.
    pub(super) fn changes_of(&self, row: &VectorRow) -> impl Iterator<Item = Self> {
        row.value
            .clone()
            .filter_map(|offset| self.changed_at(offset))
    }

    /// This file with another value in the last row of the section at `index`.
    pub(super) fn changed_in(&self, index: usize) -> Self {
        let row = self.sections[index].last().expect("a row");
        self.changes_of(row).last().expect("a valid change")
    }

    /// This counted file without the rows of the section at `index`.
    #[cfg(feature = "database")]
    pub(super) fn without_rows_in(&self, index: usize) -> Self {
        let rows = &self.sections[index];
        // The count and one byte with the key's length precede the first key.
        let start = rows[0].key_bytes.start - 1 - COUNT_LEN;
        let end = rows[rows.len() - 1].value.end;

        let bytes = [&self.bytes[..start], &[0; COUNT_LEN], &self.bytes[end..]].concat();
        Self::parse(self.name.clone(), bytes).expect("a valid snapshot")
    }

    /// This counted file with another `value` in `row`, if that is valid.
    pub(super) fn with_value(&self, row: &VectorRow, value: &[u8]) -> Option<Self> {
        let mut bytes = self.bytes[..row.key_bytes.end].to_vec();
        // A value has at most 1 KiB, so its length in ULEB128 has one or two bytes.
        let [low, high] =
            [value.len() % 0x80, value.len() / 0x80].map(|part| part.to_le_bytes()[0]);
        match high {
            0 => bytes.push(low),
            _ => bytes.extend([low | 0x80, high]),
        }
        bytes.extend(value);
        bytes.extend(&self.bytes[row.value.end..]);

        let name = format!("{} with {value:02x?} at {}", self.name, row.value.start);
        Self::parse(name, bytes).ok()
    }
}

/// A position in a valid snapshot file.
struct Cursor<'a> {
    bytes: &'a [u8],
    framing: Framing,
    offset: usize,
}

impl Cursor<'_> {
    fn sections(&mut self) -> Vec<Vec<VectorRow>> {
        let end = match self.framing {
            Framing::Sealed => self.bytes.len() - CHECKSUM_LEN,
            Framing::Counted => self.bytes.len(),
        };
        let mut sections = Vec::new();
        while self.offset < end {
            sections.push(self.section());
        }
        sections
    }

    fn section(&mut self) -> Vec<VectorRow> {
        let _tag = self.take(1);
        if self.framing == Framing::Counted {
            return (0..self.number(COUNT_LEN)).map(|_| self.row()).collect();
        }

        // In the sealed framing, the byte 1 precedes each row, and the count comes last.
        let mut rows = Vec::new();
        while self.number(1) == 1 {
            rows.push(self.row());
        }
        let _count = self.take(COUNT_LEN);
        rows
    }

    fn row(&mut self) -> VectorRow {
        let key_bytes = self.field();
        VectorRow {
            key: self.bytes[key_bytes.clone()].try_into().expect("a key"),
            key_bytes,
            value: self.field(),
        }
    }

    /// Skips a length and that many bytes, and returns the offsets of these bytes.
    fn field(&mut self) -> Range<usize> {
        let len = match self.framing {
            Framing::Sealed => self.number(4),
            Framing::Counted => self.uleb128(),
        };
        self.take(len)
    }

    fn uleb128(&mut self) -> usize {
        match self.number(1) {
            last @ ..0x80 => last,
            byte => byte - 0x80 + (self.uleb128() << 7),
        }
    }

    /// Reads a big-endian number of `len` bytes.
    fn number(&mut self, len: usize) -> usize {
        self.bytes[self.take(len)]
            .iter()
            .fold(0, |number, byte| number << 8 | usize::from(*byte))
    }

    fn take(&mut self, len: usize) -> Range<usize> {
        self.offset += len;
        self.offset - len..self.offset
    }
}
