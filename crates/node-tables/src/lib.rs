//! The blob info tables of a Walrus storage node: column families, values, merge operators, and the
//! rules by which `aggregate_blob_info` is rebuilt (`docs/tables.md`). Everything is a pure
//! function; no database is opened here.
//!
//! [`snapshot_format`] defines the values of the three tables that a snapshot holds, this crate
//! those of the node's other tables.
//!
//! ```
//! use node_tables::{BlobInfo, ColumnFamily};
//!
//! assert_eq!(ColumnFamily::AggregateBlobInfo.name(), "aggregate_blob_info");
//! assert!(BlobInfo::decode(b"not a row").is_err());
//! ```

mod aggregate;
mod codec;
mod family;
pub mod merge;
mod samples;
mod status;
mod tally;
mod variants;

pub use aggregate::{
    BlobInfo, BlobInfoV1, BlobInfoV2, PermanentBlobInfo, ValidBlobInfoV1, ValidBlobInfoV2,
};
pub use family::{ColumnFamily, EVENT_CURSOR_KEY, LATEST_HANDLED_EVENT_INDEX_KEY};
pub use status::{
    COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, GARBAGE_COLLECTOR_FAMILY, NODE_STATUS_FAMILY,
    NODE_STATUS_KEY, NodeStatus, StoredEventCursor,
};
pub use tally::{BlobObject, Doubts, Exact, PermanentObject, Tally, TooManyObjects};
pub use variants::{VariantError, check_variants};
