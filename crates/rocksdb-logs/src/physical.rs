//! The outer layer of the log format: 32 KiB blocks of checksummed physical records.
//!
//! This file knows block borders, headers, checksums and record types, and where the records of a
//! file end. One block is in memory. `records` joins the fragments of a record.

use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::Path;

use crate::error::{Fault, LogKind, WalError, io_error};

/// Records never cross the border of a block of this many bytes.
pub(crate) const BLOCK: usize = 32 * 1024;
/// The kernel appends to a file in pages of this many bytes (`generic_perform_write`).
pub(crate) const PAGE: u64 = 4096;
/// Checksum 4, length 2, type 1.
const HEADER: usize = 7;
/// The log number that follows the header in the record types for recycled files.
const NUMBER: usize = 4;
/// RocksDB stores checksums rotated and shifted by this, because checksums of data that contains
/// checksums are weak.
const MASK_DELTA: u32 = 0xa282_ead8;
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
pub(crate) struct Physical<'a> {
    pub(crate) role: Role,
    /// Offset of its header from the start of the file, in bytes.
    pub(crate) offset: u64,
    pub(crate) payload: &'a [u8],
}

/// What a file holds behind its last record. RocksDB passes over both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// Space that was reserved and never written.
    Zeroes,
    /// The rest of the older file that this one was recycled from.
    OlderLog,
}

/// Reads the physical records of one file.
pub(crate) struct PhysicalReader<'a, R> {
    source: R,
    log: Log<'a>,
    /// The low 32 bits of the file's number, which numbered headers repeat.
    number: u32,
    /// The current block, shorter than [`BLOCK`] at the end of the file.
    block: Vec<u8>,
    /// Where the current block starts in the file.
    start: u64,
    /// Where the next record starts in the block.
    at: usize,
    /// Whether headers carry the number of the file, as those of recycled files do; known from the
    /// first record on.
    numbered: Option<bool>,
    /// The sequence number after the last write batch that has begun, in a WAL.
    next_sequence: Option<u64>,
    /// Where the last record ended, in bytes from the start of the file.
    pub(crate) end: u64,
    /// What follows the last record.
    pub(crate) tail: Option<Tail>,
}

impl<'a, R: Read> PhysicalReader<'a, R> {
    pub(crate) fn new(source: R, log: Log<'a>) -> Self {
        Self {
            source,
            log,
            number: log.number as u32,
            block: Vec::with_capacity(BLOCK),
            start: 0,
            // Nothing is left of the block before the first one.
            at: BLOCK,
            numbered: None,
            next_sequence: None,
            end: 0,
            tail: None,
        }
    }

    /// Returns the next record, or `None` behind the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Physical<'_>>, WalError> {
        if self.tail.is_some() || !self.seek_record()? {
            return Ok(None);
        }
        let offset = self.start + self.at as u64;
        let record = match parse(self.rest(), BLOCK - self.at) {
            Ok(record) if record.number.is_none_or(|number| number == self.number) => record,
            Ok(PhysicalRecord { number, .. }) => {
                // A recycled file that has no record of its own yet begins with one of the older
                // file.
                self.numbered.get_or_insert(true);
                let (expected, got) = (self.number, number.unwrap_or_default());
                let fault = Fault::ForeignRecord { expected, got };
                return self.end_at(offset, fault).map(|()| None);
            }
            Err(fault) => return self.end_at(offset, fault).map(|()| None),
        };
        let got = record.type_byte;
        let Some(role) = role(got, self.log.kind) else {
            return Err(self.log.damaged(offset, Fault::UnknownType { got }));
        };
        if role != Role::Compression {
            let numbered = record.number.is_some();
            if *self.numbered.get_or_insert(numbered) != numbered {
                return Err(self.log.damaged(offset, Fault::MixedHeaders));
            }
        }
        let begin = self.at + record.lengths.header;
        self.at = begin + record.lengths.payload;
        self.end = self.start + self.at as u64;
        let payload = self.block.get(begin..self.at).unwrap_or_default();
        if matches!(role, Role::Full | Role::First) {
            self.next_sequence = sequences_of(payload).map(|batch| batch.end);
        }
        Ok(Some(Physical {
            role,
            offset,
            payload,
        }))
    }

    /// The bytes of the block that have not been read.
    fn rest(&self) -> &[u8] {
        self.block.get(self.at..).unwrap_or_default()
    }

    /// Skips the padding at the end of a block. Returns `false` at the end of the file.
    fn seek_record(&mut self) -> Result<bool, WalError> {
        let header = if self.numbered == Some(true) {
            HEADER + NUMBER
        } else {
            HEADER
        };
        while BLOCK - self.at < header {
            if self.rest().iter().any(|byte| *byte != 0) {
                let offset = self.start + self.at as u64;
                return self.end_at(offset, Fault::Padding).map(|()| false);
            }
            self.next_block()?;
        }
        Ok(!self.rest().is_empty())
    }

    fn next_block(&mut self) -> Result<(), WalError> {
        self.start += self.block.len() as u64;
        self.at = 0;
        // `read_to_end` would need several system calls for a block.
        self.block.resize(BLOCK, 0);
        let mut filled = 0;
        while filled < BLOCK {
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

    /// Called if no record of this file can be read at `offset`, the reader's position. If only a
    /// [`Tail`] follows, the records of the file end here. Otherwise the file is damaged, by
    /// `fault` or by a more precise one.
    ///
    /// RocksDB ends a recycled file at any foreign log number, before it compares the checksum.
    /// Here the file ends only if this is no damaged record of its own, and no intact one follows.
    fn end_at(&mut self, offset: u64, fault: Fault) -> Result<(), WalError> {
        let is_recycled = self.numbered == Some(true);
        let here = self.rest().to_vec();
        let Lengths { header, payload } = Lengths::of(&here);
        let claimed = header + payload;
        let mut found = self.read_remainder()?;
        let is_truncated = matches!(fault, Fault::TruncatedPayload { .. });
        if found.has_record && is_truncated && self.log.kind == LogKind::Wal {
            // A user's blob can contain log records, so an intact one alone shows no corruption.
            found.has_record =
                self.ends_after_complete_write(offset, &here) || self.has_next_batch(&here);
        }

        let fault = match fault {
            // Zeroes shorter than a header are no damage either. They could begin a record that was
            // cut, but a cut right behind the last record would not show at all. RocksDB drops them
            // (`log::Reader::ReadMore`), so they are no tail of a manifest.
            _ if found.zeroes == found.length => {
                let is_seen = found.length >= HEADER || self.log.kind == LogKind::Wal;
                self.tail = is_seen.then_some(Tail::Zeroes);
                return Ok(());
            }
            Fault::TruncatedPayload { expected, got }
                if found.has_record || is_whole_when_resized(&here) =>
            {
                Fault::WrongLength { expected, got }
            }
            fault if found.has_record => fault,
            fault
                if is_recycled
                    && (fault == Fault::Padding || !is_damaged_own(&here, self.number)) =>
            {
                self.tail = Some(Tail::OlderLog);
                return Ok(());
            }
            // The last record was written in part, over zeroes or over the older file. In a
            // manifest this is damage: RocksDB does not read past a checksum that does not match.
            Fault::Checksum { .. }
                if self.log.kind == LogKind::Wal
                    && claimed < found.length
                    && (is_recycled || found.zeroes > found.length - claimed)
                    && !is_whole_when_resized(&here) =>
            {
                Fault::Overwritten
            }
            fault => fault,
        };
        Err(self.log.damaged(offset, fault))
    }

    /// Reads on to the end of the file, or to the end of the block with the next intact record of
    /// this file.
    fn read_remainder(&mut self) -> Result<Remainder, WalError> {
        let mut remainder = Remainder::default();
        loop {
            let rest = self.rest();
            // No record can be read at the very first byte.
            let mut offsets = usize::from(remainder.length == 0)..rest.len();
            remainder.has_record =
                offsets.any(|at| self.is_own(rest.get(at..).unwrap_or_default()));
            remainder.length += rest.len();
            remainder.zeroes = match rest.iter().rposition(|byte| *byte != 0) {
                Some(last) => rest.len() - last - 1,
                None => remainder.zeroes + rest.len(),
            };
            self.next_block()?;
            if self.block.is_empty() || remainder.has_record {
                return Ok(remainder);
            }
        }
    }

    /// Whether the file, whose bytes from `offset` on are `rest`, ends with an intact record.
    ///
    /// An unfinished write ends with a page. A record that ends there may be a part of its payload.
    fn ends_after_complete_write(&self, offset: u64, rest: &[u8]) -> bool {
        let file_length = offset + rest.len() as u64;
        if file_length.is_multiple_of(PAGE) {
            return false;
        }

        (1..rest.len()).any(|start| {
            let last = &rest[start..];
            let Lengths { header, payload } = Lengths::of(last);
            header + payload == last.len() && self.is_own(last)
        })
    }

    /// Whether an intact write batch in `rest` continues the sequence numbers of this log. A log
    /// inside a user's blob has other numbers.
    fn has_next_batch(&self, rest: &[u8]) -> bool {
        let batch_at = |start: usize| {
            let record = &rest[start..];
            sequences_of(record.get(Lengths::of(record).header..)?)
        };
        // The unreadable record may still show its own numbers.
        let own = batch_at(0).filter(|own| self.next_sequence.is_none_or(|next| next == own.start));
        let Some(next) = own.map(|own| own.end).or(self.next_sequence) else {
            return false;
        };

        (1..rest.len()).any(|start| {
            // Each operation in between has at least one byte.
            let possible = next..=next.saturating_add(start as u64);
            batch_at(start).is_some_and(|batch| possible.contains(&batch.start))
                && self.is_own(&rest[start..])
        })
    }

    /// Whether `rest` begins with an intact record of this file.
    fn is_own(&self, rest: &[u8]) -> bool {
        let is_recycled = self.numbered == Some(true);
        // Comparing a few bytes first avoids most checksums.
        let may_be_own = if is_recycled {
            number_of(rest) == Some(self.number)
        } else {
            matches!(rest.get(HEADER - 1), Some(1..=4))
        };
        may_be_own
            && parse(rest, rest.len()).is_ok_and(|record| record.number.is_some() == is_recycled)
    }
}

/// The bytes behind the last readable record.
#[derive(Default)]
struct Remainder {
    length: usize,
    /// How many of the bytes, at their end, are zero.
    zeroes: usize,
    /// Whether an intact record of the file is among them.
    has_record: bool,
}

/// A record whose checksum matches.
struct PhysicalRecord {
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
    fn of(rest: &[u8]) -> Self {
        let [l0, l1, type_byte] = match rest.first_chunk::<HEADER>() {
            Some([_, _, _, _, end @ ..]) => *end,
            None => [0; 3],
        };
        let number = if is_numbered(type_byte) { NUMBER } else { 0 };
        Self {
            header: HEADER + number,
            payload: u16::from_le_bytes([l0, l1]).into(),
        }
    }
}

/// Parses the record at the start of `rest`. The block has `room` bytes left, and `rest` fewer if
/// the file ends in it.
fn parse(rest: &[u8], room: usize) -> Result<PhysicalRecord, Fault> {
    let truncated_header = Fault::TruncatedHeader { got: rest.len() };
    let (Some(expected), Some(type_byte)) = (checksum_of(rest), rest.get(HEADER - 1)) else {
        return Err(truncated_header);
    };
    if rest.iter().take(HEADER).all(|byte| *byte == 0) {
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
    let Some(checked) = rest.get(HEADER - 1..header + payload) else {
        return Err(Fault::TruncatedPayload {
            expected: payload,
            got: body.len(),
        });
    };
    let got = crc32c::crc32c(checked);
    if got != expected {
        return Err(Fault::Checksum { expected, got });
    }
    Ok(PhysicalRecord {
        type_byte: *type_byte,
        number: number_of(rest).filter(|_| header > HEADER),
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
        let room = BLOCK - (*length % BLOCK as u64) as usize;
        if room < HEADER {
            out.write_all(&[0; HEADER][..room])?;
            *length += room as u64;
            continue;
        }
        let (payload, rest) = record.split_at(record.len().min(room - HEADER));
        let type_byte = match (is_first, rest.is_empty()) {
            (true, true) => 1,
            (true, false) => 2,
            (false, false) => 3,
            (false, true) => 4,
        };
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&[type_byte]), payload);
        let checksum = checksum
            .rotate_right(15)
            .wrapping_add(MASK_DELTA)
            .to_le_bytes();
        let size = (payload.len() as u16).to_le_bytes();
        out.write_all(&[&checksum[..], &size, &[type_byte], payload].concat())?;
        *length += (HEADER + payload.len()) as u64;
        (record, is_first) = (rest, false);
    }
    Ok(())
}

/// The sequence numbers of the write batch that `payload` begins.
fn sequences_of(payload: &[u8]) -> Option<Range<u64>> {
    let (first, rest) = payload.split_first_chunk()?;
    let first = u64::from_le_bytes(*first);
    let count = u32::from_le_bytes(*rest.first_chunk()?);
    Some(first..first.saturating_add(count.into()))
}

/// The log number in the header of a record that has one.
fn number_of(rest: &[u8]) -> Option<u32> {
    let number = rest.get(HEADER..)?.first_chunk::<NUMBER>()?;
    Some(u32::from_le_bytes(*number))
}

/// Whether `rest`, which begins with no intact record, began with one of the log `number` before it
/// was cut or a byte of it changed.
fn is_damaged_own(rest: &[u8], number: u32) -> bool {
    let Lengths { header, payload } = Lengths::of(rest);
    let Some(payload) = rest.get(header..header + payload) else {
        return number_of(rest).is_none_or(|got| got == number);
    };
    let checksum = crc32c::crc32c(rest.get(HEADER - 1..HEADER).unwrap_or_default());
    let checksum = crc32c::crc32c_append(checksum, &number.to_le_bytes());
    number_of(rest) == Some(number)
        || checksum_of(rest) == Some(crc32c::crc32c_append(checksum, payload))
}

/// Whether the checksum matches the record if that has another length or type than its header
/// claims.
fn is_whole_when_resized(rest: &[u8]) -> bool {
    let Some((claimed, payload)) = rest.get(HEADER - 1..).and_then(<[u8]>::split_first) else {
        return false;
    };
    [*claimed, 1, 2, 3, 4].into_iter().any(|type_byte| {
        let mut checksum = crc32c::crc32c(&[type_byte]);
        let mut longer = payload.chunks(1);
        checksum_of(rest) == Some(checksum)
            || longer.any(|byte| {
                checksum = crc32c::crc32c_append(checksum, byte);
                checksum_of(rest) == Some(checksum)
            })
    })
}

/// The checksum in a record's header, unmasked.
fn checksum_of(rest: &[u8]) -> Option<u32> {
    let masked = u32::from_le_bytes(*rest.first_chunk()?);
    Some(masked.wrapping_sub(MASK_DELTA).rotate_left(15))
}

/// Whether the header of a record of this type is followed by a log number.
const fn is_numbered(type_byte: u8) -> bool {
    matches!(type_byte, 5..=8) || (type_byte >= 10 && type_byte & 1 == 1)
}

/// The role of a record type, or `None` if a file of this kind cannot have such records.
fn role(type_byte: u8, kind: LogKind) -> Option<Role> {
    match (type_byte, kind) {
        (1, _) | (5, LogKind::Wal) => Some(Role::Full),
        (2, _) | (6, LogKind::Wal) => Some(Role::First),
        (3, _) | (7, LogKind::Wal) => Some(Role::Middle),
        (4, _) | (8, LogKind::Wal) => Some(Role::Last),
        (9, LogKind::Wal) => Some(Role::Compression),
        (10 | 11, LogKind::Wal) => Some(Role::Metadata),
        (other, LogKind::Wal) if other & SAFE_TO_IGNORE != 0 => Some(Role::Metadata),
        _ => None,
    }
}
