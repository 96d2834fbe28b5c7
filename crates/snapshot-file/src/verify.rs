//! Reads and verifies snapshots, with bounded memory.
//!
//! [`SnapshotReader`] reads a file, a pipe or standard input, and provides the header before the
//! rest is decoded. [`decode_versioned`] accepts any reader. [`read_back`] verifies a newly written
//! file before it gets its final name.
//!
//! Functions whose names end in `_versioned` accept every format version. The `decode` functions
//! pass each part of the snapshot, such as the header or a row, to a callback as an [`Item`].

use std::cell::Cell;
use std::fmt;
use std::fs::File;
use std::io::{self, Cursor, PipeReader, Read, Seek as _};
use std::ops::ControlFlow;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use snapshot_format::{
    DecodeError, Digest, Event, FormatVersion, Header, Item, Versioned, VersionedDecoder,
};

use crate::compression::{Foreign, Transport, ZstdError};
use crate::os;
use crate::progress::Progress;
use crate::publish::{AtomicFile, PublishError};
use crate::sink::{BackgroundHasher, PAGE, READ_BYTES, from_page_start};
use crate::summary::SnapshotSummary;

/// How long a read waits for data from a stream before it checks for cancellation again.
const POLL_TIMEOUT: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 100_000_000,
};

/// An open snapshot, compressed or not, whose header was read.
pub struct SnapshotReader {
    path: PathBuf,
    header: Header,
    version: FormatVersion,
    /// The uncompressed bytes that were already read to find the header.
    beginning: Cursor<Vec<u8>>,
    /// Reads the bytes after `beginning`, and decompresses them if necessary.
    rest: Transport<File>,
    /// Whether the input is not a regular file, so that a read may block indefinitely.
    is_stream: bool,
    length: Option<u64>,
}

impl fmt::Debug for SnapshotReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReader")
            .field("path", &self.path)
            .field("header", &self.header)
            .finish_non_exhaustive()
    }
}

impl SnapshotReader {
    /// Opens the file or pipe at `path`.
    ///
    /// # Errors
    ///
    /// If it cannot be opened, is a directory, or has no valid header.
    pub fn open(path: &Path) -> Result<Self, VerifyError> {
        let file = File::open(path).map_err(open_error(path))?;
        Self::from_file(path, file)
    }

    /// Reads standard input from its current position.
    ///
    /// # Errors
    ///
    /// If the input cannot be read, or has no valid header.
    pub fn stdin() -> Result<Self, VerifyError> {
        let path = Path::new("standard input");
        let file = io::stdin().as_fd().try_clone_to_owned();
        Self::from_file(path, file.map_err(open_error(path))?.into())
    }

    /// Reads from `pipe`. `name` appears in error messages, and `length` is the total number of
    /// bytes, if known.
    ///
    /// # Errors
    ///
    /// If the input cannot be read, or has no valid header.
    pub fn pipe(name: &Path, pipe: PipeReader, length: Option<u64>) -> Result<Self, VerifyError> {
        let reader = Self::from_file(name, OwnedFd::from(pipe).into())?;
        Ok(Self { length, ..reader })
    }

    /// Reads the open `file` from its current position. `path` is used only in error messages.
    #[doc(hidden)]
    pub fn from_file(path: &Path, file: File) -> Result<Self, VerifyError> {
        let metadata = file.metadata().map_err(open_error(path))?;
        if metadata.is_dir() {
            return Err(VerifyError::Directory { path: path.into() });
        }
        if metadata.file_type().is_fifo() {
            os::enlarge_pipe(&file);
        }

        let mut rest = Transport::new(file).map_err(open_error(path))?;
        let (beginning, header, version) =
            read_header(&mut rest).map_err(VerifyError::reading(path))?;
        Ok(Self {
            path: path.to_path_buf(),
            header,
            version,
            beginning: Cursor::new(beginning),
            rest,
            is_stream: !metadata.is_file(),
            length: metadata.is_file().then_some(metadata.len()),
        })
    }

    /// The header. The file may still turn out to be invalid.
    #[must_use]
    pub const fn header(&self) -> &Header {
        &self.header
    }

    /// The format version.
    #[must_use]
    pub const fn version(&self) -> FormatVersion {
        self.version
    }

    /// The size of the input in bytes, before any decompression; `None` for a stream of unknown
    /// length.
    #[must_use]
    pub const fn length(&self) -> Option<u64> {
        self.length
    }

    /// Reads the snapshot to its end, and calls `on_item` for each item.
    ///
    /// `progress` advances in bytes of the file as it is stored. For a compressed stream, it
    /// advances in uncompressed bytes.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or is invalid, or `on_item` returns [`ControlFlow::Break`].
    pub fn decode_versioned(
        self,
        hashing: Hashing,
        progress: &Progress,
        on_item: impl FnMut(Item<'_>) -> ControlFlow<()>,
    ) -> Result<Versioned<SnapshotSummary>, VerifyError> {
        self.decode_with(VersionedDecoder::new(), hashing, progress, on_item)
    }

    pub(crate) fn decode_with(
        mut self,
        decoder: VersionedDecoder,
        hashing: Hashing,
        progress: &Progress,
        mut on_item: impl FnMut(Item<'_>) -> ControlFlow<()>,
    ) -> Result<Versioned<SnapshotSummary>, VerifyError> {
        // The decoder's callback cannot stop the decoder, so the next read fails instead.
        let is_stopped = Cell::new(false);
        let mut reported_position = 0;
        let read = |buffer: &mut [u8]| {
            if is_stopped.get() {
                return Err(io::Error::other("reading was stopped by the caller"));
            }
            let mut length = self.beginning.read(buffer)?;
            if length == 0 {
                self.wait_for_data(progress)?;
                length = self.rest.read(buffer)?;
            }

            // The uncompressed size of a compressed file is unknown, so progress is measured by
            // the position in the compressed file. A stream has no position.
            let position = match self.rest.source().stream_position() {
                Ok(position) if self.rest.is_compressed() => position.max(reported_position),
                _ => reported_position + length as u64,
            };
            progress.advance(position - reported_position);
            reported_position = position;
            Ok(length)
        };

        let on_item = |item: Item<'_>| {
            if !is_stopped.get() {
                is_stopped.set(on_item(item).is_break());
            }
        };
        decode_bytes(decoder, read, hashing, on_item).map_err(VerifyError::reading(&self.path))
    }

    /// Waits until a read will not block, or fails if `progress` is cancelled. A blocking read
    /// would not notice the cancellation.
    fn wait_for_data(&self, progress: &Progress) -> io::Result<()> {
        loop {
            progress.check()?;
            if !self.is_stream {
                return Ok(());
            }

            let mut files = [PollFd::new(self.rest.source(), PollFlags::IN)];
            let ready_count = poll(&mut files, Some(&POLL_TIMEOUT));
            let should_retry = matches!(ready_count, Ok(0) | Err(Errno::INTR));
            if !should_retry {
                return Ok(());
            }
        }
    }
}

/// Verifies the snapshot file at `path`: structure, values, order, counts and checksum. The result
/// has no content digest; [`decode_file_versioned`] can compute it.
///
/// # Errors
///
/// If the file cannot be read or is invalid. [`VerifyError::is_verdict`] is true in the second
/// case.
pub fn verify_file_versioned(
    path: &Path,
    progress: &Progress,
) -> Result<Versioned<SnapshotSummary>, VerifyError> {
    decode_file_versioned(path, Hashing::File, progress, |_| {})
}

/// Verifies the snapshot file at `path`, and calls `on_item` for each item. `progress` advances in
/// bytes of the file as it is stored.
///
/// # Errors
///
/// If the file cannot be read or is invalid.
pub fn decode_file_versioned(
    path: &Path,
    hashing: Hashing,
    progress: &Progress,
    on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, VerifyError> {
    decode_file_with(VersionedDecoder::new(), path, hashing, progress, on_item)
}

pub(crate) fn decode_file_with(
    decoder: VersionedDecoder,
    path: &Path,
    hashing: Hashing,
    progress: &Progress,
    mut on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, VerifyError> {
    let reader = SnapshotReader::open(path)?;
    progress.begin(reader.length().unwrap_or_default());
    reader.decode_with(decoder, hashing, progress, |item| {
        on_item(item);
        ControlFlow::Continue(())
    })
}

/// Decodes a snapshot from `reader` to its end, and calls `on_item` for each item. If the input may
/// be compressed, wrap `reader` in a [`Transport`].
///
/// `progress` advances in bytes. A chunk, which is one file of a split snapshot, is accepted too.
/// To reject chunks, call [`snapshot_format::Header::require_whole`].
///
/// # Errors
///
/// If `reader` fails, or the snapshot is invalid.
pub fn decode_versioned(
    reader: impl Read,
    hashing: Hashing,
    progress: &Progress,
    on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, ReadError> {
    decode_reader(VersionedDecoder::new(), reader, hashing, progress, on_item)
}

pub(crate) fn decode_reader(
    decoder: VersionedDecoder,
    mut reader: impl Read,
    hashing: Hashing,
    progress: &Progress,
    on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, ReadError> {
    let read = |buffer: &mut [u8]| {
        progress.check()?;
        let length = reader.read(buffer)?;
        progress.advance(length as u64);
        Ok(length)
    };
    decode_bytes(decoder, read, hashing, on_item)
}

/// Decodes the snapshot that `read` supplies. Like [`Read::read`], it fills a buffer and returns
/// the number of bytes, or 0 at the end.
fn decode_bytes(
    mut decoder: VersionedDecoder,
    mut read: impl FnMut(&mut [u8]) -> io::Result<usize>,
    hashing: Hashing,
    mut on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, ReadError> {
    let mut content_hasher = match hashing {
        Hashing::File => None,
        Hashing::FileAndContent => Some(BackgroundHasher::new()),
    };
    let mut memory = vec![0; READ_BYTES + PAGE];
    loop {
        // Reading directly into the hasher's buffer avoids a copy.
        let buffer = match &mut content_hasher {
            Some(hasher) => hasher.unfilled(),
            None => from_page_start(&mut memory),
        };
        let length = match read(buffer) {
            Ok(0) => break,
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(source) => return Err(ReadError::new(decoder.received(), source)),
        };
        decoder.push(buffer.get(..length).unwrap_or_default(), &mut on_item)?;
        if let Some(hasher) = &mut content_hasher {
            hasher.advance(length);
        }
    }

    Ok(decoder.end()?.map(|decoded| SnapshotSummary {
        content: content_hasher.map(BackgroundHasher::finish),
        ..decoded.into()
    }))
}

/// Verifies an output before it is committed: syncs `file`, reads it back, and compares the result
/// with the summary `written`. `progress` advances in bytes.
///
/// This reads through the open descriptor, so that no other file can be read by mistake. An I/O
/// error does not prove that the file is corrupt, so a failed read is retried once.
///
/// # Errors
///
/// If the file cannot be synced or read, or differs from what was written.
/// [`ReadBackError::is_verdict`] is true in the last case.
pub fn read_back(
    file: &mut AtomicFile,
    written: &SnapshotSummary,
    progress: &Progress,
) -> Result<(), ReadBackError> {
    let ignore_item = |_state: &mut (), _item: &Item<'_>| {};
    read_back_folding(file, written, progress, &(), ignore_item)
}

/// Like [`read_back`], but also folds the decoded items into a copy of `initial`, and returns that
/// copy. A retry starts with a new copy, so that no item counts twice.
pub(crate) fn read_back_folding<T: Clone>(
    file: &mut AtomicFile,
    written: &SnapshotSummary,
    progress: &Progress,
    initial: &T,
    fold: impl Fn(&mut T, &Item<'_>),
) -> Result<T, ReadBackError> {
    file.sync()?;
    let attempt = || {
        let mut folded = initial.clone();
        let summary = read_unfinished(file, progress, |item| fold(&mut folded, &item))?;
        Ok((summary, folded))
    };
    let (summary, folded) = match attempt() {
        Err(ReadError::Io { .. }) => attempt(),
        other => other,
    }?;

    if summary.is_same(written) {
        return Ok(folded);
    }
    Err(ReadBackError::Digest {
        expected: written.digest,
        got: summary.digest,
    })
}

/// The digests that are computed while a snapshot is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hashing {
    /// The digest of the file.
    File,
    /// The digest of the file, and on another thread the content digest.
    FileAndContent,
}

/// Why a stream is not a valid snapshot, or could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum ReadError {
    #[error("cannot read at byte {offset}")]
    Io { offset: u64, source: io::Error },
    #[error(transparent)]
    Zstd(#[from] ZstdError),
    #[error(
        "the input is compressed with {}, but only Zstandard is supported: decompress it first \
         with `{} FILE`", .0.name(), .0.decompressor()
    )]
    Foreign(Foreign),
    #[error(transparent)]
    Decode(DecodeError),
}

impl From<DecodeError> for ReadError {
    fn from(error: DecodeError) -> Self {
        // A wrong magic number may belong to an unsupported compression format.
        if let DecodeError::WrongMagic { got, .. } = error
            && let Some(format) = Foreign::of_magic(got.to_be_bytes())
        {
            return Self::Foreign(format);
        }
        Self::Decode(error)
    }
}

impl ReadError {
    /// Converts an error that a reader returned after `offset` bytes.
    #[must_use]
    pub fn new(offset: u64, source: io::Error) -> Self {
        match source.downcast::<ZstdError>() {
            Ok(error) => Self::Zstd(error),
            Err(source) => Self::Io { offset, source },
        }
    }

    /// Whether the input is known to be invalid, as opposed to unreadable.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        match self {
            Self::Decode(_) | Self::Foreign(_) => true,
            Self::Zstd(error) => error.is_verdict(),
            Self::Io { .. } => false,
        }
    }
}

/// Why a file is not a valid snapshot, or could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum VerifyError {
    #[error("cannot open {}", path.display())]
    Open { path: PathBuf, source: io::Error },
    #[error(
        "{} is a directory, not a snapshot file; to get the digest of a checkpoint use `digest`",
        path.display()
    )]
    Directory { path: PathBuf },
    /// The file could not be read to its end, or is invalid.
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: ReadError },
}

impl VerifyError {
    /// Returns a function for `map_err` that adds `path` to a [`ReadError`].
    pub fn reading(path: &Path) -> impl Fn(ReadError) -> Self {
        move |source| Self::Read {
            path: path.to_path_buf(),
            source,
        }
    }

    /// Whether the file is known to be invalid, as opposed to unreadable.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        matches!(self, Self::Read { source, .. } if source.is_verdict())
    }
}

/// Why an output could not be verified.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum ReadBackError {
    #[error(transparent)]
    Publish(#[from] PublishError),
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The output is a valid snapshot, but not the snapshot that was written.
    #[error("its digest is {got} when read back, but was {expected} when written")]
    Digest { expected: Digest, got: Digest },
}

impl ReadBackError {
    /// Whether the output could be read, and differs from what was written.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        match self {
            Self::Publish(_) => false,
            Self::Read(error) => error.is_verdict(),
            Self::Digest { .. } => true,
        }
    }
}

/// Decodes an uncommitted output from its start.
fn read_unfinished(
    file: &AtomicFile,
    progress: &Progress,
    on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, ReadError> {
    let read_error = |source: io::Error| ReadError::new(0, source);
    let mut reader = file.file();
    reader.rewind().map_err(read_error)?;
    let reader = Transport::new(reader).map_err(read_error)?;

    // The uncompressed size of a compressed file is unknown, which a total of 0 stands for.
    let total = if reader.is_compressed() {
        0
    } else {
        file.written()
    };
    progress.begin(total);
    decode_versioned(reader, Hashing::File, progress, on_item)
}

fn open_error(path: &Path) -> impl Fn(io::Error) -> VerifyError {
    move |source| VerifyError::Open {
        path: path.to_path_buf(),
        source,
    }
}

/// Reads until the header is complete. Returns all bytes that were read, the header and the
/// version.
///
/// Invalid bytes after the header are ignored here, and reported when the snapshot is decoded.
fn read_header(reader: &mut impl Read) -> Result<(Vec<u8>, Header, FormatVersion), ReadError> {
    let mut bytes = Vec::new();
    let mut header = None;
    let mut version = FormatVersion::V1;
    let mut decoder = VersionedDecoder::new();
    loop {
        let mut buffer = [0; PAGE];
        let length = match reader.read(&mut buffer) {
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(source) => return Err(ReadError::new(decoder.received(), source)),
        };
        let new_bytes = &buffer[..length];
        bytes.extend_from_slice(new_bytes);

        let pushed = decoder.push(new_bytes, |item| match item {
            Item::Version(found) => version = found,
            Item::Event(Event::Header(found)) => header = Some(*found),
            _ => {}
        });
        if let Some(header) = header {
            return Ok((bytes, header, version));
        }
        pushed?;

        if new_bytes.is_empty() {
            // The input ended within the header, so `end` returns the error for a truncated file.
            let decoded = decoder.end()?;
            return Ok((bytes, decoded.header, version));
        }
    }
}
