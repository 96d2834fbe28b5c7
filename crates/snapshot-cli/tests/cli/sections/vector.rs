//! The accepted golden vectors, and their sections.
//!
//! The sections are found by the grammar in `docs/format.md` alone. This module knows neither their
//! number nor their names, so it cannot overlook the same section as the product.

use std::fs;
use std::ops::Range;

use snapshot_format::{DecodeError, FormatVersion, Framing, Header, VersionedDecoder};

use crate::support::names;

const KEY_LEN: usize = 32;
const CHECKSUM_LEN: usize = 8;

/// A valid snapshot file.
pub(super) struct Vector {
    pub(super) name: String,
    pub(super) bytes: Vec<u8>,
    pub(super) version: FormatVersion,
    pub(super) header: Header,
    /// The rows of each section, in file order.
    pub(super) sections: Vec<Vec<VectorRow>>,
}

#[derive(Clone)]
pub(super) struct VectorRow {
    pub(super) key: [u8; KEY_LEN],
    /// The offsets of the value in the file.
    pub(super) value: Range<usize>,
}

impl Vector {
    /// The accepted vectors of `version`, except chunks.
    pub(super) fn of(version: FormatVersion) -> Vec<Self> {
        let directory = test_support::golden::path(&format!("v{version}/accept"));
        names(&directory)
            .iter()
            .filter(|name| name.ends_with(".bin"))
            .map(|name| {
                let bytes = fs::read(directory.join(name)).expect("a vector");
                Self::parse(format!("v{version}/{name}"), bytes).expect("an accepted vector")
            })
            .filter(|vector| vector.header.chunk().is_whole())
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
        Ok(Self {
            name,
            version: decoded.version,
            header: decoded.header,
            sections: cursor.file(),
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

    /// This file with another byte at `offset`. Only a counted file can stay valid, because it has
    /// no checksum.
    pub(super) fn with_byte(&self, offset: usize, byte: u8) -> Result<Self, DecodeError> {
        let mut bytes = self.bytes.clone();
        bytes[offset] = byte;
        Self::parse(format!("{} with {byte} at {offset}", self.name), bytes)
    }

    /// The valid files that differ from this file in the lowest bit of one byte of `row`'s value.
    pub(super) fn changes_of(&self, row: &VectorRow) -> impl Iterator<Item = Self> {
        row.value
            .clone()
            .filter_map(|offset| self.with_byte(offset, self.bytes[offset] ^ 1).ok())
    }
}

/// A position in a valid snapshot file.
struct Cursor<'a> {
    bytes: &'a [u8],
    framing: Framing,
    offset: usize,
}

impl Cursor<'_> {
    fn file(&mut self) -> Vec<Vec<VectorRow>> {
        let _magic_and_version = self.take(8);
        let _header = self.field();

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
            return (0..self.number(8)).map(|_| self.row()).collect();
        }

        let mut rows = Vec::new();
        while self.number(1) == 1 {
            rows.push(self.row());
        }
        let _count = self.take(8);
        rows
    }

    fn row(&mut self) -> VectorRow {
        VectorRow {
            key: self.bytes[self.field()].try_into().expect("a key"),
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
