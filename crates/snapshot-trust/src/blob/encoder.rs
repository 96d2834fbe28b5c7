//! Computes the metadata of a blob in two passes, in memory that does not grow with the blob.
//!
//! The first pass encodes the rows of the message matrix, and writes the recovery symbols to
//! temporary space. The second pass encodes the columns, a stripe of them at a time, and hashes
//! every symbol of the expanded matrix. The columns of a stripe form a subtree of each row's hash
//! tree, so only the root of that subtree is kept for each row.

use std::io;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::hash::{self, Hash, SymbolEncoder, SymbolHasher};
use super::matrix::{EncodeError, Matrix, ReadAt, Shape, ShardCount, Spill};
use super::metadata::{BlobMetadata, PairHashes};

/// The size of a tile, the part of a stripe that a thread reads into memory at once, in bytes.
const TILE: usize = 2 << 20;

/// A function of the caller that calls a closure on any number of threads, and returns when all
/// these calls have returned.
type Threads<'a> = &'a dyn Fn(&(dyn Fn() + Sync));

/// Computes the metadata of blobs, and so their IDs.
///
/// Memory does not grow with the blob: it takes less than 30 MiB with two threads, and a [`Spill`]
/// of half the blob's length.
///
/// ```
/// use std::sync::Mutex;
/// use snapshot_trust::{BlobEncoder, ShardCount};
///
/// let blob: &[u8] = b"some other string";
/// let spill = Mutex::new(Vec::new());
/// let metadata = BlobEncoder::new(ShardCount::MAINNET).encode(&blob, blob.len() as u64, &spill)?;
/// assert_eq!(metadata.blob_id().to_string(), "M4hsZGQ1oCktdzegB6HnI6Mi28S2nqOPHxK-W7_4BUk");
/// # Ok::<(), snapshot_trust::EncodeError>(())
/// ```
#[derive(Clone, Copy)]
pub struct BlobEncoder<'a> {
    shards: ShardCount,
    threads: Threads<'a>,
    progress: &'a (dyn Fn(u64) -> io::Result<()> + Sync),
}

impl<'a> BlobEncoder<'a> {
    /// Makes an encoder that works on the calling thread and reports no progress.
    #[must_use]
    pub fn new(shards: ShardCount) -> Self {
        Self {
            shards,
            threads: &|work| work(),
            progress: &|_| Ok(()),
        }
    }

    /// Encodes on several threads. `threads` calls its argument on each of them, and returns when
    /// all these calls have returned.
    ///
    /// ```
    /// # use snapshot_trust::{BlobEncoder, ShardCount};
    /// let two = |work: &(dyn Fn() + Sync)| {
    ///     std::thread::scope(|scope| {
    ///         scope.spawn(work);
    ///         work();
    ///     });
    /// };
    /// let encoder = BlobEncoder::new(ShardCount::MAINNET).on_threads(&two);
    /// ```
    #[must_use]
    pub fn on_threads(self, threads: &'a dyn Fn(&(dyn Fn() + Sync))) -> Self {
        Self { threads, ..self }
    }

    /// Calls `progress` now and then with the number of bytes processed since the last call. These
    /// numbers add up to the length of the blob. An error from `progress` ends the encoding.
    #[must_use]
    pub fn with_progress(self, progress: &'a (dyn Fn(u64) -> io::Result<()> + Sync)) -> Self {
        Self { progress, ..self }
    }

    /// Encodes the first `length` bytes of `blob`.
    ///
    /// # Errors
    ///
    /// If the blob is too large, cannot be read or changes meanwhile, or if `spill` or the progress
    /// callback fails.
    pub fn encode(
        &self,
        blob: &dyn ReadAt,
        length: u64,
        spill: &dyn Spill,
    ) -> Result<BlobMetadata, EncodeError> {
        let shape = Shape::new(self.shards, length)?;
        let stripes = self.stripes(Matrix {
            shape,
            blob,
            spill,
            checksum: &AtomicU64::new(0),
        })?;
        Ok(BlobMetadata::new(shape, pairs(self.shards, &stripes)))
    }

    /// Runs both passes, and returns the hashes of all stripes.
    fn stripes(&self, matrix: Matrix<'_>) -> Result<Vec<Stripe>, EncodeError> {
        let Shape { shards, length, .. } = matrix.shape;
        let progress = self.progress;
        // Reports part `index` of `bytes` that are divided into `count` equal parts.
        let advance = |bytes: u64, index: usize, count: usize| {
            let until = |index: usize| (u128::from(bytes) * index as u128 / count as u128) as u64;
            progress(until(index + 1) - until(index)).map_err(EncodeError::Ended)
        };
        // The first pass is a quarter of the work, since it hashes nothing.
        let first_pass = length / 4;

        run_jobs(
            self.threads,
            shards.rows(),
            || RowPass {
                matrix,
                encoder: SymbolEncoder::rows(matrix.shape),
                originals: Vec::new(),
                recovery: Vec::new(),
            },
            |pass, row| {
                pass.spill(row)?;
                advance(first_pass, row, shards.rows())
            },
        )?;

        let checksum = matrix.checksum.swap(0, Ordering::Relaxed);
        // A stripe has a power of two columns, so that it is a subtree, and at most the square root
        // of the number of shards, so that threads share the stripes and few hashes are kept.
        let width = 1 << shards.count().isqrt().ilog2();
        let stripes = run_jobs(
            self.threads,
            shards.count().div_ceil(width),
            || ColumnPass {
                matrix,
                hasher: SymbolHasher::new(matrix.shape, SymbolEncoder::columns(matrix.shape)),
                symbols: Vec::new(),
            },
            |pass, index| {
                let start = index * width;
                let stripe = pass.hash(start..shards.count().min(start + width), width)?;
                advance(length - first_pass, index, shards.count().div_ceil(width))?;
                Ok(stripe)
            },
        )?;
        if matrix.checksum.load(Ordering::Relaxed) != checksum {
            return Err(EncodeError::Changed);
        }
        Ok(stripes)
    }
}

/// Runs jobs `0..count`, and returns their results in order, or the error of the first job that
/// failed. `state` makes a state for each thread, which its jobs share.
fn run_jobs<S, T: Send + Sync>(
    threads: Threads<'_>,
    count: usize,
    state: impl Fn() -> S + Sync,
    job: impl Fn(&mut S, usize) -> Result<T, EncodeError> + Sync,
) -> Result<Vec<T>, EncodeError> {
    let results: Vec<OnceLock<Result<T, EncodeError>>> =
        (0..count).map(|_| OnceLock::new()).collect();
    let next = AtomicUsize::new(0);
    let work = || {
        let mut own_state = None;
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(slot) = results.get(index) else {
                return;
            };
            let result = job(own_state.get_or_insert_with(&state), index);
            if result.is_err() {
                next.store(count, Ordering::Relaxed);
            }
            // The slot is free, since each index goes to one thread only.
            _ = slot.set(result);
        }
    };
    threads(&work);
    // `threads` may never have called the closure.
    work();
    // After an error, later jobs may not have run, but `collect` stops at the error.
    let results = results.into_iter().filter_map(OnceLock::into_inner);
    results.collect()
}

/// Joins the hashes of all stripes to those of whole rows and columns. Pair i has row i, and the
/// i-th column from the right.
fn pairs(shards: ShardCount, stripes: &[Stripe]) -> Vec<PairHashes> {
    let mut subtrees = Vec::with_capacity(shards.count() * stripes.len());
    for row in 0..shards.count() {
        subtrees.extend(stripes.iter().filter_map(|stripe| stripe.rows.get(row)));
    }
    let rows = hash::roots(subtrees, stripes.len()).into_iter();
    let columns = stripes.iter().flat_map(|stripe| &stripe.columns);
    rows.zip(columns.rev())
        .map(|(primary, &secondary)| PairHashes { primary, secondary })
        .collect()
}

/// The state of a thread in the first pass.
struct RowPass<'a> {
    matrix: Matrix<'a>,
    encoder: SymbolEncoder,
    originals: Vec<u8>,
    recovery: Vec<u8>,
}

impl RowPass<'_> {
    /// Writes the recovery symbols of `row` to temporary space.
    fn spill(&mut self, row: usize) -> Result<(), EncodeError> {
        let columns = self.matrix.shape.shards.columns();
        for piece in self.matrix.shape.pieces() {
            self.originals.resize(columns * piece.len(), 0);
            self.matrix
                .read(row, 0..columns, &piece, &mut self.originals)?;

            let originals = self.originals.chunks_exact(piece.len());
            let encoded = self.encoder.encode(piece.len(), originals);
            self.recovery.clear();
            for symbol in encoded.recovery_iter() {
                self.recovery.extend_from_slice(symbol);
            }
            self.matrix.spill(row, &piece, &self.recovery)?;
        }
        Ok(())
    }
}

/// The state of a thread in the second pass.
struct ColumnPass<'a> {
    matrix: Matrix<'a>,
    hasher: SymbolHasher,
    symbols: Vec<u8>,
}

/// The hashes of one stripe of columns.
struct Stripe {
    /// For each row, the root of its subtree in this stripe.
    rows: Vec<Hash>,
    /// For each column, the root of its tree.
    columns: Vec<Hash>,
}

impl ColumnPass<'_> {
    /// Hashes the stripe `columns`. A full stripe has `width` columns; the last one may have fewer.
    fn hash(&mut self, columns: Range<usize>, width: usize) -> Result<Stripe, EncodeError> {
        let shards = self.matrix.shape.shards;
        let mut leaves = Vec::with_capacity(columns.len());
        for start in columns.clone().step_by(self.tile_width()) {
            let tile = start..columns.end.min(start + self.tile_width());
            for piece in self.matrix.shape.pieces() {
                self.read(&tile, &piece)?;
                for index in 0..tile.len() {
                    let symbols = self.symbols.chunks_exact(piece.len());
                    let column = symbols.skip(index).step_by(tile.len());
                    leaves.extend(self.hasher.push(&piece, column));
                }
            }
        }

        let mut level = Vec::with_capacity(shards.count() * columns.len());
        for row in 0..shards.count() {
            level.extend(leaves.iter().filter_map(|column| column.get(row)));
        }
        // The last stripe may have fewer columns, but its subtrees need the height of the others.
        let mut nodes = columns.len();
        for _ in 0..width.ilog2() {
            level = hash::parents(&level, nodes);
            nodes = nodes.div_ceil(2);
        }
        Ok(Stripe {
            rows: level,
            columns: leaves.into_iter().map(hash::root).collect(),
        })
    }

    /// Number of columns in a tile: one if symbols are read in pieces.
    fn tile_width(&self) -> usize {
        let Shape { shards, symbol, .. } = self.matrix.shape;
        match self.matrix.shape.pieces().nth(1) {
            None => (TILE / (shards.rows() * symbol)).max(1),
            Some(_) => 1,
        }
    }

    /// Reads `piece` of the symbols that `columns` have in the rows of the message matrix, row by
    /// row. The encoder adds the symbols of the other rows.
    fn read(&mut self, columns: &Range<usize>, piece: &Range<usize>) -> Result<(), EncodeError> {
        let row_length = columns.len() * piece.len();
        let rows = self.matrix.shape.shards.rows();
        self.symbols.resize(rows * row_length, 0);
        for (row, out) in self.symbols.chunks_exact_mut(row_length).enumerate() {
            self.matrix.read(row, columns.clone(), piece, out)?;
        }
        Ok(())
    }
}
