//! The URL paths of blobs on an aggregator, which is a Walrus HTTP server that serves blobs by ID.

use snapshot_format::BlobId;

/// The path of an aggregator's blobs.
const BLOBS: &str = "v1/blobs/";

/// The path of a blob, relative to the aggregator's URL.
pub(crate) fn blob_name(blob_id: BlobId) -> String {
    format!("{BLOBS}{blob_id}")
}

/// Whether `name` is the path of a blob on an aggregator. A source's URL does not show that,
/// because an aggregator's URL can be given without the usual prefix `walrus+`.
pub(crate) fn is_aggregator_path(name: &str) -> bool {
    name.starts_with(BLOBS)
}
