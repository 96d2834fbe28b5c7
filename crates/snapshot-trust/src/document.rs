//! Reads and writes this crate's JSON documents, such as certificates and committees.

use std::borrow::Cow;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum length of a document, in bytes. The largest possible certificate or committee, with
/// 65,535 members, has 20 MB.
pub const MAX_DOCUMENT: usize = 32 << 20;

/// Why a document cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum DocumentError {
    #[error("it is larger than the limit of {} MiB", MAX_DOCUMENT >> 20)]
    TooLong,
    /// The document is not JSON, or has other fields. The source names line and column.
    #[error(
        "{}it does not have the fields of {expected}",
        if is_unknown_name(source) { "newer software may have written it, because " } else { "" }
    )]
    Json {
        /// The expected kind of document, such as `a committee`.
        expected: &'static str,
        source: serde_json::Error,
    },
}

/// Whether `error` reports an unknown field or variant, which newer software may have added. serde
/// has no error code for this, so the message is matched.
pub(crate) fn is_unknown_name(error: &serde_json::Error) -> bool {
    let message = error.to_string();
    message.starts_with("unknown field") || message.starts_with("unknown variant")
}

/// Serializes a document as indented JSON with a final newline.
pub(crate) fn write(document: &impl Serialize) -> Vec<u8> {
    let mut text =
        serde_json::to_vec_pretty(document).expect("documents are made of fields and text");
    text.push(b'\n');
    text
}

/// Reads a document. `expected` names its kind for the error message.
pub(crate) fn read<T: DeserializeOwned>(
    document: &[u8],
    expected: &'static str,
) -> Result<T, DocumentError> {
    if document.len() > MAX_DOCUMENT {
        return Err(DocumentError::TooLong);
    }
    serde_json::from_slice(&plain_text(document))
        .map_err(|source| DocumentError::Json { expected, source })
}

/// Converts a document to UTF-8 without a byte order mark. Editors on Windows put such a mark
/// before the text, and PowerShell writes UTF-16. Bytes that are not text stay as they are.
#[must_use]
pub fn plain_text(document: &[u8]) -> Cow<'_, [u8]> {
    let (utf16_bytes, to_code_unit): (_, fn([u8; 2]) -> u16) = match document {
        // The byte order marks of UTF-8, UTF-16LE and UTF-16BE.
        [0xef, 0xbb, 0xbf, text @ ..] => return text.into(),
        [0xff, 0xfe, text @ ..] => (text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => (text, u16::from_be_bytes),
        _ => return document.into(),
    };

    let (byte_pairs, odd_byte) = utf16_bytes.as_chunks();
    let code_units = byte_pairs.iter().copied().map(to_code_unit);
    let text: Result<String, _> = char::decode_utf16(code_units).collect();
    match text {
        Ok(text) if odd_byte.is_empty() => text.into_bytes().into(),
        _ => document.into(),
    }
}
