//! Verifies single rows of a blob against its metadata.

use std::iter;
use std::ops::Range;

use snapshot_format::BlobId;

use super::hash::{self, Hash, SymbolEncoder, SymbolHasher};
use super::matrix::Shape;
use super::metadata::BlobMetadata;

/// Verifies a blob row by row, in any order. A row holds the bytes in one row of the message
/// matrix: 669,668 bytes of a blob of 213 MiB for 1000 shards.
///
/// A verifier needs up to 5 MiB of memory beside the row. Each thread needs its own.
pub struct RowVerifier {
    blob_id: BlobId,
    shape: Shape,
    hasher: SymbolHasher,
    /// The hash of each row that has bytes of the blob.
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
        /// The place of the row in the blob.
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
            hasher: SymbolHasher::new(shape, SymbolEncoder::rows(shape)),
            hashes: pairs.map(|pair| pair.primary).collect(),
        }
    }

    /// The number of rows. Together they are the whole blob.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.hashes.len()
    }

    /// The place of `row` in the blob; `None` if there is no such row. All rows but the last have
    /// the same length.
    #[must_use]
    pub fn range(&self, row: usize) -> Option<Range<u64>> {
        (row < self.rows()).then(|| {
            let start = row as u64 * self.shape.row_length();
            start..self.shape.length.min(start + self.shape.row_length())
        })
    }

    /// Verifies that `bytes` are those of `row`.
    ///
    /// # Errors
    ///
    /// If they are not, or if there is no such row.
    pub fn verify(&mut self, row: usize, bytes: &[u8]) -> Result<(), RowError> {
        let blob_id = self.blob_id;
        let (Some(range), Some(&expected)) = (self.range(row), self.hashes.get(row)) else {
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
        if self.hash(bytes) != expected {
            return Err(RowError::Differs {
                blob_id,
                bytes: range,
            });
        }
        Ok(())
    }

    /// Hashes a row. The last one may have fewer bytes than the others, and is filled up with
    /// zeros.
    fn hash(&mut self, bytes: &[u8]) -> Hash {
        let whole = bytes.chunks_exact(self.shape.symbol);
        let zeros = vec![0; self.shape.symbol];
        let mut partial = whole.remainder().to_vec();
        partial.resize(self.shape.symbol, 0);
        let symbols = whole
            .chain(iter::once(partial.as_slice()))
            .chain(iter::repeat(zeros.as_slice()))
            .take(self.shape.shards.columns());

        let mut leaves = Vec::new();
        for piece in self.shape.pieces() {
            let pieces = symbols.clone();
            let pieces = pieces.filter_map(|symbol| symbol.get(piece.clone()));
            let complete = self.hasher.push(&piece, pieces);
            leaves.extend(complete.into_iter().flatten());
        }
        hash::root(leaves)
    }
}
