//! Tests the computation of blob IDs and its errors. The expected IDs come from Walrus, and from a
//! simple second implementation.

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

fn shards(shard_count: u16) -> ShardCount {
    ShardCount::new(shard_count).unwrap()
}

/// Erasure-codes `blob` on two threads, with the encoder's temporary space (the spill) in memory.
fn encode(blob: &dyn ReadAt, length: u64, shard_count: u16) -> Result<BlobMetadata, EncodeError> {
    let spill = Mutex::new(Vec::new());
    BlobEncoder::new(shards(shard_count))
        .on_threads(&two_threads)
        .encode(blob, length, &spill)
}

/// Computes the metadata of a blob in memory.
fn metadata(blob: &[u8], shard_count: u16) -> BlobMetadata {
    encode(&blob, blob.len() as u64, shard_count).unwrap()
}

/// Returns `length` deterministic bytes whose pattern does not repeat at short intervals.
fn pattern(length: usize) -> Vec<u8> {
    let byte = |i: usize| (131 * i + 17 * (i / 256) + 29 * (i / 65536)) as u8;
    (0..length).map(byte).collect()
}
