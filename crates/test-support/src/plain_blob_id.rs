//! A simple second implementation of blob IDs: the whole matrix in memory, one symbol hashed at a
//! time, on one thread. It shares no code with the crate. Tests compare both, and `snapshot-bench`
//! measures its speed.

use blake2b_simd::Params;
use reed_solomon_simd::ReedSolomonEncoder;

type Hash = [u8; 32];

fn hash(parts: &[&[u8]]) -> Hash {
    let mut state = Params::new().hash_length(32).to_state();
    for part in parts {
        state.update(part);
    }
    state.finalize().as_bytes().try_into().unwrap()
}

fn root(mut level: Vec<Hash>) -> Hash {
    while level.len() > 1 {
        if level.len() % 2 == 1 {
            level.push([0; 32]);
        }
        let pairs = level.chunks(2);
        level = pairs
            .map(|pair| hash(&[&[1], &pair[0], &pair[1]]))
            .collect();
    }
    level.first().copied().unwrap_or_default()
}

/// Computes the blob ID of `blob` for a number of `shards`.
pub fn blob_id(blob: &[u8], shards: usize) -> Hash {
    let faulty = (shards - 1) / 3;
    let (rows, columns) = (shards - 2 * faulty, shards - faulty);
    let symbol = blob
        .len()
        .max(1)
        .div_ceil(rows * columns)
        .next_multiple_of(2);
    let mut matrix = vec![0; shards * shards * symbol];
    let at = |row: usize, column: usize| (row * shards + column) * symbol;

    for (row, bytes) in blob.chunks(columns * symbol).enumerate() {
        matrix[at(row, 0)..][..bytes.len()].copy_from_slice(bytes);
    }
    let mut encoder = ReedSolomonEncoder::new(columns, shards - columns, symbol).unwrap();
    for row in 0..rows {
        for column in 0..columns {
            let original = &matrix[at(row, column)..][..symbol];
            encoder.add_original_shard(original).unwrap();
        }
        for (recovery, column) in encoder.encode().unwrap().recovery_iter().zip(columns..) {
            matrix[at(row, column)..][..symbol].copy_from_slice(recovery);
        }
    }
    let mut encoder = ReedSolomonEncoder::new(rows, shards - rows, symbol).unwrap();
    for column in 0..shards {
        for row in 0..rows {
            let original = &matrix[at(row, column)..][..symbol];
            encoder.add_original_shard(original).unwrap();
        }
        for (recovery, row) in encoder.encode().unwrap().recovery_iter().zip(rows..) {
            matrix[at(row, column)..][..symbol].copy_from_slice(recovery);
        }
    }

    let leaves: Vec<Hash> = matrix
        .chunks(symbol)
        .map(|symbol| hash(&[&[0], symbol]))
        .collect();
    let pairs = (0..shards).map(|index| {
        let row = (0..shards).map(|column| leaves[index * shards + column]);
        let column = (0..shards).map(|row| leaves[row * shards + shards - 1 - index]);
        hash(&[&[0], &root(row.collect()), &root(column.collect())])
    });
    let length = (blob.len() as u64).to_le_bytes();
    hash(&[&[1], &length, &root(pairs.collect())])
}
