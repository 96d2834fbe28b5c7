//! A simple second implementation of blob IDs: the whole matrix in memory, one symbol hashed at a
//! time, on one thread. It shares no code with `snapshot-trust`. Tests compare both
//! implementations, and `snapshot-bench` measures this one's speed.
//!
//! The blob is cut into *symbols* of equal length, which fill the upper left corner of a matrix of
//! `shards` by `shards` symbols. Erasure coding fills the rest, and the blob ID is a hash over all
//! rows and columns. `docs/trust.md` specifies each step.

use blake2b_simd::Params;
use reed_solomon_simd::ReedSolomonEncoder;

type Hash = [u8; 32];

/// The prefixes with which a Merkle tree hashes its leaves and its inner nodes.
const LEAF: u8 = 0;
const INNER: u8 = 1;

/// The number by which Walrus identifies this erasure code.
const ENCODING_TYPE: u8 = 1;

fn hash(parts: &[&[u8]]) -> Hash {
    let mut state = Params::new().hash_length(32).to_state();
    for part in parts {
        state.update(part);
    }
    state.finalize().as_bytes().try_into().unwrap()
}

fn merkle_root(mut level: Vec<Hash>) -> Hash {
    while level.len() > 1 {
        if level.len() % 2 == 1 {
            level.push([0; 32]);
        }
        let pairs = level.chunks(2);
        level = pairs
            .map(|pair| hash(&[&[INNER], &pair[0], &pair[1]]))
            .collect();
    }
    level.first().copied().unwrap_or_default()
}

/// Computes the blob ID of `blob` for a number of `shards`.
pub fn blob_id(blob: &[u8], shards: usize) -> Hash {
    let max_faulty = (shards - 1) / 3;
    let rows = shards - 2 * max_faulty;
    let columns = shards - max_faulty;
    let symbol_len = blob
        .len()
        .max(1)
        .div_ceil(rows * columns)
        .next_multiple_of(2);
    let mut matrix = vec![0; shards * shards * symbol_len];
    let offset = |row: usize, column: usize| (row * shards + column) * symbol_len;

    for (row, bytes) in blob.chunks(columns * symbol_len).enumerate() {
        matrix[offset(row, 0)..][..bytes.len()].copy_from_slice(bytes);
    }

    // Extend the blob's rows to the full width.
    let mut encoder = ReedSolomonEncoder::new(columns, shards - columns, symbol_len).unwrap();
    for row in 0..rows {
        for column in 0..columns {
            let original = &matrix[offset(row, column)..][..symbol_len];
            encoder.add_original_shard(original).unwrap();
        }
        for (recovery, column) in encoder.encode().unwrap().recovery_iter().zip(columns..) {
            matrix[offset(row, column)..][..symbol_len].copy_from_slice(recovery);
        }
    }

    // Extend all columns to the full height.
    let mut encoder = ReedSolomonEncoder::new(rows, shards - rows, symbol_len).unwrap();
    for column in 0..shards {
        for row in 0..rows {
            let original = &matrix[offset(row, column)..][..symbol_len];
            encoder.add_original_shard(original).unwrap();
        }
        for (recovery, row) in encoder.encode().unwrap().recovery_iter().zip(rows..) {
            matrix[offset(row, column)..][..symbol_len].copy_from_slice(recovery);
        }
    }

    let leaves: Vec<Hash> = matrix
        .chunks(symbol_len)
        .map(|symbol| hash(&[&[LEAF], symbol]))
        .collect();
    // The first row is paired with the last column, and so on.
    let pairs = (0..shards).map(|index| {
        let row = (0..shards).map(|column| leaves[index * shards + column]);
        let column = (0..shards).map(|row| leaves[row * shards + shards - 1 - index]);
        hash(&[
            &[LEAF],
            &merkle_root(row.collect()),
            &merkle_root(column.collect()),
        ])
    });
    let length = (blob.len() as u64).to_le_bytes();
    hash(&[&[ENCODING_TYPE], &length, &merkle_root(pairs.collect())])
}
