//! Files whose Walrus blob ID is computed. This reads a file several times and at any offset, so
//! streams and compressed files are copied to a temporary file first. A snapshot is verified in the
//! very bytes that its blob ID is computed of.

use std::fs::File;
use std::io::{self, Read, Seek as _};
use std::num::NonZeroUsize;
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::thread;
use std::time::SystemTime;

use clap::builder::TypedValueParser;
use snapshot_file::compression::Transport;
use snapshot_file::{
    Hashing, ReadError, Unit, VerifyError, chunks, decode_file_versioned, decode_versioned,
    encode_blob,
};
use snapshot_format::BlobId;
use snapshot_format::limits::MAGIC;
use snapshot_trust::{BlobMetadata, BlobTooLarge, EncodeError, ShardCount};

use crate::error::{CliError, Result};
use crate::input::{Input, Source, Summary, Tee, cannot_open, temporary_file};
use crate::output::{CountingWriter, Meter, Output};

/// The maximum number of threads: the node may need the other processors.
const MAX_THREADS: NonZeroUsize = NonZeroUsize::new(4).expect("4 is not 0");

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
    let blob = match (input.stream_copy(), source) {
        (Some(file), _) => {
            let file = file.try_clone().map_err(|error| {
                let dir = std::env::temp_dir();
                CliError::scratch("open a temporary file again in", &dir, error)
            })?;
            Blob::of(source, file)
        }
        (None, Source::File(_)) => {
            let mut blob = Blob::open(source, shards, out.meter())?;
            input.require_same(summary, &blob.verify(out.meter())?)?;
            blob
        }
        (None, _) => return Ok(None),
    };
    Ok(Some(blob.encode(shards, out.meter())?.blob_id()))
}

/// Which bytes of a file are the blob. A snapshot is decompressed too, and other content is not
/// copied to its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bytes {
    AsIs,
    Decompressed,
    Snapshot,
}

/// The bytes of a file, or of its temporary copy.
pub(crate) struct Blob {
    pub(crate) source: Source,
    pub(crate) file: File,
    /// The time of the last change before the file was opened.
    modified: Option<SystemTime>,
    /// Whether the file was compressed, and this is its content.
    pub(crate) is_decompressed: bool,
}

impl Blob {
    /// Opens the snapshot `source`, to be encoded for `shards`. A compressed file is decompressed.
    pub(crate) fn open(source: &Source, shards: ShardCount, meter: Meter) -> Result<Self> {
        Self::open_as(source, Bytes::Snapshot, shards, meter)
    }

    /// As [`Self::open`], for a file of any kind.
    pub(crate) fn open_as(
        source: &Source,
        bytes: Bytes,
        shards: ShardCount,
        meter: Meter,
    ) -> Result<Self> {
        if matches!(source, Source::Stdin) {
            return Self::copy(source, io::stdin(), bytes, shards, meter);
        }
        let path = source.path().to_path_buf();
        let failed = |error| cannot_open(&path, error);
        let mut file = File::open(&path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if metadata.is_dir() {
            return Err(VerifyError::Directory { path }.into());
        }
        if metadata.is_file() {
            let is_compressed = Transport::new(&file).map_err(failed)?.is_compressed();
            file.rewind().map_err(failed)?;
            if bytes == Bytes::AsIs || !is_compressed {
                return Ok(Self::of(source, file));
            }
        }
        Self::copy(source, file, bytes, shards, meter)
    }

    fn of(source: &Source, file: File) -> Self {
        Self {
            source: source.clone(),
            modified: modified(&file),
            file,
            is_decompressed: false,
        }
    }

    /// Copies at most one byte more than a blob can have, as a stream may have no end.
    fn copy(
        source: &Source,
        reader: impl Read,
        bytes: Bytes,
        shards: ShardCount,
        meter: Meter,
    ) -> Result<Self> {
        let (mut file, _) = temporary_file()?;
        let max = shards.max_length();
        let mut is_decompressed = false;
        let copied = meter.during("copying", Unit::Bytes, |progress| {
            let mut reader: Box<dyn Read> = if bytes == Bytes::AsIs {
                Box::new(reader)
            } else {
                let reader = Transport::new(reader)?;
                is_decompressed = reader.is_compressed();
                Box::new(reader)
            };
            let mut magic = Vec::new();
            reader.by_ref().take(4).read_to_end(&mut magic)?;
            // The first bytes are enough to reject a stream that is not a snapshot.
            let max = if bytes == Bytes::Snapshot && magic != MAGIC.to_be_bytes() {
                4096
            } else {
                max
            };
            let (reader, sink) = (magic.as_slice().chain(reader), io::sink());
            io::copy(
                &mut Tee(reader.take(max.saturating_add(1)), &mut file),
                &mut CountingWriter { sink, progress },
            )
        });
        let length = copied.map_err(|error| {
            let offset = file.stream_position().unwrap_or_default();
            source.unreadable(ReadError::new(offset, error))
        })?;
        if length > max {
            let error = BlobTooLarge {
                length,
                max,
                shards,
            };
            return Err(CliError::new("snapshot", error).context(source.name()));
        }
        Ok(Self {
            is_decompressed,
            ..Self::of(source, file)
        })
    }

    pub(crate) fn join(chunks: &[PathBuf], meter: Meter) -> Result<Self> {
        let (mut file, _) = temporary_file()?;
        meter.during("joining", Unit::Bytes, |progress| {
            let joined = chunks::join_versioned(chunks, &mut file, |path, on_item| {
                decode_file_versioned(path, Hashing::File, progress, on_item)
            });
            joined.map_err(CliError::from)
        })?;
        let first = chunks.first().cloned().unwrap_or_default();
        Ok(Self::of(&Source::File(first), file))
    }

    /// A path by which the file can be opened again while this exists, even if it was renamed or
    /// removed.
    pub(crate) fn descriptor(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    pub(crate) fn require_unchanged(&self) -> Result<()> {
        if modified(&self.file) == self.modified {
            return Ok(());
        }
        Err(self.source.changed("it was written to"))
    }

    pub(crate) fn verify(&mut self, meter: Meter) -> Result<Summary> {
        let failed = |error| self.source.unreadable(error);
        (self.file.rewind()).map_err(|error| failed(ReadError::new(0, error)))?;
        let length = self.file.metadata().map_or(0, |metadata| metadata.len());
        let summary = meter.during("reading", Unit::Bytes, |progress| {
            progress.begin(length);
            decode_versioned(&self.file, Hashing::FileAndContent, progress, |_| {})
        });
        summary.map_err(failed)
    }

    pub(crate) fn encode(&self, shards: ShardCount, meter: Meter) -> Result<BlobMetadata> {
        let threads = thread::available_parallelism()
            .map_or(NonZeroUsize::MIN, |threads| threads.min(MAX_THREADS));
        let (_, scratch) = temporary_file()?;
        let encoded = meter.during("encoding", Unit::Bytes, |progress| {
            encode_blob(&self.file, shards, &scratch, threads, progress)
        });
        match encoded {
            Ok(metadata) => self.require_unchanged().map(|()| metadata),
            Err(EncodeError::Changed) => Err(self.source.changed("it was written to")),
            Err(error) => {
                let advice = match error {
                    EncodeError::Spill(_) => "set TMPDIR to a directory with room for the file",
                    _ => "",
                };
                let error = CliError::new("snapshot", error);
                Err(error.context(self.source.name()).advise(advice))
            }
        }
    }
}

fn modified(file: &File) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}
