//! Fills in the counts of the counted framing after all entries are written, so that one pass over
//! the rows is enough.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::hash::Hasher as _;

use twox_hash::XxHash3_64;

use super::sink::Sink;
use crate::digest::{Digest, RunningDigest};
use crate::error::EncodeError;

/// The size of a count in bytes.
const COUNT_LEN: u64 = 8;

/// The bytes in the place of a count until it is filled in.
const ZEROS: [u8; 8] = [0; 8];

/// A [`Sink`] whose contents can be overwritten and read back.
pub trait AmendableSink: Sink {
    /// Overwrites previously written bytes, starting at `offset`.
    ///
    /// # Errors
    ///
    /// If the write fails. The snapshot is then corrupt.
    fn amend(&mut self, offset: u64, bytes: &[u8]) -> Result<(), Self::Error>;

    /// Passes the entire contents to `on_bytes`, in order, in slices of any size.
    ///
    /// # Errors
    ///
    /// If a read fails.
    fn read_again(&mut self, on_bytes: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error>;

    /// Like [`read_again`](Self::read_again), but the sink may call `on_bytes` on another thread
    /// while it reads ahead. The encoder calls this method. The default implementation does not
    /// read ahead.
    ///
    /// # Errors
    ///
    /// See [`read_again`](Self::read_again).
    fn read_again_ahead(
        &mut self,
        on_bytes: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<(), Self::Error> {
        self.read_again(on_bytes)
    }
}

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

/// Writes numbers at their offsets, in the place of zeros, and reads all bytes again for their
/// digest.
fn fill<S: AmendableSink>(
    sink: &mut S,
    fields: &[(u64, u64)],
    written: u64,
) -> Result<Digest, EncodeError<S::Error>> {
    for (offset, number) in fields {
        sink.amend(*offset, &number.to_be_bytes())
            .map_err(EncodeError::Sink)?;
    }
    let (mut digest, mut with_zeros) = (RunningDigest::new(), XxHash3_64::new());
    let mut at = 0;
    let on_bytes = &mut |bytes: &[u8]| {
        digest.update(bytes);
        let mut rest = bytes;
        // Takes the next bytes of this slice, up to the offset `end`.
        let mut take = |end: u64| {
            let len = end.saturating_sub(at).min(rest.len() as u64);
            let (taken, behind) = rest.split_at(len as usize);
            (rest, at) = (behind, at + len);
            taken
        };
        for (offset, _) in fields {
            with_zeros.write(take(*offset));
            let count = take(offset + COUNT_LEN);
            with_zeros.write(ZEROS.get(..count.len()).unwrap_or_default());
        }
        with_zeros.write(take(u64::MAX));
    };
    sink.read_again_ahead(on_bytes).map_err(EncodeError::Sink)?;
    // The digest covers the bytes that the sink returned, so these must be the ones written to it.
    match with_zeros.finish() {
        same if same == written => Ok(digest.current()),
        got => Err(EncodeError::ReadAgain {
            expected: Digest(written),
            got: Digest(got),
        }),
    }
}

impl AmendableSink for Vec<u8> {
    fn amend(&mut self, offset: u64, bytes: &[u8]) -> Result<(), Self::Error> {
        let there = usize::try_from(offset).ok().and_then(|offset| {
            let end = offset.checked_add(bytes.len())?;
            self.get_mut(offset..end)
        });
        there
            .expect("the bytes to amend were written before")
            .copy_from_slice(bytes);
        Ok(())
    }

    fn read_again(&mut self, on_bytes: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error> {
        on_bytes(self);
        Ok(())
    }
}
