//! Finds the byte ranges that a partly downloaded file still lacks, so that the download can
//! resume.
//!
//! A blob is downloaded in *pieces* of a fixed size, several at a time. Each piece is written from
//! its start. An incomplete piece therefore either extends past the end of the file, or ends in a
//! hole, which reads as zeros. Real zeros can be mistaken for a hole, but a wrong guess only costs
//! time, because the blob ID is verified afterwards.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

/// The size of a piece in bytes. Each piece takes one request. Pieces are large because a Walrus
/// aggregator rebuilds each requested range from slivers before it answers.
const PIECE_SIZE: u64 = 16 << 20;

/// The ranges of a blob of `size` bytes that `file` lacks, as a map from start to end offset.
pub(super) fn missing_ranges(file: &File, size: u64) -> io::Result<BTreeMap<u64, u64>> {
    let file_length = file.metadata()?.len();
    let mut missing = BTreeMap::new();
    for start in (0..size).step_by(PIECE_SIZE as usize) {
        let end = size.min(start + PIECE_SIZE);
        // Only a write to a later piece can leave a hole in this piece.
        let has_later_data = end < file_length;
        if file_length < end {
            missing.insert(start.max(file_length), end);
        } else if has_later_data && has_hole_before(file, end)? {
            missing.insert(end_of_data(file, start..end)?, end);
        }
    }
    Ok(missing)
}

/// Whether the bytes just before `offset` are all zero, which suggests a hole.
fn has_hole_before(file: &File, offset: u64) -> io::Result<bool> {
    const HOLE: [u8; 64] = [0; 64];

    let mut last = HOLE;
    file.read_exact_at(&mut last, offset.saturating_sub(HOLE.len() as u64))?;
    Ok(last == HOLE)
}

/// The offset after the last nonzero byte in `range`, or the start of `range` if all bytes are
/// zero.
fn end_of_data(file: &File, mut range: Range<u64>) -> io::Result<u64> {
    let mut buffer = vec![0; 64 << 10];
    // Scan backwards, one block at a time.
    while !range.is_empty() {
        let length = (range.end - range.start).min(buffer.len() as u64);
        let block = &mut buffer[..length as usize];
        range.end -= length;
        file.read_exact_at(block, range.end)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(range.end + last as u64 + 1);
        }
    }
    Ok(range.start)
}
