//! Reads the verified bytes of a snapshot while the rest is downloaded.
//!
//! The file can change on disk after it was verified. So each block has a checksum from the time of
//! its verification, and a reader compares the block with it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, Read};
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use twox_hash::XxHash3_64;

/// The largest number of bytes that one checksum covers.
const BLOCK_SIZE: usize = 256 << 10;

/// The verified start of a snapshot that is being downloaded, up to the first byte that is missing
/// or unverified. The file is requested from start to end, so the prefix grows during the download.
///
/// Each [`reader`](Self::reader) begins at the first byte, and waits for bytes that are still
/// missing. It can be used in another thread, and outlive the fetch.
#[derive(Debug)]
pub struct Prefix(Arc<Shared>);

/// The state that a [`Prefix`] shares with its readers.
#[derive(Debug)]
struct Shared {
    file: File,
    /// The size of the complete snapshot.
    size: u64,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    verified: Checksums,
    /// Whether the fetch has ended, so that no more bytes come.
    ended: bool,
}

/// Reads a snapshot while it arrives. It fails rather than return a byte that differs from the
/// verified one.
#[derive(Debug)]
pub struct PrefixReader {
    shared: Arc<Shared>,
    /// The offset of the next block.
    position: u64,
    /// The current block.
    block: Vec<u8>,
    /// The number of bytes of `block` that the caller has read.
    consumed: usize,
}

/// The length and checksum of blocks, by their offset.
#[derive(Debug, Default)]
pub(super) struct Checksums {
    by_offset: BTreeMap<u64, BlockInfo>,
}

#[derive(Clone, Copy, Debug)]
struct BlockInfo {
    length: usize,
    checksum: u64,
}

impl Checksums {
    /// Adds the blocks of `bytes`, which the file has at `offset`.
    pub(super) fn add(&mut self, offset: u64, bytes: &[u8]) {
        for (offset, block) in (offset..).step_by(BLOCK_SIZE).zip(bytes.chunks(BLOCK_SIZE)) {
            let info = BlockInfo {
                length: block.len(),
                checksum: XxHash3_64::oneshot(block),
            };
            self.by_offset.insert(offset, info);
        }
    }
}

impl Prefix {
    pub(super) fn new(file: File, size: u64) -> Self {
        Self(Arc::new(Shared {
            file,
            size,
            state: Mutex::default(),
            changed: Condvar::new(),
        }))
    }

    /// Creates a prefix that covers all of `file`, with checksums of its current content. The
    /// caller must verify the file afterwards, and drop the prefix if the verification fails.
    pub(super) fn of_whole(file: &File) -> io::Result<Self> {
        let size = file.metadata()?.len();
        let prefix = Self::new(file.try_clone()?, size);

        let mut buffer = vec![0; BLOCK_SIZE];
        let mut checksums = Checksums::default();
        for offset in (0..size).step_by(BLOCK_SIZE) {
            let length = (size - offset).min(BLOCK_SIZE as u64);
            let block = &mut buffer[..length as usize];
            file.read_exact_at(block, offset)?;
            checksums.add(offset, block);
        }
        prefix.grow(checksums);
        Ok(prefix)
    }

    /// Reads the snapshot from its beginning.
    #[must_use]
    pub fn reader(&self) -> PrefixReader {
        PrefixReader {
            shared: Arc::clone(&self.0),
            position: 0,
            block: Vec::new(),
            consumed: 0,
        }
    }

    /// Makes verified blocks available to the readers. The blocks must not be written again.
    pub(super) fn grow(&self, verified: Checksums) {
        self.0.state().verified.by_offset.extend(verified.by_offset);
        self.0.changed.notify_all();
    }
}

impl Drop for Prefix {
    /// Ends the download, so that readers fail instead of waiting for a missing block.
    fn drop(&mut self) {
        self.0.state().ended = true;
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the block at `offset` is verified, and returns its length and checksum.
    fn wait_for_block(&self, offset: u64) -> io::Result<BlockInfo> {
        let mut state = self.state();
        loop {
            if let Some(block) = state.verified.by_offset.get(&offset) {
                return Ok(*block);
            }
            if state.ended {
                return Err(ended_early());
            }
            state = self
                .changed
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Whether the download has ended before it was complete.
    fn is_abandoned(&self) -> bool {
        let state = self.state();
        let lengths = state
            .verified
            .by_offset
            .values()
            .map(|block| block.length as u64);
        state.ended && lengths.sum::<u64>() < self.size
    }
}

fn ended_early() -> io::Error {
    let cause = "the download ended before the snapshot was complete";
    io::Error::new(io::ErrorKind::UnexpectedEof, cause)
}

impl BufRead for PrefixReader {
    /// Waits until there is something to read. Fails if the fetch has ended without the rest.
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let shared = &self.shared;
        if self.consumed == self.block.len() && self.position < shared.size {
            let BlockInfo { length, checksum } = shared.wait_for_block(self.position)?;
            self.block.resize(length, 0);
            // Treat the block as consumed until it is checked, so that a call after an error cannot
            // return its bytes.
            self.consumed = length;
            shared.file.read_exact_at(&mut self.block, self.position)?;
            if XxHash3_64::oneshot(&self.block) != checksum {
                // Another download may have reused the file, which is not a hardware fault.
                if shared.is_abandoned() {
                    return Err(ended_early());
                }
                let cause = "the download changed on disk after it was verified: check this \
                    machine's disk and memory, and run the command again";
                return Err(io::Error::other(cause));
            }
            self.position += length as u64;
            self.consumed = 0;
        }
        Ok(&self.block[self.consumed..])
    }

    fn consume(&mut self, amount: usize) {
        self.consumed = self.block.len().min(self.consumed + amount);
    }
}

impl Read for PrefixReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        let read = self.fill_buf()?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}
