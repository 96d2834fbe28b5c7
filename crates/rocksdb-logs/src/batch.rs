//! Reduces a write batch, which is one record of the WAL, to the operations of some column
//! families.
//!
//! A batch is a header and a list of operations (RocksDB's `ReadRecordFromWriteBatch`). An
//! operation is a tag, an optional column family ID, and up to two length-prefixed strings, such as
//! a key and a value. The batch arrives in fragments, and unwanted bytes are never stored, so a
//! large batch of slivers needs no memory.

use std::collections::BTreeMap;

/// Length of the header of a write batch: a sequence number and the number of operations.
pub(crate) const BATCH_HEADER_LEN: usize = 12;

/// The offset of the number of operations in the header.
const COUNT_OFFSET: usize = 8;

/// The header of a write batch.
pub(crate) struct BatchHeader {
    /// The sequence number of the first operation.
    pub(crate) sequence: u64,
    /// The number of operations.
    pub(crate) count: u64,
}

impl BatchHeader {
    /// Parses the start of `batch`. Returns `None` if it is too short.
    pub(crate) fn parse(batch: &[u8]) -> Option<Self> {
        let (sequence, rest) = batch.split_first_chunk()?;
        let count = rest.first_chunk()?;
        Some(Self {
            sequence: u64::from_le_bytes(*sequence),
            count: u32::from_le_bytes(*count).into(),
        })
    }
}

/// The parts of a column family's operations to keep when the WAL is filtered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Keep {
    /// Keys and values.
    Rows,
    /// Only keys: the value of each put is replaced with an empty value.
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
    unread_strings: u8,
}

impl Operation {
    const DELETE: u8 = 0x0;
    const PUT: u8 = 0x1;
    const MERGE: u8 = 0x2;
    const LOG_DATA: u8 = 0x3;
    const FAMILY_DELETE: u8 = 0x4;
    const FAMILY_PUT: u8 = 0x5;
    const FAMILY_MERGE: u8 = 0x6;
    const SINGLE_DELETE: u8 = 0x7;
    const FAMILY_SINGLE_DELETE: u8 = 0x8;
    const NOOP: u8 = 0xd;
    const FAMILY_DELETE_RANGE: u8 = 0xe;
    const DELETE_RANGE: u8 = 0xf;

    const fn from_tag(tag: u8) -> Result<Self, Undecodable> {
        let (has_family, unread_strings) = match tag {
            Self::NOOP => (false, 0),
            Self::DELETE | Self::SINGLE_DELETE | Self::LOG_DATA => (false, 1),
            Self::FAMILY_DELETE | Self::FAMILY_SINGLE_DELETE => (true, 1),
            Self::PUT | Self::MERGE | Self::DELETE_RANGE => (false, 2),
            Self::FAMILY_PUT | Self::FAMILY_MERGE | Self::FAMILY_DELETE_RANGE => (true, 2),
            _ => return Err(Undecodable),
        };
        Ok(Self {
            tag,
            has_family,
            unread_strings,
        })
    }

    const fn changes_rows(self) -> bool {
        !matches!(self.tag, Self::NOOP | Self::LOG_DATA)
    }

    const fn is_at_put_value(self) -> bool {
        matches!(self.tag, Self::PUT | Self::FAMILY_PUT) && self.unread_strings == 1
    }
}

/// The part of a batch that its next byte belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Tag,
    Family,
    Length,
    /// The header or a string, of which this many bytes are left.
    Bytes(usize),
}

/// A streaming parser that reduces one batch at a time.
pub(crate) struct BatchFilter {
    state: State,
    /// The column family ID or string length that is being read.
    varint: Varint,
    operation: Operation,
    /// The parts of the current operation to keep; `None` while bytes are skipped.
    keep: Option<Keep>,
    seen_operations: u64,
    kept_operations: u32,
    /// The header and the kept operations.
    output: Vec<u8>,
}

impl BatchFilter {
    pub(crate) fn new() -> Self {
        Self {
            state: State::Bytes(BATCH_HEADER_LEN),
            varint: Varint::default(),
            operation: Operation::default(),
            // The header is always copied to the output.
            keep: Some(Keep::Rows),
            seen_operations: 0,
            kept_operations: 0,
            output: Vec::new(),
        }
    }

    /// Starts the next batch, and reuses the memory of the previous batch.
    pub(crate) fn restart(&mut self) {
        let mut output = std::mem::take(&mut self.output);
        output.clear();
        *self = Self {
            output,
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
            match self.state {
                State::Tag => {
                    self.operation = Operation::from_tag(byte)?;
                    if self.operation.has_family {
                        self.state = State::Family;
                    } else {
                        self.start_operation(0, wanted);
                    }
                }
                State::Family => {
                    if let Some(family) = self.varint.push(byte)? {
                        self.start_operation(family, wanted);
                    }
                }
                State::Length => {
                    if let Some(length) = self.varint.push(byte)? {
                        self.start_string(length);
                    }
                }
                State::Bytes(remaining) => {
                    consumed = remaining.min(bytes.len());
                    if self.keep.is_some() {
                        self.output.extend_from_slice(&bytes[..consumed]);
                    }
                    self.expect_bytes(remaining - consumed);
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
        let count_field = self
            .output
            .get_mut(COUNT_OFFSET..BATCH_HEADER_LEN)
            .ok_or(Undecodable)?;
        let operations = u32::try_from(self.seen_operations).map_err(|_| Undecodable)?;
        let is_truncated = self.state != State::Tag;
        if is_truncated || *count_field != operations.to_le_bytes() {
            return Err(Undecodable);
        }

        count_field.copy_from_slice(&self.kept_operations.to_le_bytes());
        if self.kept_operations == 0 {
            return Ok(None);
        }
        Ok(Some(&self.output))
    }

    fn start_operation(&mut self, family: u32, wanted: &BTreeMap<u32, Keep>) {
        self.keep = None;
        if self.operation.changes_rows() {
            self.seen_operations += 1;
            self.keep = wanted.get(&family).copied();
        }

        if self.keep.is_some() {
            self.kept_operations = self.kept_operations.saturating_add(1);
            self.output.push(self.operation.tag);
            if self.operation.has_family {
                append_varint(&mut self.output, family);
            }
        }
        self.expect_bytes(0);
    }

    fn start_string(&mut self, length: u32) {
        match self.keep {
            Some(Keep::Keys) if self.operation.is_at_put_value() => {
                // Write an empty value, and skip the bytes of the original value.
                append_varint(&mut self.output, 0_u32);
                self.keep = None;
            }
            Some(_) => append_varint(&mut self.output, length),
            None => {}
        }
        self.operation.unread_strings -= 1;
        self.expect_bytes(length as usize);
    }

    /// Expects `remaining` more bytes of a string. If that is 0, expects the next string of the
    /// operation, or else the next operation.
    const fn expect_bytes(&mut self, remaining: usize) {
        self.state = if remaining > 0 {
            State::Bytes(remaining)
        } else if self.operation.unread_strings > 0 {
            State::Length
        } else {
            State::Tag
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
