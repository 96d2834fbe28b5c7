//! Parses the blob IDs that people paste, and tolerates the changes that copying causes.

use num_bigint::BigUint;
use snapshot_format::{BlobId, ParseIdError};

/// The number of digits in the largest number of 256 bits.
const MAX_DIGITS: usize = 78;

/// Parses a blob ID in base64, as Walrus prints it, or in decimal, as the chain has it.
pub(crate) fn parse_pasted_blob_id(text: &str) -> Result<BlobId, ParseIdError> {
    let text = cleaned(text);
    match text.parse() {
        Ok(blob_id) => Ok(blob_id),
        Err(base64_error) => from_decimal(&text).ok_or(base64_error),
    }
}

/// Parses the blob ID that was given with `option`.
pub(crate) fn parse_blob_id(option: &str, text: &str) -> Result<BlobId, String> {
    parse_pasted_blob_id(text).map_err(|error| {
        // A blob ID may begin with a hyphen, which is easily lost in copying.
        match format!("-{}", cleaned(text)).parse::<BlobId>() {
            Ok(blob_id) => format!("{error}; a leading - may be missing: {option}={blob_id}"),
            Err(_) => format!("{error}, or a decimal number of at most 256 bits"),
        }
    })
}

pub(crate) fn parse_expected_blob_id(text: &str) -> Result<BlobId, String> {
    parse_blob_id("--expect-blob-id", text)
}

/// Like [`parse_expected_blob_id`], but tries decimal first. The order matters for a number with 43
/// digits, which can also be a valid blob ID in base64.
pub(crate) fn parse_decimal_blob_id(text: &str) -> Result<BlobId, String> {
    from_decimal(text).map_or_else(|| parse_expected_blob_id(text), Ok)
}

/// Parses a blob ID as the chain has it: a 256-bit number whose little-endian bytes are the ID.
fn from_decimal(text: &str) -> Option<BlobId> {
    // `BigUint` also accepts `+` and `_`, and takes quadratic time for a long number.
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || text.trim_start_matches('0').len() > MAX_DIGITS {
        return None;
    }

    let bytes = text.parse::<BigUint>().ok()?.to_bytes_le();
    let mut padded = [0; BlobId::LEN];
    padded.get_mut(..bytes.len())?.copy_from_slice(&bytes);
    Some(BlobId::new(padded))
}

fn cleaned(text: &str) -> String {
    text.trim_matches(is_wrapping).replace(is_dash, "-")
}

/// Whether `c` may surround a copied ID: a space, a quote, the padding of base64, or the apostrophe
/// with which a spreadsheet marks a cell as text.
fn is_wrapping(c: char) -> bool {
    c.is_whitespace() || ['"', '\'', '='].contains(&c)
}

/// Whether `c` is one of the dashes with which editors replace a hyphen.
const fn is_dash(c: char) -> bool {
    matches!(
        c,
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe63}' | '\u{ff0d}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The largest number of 256 bits.
    const MAX: &str =
        "115792089237316195423570985008687907853269984665640564039457584007913129639935";

    #[test]
    fn blob_ids_are_parsed_from_the_decimal_numbers_used_on_chain() {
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
            assert_eq!(from_decimal(number), Some(blob_id));
        }
    }

    #[test]
    fn decimal_blob_id_is_rejected_if_it_has_non_digits_or_is_too_large() {
        let too_large = MAX.replace("935", "936");
        let too_long = "9".repeat(1000);
        for text in ["", "-1", "+1", "1_0", "1 ", "0x10", &too_large, &too_long] {
            assert_eq!(from_decimal(text), None, "{text}");
        }
    }
}
