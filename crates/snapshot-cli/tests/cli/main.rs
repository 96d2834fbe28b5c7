//! Runs `blob-snapshot` on real files and databases, and checks its output, files and exit code.
//!
//! Each command has a module with its name, except that `attest` is in `certify`, `join` in
//! `split`, and `man` in `completions`. The other modules test behavior that several commands
//! share, and `support` has the helpers. All modules form one test binary, because each additional
//! binary would link RocksDB again.

#![cfg_attr(
    not(all(feature = "database", feature = "parquet")),
    allow(unused, reason = "the tests of the missing features use it")
)]

#[cfg(feature = "database")]
mod bench;
mod blob_id;
#[cfg(feature = "database")]
mod bootstrap;
mod certify;
mod chain;
#[cfg(feature = "database")]
mod check;
#[cfg(feature = "database")]
mod check_network;
mod compare;
mod completions;
mod convert;
#[cfg(feature = "database")]
mod create;
#[cfg(feature = "database")]
mod db_tool;
mod diff;
mod digest;
mod dump;
mod fetch;
#[cfg(not(any(feature = "database", feature = "parquet")))]
mod files_only;
mod fingerprint;
#[cfg(feature = "database")]
mod get;
#[cfg(feature = "database")]
mod healthy;
#[cfg(all(feature = "database", feature = "parquet"))]
mod help;
mod inputs;
mod inspect;
mod invalid_blobs;
#[cfg(all(feature = "database", feature = "parquet"))]
mod manual;
#[cfg(feature = "database")]
mod newer;
mod outputs;
mod process;
mod prune;
mod publish;
mod released;
mod report;
#[cfg(feature = "database")]
mod restore;
mod sections;
mod split;
mod status;
mod support;
mod verify;
#[cfg(feature = "database")]
mod version_2;
mod walrus_1_62;

use test_support::{scripted, server};
