//! Reads and writes this crate's JSON documents, such as certificates and committees.

use encoding_rs::UTF_8;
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
    #[error("it has bytes that are not text: save it as UTF-8")]
    NotText,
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
    // Editors on Windows put a byte order mark before the text, and PowerShell writes UTF-16.
    // `decode` follows that mark, and removes it.
    let (text, _, has_invalid_bytes) = UTF_8.decode(document);
    if has_invalid_bytes {
        return Err(DocumentError::NotText);
    }
    serde_json::from_str(&text).map_err(|source| DocumentError::Json { expected, source })
}
