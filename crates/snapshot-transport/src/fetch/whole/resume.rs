//! Finds the ranges of a blob that an earlier run or another source has not written.
//!
//! Each piece is written from its start, so an incomplete piece ends in a hole or at the end of the
//! file. A wrong guess only costs time, because the blob ID is verified afterwards.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

/// The size of a range request in bytes. An aggregator rebuilds each range before it answers, so
/// few requests are best.
const PIECE: u64 = 16 << 20;

/// The ranges of a blob of `size` bytes that `file` does not have: the end of each, by its start.
pub(super) fn missing_ranges(file: &File, size: u64) -> io::Result<BTreeMap<u64, u64>> {
    let length = file.metadata()?.len();
    let mut missing = BTreeMap::new();
    for start in (0..size).step_by(PIECE as usize) {
        let end = size.min(start + PIECE);
        if length < end {
            missing.insert(start.max(length), end);
        } else if end < length && has_hole_before(file, end)? {
            // Only writing a later piece leaves a hole. A piece that ends with the file has none.
            missing.insert(end_of_data(file, start..end)?, end);
        }
    }
    Ok(missing)
}

fn has_hole_before(file: &File, offset: u64) -> io::Result<bool> {
    const HOLE: [u8; 64] = [0; 64];

    let mut last = HOLE;
    file.read_exact_at(&mut last, offset.saturating_sub(HOLE.len() as u64))?;
    Ok(last == HOLE)
}

/// The offset after the last byte in `range` that is not zero, or the start of `range`.
fn end_of_data(file: &File, mut range: Range<u64>) -> io::Result<u64> {
    let mut buffer = vec![0; 64 << 10];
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
