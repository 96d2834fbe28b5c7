//! Blob info snapshots from and to the RocksDB tables of a Walrus storage node.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use snapshot_file::{BoundaryRecord, Progress};
//! use snapshot_format::Framing;
//! use snapshot_store::{CreateOptions, Database, OpenOptions, create_file_versioned};
//!
//! let checkpoint = Path::new("checkpoint_epoch_7");
//! let (boundary, version) =
//!     BoundaryRecord::read_versioned(checkpoint)?.ok_or("no checkpoint of a node's hook")?;
//! let database = Database::open(checkpoint, &OpenOptions::default())?;
//! let (header, options) = (boundary.header(Framing::Sealed), CreateOptions::default());
//! let path = Path::new("snapshot_epoch_7.bin");
//! let summary =
//!     create_file_versioned(&database, &header, version, path, &options, &Progress::new())?;
//! println!("{}", summary.digest);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`Database`] opens the tables and refuses damaged ones, and [`create_versioned`] writes a
//! snapshot of them. [`mod@restore`] does the reverse, and [`mod@check`] checks whether the tables
//! of a database agree. [`node_tables`] knows what the rows mean, [`snapshot_format`] the bytes of
//! a snapshot, and [`snapshot_file`] its files.

mod blocks;
pub mod check;
#[deprecated = "use `node_tables` or `snapshot_file`, which have this now"]
#[doc(hidden)]
mod compat;
mod create_error;
mod database;
mod files;
mod invalid_blobs;
mod limits;
pub mod load;
mod marks;
pub mod merge;
pub mod node;
mod objects;
pub mod options;
mod plan;
mod read_again;
pub mod restore;
mod rocks;
mod scan;
mod writer;

/// The old paths of items that are at the root now. This module is not in `compat`, because its
/// deprecation would also apply to imports of the function with the same name.
#[doc(hidden)]
pub mod create {
    pub use crate::blocks::BUFFER_BUDGET;
    pub use crate::create_error::{CreateError, write_error};
    pub use crate::writer::{CreateOptions, MAX_THREADS, WriteSink, row};
    #[expect(deprecated, reason = "earlier programs use these names")]
    pub use crate::writer::{create, create_file};
}

/// The old paths of items that are at the root now.
#[doc(hidden)]
pub mod open {
    pub use crate::database::{Database, OpenError, OpenOptions, OpenWarning, WalRecovery};
}

#[doc(hidden)]
#[expect(deprecated, reason = "earlier programs use these names")]
pub use compat::*;
pub use create_error::CreateError;
#[doc(hidden)]
pub use database::node_state::NodeState;
pub use database::node_state::{collection_epoch, is_collecting, next_event_index, node_status};
pub use database::{
    Database, OpenError, OpenOptions, OpenWarning, OptionsFileError, WalRecovery, require_finished,
    retry_while_running,
};
#[doc(hidden)]
pub use database::{OpenStep, Opener, Replay};
pub use invalid_blobs::{all_invalid_blobs, invalid_blobs, invalid_blobs_of_snapshot};
pub use limits::LimitError;
pub use marks::{InvalidBlobsScanError, for_each_mark, mark};
pub use plan::{Extent, KeyRange};
pub use restore::{RestoreError, RestoreOptions, RestoreReport, restore};
pub use rocks::{Db, NodeDatabase};
/// The crate whose types appear in [`merge`] and [`options`].
pub use rocksdb;
/// The checks of log files and manifest before RocksDB opens a database.
pub use rocksdb_logs as wal;
pub use scan::{Row, RowCursor, ScanError, TableView};
#[doc(hidden)]
#[expect(deprecated, reason = "earlier programs use this name")]
pub use snapshot_file::verify_file;
#[doc(hidden)]
pub use snapshot_file::{Progress, ReadError, SnapshotSummary, VerifyError};
pub use writer::{CreateOptions, create_file_versioned, create_versioned, row};
#[expect(deprecated, reason = "earlier programs use these names")]
pub use writer::{create, create_file, create_in};
