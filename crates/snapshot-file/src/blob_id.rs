//! Computes the Walrus blob ID of a file. The crate `snapshot-trust` does the erasure coding. This
//! module provides it with the file, threads and temporary space.

use std::fs::File;
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::{io, thread};

use snapshot_format::Versioned;
use snapshot_trust::{
    BlobEncoder, BlobMetadata, EncodeError, EncodingType, Network, ReadAt, ShardCount, Spill,
    Statement,
};

use crate::progress::Progress;
use crate::summary::SnapshotSummary;

/// Encodes `file` as Walrus does for a network of `shards` shards. The result has the blob ID.
///
/// Memory use does not grow with the file, because the encoder spills to a temporary file in the
/// directory `scratch`. That file is half as large as `file`. `progress` advances in bytes of
/// `file`.
///
/// # Errors
///
/// If the file is too large for a blob, cannot be read or changes meanwhile, `scratch` has no room,
/// or the job is cancelled.
pub fn encode_blob(
    file: &File,
    shards: ShardCount,
    scratch: &Path,
    threads: NonZeroUsize,
    progress: &Progress,
) -> Result<BlobMetadata, EncodeError> {
    let length = || match file.metadata() {
        Ok(metadata) => Ok(metadata.len()),
        Err(source) => Err(EncodeError::Read { offset: 0, source }),
    };
    let initial_length = length()?;
    progress.begin(initial_length);
    let spill = tempfile::tempfile_in(scratch).map_err(EncodeError::Spill)?;

    let on_threads = |work: &(dyn Fn() + Sync)| {
        thread::scope(|scope| {
            for _ in 1..threads.get() {
                // If the system grants no more threads, the running ones do the work.
                if thread::Builder::new().spawn_scoped(scope, work).is_err() {
                    break;
                }
            }
            work();
        });
    };
    let advance = |bytes| {
        progress.advance(bytes);
        progress.check()
    };
    let encoder = BlobEncoder::new(shards)
        .on_threads(&on_threads)
        .with_progress(&advance);
    let metadata = encoder.encode(
        &RandomAccessFile(file),
        initial_length,
        &RandomAccessFile(&spill),
    )?;

    // The encoder detects changed bytes, but not appended bytes.
    if length()? != initial_length {
        return Err(EncodeError::Changed);
    }
    Ok(metadata)
}

/// The statement that a node signs about a snapshot. `summary` and `metadata` must describe the
/// same file.
#[must_use]
pub fn statement_versioned(
    network: Network,
    summary: &Versioned<SnapshotSummary>,
    metadata: &BlobMetadata,
) -> Statement {
    Statement {
        network,
        epoch: summary.header.epoch(),
        framing: summary.header.framing(),
        version: summary.version.number(),
        size: summary.size,
        digest: summary.digest,
        encoding_type: EncodingType::Rs2,
        n_shards: metadata.shards().get(),
        root_hash: *metadata.root_hash(),
    }
}

/// A file that the encoder reads and writes at offsets.
struct RandomAccessFile<'a>(&'a File);

impl ReadAt for RandomAccessFile<'_> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

impl Spill for RandomAccessFile<'_> {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }
}
