//! An independent writer of RocksDB's log format, which can also write invalid logs.
//!
//! A log consists of fixed-size blocks. A *logical record*, such as a write batch, is split at
//! block boundaries into *physical records*, each with a header. If RocksDB may reuse a file for a
//! later log, the file is *recyclable*, and each header also has the log number.

const BLOCK: usize = 32 * 1024;
/// A header has a checksum (4 bytes), the payload's length (2 bytes) and the record type (1 byte).
const HEADER_SIZE: usize = 7;
const RECYCLABLE_HEADER_SIZE: usize = HEADER_SIZE + size_of::<u32>();
/// RocksDB stores a checksum rotated, and with this constant added.
const CRC_MASK_DELTA: u32 = 0xa282_ead8;

/// Record types, as RocksDB numbers them.
pub(crate) const FULL: u8 = 1;
pub(crate) const FIRST: u8 = 2;
pub(crate) const MIDDLE: u8 = 3;
pub(crate) const LAST: u8 = 4;
/// A recyclable file adds this number to each of the four record types.
pub(crate) const RECYCLABLE: u8 = 4;

/// Builds a log file in memory.
#[derive(Clone, Default)]
pub(crate) struct LogWriter {
    pub(crate) bytes: Vec<u8>,
    /// The offset at which each logical record ends.
    pub(crate) ends: Vec<usize>,
    /// The log number to write into each header, for a recyclable file.
    pub(crate) number: Option<u32>,
}

impl LogWriter {
    pub(crate) fn recyclable(number: u32) -> Self {
        Self {
            number: Some(number),
            ..Self::default()
        }
    }

    fn header_size(&self) -> usize {
        if self.number.is_some() {
            RECYCLABLE_HEADER_SIZE
        } else {
            HEADER_SIZE
        }
    }

    /// Bytes left in the current block.
    pub(crate) fn room(&self) -> usize {
        BLOCK - self.bytes.len() % BLOCK
    }

    /// Pads the block with zeroes if no header fits any more.
    pub(crate) fn pad(&mut self) {
        if self.room() < self.header_size() {
            self.bytes.resize(self.bytes.len() + self.room(), 0);
        }
    }

    /// Appends one physical record, without checking its type or whether it fits into the block.
    pub(crate) fn physical(&mut self, type_byte: u8, payload: &[u8]) -> &mut Self {
        let mut checksummed = vec![type_byte];
        if let Some(number) = self.number {
            checksummed.extend_from_slice(&number.to_le_bytes());
        }
        checksummed.extend_from_slice(payload);
        let crc = crc32c::crc32c(&checksummed);
        let masked = crc.rotate_right(15).wrapping_add(CRC_MASK_DELTA);
        self.bytes.extend_from_slice(&masked.to_le_bytes());
        self.bytes
            .extend_from_slice(&u16::try_from(payload.len()).unwrap().to_le_bytes());
        self.bytes.extend_from_slice(&checksummed);
        self
    }

    /// Appends a logical record the way RocksDB does.
    pub(crate) fn record(&mut self, mut payload: &[u8]) -> &mut Self {
        let type_offset = if self.number.is_some() { RECYCLABLE } else { 0 };
        let mut is_first = true;
        loop {
            self.pad();
            let (fragment, rest) =
                payload.split_at(payload.len().min(self.room() - self.header_size()));
            let is_last = rest.is_empty();
            let type_byte = match (is_first, is_last) {
                (true, true) => FULL,
                (true, false) => FIRST,
                (false, false) => MIDDLE,
                (false, true) => LAST,
            };
            self.physical(type_byte + type_offset, fragment);
            payload = rest;
            is_first = false;
            if is_last {
                self.ends.push(self.bytes.len());
                return self;
            }
        }
    }

    /// Appends a write batch of `count` operations that take `length` bytes.
    pub(crate) fn batch(&mut self, sequence: u64, count: u32, length: usize) -> &mut Self {
        self.record(&batch(sequence, count, length))
    }
}

/// Encodes a write batch with a real header, and `length` filler bytes instead of operations.
pub(crate) fn batch(sequence: u64, count: u32, length: usize) -> Vec<u8> {
    let mut bytes = sequence.to_le_bytes().to_vec();
    bytes.extend_from_slice(&count.to_le_bytes());
    bytes.resize(bytes.len() + length, 0xab);
    bytes
}

/// Returns the offset at which each logical record ends. The file must not be recyclable.
pub(crate) fn record_ends(bytes: &[u8]) -> Vec<usize> {
    let mut ends = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let room = BLOCK - at % BLOCK;
        if room < HEADER_SIZE {
            at += room;
            continue;
        }
        let length = usize::from(u16::from_le_bytes([bytes[at + 4], bytes[at + 5]]));
        let type_byte = bytes[at + 6];
        at += HEADER_SIZE + length;
        if type_byte == FULL || type_byte == LAST {
            ends.push(at);
        }
    }
    ends
}
