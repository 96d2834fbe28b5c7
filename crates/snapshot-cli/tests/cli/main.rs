//! The real binary over real files and databases: what it prints, what it writes, how it ends.
//!
//! One test program, since each would link RocksDB anew. `common` runs the binary and judges how it
//! ended; the other modules have one subject each. What is not in `complete` holds in every build.

#![allow(deprecated, reason = "tests may call the adapters")]

mod blob_id;
#[cfg(feature = "transport")]
mod certified;
mod common;
mod compare;
#[cfg(all(feature = "database", feature = "parquet"))]
mod complete;
mod diff;
mod digest;
#[cfg(feature = "transport")]
mod fetch;
mod file;
#[cfg(not(any(feature = "database", feature = "parquet")))]
mod files_only;
mod fingerprint;
mod inspect;
mod invalid_blobs;
mod look;
mod outlets;
#[cfg(feature = "transport")]
mod publish;
#[cfg(feature = "transport")]
mod random_texts;
#[cfg(feature = "transport")]
mod remote_stores;
mod replace;
mod report;
#[cfg(feature = "transport")]
mod retention;
mod same_node;
mod shell;
#[cfg(feature = "transport")]
mod snapshots;
#[cfg(feature = "transport")]
mod stand_in;
#[cfg(feature = "transport")]
mod status;
mod trust;
mod verify;
mod zst;

#[cfg(feature = "transport")]
use test_support::{scripted, server};
