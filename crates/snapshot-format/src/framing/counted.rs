//! The bytes of the counted framing (`docs/format.md`, "Counted framing").

use alloc::vec::Vec;

use crate::limits::KEY_LEN;

/// Key length (1), key (32) and value length (2 at most) of an entry.
const MAX_ENTRY_PREFIX_LEN: usize = 35;

/// Appends an entry; the value is at most [`crate::limits::MAX_FIELD_LEN`] bytes long.
#[inline]
pub(crate) fn put_entry(out: &mut Vec<u8>, key: &[u8; KEY_LEN], value: &[u8]) {
    out.reserve(MAX_ENTRY_PREFIX_LEN + value.len());
    put_uleb128(out, KEY_LEN as u32);
    out.extend_from_slice(key);
    put_uleb128(out, value.len() as u32);
    out.extend_from_slice(value);
}

/// Appends `value` as minimal ULEB128.
#[inline]
pub(crate) fn put_uleb128(out: &mut Vec<u8>, mut value: u32) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No value is that long yet.
    #[test]
    fn numbers_above_127_take_more_than_a_byte() {
        for (number, expected) in [
            (0, &b"\x00"[..]),
            (127, b"\x7f"),
            (128, b"\x80\x01"),
            (300, b"\xac\x02"),
            (u32::MAX, b"\xff\xff\xff\xff\x0f"),
        ] {
            let mut bytes = Vec::new();
            put_uleb128(&mut bytes, number);
            assert_eq!(bytes, expected);
        }
    }
}
