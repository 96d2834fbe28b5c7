//! Tests which files of a database a command changes. Unlike a comparison of the directory, the
//! system calls also show a change that the command undoes before it ends.

use std::path::Path;

use crate::trace::{blob_snapshot, follow};

#[test]
fn read_only_commands_change_nothing_in_the_database_directory() {
    let dir = tempfile::tempdir().unwrap();
    follow(dir.path());

    for line in [
        "create node --epoch 2 -o s.bin",
        "digest node",
        "fingerprint node",
        "diff node s.bin",
        "inspect node",
        "check node",
        "check node --files",
        "invalid-blobs node --epoch 2 -o list",
    ] {
        let mut calls = blob_snapshot(dir.path(), line);
        // RocksDB calls `mkdir` for the directory itself, which exists.
        calls.retain(|call| call.path.starts_with("node") && call.path != Path::new("node"));
        assert_eq!(calls, [], "{line}");
    }
}
