//! Reads and writes the physical records of a RocksDB log file, which is a WAL or a manifest.
//!
//! The file consists of 32 KiB blocks. A logical record, such as a write batch, is split into
//! fragments where it crosses the end of a block, and `records.rs` joins them. Each fragment is
//! stored as a *physical record*:
//!
//! ```text
//! checksum (4 bytes) | payload length (2) | type (1) | log number (4, optional) | payload
//! ```
//!
//! RocksDB can *recycle* the file of an old WAL, by overwriting it from the start. The headers are
//! then *numbered*: the log number distinguishes this log's *own* records from the leftovers of the
//! old log.

use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use crate::batch::BatchHeader;
use crate::error::{Fault, LogKind, WalError, io_error};

/// Records never cross the border of a block of this many bytes.
pub(crate) const BLOCK_SIZE: usize = 32 * 1024;
/// The kernel appends to a file in pages of this many bytes (`generic_perform_write`).
pub(crate) const PAGE_SIZE: u64 = 4096;
/// The length of a header without a log number.
const HEADER_LEN: usize = 7;
/// The offset of the type in a header. The checksum covers the record from here on.
const TYPE_OFFSET: usize = 6;
/// The length of the log number in a numbered header.
const LOG_NUMBER_LEN: usize = 4;
/// RocksDB *masks* a stored checksum: it rotates the bits and adds this value, because checksums of
/// data that contains checksums are weak.
const MASK_DELTA: u32 = 0xa282_ead8;
/// The polynomial of the checksum, CRC-32C, with the lowest power in the highest bit.
const CRC_POLYNOMIAL: u32 = 0x82f6_3b78;

/// A disk loses writes in units of at least this many bytes.
const SECTOR_SIZE: u64 = 512;
/// The numbers of trailing zeroes that are too many for the checksum to judge, but few enough to be
/// the high bytes of a record's last integers. They show a lost write only if they fill a sector.
const ORDINARY_ZEROES: Range<usize> = 4..12;

// The record types (RocksDB's `log::RecordType`).
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;
const NUMBERED_FULL: u8 = 5;
const NUMBERED_FIRST: u8 = 6;
const NUMBERED_MIDDLE: u8 = 7;
const NUMBERED_LAST: u8 = 8;
const SET_COMPRESSION: u8 = 9;
const TIMESTAMP_SIZE: u8 = 10;
const NUMBERED_TIMESTAMP_SIZE: u8 = 11;
/// Types with this bit may be skipped by a reader that does not know them.
const SAFE_TO_IGNORE: u8 = 0x80;

/// A log file to read.
#[derive(Clone, Copy)]
pub(crate) struct Log<'a> {
    pub(crate) path: &'a Path,
    pub(crate) kind: LogKind,
    pub(crate) number: u64,
}

impl<'a> Log<'a> {
    /// A manifest is never recycled, so its records carry no number.
    pub(crate) fn manifest(path: &'a Path) -> Self {
        Self {
            path,
            kind: LogKind::Manifest,
            number: 0,
        }
    }

    pub(crate) fn damaged(&self, offset: u64, fault: Fault) -> WalError {
        WalError::Damaged {
            path: self.path.to_path_buf(),
            kind: self.kind,
            offset,
            fault,
        }
    }
}

/// What a physical record is: a whole logical record, a fragment of one, or a note about the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Full,
    First,
    Middle,
    Last,
    /// Says that the payloads after it are compressed.
    Compression,
    /// Says something else about the file and belongs to no record.
    Metadata,
}

/// An intact physical record.
pub(crate) struct PhysicalRecord<'a> {
    pub(crate) role: Role,
    /// Offset of its header from the start of the file, in bytes.
    pub(crate) offset: u64,
    pub(crate) payload: &'a [u8],
}

/// Harmless bytes after the last record of a file, which RocksDB ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// Space that was reserved and never written.
    Zeroes,
    /// The rest of the older file that this one was recycled from.
    OlderLog,
}

/// Reads the physical records of one file, with one block in memory.
pub(crate) struct PhysicalReader<'a, R> {
    source: R,
    log: Log<'a>,
    /// The low 32 bits of the file's number, which numbered headers repeat.
    number: u32,
    /// The current block, shorter than [`BLOCK_SIZE`] at the end of the file.
    block: Vec<u8>,
    /// Where the current block starts in the file.
    block_start: u64,
    /// Where the next record starts in the block.
    position: usize,
    /// Whether headers carry the number of the file, as those of recycled files do; known from the
    /// first record on.
    numbered: Option<bool>,
    /// The sequence number after the last write batch that has begun, in a WAL.
    next_sequence: Option<u64>,
    /// Where the last record ended, in bytes from the start of the file.
    pub(crate) records_end: u64,
    /// What follows the last record.
    pub(crate) tail: Option<Tail>,
}

impl<'a, R: Read> PhysicalReader<'a, R> {
    pub(crate) fn new(source: R, log: Log<'a>) -> Self {
        Self {
            source,
            log,
            number: log.number as u32,
            block: Vec::with_capacity(BLOCK_SIZE),
            block_start: 0,
            // Start at the end of an imaginary block, so that the first read loads a block.
            position: BLOCK_SIZE,
            numbered: None,
            next_sequence: None,
            records_end: 0,
            tail: None,
        }
    }

    /// Returns the next record, or `None` after the last one.
    pub(crate) fn next(&mut self) -> Result<Option<PhysicalRecord<'_>>, WalError> {
        if self.tail.is_some() || !self.seek_record()? {
            return Ok(None);
        }

        let offset = self.block_start + self.position as u64;
        let header = match parse(self.rest(), BLOCK_SIZE - self.position) {
            Ok(header) => header,
            Err(fault) => {
                self.accept_tail_or_fail(offset, fault)?;
                return Ok(None);
            }
        };
        if let Some(got) = header.number
            && got != self.number
        {
            // A recycled file that has no record of its own yet begins with a leftover record.
            self.numbered.get_or_insert(true);
            let expected = self.number;
            self.accept_tail_or_fail(offset, Fault::ForeignRecord { expected, got })?;
            return Ok(None);
        }

        let Some(role) = role(header.type_byte, self.log.kind) else {
            let got = header.type_byte;
            return Err(self.log.damaged(offset, Fault::UnknownType { got }));
        };
        // A compression record has no log number, even in a recycled file.
        if role != Role::Compression {
            let is_record_numbered = header.number.is_some();
            let is_file_numbered = *self.numbered.get_or_insert(is_record_numbered);
            if is_record_numbered != is_file_numbered {
                return Err(self.log.damaged(offset, Fault::MixedHeaders));
            }
        }

        let payload_start = self.position + header.lengths.header;
        self.position = payload_start + header.lengths.payload;
        self.records_end = self.block_start + self.position as u64;
        let payload = self
            .block
            .get(payload_start..self.position)
            .unwrap_or_default();
        if matches!(role, Role::Full | Role::First) {
            self.next_sequence = sequences_of(payload).map(|batch| batch.end);
        }
        Ok(Some(PhysicalRecord {
            role,
            offset,
            payload,
        }))
    }

    fn is_recycled(&self) -> bool {
        self.numbered == Some(true)
    }

    /// The bytes of the block that have not been read.
    fn rest(&self) -> &[u8] {
        self.block.get(self.position..).unwrap_or_default()
    }

    /// Skips the padding at the end of a block. Returns `false` at the end of the file.
    fn seek_record(&mut self) -> Result<bool, WalError> {
        let header_length = if self.is_recycled() {
            HEADER_LEN + LOG_NUMBER_LEN
        } else {
            HEADER_LEN
        };
        while BLOCK_SIZE - self.position < header_length {
            if self.rest().iter().any(|byte| *byte != 0) {
                let offset = self.block_start + self.position as u64;
                self.accept_tail_or_fail(offset, Fault::Padding)?;
                return Ok(false);
            }
            self.next_block()?;
        }
        Ok(!self.rest().is_empty())
    }

    fn next_block(&mut self) -> Result<(), WalError> {
        self.block_start += self.block.len() as u64;
        self.position = 0;
        // `read_to_end` would need several system calls for a block.
        self.block.resize(BLOCK_SIZE, 0);
        let mut filled = 0;
        while filled < BLOCK_SIZE {
            match self.source.read(&mut self.block[filled..]) {
                Ok(0) => break,
                Ok(length) => filled += length,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(io_error(self.log.path)(error)),
            }
        }
        self.block.truncate(filled);
        Ok(())
    }

    /// Decides what it means that `fault` prevents reading a record at `offset`, the reader's
    /// position. Returns `Ok` if the rest of the file is harmless, and records its [`Tail`], if
    /// any. Otherwise the file is corrupt, and the error has `fault` or a more precise fault.
    fn accept_tail_or_fail(&mut self, offset: u64, fault: Fault) -> Result<(), WalError> {
        let is_wal = self.log.kind == LogKind::Wal;
        // The unreadable record, and the rest of its block.
        let unreadable = self.rest().to_vec();
        let remainder = self.read_remainder()?;

        // Only zeroes remain, so the log ends here. A few zeroes could be the start of a truncated
        // record. Rejecting them would gain little: a file that is truncated exactly between two
        // records also looks intact.
        if remainder.trailing_zeroes == remainder.length {
            // RocksDB ignores trailing bytes that are too few for a header
            // (`log::Reader::ReadMore`). A manifest that ends with so few zeroes is therefore
            // accepted without a `Tail`.
            if is_wal || remainder.length >= HEADER_LEN {
                self.tail = Some(Tail::Zeroes);
            }
            return Ok(());
        }

        // If the log continues after the unreadable record, that record is corrupt. A payload that
        // seems truncated is handled first, because it needs stronger evidence in a WAL, and is
        // reported as `WrongLength`. Any other fault is reported unchanged.
        let mut log_continues = remainder.has_own_record;
        if let Fault::TruncatedPayload { expected, got } = fault {
            if log_continues && is_wal {
                // The truncated payload may be a user's blob that contains log records. So an
                // intact record within it is not enough evidence.
                log_continues = self.ends_after_complete_write(offset, &unreadable)
                    || self.has_next_batch(&unreadable);
            }
            if log_continues || has_wrong_length_or_type(&unreadable) {
                let fault = Fault::WrongLength { expected, got };
                return Err(self.log.damaged(offset, fault));
            }
        }
        if log_continues && is_wal && remainder.has_zeroes_from_within(&unreadable) {
            // The intact record is within the unreadable one, so it may be a user's blob, too.
            log_continues = self.has_next_batch(&unreadable);
        }
        if log_continues {
            return Err(self.log.damaged(offset, fault));
        }

        // RocksDB stops reading a recycled file at the first header with the number of another log,
        // without verifying the checksum. This reader first rules out that the bytes are a damaged
        // record of this log. Padding is too short to hold a record, so it needs no such check.
        let is_leftover = self.is_recycled()
            && (fault == Fault::Padding || !is_damaged_own_record(&unreadable, self.number));
        if is_leftover {
            self.tail = Some(Tail::OlderLog);
            return Ok(());
        }

        // In a manifest, a wrong checksum is always corruption: RocksDB does not read past it.
        if is_wal
            && matches!(fault, Fault::Checksum { .. })
            && self.is_partly_written(offset, &unreadable, &remainder)
        {
            return Err(self.log.damaged(offset, Fault::Overwritten));
        }
        Err(self.log.damaged(offset, fault))
    }

    /// Whether the last record, at the start of `rest`, has a wrong checksum because only a part of
    /// it was written over the old contents of the file: zeroes, or an older log.
    /// `offset` is the record's position in the file.
    fn is_partly_written(&self, offset: u64, rest: &[u8], remainder: &Remainder) -> bool {
        // Writing stopped within the header: no record has the type 0.
        if remainder.written_length() <= TYPE_OFFSET {
            return true;
        }
        if has_wrong_length_or_type(rest) {
            return false;
        }

        let ends_in_zeroes = remainder.has_zeroes_from_within(rest);
        let has_bytes_after_record = remainder.length > Lengths::of(rest).total();
        if has_bytes_after_record {
            return ends_in_zeroes || self.is_recycled();
        }
        // The file ends with the record. Many records end in zeroes as they are written, so those
        // zeroes need not be the cause.
        let zeroes = remainder.trailing_zeroes;
        let file_length = offset + remainder.length as u64;
        let bytes_in_last_sector = (file_length - 1) % SECTOR_SIZE + 1;
        let fills_last_sector = zeroes as u64 >= bytes_in_last_sector;
        if ORDINARY_ZEROES.contains(&zeroes) && !fills_last_sector {
            return false;
        }
        ends_in_zeroes && !is_corrupt_before_zeroes(rest, zeroes)
    }

    /// Reads on to the end of the file. After an intact record of this file, stops at the first
    /// block that does not end in zeroes.
    fn read_remainder(&mut self) -> Result<Remainder, WalError> {
        let mut remainder = Remainder::default();
        loop {
            let rest = self.rest();
            // Skip the very first byte, where reading a record has already failed.
            let search_from = if remainder.length == 0 { 1 } else { 0 };
            remainder.has_own_record = remainder.has_own_record
                || (search_from..rest.len())
                    .any(|start| self.starts_with_own_record(&rest[start..]));
            remainder.length += rest.len();
            remainder.trailing_zeroes = match rest.iter().rposition(|byte| *byte != 0) {
                Some(last_nonzero) => rest.len() - last_nonzero - 1,
                None => remainder.trailing_zeroes + rest.len(),
            };
            self.next_block()?;
            let is_decided = remainder.has_own_record && remainder.trailing_zeroes == 0;
            if self.block.is_empty() || is_decided {
                return Ok(remainder);
            }
        }
    }

    /// Whether the file, whose bytes from `offset` on are `rest`, ends with an intact record.
    fn ends_after_complete_write(&self, offset: u64, rest: &[u8]) -> bool {
        let file_length = offset + rest.len() as u64;
        // An interrupted write ends at a page boundary. An intact record that ends there may be
        // just a part of that write's payload.
        if file_length.is_multiple_of(PAGE_SIZE) {
            return false;
        }

        (1..rest.len()).any(|start| {
            let last = &rest[start..];
            Lengths::of(last).total() == last.len() && self.starts_with_own_record(last)
        })
    }

    /// Whether an intact write batch in `rest` continues the sequence numbers of this log. A log
    /// inside a user's blob has other numbers.
    fn has_next_batch(&self, rest: &[u8]) -> bool {
        let batch_at = |start: usize| {
            let record = &rest[start..];
            sequences_of(record.get(Lengths::of(record).header..)?)
        };
        // The unreadable record may still have an intact batch header. Use its sequence numbers,
        // unless they contradict the previous batch.
        let next_sequence = match (batch_at(0), self.next_sequence) {
            (Some(unreadable), None) => unreadable.end,
            (Some(unreadable), Some(expected)) if unreadable.start == expected => unreadable.end,
            (_, Some(expected)) => expected,
            (None, None) => return false,
        };

        (1..rest.len()).any(|start| {
            // Each operation uses one sequence number and occupies at least one byte. So the
            // `start` bytes that are skipped can advance the sequence number by at most `start`.
            let plausible = next_sequence..=next_sequence.saturating_add(start as u64);
            batch_at(start).is_some_and(|batch| plausible.contains(&batch.start))
                && self.starts_with_own_record(&rest[start..])
        })
    }

    /// Whether `rest` begins with an intact record of this file.
    fn starts_with_own_record(&self, rest: &[u8]) -> bool {
        let is_recycled = self.is_recycled();
        // Comparing a few bytes first avoids most checksums.
        let may_be_own = if is_recycled {
            number_of(rest) == Some(self.number)
        } else {
            matches!(rest.get(TYPE_OFFSET), Some(&(FULL..=LAST)))
        };
        may_be_own
            && parse(rest, rest.len()).is_ok_and(|header| header.number.is_some() == is_recycled)
    }
}

/// The bytes after the last readable record.
#[derive(Default)]
struct Remainder {
    length: usize,
    trailing_zeroes: usize,
    /// Whether an intact record of the file is among them.
    has_own_record: bool,
}

impl Remainder {
    /// The length without the trailing zeroes.
    const fn written_length(&self) -> usize {
        self.length - self.trailing_zeroes
    }

    /// Whether the trailing zeroes start within the unreadable record at the start of `rest`.
    fn has_zeroes_from_within(&self, rest: &[u8]) -> bool {
        let record_length = Lengths::of(rest).total();
        self.written_length() < record_length && record_length <= rest.len()
    }
}

/// The header of a record whose checksum matches.
struct Header {
    type_byte: u8,
    number: Option<u32>,
    lengths: Lengths,
}

/// The lengths that a record claims to have, in bytes.
struct Lengths {
    /// The length of the header, with the log number if it has one.
    header: usize,
    payload: usize,
}

impl Lengths {
    /// Reads the header at the start of `rest`. A truncated header counts as an empty record.
    fn of(rest: &[u8]) -> Self {
        let header = rest.first_chunk().copied().unwrap_or([0; HEADER_LEN]);
        let [.., length_low, length_high, type_byte] = header;
        let number_length = if is_numbered(type_byte) {
            LOG_NUMBER_LEN
        } else {
            0
        };
        Self {
            header: HEADER_LEN + number_length,
            payload: u16::from_le_bytes([length_low, length_high]).into(),
        }
    }

    const fn total(&self) -> usize {
        self.header + self.payload
    }
}

/// Parses the record at the start of `rest`, and verifies its checksum. `room` is the distance to
/// the end of the block. `rest` is shorter than `room` if the file ends within the block.
fn parse(rest: &[u8], room: usize) -> Result<Header, Fault> {
    let truncated_header = Fault::TruncatedHeader { got: rest.len() };
    let (Some(expected), Some(type_byte)) = (checksum_of(rest), rest.get(TYPE_OFFSET)) else {
        return Err(truncated_header);
    };
    if rest.iter().take(HEADER_LEN).all(|byte| *byte == 0) {
        return Err(Fault::Zeroed);
    }

    let lengths = Lengths::of(rest);
    let Lengths { header, payload } = lengths;
    let room = room.saturating_sub(header);
    if payload > room {
        let length = payload;
        return Err(Fault::LengthPastBlock { length, room });
    }
    let Some(body) = rest.get(header..) else {
        return Err(truncated_header);
    };
    let Some(checksummed) = rest.get(TYPE_OFFSET..header + payload) else {
        return Err(Fault::TruncatedPayload {
            expected: payload,
            got: body.len(),
        });
    };

    let got = crc32c::crc32c(checksummed);
    if got != expected {
        return Err(Fault::Checksum { expected, got });
    }
    let number = if is_numbered(*type_byte) {
        number_of(rest)
    } else {
        None
    };
    Ok(Header {
        type_byte: *type_byte,
        number,
        lengths,
    })
}

/// Appends `record` to the log `out`, and updates its `length` (`log::Writer::AddRecord`).
pub(crate) fn append_record(
    out: &mut impl Write,
    length: &mut u64,
    mut record: &[u8],
) -> io::Result<()> {
    let mut is_first = true;
    while is_first || !record.is_empty() {
        let room = BLOCK_SIZE - (*length % BLOCK_SIZE as u64) as usize;
        if room < HEADER_LEN {
            // No header fits, so pad the block with zeroes.
            out.write_all(&[0; HEADER_LEN][..room])?;
            *length += room as u64;
            continue;
        }

        let (payload, rest) = record.split_at(record.len().min(room - HEADER_LEN));
        let is_last = rest.is_empty();
        let type_byte = match (is_first, is_last) {
            (true, true) => FULL,
            (true, false) => FIRST,
            (false, false) => MIDDLE,
            (false, true) => LAST,
        };
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&[type_byte]), payload);
        let checksum = masked(checksum).to_le_bytes();
        let size = (payload.len() as u16).to_le_bytes();
        out.write_all(&[&checksum[..], &size, &[type_byte], payload].concat())?;

        *length += (HEADER_LEN + payload.len()) as u64;
        record = rest;
        is_first = false;
    }
    Ok(())
}

/// The sequence numbers of the write batch at the start of `payload`.
fn sequences_of(payload: &[u8]) -> Option<Range<u64>> {
    let BatchHeader { sequence, count } = BatchHeader::parse(payload)?;
    Some(sequence..sequence.saturating_add(count))
}

/// The log number in the header of a record that has one.
fn number_of(rest: &[u8]) -> Option<u32> {
    let number = rest.get(HEADER_LEN..)?.first_chunk::<LOG_NUMBER_LEN>()?;
    Some(u32::from_le_bytes(*number))
}

/// Whether the unreadable record at the start of `rest` is a truncated or corrupt record of the log
/// `number`, rather than a leftover of an older log.
fn is_damaged_own_record(rest: &[u8], number: u32) -> bool {
    let Lengths { header, payload } = Lengths::of(rest);
    let Some(payload) = rest.get(header..header + payload) else {
        return number_of(rest).is_none_or(|got| got == number);
    };
    if number_of(rest) == Some(number) {
        return true;
    }

    // If only the log number is corrupt, the checksum matches with the right number in its place.
    let checksum = crc32c::crc32c(rest.get(TYPE_OFFSET..HEADER_LEN).unwrap_or_default());
    let checksum = crc32c::crc32c_append(checksum, &number.to_le_bytes());
    checksum_of(rest) == Some(crc32c::crc32c_append(checksum, payload))
}

/// Whether the unreadable record at the start of `rest` is intact except for the length or type in
/// its header. Tries every length and fragment type, to find one for which the checksum matches.
fn has_wrong_length_or_type(rest: &[u8]) -> bool {
    let Some([stored_type, body @ ..]) = rest.get(TYPE_OFFSET..) else {
        return false;
    };
    let stored_checksum = checksum_of(rest);
    for type_byte in [*stored_type, FULL, FIRST, MIDDLE, LAST] {
        let mut checksum = crc32c::crc32c(&[type_byte]);
        if stored_checksum == Some(checksum) {
            return true;
        }
        for &byte in body {
            checksum = crc32c::crc32c_append(checksum, &[byte]);
            if stored_checksum == Some(checksum) {
                return true;
            }
        }
    }
    false
}

/// Whether the wrong checksum of `record` shows a change before its last `zeroes` bytes, which are
/// zero.
///
/// A CRC is linear, so the difference between the two checksums depends only on the changed bits.
/// Running the CRC backwards from the end of the record reveals those bits when it reaches them.
fn is_corrupt_before_zeroes(record: &[u8], zeroes: usize) -> bool {
    let (Some(stored), Some(covered)) = (checksum_of(record), record.get(TYPE_OFFSET..)) else {
        return false;
    };
    let computed = crc32c::crc32c(covered);
    let zero_bits = 8 * zeroes;
    let mut difference = stored ^ computed;
    for _ in 0..zero_bits {
        difference = rewind_crc(difference);
    }

    // If the zeroes are shorter than the checksum, `difference` has the bits that they replaced.
    // Any further bit was changed elsewhere.
    if zero_bits < u32::BITS as usize {
        return difference >> zero_bits != 0;
    }

    // Longer zeroes can explain any checksum. A single flipped bit is the better explanation if it
    // fits, because that happens by chance for fewer than 1 in 10,000 records.
    let has_flip_in_checksum = (masked(stored) ^ masked(computed)).is_power_of_two();
    if has_flip_in_checksum {
        return true;
    }
    for _ in zero_bits..8 * covered.len() {
        difference = rewind_crc(difference);
        if difference == 1 {
            return true;
        }
    }
    false
}

/// The state of a CRC before it processed one zero bit.
const fn rewind_crc(state: u32) -> u32 {
    let was_lowest_bit_set = state >> 31 == 1;
    if was_lowest_bit_set {
        ((state ^ CRC_POLYNOMIAL) << 1) | 1
    } else {
        state << 1
    }
}

/// Whether the record at `offset` in the log `path` has a numbered header, so that the file may be
/// recycled.
pub(crate) fn has_numbered_header(path: &Path, offset: u64) -> io::Result<bool> {
    let mut header = [0; HEADER_LEN];
    File::open(path)?.read_exact_at(&mut header, offset)?;
    Ok(is_numbered(header[TYPE_OFFSET]))
}

/// The form in which a header stores `checksum`.
const fn masked(checksum: u32) -> u32 {
    checksum.rotate_right(15).wrapping_add(MASK_DELTA)
}

/// The checksum in a record's header, unmasked.
fn checksum_of(rest: &[u8]) -> Option<u32> {
    let masked = u32::from_le_bytes(*rest.first_chunk()?);
    Some(masked.wrapping_sub(MASK_DELTA).rotate_left(15))
}

/// Whether the header of a record of this type is followed by a log number.
const fn is_numbered(type_byte: u8) -> bool {
    match type_byte {
        NUMBERED_FULL..=NUMBERED_LAST => true,
        // From here on, types come in pairs, of which the odd type is numbered.
        TIMESTAMP_SIZE.. => type_byte & 1 == 1,
        _ => false,
    }
}

/// The role of a record type, or `None` if a file of this kind cannot have such records.
fn role(type_byte: u8, kind: LogKind) -> Option<Role> {
    match (type_byte, kind) {
        (FULL, _) | (NUMBERED_FULL, LogKind::Wal) => Some(Role::Full),
        (FIRST, _) | (NUMBERED_FIRST, LogKind::Wal) => Some(Role::First),
        (MIDDLE, _) | (NUMBERED_MIDDLE, LogKind::Wal) => Some(Role::Middle),
        (LAST, _) | (NUMBERED_LAST, LogKind::Wal) => Some(Role::Last),
        (SET_COMPRESSION, LogKind::Wal) => Some(Role::Compression),
        (TIMESTAMP_SIZE | NUMBERED_TIMESTAMP_SIZE, LogKind::Wal) => Some(Role::Metadata),
        (other, LogKind::Wal) if other & SAFE_TO_IGNORE != 0 => Some(Role::Metadata),
        _ => None,
    }
}
