//! Fills in the counts of the counted framing after all entries are written, so that one pass over
//! the rows is enough.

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
    /// A function pointer, because [`Encoder`](super::Encoder) also accepts sinks that cannot be
    /// amended.
    fill: Fill<S>,
}

/// Writes numbers at their offsets. Takes the checksum that the bytes had before, and returns the
/// digest they have after.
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

    /// Takes in the next bytes that were written to the sink, with zeros instead of the counts.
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

/// Writes the counts in the place of their zeros, and reads all bytes again for their digest.
fn fill<S: AmendableSink>(
    sink: &mut S,
    counts: &[(u64, u64)],
    written: u64,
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
    let got = read_back.checksum.finish();
    if got != written {
        return Err(EncodeError::ReadAgain {
            expected: Digest(written),
            got: Digest(got),
        });
    }
    Ok(read_back.digest.current())
}

/// Hashes the bytes that a sink returns.
struct ReadBack<'a> {
    counts: &'a [(u64, u64)],
    /// The offset of the next byte.
    offset: u64,
    digest: RunningDigest,
    /// Equals [`LaterCounts::written`] in the end if all bytes are right, including the counts.
    checksum: XxHash3_64,
}

impl ReadBack<'_> {
    fn update(&mut self, mut bytes: &[u8]) {
        self.digest.update(bytes);

        for &(offset, rows) in self.counts {
            let before = self.take(&mut bytes, offset);
            self.checksum.write(before);
            // The count was first written as zeros. XOR restores a zero only from the right byte.
            for (end, expected) in (offset + 1..).zip(emit::count(rows)) {
                if let [got] = self.take(&mut bytes, end) {
                    self.checksum.write(&[got ^ expected]);
                }
            }
        }
        let after = self.take(&mut bytes, u64::MAX);
        self.checksum.write(after);
    }

    /// Takes the bytes before the offset `end` from the front of `bytes`.
    fn take<'b>(&mut self, bytes: &mut &'b [u8], end: u64) -> &'b [u8] {
        let len = end.saturating_sub(self.offset).min(bytes.len() as u64);
        let (taken, rest) = bytes.split_at(len as usize);
        *bytes = rest;
        self.offset += len;
        taken
    }
}
