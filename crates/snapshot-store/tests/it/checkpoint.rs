//! `Checkpoint` on the checkpoint of a real node (`tests/fixtures/private-network/ORIGIN.md`).

use std::fs::{self, File};
use std::path::Path;

use snapshot_file::{Hashing, Progress, decode_versioned};
use snapshot_format::{Epoch, FormatVersion};
use snapshot_store::{Checkpoint, CreateOptions};

#[test]
fn snapshot_created_from_a_checkpoint_equals_the_snapshot_that_the_real_node_wrote() {
    let dir = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures/private-network/checkpoint-mode-boundary.tar.zst");
    test_support::unpack(&archive, dir.path());
    let checkpoint = Checkpoint::open(dir.path().join("checkpoint_epoch_7")).unwrap();

    let summary = checkpoint.summary().unwrap();
    assert_eq!(checkpoint.header().epoch(), Epoch(7));
    assert_eq!(checkpoint.version(), FormatVersion::V1);
    assert_eq!(summary.size, 13_029);
    assert_eq!(summary.digest.to_string(), "12aa9f1a7b15c2df");

    let node_file = dir.path().join("snapshot_epoch_7.bin");
    let opened = File::open(&node_file).unwrap();
    let read = decode_versioned(opened, Hashing::FileAndContent, &Progress::new(), |_| {}).unwrap();
    assert_eq!(checkpoint.header(), read.header);
    assert_eq!(summary, read);

    let created = dir.path().join("created.bin");
    let options = CreateOptions::default();
    checkpoint.write_snapshot(&created, &options).unwrap();
    assert!(fs::read(created).unwrap() == fs::read(node_file).unwrap());
}
