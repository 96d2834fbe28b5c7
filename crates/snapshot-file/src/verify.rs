//! Reads snapshots: from a file, a pipe or standard input, whose header is known before anything
//! else is read; from any other reader; and back from an output before it appears. Memory is
//! bounded.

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

/// How long a read waits for a silent stream before it checks again whether the job was cancelled.
const WAIT: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 100_000_000,
};

/// An open snapshot, compressed or not, whose header was read.
pub struct SnapshotReader {
    path: PathBuf,
    header: Header,
    version: FormatVersion,
    /// The bytes that were read to find the header. `rest` has the following ones.
    beginning: Cursor<Vec<u8>>,
    rest: Transport<File>,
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
        let file = File::open(path).map_err(opening(path))?;
        Self::from_file(path, file)
    }

    /// Reads standard input from its current position.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn stdin() -> Result<Self, VerifyError> {
        let path = Path::new("standard input");
        let file = io::stdin().as_fd().try_clone_to_owned();
        Self::from_file(path, file.map_err(opening(path))?.into())
    }

    /// Reads `pipe`, which has `length` bytes if that is known. Errors call it `name`.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn pipe(name: &Path, pipe: PipeReader, length: Option<u64>) -> Result<Self, VerifyError> {
        let reader = Self::from_file(name, OwnedFd::from(pipe).into())?;
        Ok(Self { length, ..reader })
    }

    /// Reads the open `file` from its current position. Errors call it `path`.
    #[doc(hidden)]
    pub fn from_file(path: &Path, file: File) -> Result<Self, VerifyError> {
        let metadata = file.metadata().map_err(opening(path))?;
        if metadata.is_dir() {
            return Err(VerifyError::Directory { path: path.into() });
        }
        if metadata.file_type().is_fifo() {
            os::enlarge_pipe(&file);
        }
        let mut rest = Transport::new(file).map_err(opening(path))?;
        let (beginning, header, version) = begin(&mut rest).map_err(VerifyError::reading(path))?;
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

    /// The size of the file in bytes, compressed or not; `None` for a stream of unknown length.
    #[must_use]
    pub const fn length(&self) -> Option<u64> {
        self.length
    }

    /// Reads the snapshot to its end, and calls `on_item` for each item until that breaks.
    /// `progress` advances in bytes of the file, compressed or not; for a compressed stream, in
    /// uncompressed bytes.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or is invalid, or `on_item` broke.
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
        let is_wanted = Cell::new(true);
        let mut counted = 0;
        let read = |buffer: &mut [u8]| {
            if !is_wanted.get() {
                return Err(io::Error::other("reading was stopped by the caller"));
            }
            let mut read = self.beginning.read(buffer)?;
            if read == 0 {
                self.wait(progress)?;
                read = self.rest.read(buffer)?;
            }
            // The uncompressed size of a compressed file is unknown, so its position counts.
            let position = match self.rest.source().stream_position() {
                Ok(position) if self.rest.is_compressed() => position.max(counted),
                _ => counted + read as u64,
            };
            progress.advance(position - counted);
            counted = position;
            Ok(read)
        };
        let on_item = |item: Item<'_>| {
            if is_wanted.get() {
                is_wanted.set(on_item(item).is_continue());
            }
        };
        decode_bytes(decoder, read, hashing, on_item).map_err(VerifyError::reading(&self.path))
    }

    /// Waits until a stream has bytes, or the job is cancelled. A plain read could not be
    /// cancelled.
    fn wait(&self, progress: &Progress) -> io::Result<()> {
        loop {
            progress.check()?;
            let mut files = [PollFd::new(self.rest.source(), PollFlags::IN)];
            if !self.is_stream || !matches!(poll(&mut files, Some(&WAIT)), Ok(0) | Err(Errno::INTR))
            {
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
/// If the file cannot be read or is invalid. [`VerifyError::is_verdict`] tells which.
pub fn verify_file_versioned(
    path: &Path,
    progress: &Progress,
) -> Result<Versioned<SnapshotSummary>, VerifyError> {
    decode_file_versioned(path, Hashing::File, progress, |_| {})
}

/// As [`verify_file_versioned`], and calls `on_item` for each item. `progress` advances in bytes of
/// the file, compressed or not.
///
/// # Errors
///
/// As [`verify_file_versioned`].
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

/// Decodes a snapshot from `reader` to its end, and calls `on_item` for each item. Compressed input
/// needs a [`Transport`] in between.
///
/// `progress` advances in bytes. One chunk of several is decoded like any file; see
/// [`snapshot_format::Header::require_whole`].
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
        let read = reader.read(buffer)?;
        progress.advance(read as u64);
        Ok(read)
    };
    decode_bytes(decoder, read, hashing, on_item)
}

/// As [`decode_versioned`], for the bytes that `read` puts into a buffer. Their number is 0 at the
/// end.
fn decode_bytes(
    mut decoder: VersionedDecoder,
    mut read: impl FnMut(&mut [u8]) -> io::Result<usize>,
    hashing: Hashing,
    mut on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, ReadError> {
    let mut content = (hashing == Hashing::FileAndContent).then(BackgroundHasher::new);
    let mut memory = vec![0; READ_BYTES + PAGE];
    loop {
        let buffer = match &mut content {
            Some(content) => content.room(),
            None => from_page_start(&mut memory),
        };
        let read = match read(buffer) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(source) => return Err(ReadError::new(decoder.received(), source)),
        };
        decoder.push(buffer.get(..read).unwrap_or_default(), &mut on_item)?;
        if let Some(content) = &mut content {
            content.advance(read);
        }
    }
    Ok(decoder.end()?.map(|decoded| SnapshotSummary {
        content: content.map(BackgroundHasher::finish),
        ..decoded.into()
    }))
}

/// Verifies an output before it appears: makes the unfinished `file` durable, reads it back and
/// compares it with what was `written`. `progress` advances in bytes.
///
/// This reads through the open descriptor, so that no other file can be read by mistake. If reading
/// fails, which does not mean that the file is bad, it is tried once more.
///
/// # Errors
///
/// If the file cannot be made durable or read, or differs, which [`ReadBackError::is_verdict`]
/// tells.
pub fn read_back(
    file: &mut AtomicFile,
    written: &SnapshotSummary,
    progress: &Progress,
) -> Result<(), ReadBackError> {
    read_back_folding(file, written, progress, &(), |(), _| {})
}

/// As [`read_back`], and folds the items that were read into a copy of `initial`. A retry starts
/// with a new copy, so that no item counts twice.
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
        let read = read_unfinished(file, progress, |item| fold(&mut folded, &item))?;
        Ok((read, folded))
    };
    let (read, folded) = match attempt() {
        Err(ReadError::Io { .. }) => attempt(),
        other => other,
    }?;

    if read.is_same(written) {
        return Ok(folded);
    }
    Err(ReadBackError::Digest {
        expected: written.digest,
        got: read.digest,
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
        let foreign = match error {
            DecodeError::WrongMagic { got, .. } => Foreign::of_magic(got.to_be_bytes()),
            _ => None,
        };
        foreign.map_or(Self::Decode(error), Self::Foreign)
    }
}

impl ReadError {
    /// Converts an error that a reader returned after `offset` bytes.
    #[must_use]
    pub fn new(offset: u64, source: io::Error) -> Self {
        source
            .downcast::<ZstdError>()
            .map_or_else(|source| Self::Io { offset, source }, Self::Zstd)
    }

    /// Whether the input could be read, and is invalid.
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
    /// Makes the error for a file at `path` that cannot be read or is invalid.
    pub fn reading(path: &Path) -> impl Fn(ReadError) -> Self {
        move |source| Self::Read {
            path: path.to_path_buf(),
            source,
        }
    }

    /// Whether the file could be read, and is invalid.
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
    /// The output is a valid snapshot, but another one.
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

fn read_unfinished(
    file: &AtomicFile,
    progress: &Progress,
    on_item: impl FnMut(Item<'_>),
) -> Result<Versioned<SnapshotSummary>, ReadError> {
    let failed = |source: io::Error| ReadError::new(0, source);
    let mut reader = file.file();
    reader.rewind().map_err(failed)?;
    let reader = Transport::new(reader).map_err(failed)?;
    // The uncompressed size of a compressed file is unknown.
    progress.begin(if reader.is_compressed() {
        0
    } else {
        file.written()
    });
    decode_versioned(reader, Hashing::File, progress, on_item)
}

fn opening(path: &Path) -> impl Fn(io::Error) -> VerifyError {
    move |source| VerifyError::Open {
        path: path.to_path_buf(),
        source,
    }
}

/// Reads until the header is complete. Errors after the header are found when the snapshot is
/// decoded.
fn begin(reader: &mut impl Read) -> Result<(Vec<u8>, Header, FormatVersion), ReadError> {
    let (mut bytes, mut header) = (Vec::new(), None);
    let mut version = FormatVersion::V1;
    let mut decoder = VersionedDecoder::new();
    loop {
        let mut space = [0; PAGE];
        let read = match reader.read(&mut space) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => read.map_err(|source| ReadError::new(decoder.received(), source))?,
        };
        let (read, _) = space.split_at(read);
        bytes.extend_from_slice(read);
        let pushed = decoder.push(read, |item| match item {
            Item::Version(found) => version = found,
            Item::Event(Event::Header(found)) => header = Some(*found),
            _ => {}
        });
        if let Some(header) = header {
            return Ok((bytes, header, version));
        }
        pushed?;
        if read.is_empty() {
            // This fails, because the input ended within the header.
            return Ok((bytes, decoder.end()?.header, version));
        }
    }
}
