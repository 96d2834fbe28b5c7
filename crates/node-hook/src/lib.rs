//! Blob info snapshots in a storage node: one hook at the epoch boundary.
//!
//! The node makes a [`SnapshotHook`] when it starts, calls [`SnapshotHook::start`] once, and awaits
//! [`SnapshotHook::on_epoch_boundary`] in its handler of `EpochChangeStart`: after the first phase of garbage
//! collection, before the epoch change is executed. The hook never fails the epoch. Event processing pauses for as long
//! as a RocksDB checkpoint takes, or for microseconds in mode `live`. `docs/lifecycle.md` has the details.
//! A node that knows its network's format version calls [`SnapshotHook::on_epoch_boundary_versioned`] instead.
//!
//! ```
//! # use std::{path::Path, sync::Arc};
//! use node_hook::{BlobInfoSnapshotConfig, BuildError, EpochBoundary, SnapshotHook};
//! use rocksdb::{DBWithThreadMode, MultiThreaded};
//! use snapshot_store::node::RocksDbStore;
//!
//! struct Node {
//!     snapshots: SnapshotHook, // beside the node's other parts
//! }
//!
//! impl Node {
//!     fn start(
//!         config: BlobInfoSnapshotConfig, // the section `blob_info_snapshot` of the node's own
//!         storage_path: &Path,
//!         registry: &prometheus::Registry,
//!         database: &Arc<DBWithThreadMode<MultiThreaded>>,
//!     ) -> Result<Self, BuildError> {
//!         let store = Arc::new(RocksDbStore::new(Arc::clone(database)));
//!         let snapshots =
//!             SnapshotHook::builder(config, storage_path, registry, store).build()?;
//!         snapshots.start(); // cleans up in the background
//!         Ok(Self { snapshots })
//!     }
//!
//!     async fn on_epoch_change_start(&self, boundary: EpochBoundary) {
//!         self.snapshots.prepare(boundary); // optional: a shorter pause
//!         self.wait_until_earlier_events_are_processed().await;
//!         self.collect_garbage(boundary.epoch).await;
//!         self.snapshots.on_epoch_boundary(boundary).await;
//!         self.execute_epoch_change(boundary.epoch).await;
//!     }
//! #   async fn wait_until_earlier_events_are_processed(&self) {}
//! #   async fn collect_garbage(&self, _: node_hook::Epoch) {}
//! #   async fn execute_epoch_change(&self, _: node_hook::Epoch) {}
//! }
//! ```
//!
//! Errors are logged and counted in a metric. So are panics, even those of the node's own store. But if the node is
//! built with `panic = "abort"`, a panic ends the process, and the next start continues as after a crash.
//!
//! No type of RocksDB is in this crate's interface. It needs a [`NodeStore`], which
//! [`snapshot_store::node::RocksDbStore`] implements for RocksDB databases.

mod artifacts;
#[cfg(feature = "blob-id")]
mod blob_id;
mod boundary;
mod config;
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
pub use boundary::{EpochBoundary, Outcome, SkipReason};
pub use config::{BlobInfoSnapshotConfig, BlobInfoSnapshotWriterConfig, Mode};
pub use error::{BuildError, Stage};
pub use hook::{SnapshotHook, SnapshotHookBuilder};
#[doc(hidden)]
pub use probe::{Probe, Step};
#[cfg(feature = "blob-id")]
pub use snapshot_format::ObjectId;
pub use snapshot_format::{Epoch, EventId, FormatVersion, Framing, TransactionDigest};
pub use snapshot_store::merge::{note_skipped, note_skipped_operand};
pub use snapshot_store::node::{Need, NodeStore, NodeView, StoreError};
#[cfg(feature = "blob-id")]
pub use snapshot_trust::{Network, PublicKey, Signature, Signer};
