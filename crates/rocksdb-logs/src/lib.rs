//! A strict, independent reader of RocksDB's log files: the write-ahead logs and the manifest.
//!
//! RocksDB overlooks some damage, even when it is told to recover with absolute consistency. A
//! table then lacks rows, and no error says so:
//!
//! - a flipped bit in a record's type can make the record look like a leftover in a recycled
//!   (reused) file, so RocksDB stops reading there without comparing the checksum;
//! - zeroed records are skipped;
//! - sequence numbers are not compared, so missing blocks and missing files go unnoticed.
//!
//! This crate therefore reads these files before RocksDB opens the database. It accepts the files
//! that RocksDB recovers completely. Names in parentheses, such as (`DBImpl::Open`), refer to the
//! RocksDB code that a rule follows.
//!
//! The crate does not link RocksDB. Only [`cut_torn_tail`] and the functions that append to a
//! manifest, such as [`drop_column_families`], change a database. Verifying holds one 32 KiB block
//! of a write-ahead log in memory, or one record of the manifest.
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
//! While it verifies the logs, the crate can extract the writes of some column families
//! (`extract.rs`), even from the files of a running node (`held.rs`). For a repair, it can continue
//! after a corrupt log (`later_logs.rs`). Writes that a repair has given up are not reported as
//! missing again (`accepted.rs`).
//!
//! The crate does not detect:
//!
//! - the loss of the last writes, unless a later flush, the manifest or RocksDB's info log (the
//!   text file `LOG`) mentions them;
//! - an emptied first log, if the manifest is newer than that log and table files have later
//!   writes, because a process that is killed before its first write leaves the same files;
//! - the loss of whole records at the end of the manifest, unless table files are missing or
//!   unknown to it ([`compare_table_files`]);
//! - a block lost from the inside of one record of more than 64 KiB, although RocksDB then fails to
//!   decode the record's operations.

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
    files::{has_had_repair, has_only_failed_starts, reported_logs},
    held::HeldFiles,
    later_logs::LaterLogs,
    rewrite::{accept_logs, copy_manifest_untracked, drop_tables},
    wal::{Cut, Loss, Scan, Wal},
};
