//! Parses the blob IDs that people paste, and tolerates the changes that copying causes.

use snapshot_format::{BlobId, ParseIdError};

use crate::args::decimal;

/// Parses a blob ID in base64, as Walrus prints it, or in decimal, as the chain has it.
pub(crate) fn parse_pasted_blob_id(text: &str) -> Result<BlobId, ParseIdError> {
    let text = cleaned(text);
    match text.parse() {
        Ok(blob_id) => Ok(blob_id),
        Err(base64_error) => decimal::parse(&text).map_err(|_| base64_error),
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
    decimal::parse(text).or_else(|_| parse_expected_blob_id(text))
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
