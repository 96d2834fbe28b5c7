//! Snapshot files, tested through the public API on real file systems.

#![allow(deprecated, reason = "tests may call the adapters")]

mod content;
mod filesystem;
mod naming;
mod publish;
mod read_back;
