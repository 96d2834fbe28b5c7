//! Computes Walrus blob IDs, and verifies parts of a blob against its ID (`docs/trust.md`, "The
//! blob ID").
//!
//! A blob is cut into *symbols*, chunks of equal length, which fill the *message matrix* row by
//! row. A Reed-Solomon code adds recovery columns on the right, and then recovery rows below. The
//! result is the *expanded matrix*, with one row and one column for each shard. The blob ID is
//! derived from the hashes of these rows and columns.
//!
//! Nothing here opens a file, starts a thread or prints: the caller supplies the blob as
//! [`ReadAt`], temporary space as [`Spill`], and threads.

mod encoder;
mod hash;
mod id;
mod matrix;
mod metadata;
mod row;

pub use encoder::BlobEncoder;
pub use id::{EncodingType, blob_id_of};
pub use matrix::{BlobTooLarge, EncodeError, ReadAt, ShardCount, Spill, UnsupportedShardCount};
pub use metadata::{BlobMetadata, MetadataError, PairHashes};
pub use row::{RowError, RowVerifier};
