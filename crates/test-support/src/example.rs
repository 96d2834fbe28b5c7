//! The files on which the examples in the libraries' documentation run.

use std::path::Path;
use std::{env, fs};

use serde_json::json;
use snapshot_format::{ContentDigest, EventId, FormatVersion, TransactionDigest};
use tempfile::TempDir;

/// The event that began epoch 11 in the checkpoint.
pub const EVENT_ID: EventId = EventId {
    tx_digest: TransactionDigest::new([5; 32]),
    event_seq: 1,
};
pub const EVENT_INDEX: u64 = 35_938;

/// A directory with `checkpoint_epoch_11`, and the node's `snapshot_epoch_11.bin` in one version.
pub struct Example {
    pub version: FormatVersion,
    /// The bytes of `snapshot_epoch_11.bin`.
    pub snapshot: Vec<u8>,
    pub content: ContentDigest,
    _directory: TempDir,
}

/// Yields an [`Example`] for each format version, and changes the working directory to that
/// example's directory. That is safe because each documentation test has a process of its own.
pub fn each_version() -> impl Iterator<Item = Example> {
    let fixtures = [
        (FormatVersion::V1, "counted.bin"),
        (FormatVersion::V2, "counted-v2.bin"),
    ];
    fixtures
        .into_iter()
        .map(|(version, file)| create_and_enter(version, file))
}

fn create_and_enter(version: FormatVersion, file: &str) -> Example {
    let fixtures =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../snapshot-store/tests/fixtures/node-b");
    let directory = TempDir::new().expect("a temporary directory");
    env::set_current_dir(&directory).expect("the directory exists");

    let archive = fixtures.join("checkpoint_epoch_11.tar.zst");
    crate::unpack(&archive, directory.path());
    let boundary = json!({
        "epoch": 11,
        "event_id": EVENT_ID,
        "event_index": EVENT_INDEX,
        "format_version": version,
    });
    fs::write("checkpoint_epoch_11/BOUNDARY", boundary.to_string()).expect("written");

    let snapshot = fs::read(fixtures.join(file)).expect("a fixture");
    fs::write("snapshot_epoch_11.bin", &snapshot).expect("written");

    // This file has the content digests of both versions.
    let digests = fs::read_to_string(fixtures.join("v2.txt")).expect("a fixture");
    let name = format!("content_v{version} ");
    let content = digests.lines().find_map(|line| line.strip_prefix(&name));
    Example {
        version,
        snapshot,
        content: content.expect("a line").parse().expect("a digest"),
        _directory: directory,
    }
}
