//! A strict, independent reader of RocksDB's log files: the write-ahead logs and the manifest.
//!
//! RocksDB overlooks some damage, even when it is told to recover with absolute consistency. A
//! table then lacks rows, and no error says so:
//!
//! - a flipped bit can turn the type of a record into one for recycled files, which ends the file
//!   before its checksum is compared;
//! - zeroed records are skipped;
//! - sequence numbers are not compared, so missing blocks and missing files go unnoticed.
//!
//! These files are therefore read here before RocksDB opens the database. What RocksDB recovers
//! completely is accepted here, too; the comments name the functions of RocksDB that decide it.
//! Nothing here links RocksDB, and only [`cut_torn_tail`] and the functions that append to a
//! manifest, such as [`drop_column_families`], change a database. Verifying needs one block of
//! 32 KiB for write-ahead logs, and one record for the manifest.
//!
//! ```
//! use std::error::Error;
//! use std::path::Path;
//!
//! use rocksdb_logs::{verify_manifest, verify_wals};
//!
//! fn main() -> Result<(), Box<dyn Error>> {
//! #   for _example in test_support::example::each_version() {
//!     let database = Path::new("checkpoint_epoch_11");
//!     let manifest = verify_manifest(database)?;
//!     let wals = verify_wals(database)?;
//!     println!("{} manifest records and {} writes are intact", manifest.records, wals.batches);
//! #   assert!(manifest.records > 0);
//! #   }
//!     Ok(())
//! }
//! ```
//!
//! The same pass can extract the writes of some column families (`extract.rs`), also from the files
//! of a running node (`held.rs`). For a repair, it continues after a corrupt log (`later_logs.rs`).
//! The gaps that a repair leaves are not reported again (`accepted.rs`).
//!
//! Not detected are:
//!
//! - the loss of the last writes, unless a later flush, the manifest or RocksDB's info log
//!   mentions them;
//! - an emptied first log, if the manifest is younger and tables have later writes: a process that
//!   is killed before its first write leaves the same;
//! - the loss of whole records at the end of the manifest, unless table files are missing or
//!   unknown to it ([`compare_table_files`]);
//! - a block lost from the inside of one record of more than 64 KiB: its operations do not decode
//!   when RocksDB replays them.

mod accepted;
mod batch;
mod edit;
mod error;
mod extract;
mod files;
mod held;
mod later_logs;
mod logs;
mod manifest;
mod physical;
mod records;
mod rewrite;
mod wal;

pub use crate::edit::LiveFile;
pub use crate::error::{Fault, LogKind, WalError};
pub use crate::files::{is_checkpoint, opened_for_writing};
pub use crate::logs::{WalSummary, WalVerifier, is_killed_write};
pub use crate::manifest::{
    Family, Manifest, ManifestSummary, TableFiles, compare_table_files, read_manifest,
    read_manifest_log, verify_manifest, verify_manifest_log,
};
pub use crate::rewrite::{copy_manifest_renaming, drop_column_families};
pub use crate::wal::{cut_torn_tail, require_logs, verify_wals};
/// For `snapshot-store`.
#[doc(hidden)]
pub use crate::{
    accepted::LogSizes,
    batch::Keep,
    error::DamagedPart,
    extract::Extract,
    files::{has_only_failed_starts, reported_logs},
    held::HeldFiles,
    later_logs::LaterLogs,
    rewrite::{accept_logs, copy_manifest_untracked, drop_tables},
    wal::{Cut, Loss, Scan, Wal},
};
