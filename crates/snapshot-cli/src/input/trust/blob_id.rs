//! Parses blob IDs on the command line, and tolerates the changes that copying causes.

use snapshot_format::BlobId;

use crate::decimal;

/// Parses the blob ID that was given with `option`.
pub(crate) fn parse_blob_id(option: &str, text: &str) -> Result<BlobId, String> {
    let text = text.trim_matches(is_wrapping).replace(is_dash, "-");
    let error = match text.parse::<BlobId>() {
        Ok(blob_id) => return Ok(blob_id),
        Err(error) => error,
    };

    // A blob ID may begin with a hyphen, which is easily lost in copying.
    if let Ok(blob_id) = format!("-{text}").parse::<BlobId>() {
        return Err(format!(
            "{error}; a leading - may be missing: {option}={blob_id}"
        ));
    }
    Err(error.to_string())
}

pub(crate) fn parse_expected_blob_id(text: &str) -> Result<BlobId, String> {
    parse_blob_id("--expect-blob-id", text).map_err(|error| match decimal::parse(text) {
        Ok(_) => "this is a decimal number: pass it with --expect-blob-id-decimal".to_owned(),
        Err(_) => error,
    })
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
