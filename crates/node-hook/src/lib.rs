//! Takes blob info snapshots at a storage node's epoch boundaries. `docs/lifecycle.md` is the
//! integration guide.
//!
//! The node builds a [`SnapshotHook`] at startup and calls [`SnapshotHook::start`] once. Its
//! handler of `EpochChangeStart` awaits [`SnapshotHook::on_epoch_boundary_versioned`], which pauses
//! event processing for one RocksDB checkpoint, or for microseconds in mode `live`. The file is
//! written in the background; [`SnapshotHook::snapshot_file`] waits for it.
//!
//! ```
//! use std::time::Duration;
//! use node_hook::{EpochBoundary, FormatVersion, SnapshotHook};
//!
//! async fn on_epoch_change_start(hook: &SnapshotHook, boundary: EpochBoundary) {
//!     // Earlier events are processed, and phase 1 of garbage collection has run.
//!     hook.on_epoch_boundary_versioned(boundary, FormatVersion::V2).await;
//!     execute_epoch_change().await;
//!     match hook.snapshot_file(boundary.epoch, Duration::from_secs(600)).await {
//!         Ok(file) => encode_and_vote(&file.path).await,
//!         Err(error) => eprintln!("no vote in this epoch: {error}"),
//!     }
//! }
//! # async fn execute_epoch_change() {}
//! # async fn encode_and_vote(_: &std::path::Path) {}
//! ```
//!
//! The hook never fails the epoch change. It logs and counts errors and panics, including those of
//! the node's store. With `panic = "abort"`, a panic ends the process, and the next start recovers
//! as it does after a crash.
//!
//! The hook reads the database through a [`NodeStore`], which [`RocksDbStore`] implements for a
//! RocksDB handle and [`WrappedStore`] for a node's wrapper around one. [`StoreWithOptions`] adds
//! the node's merge operators, and [`check_variants`] tests the node's row and operand types. A
//! node depends on this crate alone, and runs it only on Linux.

mod artifacts;
#[cfg(feature = "blob-id")]
mod blob_id;
mod boundary;
mod config;
mod durable;
mod error;
mod hook;
mod locks;
mod metrics;
mod panics;
mod pipeline;
mod probe;
mod report;
#[doc(hidden)]
pub mod retention;
mod scheduler;
mod startup;

pub use artifacts::DIRECTORY;
pub use boundary::{EpochBoundary, Outcome, SkipReason, Stage};
pub use config::{BlobInfoSnapshotConfig, BlobInfoSnapshotWriterConfig, Mode, SnapshotHookConfig};
pub use durable::DurableSnapshot;
pub use error::{BuildError, SnapshotFileError};
pub use hook::{SnapshotHook, SnapshotHookBuilder};
pub use node_tables::{VariantError, check_variants};
#[doc(hidden)]
pub use probe::{Probe, Step};
#[cfg(feature = "blob-id")]
pub use snapshot_format::ObjectId;
pub use snapshot_format::{Epoch, EventId, FormatVersion, Framing, TransactionDigest};
pub use snapshot_store::merge::{note_skipped, note_skipped_operand};
pub use snapshot_store::node::{
    Need, NodeStore, NodeView, RocksDbStore, StoreError, StoreWithOptions, WrappedStore,
};
pub use snapshot_store::options::MergeRules;
#[cfg(feature = "blob-id")]
pub use snapshot_trust::{Network, PublicKey, Signature, Signer};
