//! Verifies parts of a blob against its metadata, so that a download can be checked as it arrives.
//!
//! For erasure coding, a blob is cut into *symbols*, chunks of equal length, which fill a matrix
//! row by row. A *row* here is a row of that matrix, not of a database table. The metadata has a
//! hash of each row, which it calls the primary hash.

use std::iter;
use std::ops::Range;

use snapshot_format::BlobId;

use super::hash::{self, Hash, SymbolEncoder, SymbolHasher};
use super::matrix::Shape;
use super::metadata::BlobMetadata;

/// Verifies a blob row by row, in any order. A row is a contiguous range of the blob that has its
/// own hash in the metadata. For example, with 1000 shards, a blob of 213 MiB has rows of 669,668
/// bytes.
///
/// A verifier needs up to 5 MiB of memory in addition to the row. Use one verifier per thread.
pub struct RowVerifier {
    blob_id: BlobId,
    shape: Shape,
    hasher: SymbolHasher,
    /// The expected hash of each row. Rows that contain only padding are left out.
    hashes: Vec<Hash>,
}

/// Why bytes are not a row of the blob.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum RowError {
    #[error("blob {blob_id} has no row {row}: it has {count} rows")]
    Missing {
        blob_id: BlobId,
        row: usize,
        count: usize,
    },
    #[error("row {row} of blob {blob_id} has {expected} bytes, not {got}")]
    Length {
        blob_id: BlobId,
        row: usize,
        expected: u64,
        got: usize,
    },
    #[error("bytes {} to {} do not match blob {blob_id}", bytes.start, bytes.end)]
    Differs {
        blob_id: BlobId,
        /// The byte range of the row in the blob.
        bytes: Range<u64>,
    },
}

impl RowVerifier {
    /// Makes a verifier for the blob that `metadata` describes.
    #[must_use]
    pub fn new(metadata: &BlobMetadata) -> Self {
        let shape = metadata.shape();
        let rows = metadata.length().div_ceil(shape.row_length()) as usize;
        let pairs = metadata.pairs().iter().take(rows);
        Self {
            blob_id: metadata.blob_id(),
            shape,
            hasher: SymbolHasher::new(shape, SymbolEncoder::for_rows(shape)),
            hashes: pairs.map(|pair| pair.primary).collect(),
        }
    }

    /// The number of rows. Together they are the whole blob.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.hashes.len()
    }

    /// The byte range of `row` in the blob; `None` if there is no such row. All rows but the last
    /// have the same length.
    #[must_use]
    pub fn range(&self, row: usize) -> Option<Range<u64>> {
        if row >= self.rows() {
            return None;
        }
        let start = row as u64 * self.shape.row_length();
        let end = self.shape.length.min(start + self.shape.row_length());
        Some(start..end)
    }

    /// Verifies that `bytes` are the contents of `row`.
    ///
    /// # Errors
    ///
    /// If the length or hash of `bytes` is wrong, or if there is no such row.
    pub fn verify(&mut self, row: usize, bytes: &[u8]) -> Result<(), RowError> {
        let blob_id = self.blob_id;
        let (Some(range), Some(&expected_hash)) = (self.range(row), self.hashes.get(row)) else {
            let count = self.rows();
            return Err(RowError::Missing {
                blob_id,
                row,
                count,
            });
        };

        let length = range.end - range.start;
        if bytes.len() as u64 != length {
            return Err(RowError::Length {
                blob_id,
                row,
                expected: length,
                got: bytes.len(),
            });
        }
        if self.hash(bytes) != expected_hash {
            return Err(RowError::Differs {
                blob_id,
                bytes: range,
            });
        }
        Ok(())
    }

    /// Erasure-codes a row, and returns the root of the Merkle tree over its symbols. The blob's
    /// last row may be short, and is padded with zeros.
    fn hash(&mut self, bytes: &[u8]) -> Hash {
        let whole_symbols = bytes.chunks_exact(self.shape.symbol_length);
        let zero_symbol = vec![0; self.shape.symbol_length];
        let mut padded_symbol = whole_symbols.remainder().to_vec();
        padded_symbol.resize(self.shape.symbol_length, 0);
        let symbols = whole_symbols
            .chain(iter::once(padded_symbol.as_slice()))
            .chain(iter::repeat(zero_symbol.as_slice()))
            .take(self.shape.shards.columns());

        // The hasher takes one piece (a byte range) of every symbol at a time. It returns the
        // leaves of the tree after the last piece.
        let mut leaves = Vec::new();
        for piece in self.shape.pieces() {
            let symbol_pieces = symbols
                .clone()
                .filter_map(|symbol| symbol.get(piece.clone()));
            if let Some(hashes) = self.hasher.push(&piece, symbol_pieces) {
                leaves = hashes;
            }
        }
        hash::root(leaves)
    }
}
