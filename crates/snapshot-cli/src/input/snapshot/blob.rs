//! Computes the Walrus blob ID of a file.
//!
//! The erasure coder reads a file several times and at any offset, so streams and compressed files
//! are copied to a temporary file first. A [`Blob`] keeps its file open, so verifying a snapshot
//! and computing its blob ID read the same bytes, even if the file is replaced in between.

use std::fs::File;
use std::io::{self, Read, Seek as _};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::thread;
use std::time::SystemTime;

use clap::builder::TypedValueParser;
use snapshot_file::compression::Transport;
use snapshot_file::{
    Hashing, Progress, ReadError, Unit, VerifyError, chunks, decode_file_versioned,
    decode_versioned, encode_blob,
};
use snapshot_format::BlobId;
use snapshot_format::limits::MAGIC;
use snapshot_trust::{BlobMetadata, BlobTooLarge, EncodeError, ShardCount};

use super::opened::cannot_open;
use super::temporary::{Tee, temporary_file};
use crate::error::{CliError, FailureKind, Result};
use crate::input::{Input, InputPath, Summary};
use crate::output::{CountingWriter, Meter, Output};

/// The maximum number of threads: the node may need the other CPUs.
const MAX_THREADS: NonZeroUsize = NonZeroUsize::new(4).expect("4 is not 0");

/// The number of bytes to copy from an input that should be a snapshot, but does not start like
/// one. They are enough for [`Blob::verify`] to reject the input.
const NON_SNAPSHOT_LEN: u64 = 4096;

/// Parses a number of shards.
pub(crate) fn shards() -> impl TypedValueParser<Value = ShardCount> {
    clap::value_parser!(u16).try_map(ShardCount::new)
}

/// The blob ID of the snapshot that `input` has read. `None` for a database, and for a stream that
/// was not copied.
pub(crate) fn blob_id(
    input: &Input,
    summary: &Summary,
    shards: ShardCount,
    out: &Output,
) -> Result<Option<BlobId>> {
    let source = &input.source;
    let blob = if let Some(copy) = input.stream_copy() {
        let copy = copy.try_clone().map_err(|error| {
            let dir = std::env::temp_dir();
            CliError::scratch("open a temporary file again in", &dir, error)
        })?;
        Blob::of(source, copy)
    } else if matches!(source, InputPath::File(_)) {
        // The file may have been replaced since `input` read it.
        let mut blob = Blob::open(source, shards, out.meter())?;
        input.require_same(summary, &blob.verify(out.meter())?)?;
        blob
    } else {
        return Ok(None);
    };
    Ok(Some(blob.encode(shards, out.meter())?.blob_id()))
}

/// Which bytes of a file are the blob.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bytes {
    /// The bytes as they are stored, even if they are compressed.
    AsIs,
    /// The content, which is decompressed if necessary.
    Decompressed,
    /// Like `Decompressed`, but copying stops early if the content is not a snapshot.
    Snapshot,
}

/// The bytes of a file, or of its temporary copy.
pub(crate) struct Blob {
    pub(crate) source: InputPath,
    pub(crate) file: File,
    /// The file's modification time when it was opened, to detect later writes.
    modified: Option<SystemTime>,
    /// Whether `source` is compressed, and `file` is its decompressed copy.
    pub(crate) is_decompressed: bool,
}

impl Blob {
    /// Opens the snapshot `source`, to be encoded for `shards`. A compressed file is decompressed.
    pub(crate) fn open(source: &InputPath, shards: ShardCount, meter: Meter) -> Result<Self> {
        Self::open_as(source, Bytes::Snapshot, shards, meter)
    }

    /// Opens `source`, which need not be a snapshot. `bytes` says whether to decompress it.
    pub(crate) fn open_as(
        source: &InputPath,
        bytes: Bytes,
        shards: ShardCount,
        meter: Meter,
    ) -> Result<Self> {
        if matches!(source, InputPath::Stdin) {
            return Self::copy(source, io::stdin(), bytes, shards, meter);
        }

        let path = source.path().to_path_buf();
        let failed = |error| cannot_open(&path, error);
        let mut file = File::open(&path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if metadata.is_dir() {
            return Err(VerifyError::Directory { path }.into());
        }

        // A regular file needs no copy, unless it must be decompressed.
        if metadata.is_file() {
            let is_compressed = Transport::new(&file).map_err(failed)?.is_compressed();
            file.rewind().map_err(failed)?;
            if bytes == Bytes::AsIs || !is_compressed {
                return Ok(Self::of(source, file));
            }
        }
        Self::copy(source, file, bytes, shards, meter)
    }

    /// Wraps an open `file`. Messages refer to it by the name of `source`.
    pub(crate) fn of(source: &InputPath, file: File) -> Self {
        Self {
            source: source.clone(),
            modified: modified(&file),
            file,
            is_decompressed: false,
        }
    }

    /// Copies `reader` to a temporary file. Fails if it is too large for a blob.
    fn copy(
        source: &InputPath,
        reader: impl Read,
        bytes: Bytes,
        shards: ShardCount,
        meter: Meter,
    ) -> Result<Self> {
        let (mut file, _) = temporary_file()?;
        let max = shards.max_length();
        let copied = meter.during("copying", Unit::Bytes, |progress| {
            copy_limited(reader, &mut file, bytes, max, progress)
        });
        let copied = copied.map_err(|error| {
            let offset = file.stream_position().unwrap_or_default();
            source.unreadable(ReadError::new(offset, error))
        })?;

        if copied.length > max {
            let error = BlobTooLarge {
                length: copied.length,
                max,
                shards,
            };
            return Err(CliError::new(FailureKind::Snapshot, error).context(source.name()));
        }
        Ok(Self {
            is_decompressed: copied.is_decompressed,
            ..Self::of(source, file)
        })
    }

    /// Joins `chunks`, the files of a split snapshot, into one temporary file.
    pub(crate) fn join(chunks: &[PathBuf], meter: Meter) -> Result<Self> {
        let (mut file, _) = temporary_file()?;
        meter.during("joining", Unit::Bytes, |progress| {
            let joined = chunks::join_versioned(chunks, &mut file, |path, on_item| {
                decode_file_versioned(path, Hashing::File, progress, on_item)
            });
            joined.map_err(CliError::from)
        })?;
        // Messages name the joined file after its first chunk.
        let first = chunks.first().cloned().unwrap_or_default();
        Ok(Self::of(&InputPath::File(first), file))
    }

    /// Returns a second handle to the open file, rewound to the start. This works even if the file
    /// was renamed or removed. The handle shares its position with `self.file`.
    pub(crate) fn rewound(&self) -> Result<File> {
        let failed = |error| self.source.unreadable(ReadError::new(0, error));
        let mut file = self.file.try_clone().map_err(failed)?;
        file.rewind().map_err(failed)?;
        Ok(file)
    }

    pub(crate) fn require_unchanged(&self) -> Result<()> {
        if modified(&self.file) == self.modified {
            return Ok(());
        }
        Err(self.source.changed("it was written to"))
    }

    /// Decodes the blob as a snapshot.
    pub(crate) fn verify(&mut self, meter: Meter) -> Result<Summary> {
        let failed = |error| self.source.unreadable(error);
        self.file
            .rewind()
            .map_err(|error| failed(ReadError::new(0, error)))?;

        let length = self.file.metadata().map_or(0, |metadata| metadata.len());
        let summary = meter.during("reading", Unit::Bytes, |progress| {
            progress.begin(length);
            decode_versioned(&self.file, Hashing::FileAndContent, progress, |_| {})
        });
        summary.map_err(failed)
    }

    /// Runs the erasure coding, whose metadata has the blob ID.
    pub(crate) fn encode(&self, shards: ShardCount, meter: Meter) -> Result<BlobMetadata> {
        let threads = thread::available_parallelism()
            .map_or(NonZeroUsize::MIN, |threads| threads.min(MAX_THREADS));
        // The erasure coder needs a directory for its scratch file. Creating and discarding a
        // temporary file finds a writable one.
        let (_, scratch_dir) = temporary_file()?;
        let encoded = meter.during("encoding", Unit::Bytes, |progress| {
            encode_blob(&self.file, shards, &scratch_dir, threads, progress)
        });

        match encoded {
            Ok(metadata) => {
                self.require_unchanged()?;
                Ok(metadata)
            }
            Err(EncodeError::Changed) => Err(self.source.changed("it was written to")),
            Err(error) => {
                let advice = match &error {
                    // More room would not help against changed bytes.
                    EncodeError::Spill(cause) if cause.kind() != io::ErrorKind::InvalidData => {
                        "set TMPDIR to a directory with room for the file"
                    }
                    _ => "",
                };
                let error = CliError::new(FailureKind::Snapshot, error);
                Err(error.context(self.source.name()).advise(advice))
            }
        }
    }
}

struct Copied {
    length: u64,
    is_decompressed: bool,
}

/// Copies `reader` to `file`, and decompresses it if `bytes` says so. A stream may be endless, so
/// this stops after `max + 1` bytes, which is enough to show that the input is too long.
fn copy_limited(
    reader: impl Read,
    file: &mut File,
    bytes: Bytes,
    max: u64,
    progress: &Progress,
) -> io::Result<Copied> {
    let mut is_decompressed = false;
    let mut reader: Box<dyn Read> = if bytes == Bytes::AsIs {
        Box::new(reader)
    } else {
        let reader = Transport::new(reader)?;
        is_decompressed = reader.is_compressed();
        Box::new(reader)
    };

    let mut magic = Vec::new();
    reader.by_ref().take(4).read_to_end(&mut magic)?;
    let is_wrong_content = bytes == Bytes::Snapshot && magic != MAGIC.to_be_bytes();
    let limit = if is_wrong_content {
        NON_SNAPSHOT_LEN
    } else {
        max
    };

    // `Tee` writes the copy. `counter` only counts the bytes, and stops on a signal.
    let mut tee = Tee {
        reader: magic.as_slice().chain(reader).take(limit.saturating_add(1)),
        copy: file,
    };
    let mut counter = CountingWriter {
        sink: io::sink(),
        progress,
    };
    let length = io::copy(&mut tee, &mut counter)?;
    Ok(Copied {
        length,
        is_decompressed,
    })
}

fn modified(file: &File) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}
