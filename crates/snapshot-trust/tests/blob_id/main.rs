//! Blob IDs, compared with those of Walrus and of a simple second implementation, and all errors.

mod agreement;
mod errors;
mod metadata;
mod vectors;

use std::sync::Mutex;
use std::thread;

use snapshot_trust::{BlobEncoder, BlobMetadata, EncodeError, ReadAt, ShardCount};

/// Runs the encoder on two threads.
fn two_threads(work: &(dyn Fn() + Sync)) {
    thread::scope(|scope| {
        scope.spawn(work);
        work();
    });
}

fn shards(count: u16) -> ShardCount {
    ShardCount::new(count).unwrap()
}

fn encode(blob: &dyn ReadAt, length: u64, count: u16) -> Result<BlobMetadata, EncodeError> {
    let spill = Mutex::new(Vec::new());
    BlobEncoder::new(shards(count))
        .on_threads(&two_threads)
        .encode(blob, length, &spill)
}

/// Computes the metadata of a blob in memory.
fn metadata(blob: &[u8], count: u16) -> BlobMetadata {
    encode(&blob, blob.len() as u64, count).unwrap()
}

/// Bytes without a short period.
fn pattern(length: usize) -> Vec<u8> {
    let byte = |i: usize| (131 * i + 17 * (i / 256) + 29 * (i / 65536)) as u8;
    (0..length).map(byte).collect()
}
