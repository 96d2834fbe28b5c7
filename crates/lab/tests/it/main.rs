//! Tests the reference node (this crate's model of a storage node) through its public API on real
//! databases, and runs the crate's three binaries.
//!
//! All tests are in one binary, because each binary has to link RocksDB.

mod baseline;
mod bench_db;
mod blob_snapshot;
mod boundary;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod campaign;
mod cli;
mod cluster;
mod events;
mod killed;
mod make_db;
mod measure;
mod newer_node;
mod recount;
mod replay;
mod restore;
mod status;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod supervisor;
mod support;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod syncs;
#[cfg(target_os = "linux")]
mod table;
mod timing;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod trace;
mod workload;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod writes;
