//! The matrix that a blob is encoded in: its dimensions, which follow from the length of the blob
//! and the number of shards, and its symbols. Those of the message matrix are the blob itself;
//! those of the recovery columns to its right are in temporary space. The caller supplies both.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::{fmt, io};

use twox_hash::XxHash64;

/// The length of the largest symbol, in bytes: even, and below 2^16.
const MAX_SYMBOL: u64 = 65_534;

/// The length of a piece in bytes. Longer symbols are processed piece by piece, so that memory does
/// not grow with the blob. A multiple of 64 bytes, the block of the Reed-Solomon code: pieces are
/// then encoded like the whole symbol.
const PIECE: usize = 4096;

/// The number of shards that Walrus encodes a blob for. The blob ID depends on it, but does not
/// show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardCount(u16);

/// A number of shards for which no blob can be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "blobs are encoded for {} to {} shards, not for {count}",
    ShardCount::MIN,
    ShardCount::MAX
)]
pub struct UnsupportedShardCount {
    /// The number.
    pub count: u16,
}

/// A blob that is too large for the number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a blob of {length} bytes is too large: {shards} shards allow at most {max} bytes")]
#[expect(missing_docs, reason = "the message says what the fields are")]
pub struct BlobTooLarge {
    pub length: u64,
    pub max: u64,
    pub shards: ShardCount,
}

impl ShardCount {
    /// The number of shards of Mainnet and Testnet.
    pub const MAINNET: Self = Self(1000);

    /// The lowest number with which a shard may be faulty; below it there is nothing to encode.
    pub const MIN: u16 = 4;

    /// The highest number that the Reed-Solomon code supports.
    pub const MAX: u16 = 49_155;

    /// Checks that blobs can be encoded for `count` shards.
    ///
    /// # Errors
    ///
    /// Below [`MIN`](Self::MIN) and above [`MAX`](Self::MAX).
    pub const fn new(count: u16) -> Result<Self, UnsupportedShardCount> {
        if count < Self::MIN || count > Self::MAX {
            return Err(UnsupportedShardCount { count });
        }
        Ok(Self(count))
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> u16 {
        self.0
    }

    /// The length of the largest blob, in bytes.
    #[must_use]
    pub fn max_length(self) -> u64 {
        (self.rows() * self.columns()) as u64 * MAX_SYMBOL
    }

    pub(super) fn count(self) -> usize {
        usize::from(self.0)
    }

    /// Number of shards that may be faulty while the others can still restore the blob.
    fn faulty(self) -> usize {
        (self.count() - 1) / 3
    }

    /// Number of rows of the message matrix. This many symbols of a column determine the others.
    pub(super) fn rows(self) -> usize {
        self.count() - 2 * self.faulty()
    }

    /// Number of columns of the message matrix. This many symbols of a row determine the others.
    pub(super) fn columns(self) -> usize {
        self.count() - self.faulty()
    }
}

impl fmt::Display for ShardCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The dimensions of a blob's message matrix, which is filled with the blob row by row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) shards: ShardCount,
    /// The length of the blob in bytes.
    pub(super) length: u64,
    /// The length of a symbol in bytes: even, and never 0.
    pub(super) symbol: usize,
}

impl Shape {
    pub(super) fn new(shards: ShardCount, length: u64) -> Result<Self, BlobTooLarge> {
        let max = shards.max_length();
        if length > max {
            return Err(BlobTooLarge {
                length,
                max,
                shards,
            });
        }
        let symbols = (shards.rows() * shards.columns()) as u64;
        let symbol = length.max(1).div_ceil(symbols).next_multiple_of(2) as usize;
        Ok(Self {
            shards,
            length,
            symbol,
        })
    }

    /// The length of a row of the message matrix, in bytes.
    pub(super) fn row_length(&self) -> u64 {
        (self.shards.columns() * self.symbol) as u64
    }

    /// The pieces in which each symbol is processed, as ranges of its bytes.
    pub(super) fn pieces(&self) -> impl Iterator<Item = Range<usize>> + use<> {
        let symbol = self.symbol;
        (0..symbol)
            .step_by(PIECE)
            .map(move |start| start..symbol.min(start + PIECE))
    }

    /// Whether `piece` is the whole symbol.
    pub(super) fn is_whole(&self, piece: &Range<usize>) -> bool {
        piece.len() == self.symbol
    }
}

/// Bytes that several threads can read at any offset, such as a file.
pub trait ReadAt: Sync {
    /// Fills `buffer` with the bytes from `offset` on.
    ///
    /// # Errors
    ///
    /// If reading fails; [`io::ErrorKind::UnexpectedEof`] if the bytes end before `buffer` is full.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

/// Temporary space for encoding a blob, half as large as the blob, such as an unnamed file. Each
/// byte is written once and then read several times.
pub trait Spill: ReadAt {
    /// Writes all `bytes` at `offset`, which may be after the end.
    ///
    /// # Errors
    ///
    /// If writing fails.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl ReadAt for &[u8] {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let bytes = usize::try_from(offset)
            .ok()
            .and_then(|offset| self.get(offset..)?.get(..buffer.len()))
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }
}

impl ReadAt for Vec<u8> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.as_slice().read_exact_at(buffer, offset)
    }
}

/// Temporary space in memory, for small blobs.
impl ReadAt for Mutex<Vec<u8>> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let bytes = self.lock().unwrap_or_else(PoisonError::into_inner);
        bytes.as_slice().read_exact_at(buffer, offset)
    }
}

impl Spill for Mutex<Vec<u8>> {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut space = self.lock().unwrap_or_else(PoisonError::into_inner);
        let start = usize::try_from(offset).map_err(|_| io::ErrorKind::OutOfMemory)?;
        let end = start
            .checked_add(bytes.len())
            .ok_or(io::ErrorKind::OutOfMemory)?;
        let length = space.len().max(end);
        space.resize(length, 0);
        if let Some(place) = space.get_mut(start..end) {
            place.copy_from_slice(bytes);
        }
        Ok(())
    }
}

/// Why a blob could not be encoded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum EncodeError {
    #[error(transparent)]
    TooLarge(#[from] BlobTooLarge),
    /// The blob cannot be read, or is shorter than its stated length.
    #[error("cannot read the blob from byte {offset}")]
    Read { offset: u64, source: io::Error },
    /// The second pass read other bytes than the first.
    #[error("the blob changed while it was read: encode it again once nothing writes to it")]
    Changed,
    #[error("cannot use the temporary space for encoding")]
    Spill(#[source] io::Error),
    /// The progress callback returned this error.
    #[error("encoding the blob was cancelled")]
    Ended(#[source] io::Error),
}

/// The message matrix of a blob with its recovery columns.
#[derive(Clone, Copy)]
pub(super) struct Matrix<'a> {
    pub(super) shape: Shape,
    pub(super) blob: &'a dyn ReadAt,
    pub(super) spill: &'a dyn Spill,
    /// The sum of the checksums of all bytes that [`Self::read`] has read from the blob. It is the
    /// same in both passes, although they read the blob in different orders, and so detects a blob
    /// that changes by accident. It need not resist an attack: the hash tree covers the bytes that
    /// the second pass reads.
    pub(super) checksum: &'a AtomicU64,
}

impl Matrix<'_> {
    /// Reads `piece` of each symbol that `row` has in `columns` into `out`.
    pub(super) fn read(
        &self,
        row: usize,
        columns: Range<usize>,
        piece: &Range<usize>,
        out: &mut [u8],
    ) -> Result<(), EncodeError> {
        let blob_columns = self.shape.shards.columns();
        let from_blob = blob_columns.clamp(columns.start, columns.end) - columns.start;
        let (blob, spill) = out.split_at_mut(from_blob * piece.len());

        for (column, run) in (columns.start..).zip(blob.chunks_mut(self.contiguous(piece))) {
            let symbol = row * blob_columns + column;
            let offset = (symbol * self.shape.symbol + piece.start) as u64;
            self.read_blob(offset, run)?;
            for (piece, index) in run.chunks(piece.len()).zip(0..) {
                let seed = offset + index * self.shape.symbol as u64;
                let checksum = XxHash64::oneshot(seed, piece);
                self.checksum.fetch_add(checksum, Ordering::Relaxed);
            }
        }
        let runs = spill.chunks_mut(self.contiguous(piece));
        for (column, run) in (columns.start.max(blob_columns)..).zip(runs) {
            let offset = self.spill_offset(row, column, piece);
            self.spill
                .read_exact_at(run, offset)
                .map_err(EncodeError::Spill)?;
        }
        Ok(())
    }

    /// Writes `piece` of each symbol that `row` has in the recovery columns.
    pub(super) fn spill(
        &self,
        row: usize,
        piece: &Range<usize>,
        symbols: &[u8],
    ) -> Result<(), EncodeError> {
        let first = self.shape.shards.columns();
        for (column, run) in (first..).zip(symbols.chunks(self.contiguous(piece))) {
            let offset = self.spill_offset(row, column, piece);
            self.spill
                .write_all_at(run, offset)
                .map_err(EncodeError::Spill)?;
        }
        Ok(())
    }

    /// Number of contiguous bytes to read or write at once: all if the symbols are whole, since
    /// they follow each other in a row, and otherwise one piece.
    fn contiguous(&self, piece: &Range<usize>) -> usize {
        if self.shape.is_whole(piece) {
            usize::MAX
        } else {
            piece.len()
        }
    }

    fn spill_offset(&self, row: usize, column: usize, piece: &Range<usize>) -> u64 {
        let shards = self.shape.shards;
        let symbol = row * (shards.count() - shards.columns()) + column - shards.columns();
        (symbol * self.shape.symbol + piece.start) as u64
    }

    /// Reads from the blob, which is followed by zeros.
    fn read_blob(&self, offset: u64, out: &mut [u8]) -> Result<(), EncodeError> {
        let left = self.shape.length.saturating_sub(offset);
        let length = usize::try_from(left).map_or(out.len(), |left| left.min(out.len()));
        let (data, padding) = out.split_at_mut(length);
        padding.fill(0);
        if data.is_empty() {
            return Ok(());
        }
        self.blob
            .read_exact_at(data, offset)
            .map_err(|source| EncodeError::Read { offset, source })
    }
}

#[cfg(test)]
mod tests {
    use reed_solomon_simd::ReedSolomonEncoder;

    use super::*;

    #[test]
    fn the_code_supports_exactly_the_permitted_numbers_of_shards() {
        for count in 1..=u16::MAX {
            // `new` would refuse some of these numbers, which are tested here too.
            let shards = ShardCount(count);
            let supports = |originals| {
                ReedSolomonEncoder::supports(originals, shards.count().saturating_sub(originals))
            };
            let is_supported = supports(shards.rows()) && supports(shards.columns());
            assert_eq!(ShardCount::new(count).is_ok(), is_supported, "{count}");
        }
    }
}
