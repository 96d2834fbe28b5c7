//! Snapshot files, tested through the public API on real file systems.

#![allow(clippy::disallowed_methods, reason = "tests may call the adapters")]

mod content;
mod filesystem;
mod naming;
mod publish;
mod read_back;
