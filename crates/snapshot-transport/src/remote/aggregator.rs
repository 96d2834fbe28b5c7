//! The names under which a Walrus aggregator serves blobs.

use snapshot_format::BlobId;

/// The path of an aggregator's blobs.
const BLOBS: &str = "v1/blobs/";

/// The name of a blob at an aggregator.
pub(crate) fn blob_name(blob_id: BlobId) -> String {
    format!("{BLOBS}{blob_id}")
}

/// Whether `name` is a blob at an aggregator, whose URL need not start with `walrus+`.
pub(crate) fn is_blob(name: &str) -> bool {
    name.starts_with(BLOBS)
}
