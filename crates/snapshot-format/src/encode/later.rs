//! Fills in the row counts of a counted snapshot at the end, so that one pass over the rows is
//! enough.
//!
//! In the counted framing, each section starts with its number of rows. The encoder first writes
//! zeros there, and finally overwrites them. The file *digest* covers the real counts, so it is
//! computed by reading the output back. A separate *checksum* verifies that the bytes read back are
//! the bytes that were written.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::hash::Hasher as _;

use twox_hash::XxHash3_64;

use super::emit;
use super::sink::{AmendableSink, Sink};
use crate::digest::{Digest, RunningDigest};
use crate::error::EncodeError;

/// The offsets of the counts, and the function that fills them in.
pub(super) struct LaterCounts<S: Sink> {
    /// The offset and the value of each section's count, in file order.
    counts: Vec<(u64, u64)>,
    /// A checksum of the bytes written so far, to verify the read-back. It is not part of the
    /// format, so it uses XXH3, which is twice as fast as the digest.
    written: Box<XxHash3_64>,
    /// Always the free function `fill`, which needs an [`AmendableSink`]. The pointer lets
    /// [`Encoder`](super::Encoder) call it from code that requires only a [`Sink`].
    fill: Fill<S>,
}

/// The signature of the free function `fill`.
type Fill<S> = fn(&mut S, &[(u64, u64)], u64) -> Result<Digest, EncodeError<<S as Sink>::Error>>;

impl<S: AmendableSink> LaterCounts<S> {
    pub(super) fn new() -> Self {
        Self {
            counts: Vec::new(),
            written: Box::default(),
            fill,
        }
    }
}

impl<S: Sink> LaterCounts<S> {
    /// Remembers that the count of the section that has just opened belongs at `offset`.
    pub(super) fn open(&mut self, offset: u64) {
        self.counts.push((offset, 0));
    }

    /// Remembers the count of the open section.
    pub(super) fn close(&mut self, count: u64) {
        if let Some((_, value)) = self.counts.last_mut() {
            *value = count;
        }
    }

    /// Hashes the next bytes that were written to the sink, with zeros instead of the counts.
    pub(super) fn add_to_checksum(&mut self, bytes: &[u8]) {
        self.written.write(bytes);
    }

    /// Fills in the counts, and returns the digest of all bytes.
    pub(super) fn fill(&self, sink: &mut S) -> Result<Digest, EncodeError<S::Error>> {
        (self.fill)(sink, &self.counts, self.written.finish())
    }
}

impl<S: Sink> fmt::Debug for LaterCounts<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LaterCounts").field(&self.counts).finish()
    }
}

/// Overwrites the zeros with `counts`, which are pairs of offset and row count. Then reads all
/// bytes back, and returns their digest. `written_checksum` covers the bytes with the zeros.
fn fill<S: AmendableSink>(
    sink: &mut S,
    counts: &[(u64, u64)],
    written_checksum: u64,
) -> Result<Digest, EncodeError<S::Error>> {
    for &(offset, rows) in counts {
        sink.amend(offset, &emit::count(rows))
            .map_err(EncodeError::Sink)?;
    }

    let mut read_back = ReadBack {
        counts,
        offset: 0,
        digest: RunningDigest::new(),
        checksum: XxHash3_64::new(),
    };
    sink.read_again_ahead(&mut |bytes| read_back.update(bytes))
        .map_err(EncodeError::Sink)?;

    // The digest covers the bytes that the sink returned, so these must be the ones written to it.
    let read_checksum = read_back.checksum.finish();
    if read_checksum != written_checksum {
        return Err(EncodeError::ReadAgain {
            expected: Digest(written_checksum),
            got: Digest(read_checksum),
        });
    }
    Ok(read_back.digest.current())
}

/// Hashes the bytes that a sink returns.
struct ReadBack<'a> {
    /// The offset and the value of each section's count, in file order.
    counts: &'a [(u64, u64)],
    /// The offset of the next byte.
    offset: u64,
    digest: RunningDigest,
    /// Equals [`LaterCounts::written`] in the end if all bytes are right, including the counts.
    checksum: XxHash3_64,
}

impl ReadBack<'_> {
    /// Hashes the next slice of the output, which may start or end in the middle of a count.
    fn update(&mut self, mut bytes: &[u8]) {
        self.digest.update(bytes);

        for &(count_offset, rows) in self.counts {
            let before_count = self.take(&mut bytes, count_offset);
            self.checksum.write(before_count);
            // The original checksum covers zeros in place of this count. So XOR each byte with its
            // expected value, which gives zero only if the byte is correct.
            for (byte_end, expected) in (count_offset + 1..).zip(emit::count(rows)) {
                if let [got] = self.take(&mut bytes, byte_end) {
                    self.checksum.write(&[got ^ expected]);
                }
            }
        }
        let after_counts = self.take(&mut bytes, u64::MAX);
        self.checksum.write(after_counts);
    }

    /// Splits off the front of `bytes` up to the file offset `end`, and returns it. The result is
    /// empty if that offset was already passed, or if no bytes remain.
    fn take<'b>(&mut self, bytes: &mut &'b [u8], end: u64) -> &'b [u8] {
        let len = end.saturating_sub(self.offset).min(bytes.len() as u64);
        let (taken, rest) = bytes.split_at(len as usize);
        *bytes = rest;
        self.offset += len;
        taken
    }
}
