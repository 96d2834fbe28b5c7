//! Reduces a write batch to the operations of some column families (`ReadRecordFromWriteBatch`).
//!
//! A batch is a header and a list of operations. An operation is a tag, a column family, and one or
//! two strings, each after its length. The bytes arrive in fragments, and unwanted ones are never
//! stored, so a batch of slivers needs no memory.

use std::collections::BTreeMap;

/// Length of the header of a write batch: a sequence number and the number of operations.
pub(crate) const HEAD: usize = 12;

/// The offset of the number of operations in the header.
const COUNT: usize = 8;

/// The parts of a column family's operations that an extract keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Keep {
    /// Keys and values.
    Rows,
    /// Keys. Values that are put become empty.
    Keys,
}

/// The batch is malformed, or has an operation that nodes do not write.
pub(crate) struct Undecodable;

/// The layout of an operation.
#[derive(Clone, Copy, Default)]
struct Operation {
    tag: u8,
    /// Whether the ID of a column family follows the tag. Otherwise the ID is 0.
    has_family: bool,
    /// The number of strings that were not read yet.
    strings: u8,
}

impl Operation {
    const PUT: u8 = 0x1;
    const LOG_DATA: u8 = 0x3;
    const FAMILY_PUT: u8 = 0x5;
    const NOOP: u8 = 0xd;

    const fn of(tag: u8) -> Result<Self, Undecodable> {
        let (has_family, strings) = match tag {
            Self::NOOP => (false, 0),
            // Delete, single delete.
            0x0 | 0x7 | Self::LOG_DATA => (false, 1),
            0x4 | 0x8 => (true, 1),
            // Merge, delete range.
            0x2 | 0xf | Self::PUT => (false, 2),
            0x6 | 0xe | Self::FAMILY_PUT => (true, 2),
            _ => return Err(Undecodable),
        };
        Ok(Self {
            tag,
            has_family,
            strings,
        })
    }

    const fn changes_rows(self) -> bool {
        !matches!(self.tag, Self::NOOP | Self::LOG_DATA)
    }

    const fn is_at_put_value(self) -> bool {
        matches!(self.tag, Self::PUT | Self::FAMILY_PUT) && self.strings == 1
    }
}

/// The part of a batch that its next byte belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Tag,
    Family,
    Length,
    /// The header or a string, of which this many bytes are left.
    Bytes(usize),
}

/// Reduces one batch after the other.
pub(crate) struct BatchFilter {
    next: Next,
    number: Varint,
    operation: Operation,
    /// The parts of the current operation to keep; `None` while bytes are skipped.
    keep: Option<Keep>,
    operations: u64,
    kept_operations: u32,
    /// The header and the kept operations.
    kept: Vec<u8>,
}

impl BatchFilter {
    pub(crate) fn new() -> Self {
        Self {
            next: Next::Bytes(HEAD),
            number: Varint::default(),
            operation: Operation::default(),
            keep: Some(Keep::Rows),
            operations: 0,
            kept_operations: 0,
            kept: Vec::new(),
        }
    }

    /// Starts the next batch, and reuses the memory of the previous batch.
    pub(crate) fn restart(&mut self) {
        let mut kept = std::mem::take(&mut self.kept);
        kept.clear();
        *self = Self {
            kept,
            ..Self::new()
        };
    }

    /// Reads the next bytes of the batch. `wanted` has the IDs of the column families to keep.
    pub(crate) fn push(
        &mut self,
        mut bytes: &[u8],
        wanted: &BTreeMap<u32, Keep>,
    ) -> Result<(), Undecodable> {
        while let Some(&byte) = bytes.first() {
            let mut consumed = 1;
            match self.next {
                Next::Tag => {
                    self.operation = Operation::of(byte)?;
                    if self.operation.has_family {
                        self.next = Next::Family;
                    } else {
                        self.start_operation(0, wanted);
                    }
                }
                Next::Family => {
                    if let Some(family) = self.number.push(byte)? {
                        self.start_operation(family, wanted);
                    }
                }
                Next::Length => {
                    if let Some(length) = self.number.push(byte)? {
                        self.start_string(length);
                    }
                }
                Next::Bytes(left) => {
                    consumed = left.min(bytes.len());
                    if self.keep.is_some() {
                        self.kept.extend_from_slice(&bytes[..consumed]);
                    }
                    self.expect_bytes(left - consumed);
                }
            }
            bytes = &bytes[consumed..];
        }
        Ok(())
    }

    /// Returns the reduced batch, or `None` if it has no wanted operation.
    ///
    /// The batch keeps its sequence number, so its operations stay in order with all others.
    pub(crate) fn finish(&mut self) -> Result<Option<&[u8]>, Undecodable> {
        let count = self.kept.get_mut(COUNT..HEAD).ok_or(Undecodable)?;
        let operations = u32::try_from(self.operations).map_err(|_| Undecodable)?;
        if self.next != Next::Tag || *count != operations.to_le_bytes() {
            return Err(Undecodable);
        }

        count.copy_from_slice(&self.kept_operations.to_le_bytes());
        Ok((self.kept_operations > 0).then_some(&self.kept))
    }

    fn start_operation(&mut self, family: u32, wanted: &BTreeMap<u32, Keep>) {
        self.keep = None;
        if self.operation.changes_rows() {
            self.operations += 1;
            self.keep = wanted.get(&family).copied();
        }

        if self.keep.is_some() {
            self.kept_operations = self.kept_operations.saturating_add(1);
            self.kept.push(self.operation.tag);
            if self.operation.has_family {
                append_varint(&mut self.kept, family);
            }
        }
        self.expect_bytes(0);
    }

    fn start_string(&mut self, length: u32) {
        match self.keep {
            Some(Keep::Keys) if self.operation.is_at_put_value() => {
                append_varint(&mut self.kept, 0_u32);
                self.keep = None;
            }
            Some(_) => append_varint(&mut self.kept, length),
            None => {}
        }
        self.operation.strings -= 1;
        self.expect_bytes(length as usize);
    }

    /// Continues with `left` bytes of a string, or with what follows the string.
    const fn expect_bytes(&mut self, left: usize) {
        self.next = if left > 0 {
            Next::Bytes(left)
        } else if self.operation.strings > 0 {
            Next::Length
        } else {
            Next::Tag
        };
    }
}

/// The bytes of a variable-length integer that were read so far: 7 bits each, the lowest first.
#[derive(Default)]
struct Varint {
    value: u64,
    shift: u32,
}

impl Varint {
    /// Adds a byte, and returns the integer if that was its last byte.
    fn push(&mut self, byte: u8) -> Result<Option<u32>, Undecodable> {
        if self.shift >= u32::BITS {
            return Err(Undecodable);
        }
        self.value |= u64::from(byte & 0x7f) << self.shift;
        self.shift += 7;
        if byte & 0x80 != 0 {
            return Ok(None);
        }

        let value = std::mem::take(self).value;
        u32::try_from(value).map(Some).map_err(|_| Undecodable)
    }
}

pub(crate) fn append_varint(bytes: &mut Vec<u8>, value: impl Into<u64>) {
    let mut value = value.into();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}
