//! Blob IDs as decimal numbers, as the chain has them: the bytes of the number, the lowest first,
//! are those of the ID.

use snapshot_format::BlobId;

/// The blob ID that is this number.
pub(crate) fn parse(text: &str) -> Result<BlobId, &'static str> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("expected only decimal digits");
    }
    let mut bytes = [0_u8; BlobId::LEN];
    for digit in text.bytes() {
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

/// The number that is this blob ID.
pub(crate) fn print(blob_id: &BlobId) -> String {
    let mut bytes = *blob_id.as_bytes();
    let mut digits = Vec::new();
    while digits.is_empty() || bytes.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in bytes.iter_mut().rev() {
            let value = rest << 8 | u16::from(*byte);
            *byte = (value / 10) as u8;
            rest = value % 10;
        }
        digits.push(char::from(b'0' + rest as u8));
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
    fn numbers_are_those_of_the_chain() {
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
    fn what_is_no_number_of_256_bits_is_refused() {
        let more = MAX.replace("935", "936");
        for text in ["", "-1", "1 ", "0x10", &more, &"9".repeat(1000)] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
