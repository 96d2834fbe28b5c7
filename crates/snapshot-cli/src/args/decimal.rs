//! Converts blob IDs to and from decimal numbers. The chain represents a blob ID as a 256-bit
//! integer, whose little-endian bytes are the ID.

use snapshot_format::BlobId;

/// Parses a decimal number as a blob ID.
pub(crate) fn parse(text: &str) -> Result<BlobId, &'static str> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("expected only decimal digits");
    }
    let mut bytes = [0_u8; BlobId::LEN];
    for digit in text.bytes() {
        // Multiply the number by 10, and add the digit.
        let mut carry = u16::from(digit - b'0');
        for byte in &mut bytes {
            let value = u16::from(*byte) * 10 + carry;
            *byte = value as u8;
            carry = value >> 8;
        }
        if carry != 0 {
            return Err("the number is too large for a blob ID, which has 256 bits");
        }
    }
    Ok(BlobId::new(bytes))
}

/// Formats a blob ID as a decimal number.
pub(crate) fn print(blob_id: &BlobId) -> String {
    let mut bytes = *blob_id.as_bytes();
    let mut digits = Vec::new();
    // Each long division by 10 yields one digit, the lowest first. Zero has one digit, too.
    while digits.is_empty() || bytes.iter().any(|byte| *byte != 0) {
        let mut remainder = 0;
        for byte in bytes.iter_mut().rev() {
            let value = (remainder << 8) | u16::from(*byte);
            *byte = (value / 10) as u8;
            remainder = value % 10;
        }
        digits.push(char::from(b'0' + remainder as u8));
    }
    digits.iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The largest number of 256 bits.
    const MAX: &str =
        "115792089237316195423570985008687907853269984665640564039457584007913129639935";

    #[test]
    fn blob_ids_convert_to_and_from_the_decimal_numbers_used_on_chain() {
        for (text, number) in [
            (
                "M4hsZGQ1oCktdzegB6HnI6Mi28S2nqOPHxK-W7_4BUk",
                "33029388974007764889800497995325165905902854956237990162315138693239164143667",
            ),
            ("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", "0"),
            ("CgAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", "10"),
            ("__________________________________________8", MAX),
        ] {
            let blob_id: BlobId = text.parse().expect("a blob ID");
            assert_eq!(print(&blob_id), number);
            assert_eq!(parse(number), Ok(blob_id));
        }
    }

    #[test]
    fn decimal_blob_id_is_rejected_if_it_has_non_digits_or_is_too_large() {
        let too_large = MAX.replace("935", "936");
        for text in ["", "-1", "1 ", "0x10", &too_large, &"9".repeat(1000)] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
