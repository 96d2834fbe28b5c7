//! The memory of the encoder does not grow with the blob. This test needs a process of its own,
//! since it measures the memory of the whole process.
#![cfg(target_os = "linux")]

#[path = "blob_id/disk.rs"]
mod disk;

use std::io;

use snapshot_trust::{BlobEncoder, ReadAt, ShardCount};

/// The permitted growth of the peak memory, in KiB.
const ALLOWED_KIB: u64 = 2 * 1024;

/// A blob whose bytes are computed when they are read.
struct Computed;

impl ReadAt for Computed {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        for (byte, offset) in buffer.iter_mut().zip(offset..) {
            *byte = (offset ^ offset >> 8 ^ offset >> 16) as u8;
        }
        Ok(())
    }
}

#[test]
fn blob_encoder_uses_little_memory_for_largest_blob() {
    let shards = ShardCount::new(64).unwrap();
    let spill = disk::Disk::unnamed("blob_id_memory").unwrap();
    let encoder = BlobEncoder::new(shards);
    // Encode a small blob first, so that memory allocated once for any blob does not count.
    encoder.encode(&Computed, 1, &spill).unwrap();

    let before = disk::peak_kib();
    let length = shards.max_length();
    assert!(length / 1024 > 20 * ALLOWED_KIB, "the blob is too small");
    encoder.encode(&Computed, length, &spill).unwrap();
    let growth = disk::peak_kib() - before;
    assert!(growth < ALLOWED_KIB, "grew by {growth} KiB");
}
