//! Produces every byte of a snapshot that is not inside its header or a value (`docs/format.md`,
//! "Two framings"). No other code writes these bytes.
//!
//! The functions are in file order, and each shows the grammar of its part. A *section* holds one
//! table, or the marks, and an *entry* is a row. The `SF-` numbers are requirements in
//! `docs/format.md`.
//!
//! ```text
//! sealed   file := start section(1) section(2) section(3) [section(4)] checksum    SF-020, SF-120
//! counted  file := start section(1) section(2) section(3) [section(4)]             SF-030, SF-120
//! both  section := section_start entry* section_end
//! ```

use alloc::vec;
use alloc::vec::Vec;

use crate::digest::Digest;
use crate::framing::{END_MARKER, ENTRY_MARKER, Framing};
use crate::header::Header;
use crate::limits::{KEY_LEN, MAGIC, MAX_FIELD_LEN, MAX_HEADER_LEN};
use crate::section::SectionId;
use crate::version::FormatVersion;

/// The size of a count in bytes.
pub(super) const COUNT_LEN: usize = 8;

/// Marker and key length, which are the same for every sealed entry.
const SEALED_ENTRY_START: [u8; 5] = {
    let [a, b, c, d] = (KEY_LEN as u32).to_be_bytes();
    [ENTRY_MARKER, a, b, c, d]
};

/// The number of bytes in a sealed entry before its value. A counted entry has fewer.
const ENTRY_PREFIX_LEN: usize = SEALED_ENTRY_START.len() + KEY_LEN + 4;

// The casts of lengths to `u32` below cannot truncate.
const _: () = assert!(MAX_FIELD_LEN <= u32::MAX as usize && MAX_HEADER_LEN <= u32::MAX as usize);

/// ```text
/// start      := magic version header_len header
/// magic         u32 BE    0xB10B1F05                               SF-071
/// version       u32 BE                                             SF-072
/// header_len    sealed: u32 BE; counted: ULEB128                   SF-010, SF-079
/// header        BCS, from `header.rs`                              SF-040
/// ```
pub(super) fn start(header: &Header, version: FormatVersion) -> Vec<u8> {
    let encoded = header.encode();
    assert!(encoded.len() <= MAX_HEADER_LEN, "all fields are short");
    let header_len = encoded.len() as u32;

    let mut out = Vec::new();
    out.extend_from_slice(&MAGIC.to_be_bytes());
    out.extend_from_slice(&version.number().to_be_bytes());
    match header.framing() {
        Framing::Sealed => out.extend_from_slice(&header_len.to_be_bytes()),
        Framing::Counted => uleb128(&mut out, header_len),
    }
    out.extend_from_slice(&encoded);
    out
}

/// ```text
/// sealed   section_start := tag                                    SF-020
/// counted  section_start := tag count                              SF-030
/// tag         u8          from the table in `section.rs`           SF-074
/// ```
pub(super) fn section_start(framing: Framing, section: SectionId, rows: u64) -> Vec<u8> {
    let mut out = vec![section.tag(framing)];
    if framing == Framing::Counted {
        out.extend_from_slice(&count(rows));
    }
    out
}

/// ```text
/// sealed   entry := 0x01 key_len key value_len value               SF-075
/// counted  entry :=      key_len key value_len value
/// key_len     sealed: u32 BE; counted: ULEB128; always 32          SF-078
/// key         32 bytes
/// value_len   sealed: u32 BE; counted: ULEB128                     SF-079
/// value       BCS, which the caller has validated                  SF-060
/// ```
#[inline(always)]
pub(crate) fn entry(out: &mut Vec<u8>, framing: Framing, key: &[u8; KEY_LEN], value: &[u8]) {
    out.reserve(ENTRY_PREFIX_LEN + value.len());
    match framing {
        Framing::Sealed => {
            out.extend_from_slice(&SEALED_ENTRY_START);
            out.extend_from_slice(key);
            out.extend_from_slice(&(value.len() as u32).to_be_bytes());
        }
        Framing::Counted => {
            uleb128(out, KEY_LEN as u32);
            out.extend_from_slice(key);
            uleb128(out, value.len() as u32);
        }
    }
    out.extend_from_slice(value);
}

/// ```text
/// sealed   section_end := 0x00 count                               SF-075, SF-076
/// counted  section_end := nothing
/// ```
pub(super) fn sealed_section_end(rows: u64) -> Vec<u8> {
    let mut out = vec![END_MARKER];
    out.extend_from_slice(&count(rows));
    out
}

/// ```text
/// count       u64 BE      the number of entries in the section
/// ```
pub(super) const fn count(rows: u64) -> [u8; COUNT_LEN] {
    rows.to_be_bytes()
}

/// ```text
/// checksum    u64 BE      the digest of every byte before it       SF-085, SF-100
/// ```
pub(super) const fn checksum(digest: Digest) -> [u8; 8] {
    digest.0.to_be_bytes()
}

/// SF-031: minimal ULEB128. Each byte holds seven bits, the lowest first, and its top bit is set
/// unless it is the last.
#[inline]
fn uleb128(out: &mut Vec<u8>, mut value: u32) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No value is longer than 127 bytes yet, so encoding a snapshot does not cover this case.
    #[test]
    fn uleb128_encodes_numbers_above_127_in_more_than_one_byte() {
        for (number, expected) in [
            (0, &b"\x00"[..]),
            (127, b"\x7f"),
            (128, b"\x80\x01"),
            (300, b"\xac\x02"),
            (u32::MAX, b"\xff\xff\xff\xff\x0f"),
        ] {
            let mut bytes = Vec::new();
            uleb128(&mut bytes, number);
            assert_eq!(bytes, expected);
        }
    }
}
