//! Tests the reference node by its public API on real databases, and the three programs as
//! processes.
//!
//! All tests are in one program, since each program has to link RocksDB.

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
