//! Reads a file again that was just written. The digest of a counted snapshot needs this, as its
//! counts are filled in last.

use std::os::unix::fs::FileExt;
use std::sync::mpsc;
use std::{io, thread};

use snapshot_file::Progress;

/// The number of bytes that are read at once. Larger pieces would leave the processor's cache
/// before they are hashed.
const PIECE: usize = 256 << 10;

/// The number of pieces in memory while one thread reads ahead of another. With more than two,
/// neither waits for each delay of the other.
const PIECES: usize = 8;

/// The kernel copies three times as slowly (AMD Zen 3) to memory that does not begin at a multiple
/// of this, so reading ahead aligns its pieces.
const PAGE: usize = 4096;

/// The first `length` bytes of a file.
pub(crate) struct WrittenPart<'a> {
    pub(crate) file: &'a dyn FileExt,
    pub(crate) length: u64,
    pub(crate) progress: &'a Progress,
}

impl WrittenPart<'_> {
    /// Passes all bytes to `on_bytes`, in order.
    pub(crate) fn read(&self, on_bytes: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        let mut piece = vec![0; PIECE];
        for offset in (0..self.length).step_by(PIECE) {
            on_bytes(self.read_piece(&mut piece, offset)?);
        }
        Ok(())
    }

    /// As [`read`](Self::read), but another thread calls `on_bytes` while this one reads the next
    /// bytes.
    ///
    /// A fixed number of pieces goes round: this thread fills a piece and sends it to the other
    /// thread, which sends it back after the call.
    pub(crate) fn read_ahead(&self, on_bytes: &mut (dyn FnMut(&[u8]) + Send)) -> io::Result<()> {
        let mut memory = vec![0; PIECES * PIECE + PAGE];
        let start = memory.as_ptr().align_offset(PAGE).min(PAGE);
        let unused_pieces = memory[start..].chunks_exact_mut(PIECE);

        let has_thread = thread::scope(|scope| -> io::Result<bool> {
            let (send_filled, filled_pieces) = mpsc::channel::<&mut [u8]>();
            let (send_back, returned_pieces) = mpsc::channel();
            let on_bytes = &mut *on_bytes;
            let pass_on = move || {
                for piece in filled_pieces {
                    on_bytes(piece);
                    // Sending fails after the last piece was read, when no more memory is needed.
                    let _ = send_back.send(piece);
                }
            };
            if thread::Builder::new().spawn_scoped(scope, pass_on).is_err() {
                return Ok(false);
            }

            // The channels close early only if the other thread has panicked, and the scope passes
            // that panic on.
            let offsets = (0..self.length).step_by(PIECE);
            for (offset, piece) in offsets.zip(unused_pieces.chain(returned_pieces)) {
                let filled = self.read_piece(piece, offset)?;
                let _ = send_filled.send(filled);
            }
            Ok(true)
        })?;

        // If no thread can be spawned, this one does all the work.
        if !has_thread {
            return self.read(on_bytes);
        }
        Ok(())
    }

    /// Reads the bytes at `offset` into `piece`, and returns them. Only the last piece is not
    /// filled.
    fn read_piece<'p>(&self, piece: &'p mut [u8], offset: u64) -> io::Result<&'p mut [u8]> {
        self.progress.check()?;
        let length = (self.length - offset).min(PIECE as u64);
        let piece = &mut piece[..length as usize];
        self.file.read_exact_at(piece, offset)?;
        Ok(piece)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    /// The bytes that each way of reading passes on, of a file with `bytes` of which `length` are
    /// asked for.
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
        let (mut here, mut ahead) = (Vec::new(), Vec::new());
        let read_here = part.read(&mut |bytes| here.extend_from_slice(bytes));
        let read_ahead = part.read_ahead(&mut |bytes| ahead.extend_from_slice(bytes));
        [read_here.map(|()| here), read_ahead.map(|()| ahead)]
    }

    #[test]
    fn all_bytes_come_in_order_and_no_others() {
        let numbers = 0..(2 * PIECES * PIECE / 4 + 2) as u32;
        let bytes: Vec<u8> = numbers.flat_map(u32::to_be_bytes).collect();
        for length in [
            0,
            1,
            PIECE - 1,
            PIECE,
            PIECE + 1,
            PIECES * PIECE,
            bytes.len() - 1,
        ] {
            for read in read_both_ways(&bytes, length, &Progress::new()) {
                assert!(read.expect("readable") == bytes[..length], "{length}");
            }
        }
    }

    #[test]
    fn a_file_that_ends_early_is_an_error() {
        let bytes = vec![7; (PIECES + 1) * PIECE];
        for read in read_both_ways(&bytes, bytes.len() + 1, &Progress::new()) {
            let kind = read.err().map(|error| error.kind());
            assert_eq!(kind, Some(io::ErrorKind::UnexpectedEof));
        }
    }

    #[test]
    fn reading_can_be_cancelled() {
        for read in read_both_ways(&[7], 1, &Progress::cancelled_when(|| true)) {
            assert!(read.is_err());
        }
    }
}
