//! Databases to snapshots and back, through the public API on real databases.
//!
//! One program for all of it, since each would link RocksDB again.

mod checkpoint;
mod common;
mod compression;
mod create;
mod extract;
mod invalid_blobs;
mod killed;
mod load;
mod manifest;
mod memory;
mod merge;
mod node;
mod opening;
mod released;
mod restore;
mod running;
mod view;
