//! The sink of an encoder, and the content digest of a snapshot while it is read or written.
//! Hashing the rows takes as long as everything else, so another thread does it.

use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::thread::{self, JoinHandle};
use std::{mem, panic};

use snapshot_format::{ContentDigest, ContentHasher, Sink};

use crate::publish::PublishError;

/// The number of bytes that are read at once: enough to make the cost of system calls negligible,
/// and few enough to stay in the cache until they are decoded and hashed.
pub(crate) const READ_BYTES: usize = 256 * 1024;

/// The size of a batch in bytes. Each batch may wake the other thread, which costs as much as
/// reading 64 KiB.
const BATCH_BYTES: usize = 4 * READ_BYTES;

/// The number of batches that may wait. Two more are in memory: one is being filled, and another
/// hashed.
const WAITING: usize = 2;

pub(crate) const PAGE: usize = 4096;

/// The part of `memory` that begins with a page. The kernel copies three times as slowly (AMD
/// Zen 3) to the place where a large vector usually begins, which is 16 bytes after the start of a
/// page.
pub(crate) fn from_page_start(memory: &mut [u8]) -> &mut [u8] {
    let start = memory.as_ptr().align_offset(PAGE).min(memory.len());
    memory.split_at_mut(start).1
}

/// Computes the [`ContentDigest`] of the bytes of a valid snapshot.
///
/// The caller puts them into [`room`](Self::room), so that a reader need not copy them. The other
/// thread finds the rows once more, which costs the reader less than passing on each row.
#[derive(Debug)]
pub(crate) struct BackgroundHasher {
    batch: Batch,
    worker: Worker,
}

#[derive(Debug)]
enum Worker {
    /// A thread hashes full batches, and gives back their memory.
    OtherThread {
        full: SyncSender<Batch>,
        emptied: Receiver<Batch>,
        thread: JoinHandle<ContentHasher>,
    },
    /// The calling thread hashes them, because the system grants no other thread.
    Here(Box<ContentHasher>),
}

/// Consecutive bytes of a snapshot: `filled` of them, from the first page of `memory` on.
#[derive(Debug)]
struct Batch {
    memory: Vec<u8>,
    filled: usize,
}

impl BackgroundHasher {
    pub(crate) fn new() -> Self {
        let (full, batches) = mpsc::sync_channel(WAITING);
        let (back, emptied) = mpsc::channel();
        let worker = match thread::Builder::new().spawn(move || hash(batches, &back)) {
            Ok(thread) => Worker::OtherThread {
                full,
                emptied,
                thread,
            },
            Err(_) => Worker::Here(Box::default()),
        };
        let batch = Batch::new();
        Self { batch, worker }
    }

    /// The memory for the next bytes: at least one, and at most [`READ_BYTES`].
    pub(crate) fn room(&mut self) -> &mut [u8] {
        let Batch { memory, filled } = &mut self.batch;
        &mut from_page_start(memory)[*filled..BATCH_BYTES.min(*filled + READ_BYTES)]
    }

    /// Takes in the first `length` bytes of [`room`](Self::room).
    pub(crate) fn advance(&mut self, length: usize) {
        self.batch.filled += length;
        if self.batch.filled < BATCH_BYTES {
            return;
        }
        match &mut self.worker {
            Worker::OtherThread { full, emptied, .. } => {
                let next = emptied.try_recv().unwrap_or_else(|_| Batch::new());
                // Sending fails only if the thread has panicked. Joining it passes the panic on.
                let _ = full.send(mem::replace(&mut self.batch, next));
            }
            Worker::Here(hasher) => self.batch.empty_into(hasher),
        }
    }

    /// Takes in `bytes` by copying them.
    fn copy(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = self.room();
            let (now, later) = bytes.split_at(bytes.len().min(room.len()));
            room[..now.len()].copy_from_slice(now);
            self.advance(now.len());
            bytes = later;
        }
    }

    pub(crate) fn finish(mut self) -> ContentDigest {
        let mut hasher = match self.worker {
            Worker::OtherThread { full, thread, .. } => {
                drop(full);
                let hasher = thread.join();
                hasher.unwrap_or_else(|panic| panic::resume_unwind(panic))
            }
            Worker::Here(hasher) => *hasher,
        };
        self.batch.empty_into(&mut hasher);
        hasher.finish()
    }
}

impl Batch {
    fn new() -> Self {
        let memory = vec![0; BATCH_BYTES + PAGE];
        Self { memory, filled: 0 }
    }

    fn empty_into(&mut self, hasher: &mut ContentHasher) {
        hasher.file(&from_page_start(&mut self.memory)[..mem::take(&mut self.filled)]);
    }
}

fn hash(batches: Receiver<Batch>, emptied: &Sender<Batch>) -> ContentHasher {
    let mut hasher = ContentHasher::new();
    for mut batch in batches {
        batch.empty_into(&mut hasher);
        // Sending fails if the reader has given up, and dropped the receiver.
        let _ = emptied.send(batch);
    }
    hasher
}

/// A writer that can compute the content digest of the snapshot that is written to it.
#[derive(Debug)]
pub struct ContentWriter<W> {
    out: W,
    content: Option<BackgroundHasher>,
}

impl<W: Write> ContentWriter<W> {
    /// Writes to `out`, and computes the digest if `content` is set.
    #[must_use]
    pub fn new(out: W, content: bool) -> Self {
        let content = content.then(BackgroundHasher::new);
        Self { out, content }
    }

    /// Returns the writer below, and the digest. Call this after the whole snapshot was written.
    pub fn finish(self) -> (W, Option<ContentDigest>) {
        (self.out, self.content.map(BackgroundHasher::finish))
    }
}

impl<W: Write> Write for ContentWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        if let Some(content) = &mut self.content {
            content.copy(bytes.get(..written).unwrap_or(bytes));
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// A [`Sink`] that writes to an [`io::Write`](Write).
#[derive(Debug)]
pub struct WriteSink<W>(pub W);

impl<W: Write> Sink for WriteSink<W> {
    type Error = io::Error;

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }
}

/// Why a snapshot could not be written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what most variants are")]
pub enum OutputError {
    #[error("cannot write the snapshot")]
    Write(#[source] io::Error),
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// The header contradicts itself, or there are other rows than were announced.
    #[error("cannot encode the snapshot: {0}")]
    Encode(String),
}

impl From<io::Error> for OutputError {
    /// An error of an [`AtomicFile`](crate::publish::AtomicFile) contains a [`PublishError`].
    fn from(error: io::Error) -> Self {
        error
            .downcast::<PublishError>()
            .map_or_else(Self::Write, Self::Publish)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use snapshot_format::{Encoder, Epoch, FormatVersion, ObjectId, SealedHeader, Table};

    #[test]
    fn without_a_thread_the_digest_is_the_same() {
        let hashers = [
            BackgroundHasher::new(),
            BackgroundHasher {
                batch: Batch::new(),
                worker: Worker::Here(Box::default()),
            },
        ];
        assert!(matches!(hashers[0].worker, Worker::OtherThread { .. }));
        // Several batches.
        let rows = (0..70_000_u32).map(|number| {
            let mut key = [7; ObjectId::LEN];
            key[..4].copy_from_slice(&number.to_be_bytes());
            // The variant, the start epoch and the end epoch of a pool.
            let value = [&[0][..], &1_u32.to_le_bytes(), &number.to_le_bytes()].concat();
            (ObjectId::new(key), value)
        });
        let mut expected = ContentHasher::new();
        for (key, value) in rows.clone() {
            expected.row(Table::StoragePoolInfo, &key, &value);
        }
        let expected = expected.finish();
        for hasher in hashers {
            let out = ContentWriter {
                out: Vec::new(),
                content: Some(hasher),
            };
            let header = SealedHeader::offline(Epoch(7));
            let mut encoder = Encoder::sealed_versioned(WriteSink(out), &header, FormatVersion::V1)
                .expect("a header");
            for (key, value) in rows.clone() {
                encoder
                    .entry(Table::StoragePoolInfo, key.as_bytes(), &value)
                    .expect("a row");
            }
            let (file, content) = encoder
                .finish_versioned()
                .expect("complete")
                .base
                .sink
                .0
                .finish();
            assert!(file.len() > 3 * BATCH_BYTES);
            assert_eq!(content, Some(expected));
        }
    }
}
