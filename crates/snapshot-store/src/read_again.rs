//! Reads back a snapshot file that was just written, to compute its digest.
//!
//! In the counted framing, each table starts with its number of rows. The writer fills in these
//! numbers afterwards, so it cannot hash the bytes while it writes them.

use std::os::unix::fs::FileExt;
use std::sync::mpsc;
use std::{io, thread};

use snapshot_file::Progress;

/// The number of bytes that are read at once. Larger pieces would leave the processor's cache
/// before they are hashed.
const PIECE_BYTES: usize = 256 << 10;

/// The number of buffers that the reading and the hashing thread share. With more than two, a short
/// delay in one thread does not stall the other.
const BUFFER_COUNT: usize = 8;

/// The alignment of the buffers for reading ahead. The kernel copies three times as slowly to
/// memory that is not page-aligned (measured on AMD Zen 3).
const PAGE_BYTES: usize = 4096;

/// The first `length` bytes of a file.
pub(crate) struct WrittenPart<'a> {
    pub(crate) file: &'a dyn FileExt,
    pub(crate) length: u64,
    /// Used only to check for cancellation.
    pub(crate) progress: &'a Progress,
}

impl WrittenPart<'_> {
    /// Passes all bytes to `on_bytes`, in order.
    pub(crate) fn read(&self, on_bytes: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        let mut buffer = vec![0; PIECE_BYTES];
        for offset in (0..self.length).step_by(PIECE_BYTES) {
            on_bytes(self.read_piece(&mut buffer, offset)?);
        }
        Ok(())
    }

    /// Like [`read`](Self::read), but a second thread calls `on_bytes` while this thread reads the
    /// next piece.
    ///
    /// The buffers are reused: this thread fills a buffer and sends it to the second thread, which
    /// sends it back after the call.
    pub(crate) fn read_ahead(&self, on_bytes: &mut (dyn FnMut(&[u8]) + Send)) -> io::Result<()> {
        let mut memory = vec![0; BUFFER_COUNT * PIECE_BYTES + PAGE_BYTES];
        // `align_offset` may return `usize::MAX`, in which case the buffers stay unaligned.
        let start = memory.as_ptr().align_offset(PAGE_BYTES).min(PAGE_BYTES);
        let unused_buffers = memory[start..].chunks_exact_mut(PIECE_BYTES);

        let was_spawned = thread::scope(|scope| -> io::Result<bool> {
            let (send_filled, filled_pieces) = mpsc::channel::<&mut [u8]>();
            let (send_back, returned_buffers) = mpsc::channel();
            let on_bytes = &mut *on_bytes;
            let consume = move || {
                for piece in filled_pieces {
                    on_bytes(piece);
                    // Sending fails after the last piece was read, when no more memory is needed.
                    let _ = send_back.send(piece);
                }
            };
            if thread::Builder::new().spawn_scoped(scope, consume).is_err() {
                return Ok(false);
            }

            // Once each buffer has been used, this iterator waits for one to be sent back.
            let buffers = unused_buffers.chain(returned_buffers);
            // The channels close early only if the other thread has panicked, and the scope passes
            // that panic on.
            let offsets = (0..self.length).step_by(PIECE_BYTES);
            for (offset, buffer) in offsets.zip(buffers) {
                let filled = self.read_piece(buffer, offset)?;
                let _ = send_filled.send(filled);
            }
            Ok(true)
        })?;

        // If no thread can be spawned, this one does all the work.
        if !was_spawned {
            return self.read(on_bytes);
        }
        Ok(())
    }

    /// Reads the piece at `offset` into `buffer`, and returns it. Only the last piece can be
    /// shorter than the buffer.
    fn read_piece<'p>(&self, buffer: &'p mut [u8], offset: u64) -> io::Result<&'p mut [u8]> {
        self.progress.check()?;
        let length = (self.length - offset).min(PIECE_BYTES as u64);
        let piece = &mut buffer[..length as usize];
        self.file.read_exact_at(piece, offset)?;
        Ok(piece)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    /// Writes `bytes` to a file, and reads its first `length` bytes with both `read` and
    /// `read_ahead`.
    fn read_both_ways(
        bytes: &[u8],
        length: usize,
        progress: &Progress,
    ) -> [io::Result<Vec<u8>>; 2] {
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(bytes).expect("room");
        let part = WrittenPart {
            file: &file,
            length: length as u64,
            progress,
        };

        let mut plain = Vec::new();
        let mut ahead = Vec::new();
        let read_plain = part.read(&mut |bytes| plain.extend_from_slice(bytes));
        let read_ahead = part.read_ahead(&mut |bytes| ahead.extend_from_slice(bytes));
        [read_plain.map(|()| plain), read_ahead.map(|()| ahead)]
    }

    #[test]
    fn snapshot_writer_reads_back_exactly_the_requested_bytes_of_its_output_file() {
        let numbers = 0..(2 * BUFFER_COUNT * PIECE_BYTES / 4 + 2) as u32;
        let bytes: Vec<u8> = numbers.flat_map(u32::to_be_bytes).collect();
        for length in [
            0,
            1,
            PIECE_BYTES - 1,
            PIECE_BYTES,
            PIECE_BYTES + 1,
            BUFFER_COUNT * PIECE_BYTES,
            bytes.len() - 1,
        ] {
            for read in read_both_ways(&bytes, length, &Progress::new()) {
                assert!(read.expect("readable") == bytes[..length], "{length}");
            }
        }
    }

    #[test]
    fn snapshot_writer_fails_to_read_back_an_output_file_that_is_truncated() {
        let bytes = vec![7; (BUFFER_COUNT + 1) * PIECE_BYTES];
        for read in read_both_ways(&bytes, bytes.len() + 1, &Progress::new()) {
            let kind = read.err().map(|error| error.kind());
            assert_eq!(kind, Some(io::ErrorKind::UnexpectedEof));
        }
    }

    #[test]
    fn snapshot_writer_can_be_cancelled_while_it_reads_back_its_output_file() {
        for read in read_both_ways(&[7], 1, &Progress::cancelled_when(|| true)) {
            assert!(read.is_err());
        }
    }
}
