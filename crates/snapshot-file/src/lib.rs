//! Snapshot files: written whole and durable, read, verified, compressed, split and joined. No
//! database.
//!
//! [`snapshot_format`] defines the bytes of a snapshot. [`verify_file_versioned`] checks whether a
//! file is valid:
//!
//! ```no_run
//! use snapshot_file::{Progress, verify_file_versioned};
//!
//! let summary = verify_file_versioned("snapshot_epoch_7.bin".as_ref(), &Progress::new())?;
//! println!("{} {}", summary.header.epoch(), summary.digest);
//! # Ok::<(), snapshot_file::VerifyError>(())
//! ```
//!
//! Functions with the suffix `_versioned` handle every format version. Their counterparts without
//! the suffix are deprecated: they handle only version 1, and reject other files.
//!
//! [`publish`] makes files appear, [`compression`] reads and writes `.zst`, [`chunks`] splits and
//! joins snapshots. With the feature `blob-id`, `encode_blob` computes the blob ID that a file has
//! on Walrus, and `statement_versioned` builds what a node signs about it.

#[cfg(feature = "blob-id")]
mod blob_id;
mod boundary;
mod causes;
pub mod chunks;
pub mod compression;
pub mod filesystem;
pub mod lock;
pub mod naming;
#[doc(hidden)]
pub mod os;
mod owner;
mod progress;
pub mod publish;
mod restored;
mod sink;
pub mod space;
mod summary;
mod verify;
mod version1;

#[cfg(feature = "blob-id")]
#[expect(deprecated, reason = "earlier programs use this name")]
pub use blob_id::statement;
#[cfg(feature = "blob-id")]
pub use blob_id::{encode_blob, statement_versioned};
pub use boundary::BoundaryRecord;
pub use causes::with_causes;
pub use progress::{Cancelled, Progress, Stage, Unit};
pub use restored::RestoreRecord;
pub use sink::{ContentWriter, OutputError, WriteSink};
pub use summary::SnapshotSummary;
pub use verify::{
    Hashing, ReadBackError, ReadError, SnapshotReader, VerifyError, decode_file_versioned,
    decode_versioned, read_back, verify_file_versioned,
};
#[expect(deprecated, reason = "earlier programs use these names")]
pub use version1::{decode, decode_file, verify_file};
