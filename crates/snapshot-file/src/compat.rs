//! Deprecated functions, which remain so that programs written for earlier releases still compile.
//! Each adapts a current function for a caller that knows only format version 1. They are hidden
//! from the documentation.
//!
//! The current functions wrap their results in [`Versioned`], whose field `base` is the result that
//! these callers expect. They also decode a file into [`Item`]s, whereas these callers expect only
//! [`Event`]s, the items that version 1 has. These are not events of the chain.

#![expect(clippy::disallowed_methods, reason = "callers know only version 1")]

use std::io::{self, Read, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use snapshot_format::{Event, FormatVersion, Item, SealedHeader, Versioned, VersionedDecoder};
#[cfg(feature = "blob-id")]
use snapshot_trust::{BlobMetadata, Network, Statement};

#[cfg(feature = "blob-id")]
use crate::blob_id::statement_versioned;
use crate::boundary::BoundaryRecord;
use crate::chunks::{ChunkFile, ChunkFileError, ChunkOptions, ChunkWriter, join_versioned};
use crate::progress::Progress;
use crate::publish::PublishWarning;
use crate::summary::SnapshotSummary;
use crate::verify::{
    Hashing, ReadError, SnapshotReader, VerifyError, decode_file_with, decode_reader,
};

impl SnapshotReader {
    /// Like [`Self::decode_versioned`], but for version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `decode_versioned`, which supports every format version"]
    pub fn decode(
        self,
        hashing: Hashing,
        progress: &Progress,
        mut on_event: impl FnMut(Event<'_>) -> ControlFlow<()>,
    ) -> Result<SnapshotSummary, VerifyError> {
        let on_item = |item: Item<'_>| match item.event() {
            Some(event) => on_event(event),
            None => ControlFlow::Continue(()),
        };
        let summary = self.decode_with(v1_decoder(), hashing, progress, on_item)?;
        Ok(summary.base)
    }
}

/// Like [`verify_file_versioned`](crate::verify_file_versioned), but for version 1 only.
#[doc(hidden)]
#[deprecated = "use `verify_file_versioned`, which supports every format version"]
#[expect(deprecated, reason = "it calls another adapter")]
pub fn verify_file(path: &Path, progress: &Progress) -> Result<SnapshotSummary, VerifyError> {
    decode_file(path, Hashing::File, progress, |_| {})
}

/// Like [`decode_file_versioned`](crate::decode_file_versioned), but for version 1 only.
#[doc(hidden)]
#[deprecated = "use `decode_file_versioned`, which supports every format version"]
pub fn decode_file(
    path: &Path,
    hashing: Hashing,
    progress: &Progress,
    on_event: impl FnMut(Event<'_>),
) -> Result<SnapshotSummary, VerifyError> {
    let on_item = only_events(on_event);
    Ok(decode_file_with(v1_decoder(), path, hashing, progress, on_item)?.base)
}

/// Like [`decode_versioned`](crate::decode_versioned), but for version 1 only.
#[doc(hidden)]
#[deprecated = "use `decode_versioned`, which supports every format version"]
pub fn decode(
    reader: impl Read,
    hashing: Hashing,
    progress: &Progress,
    on_event: impl FnMut(Event<'_>),
) -> Result<SnapshotSummary, ReadError> {
    let on_item = only_events(on_event);
    Ok(decode_reader(v1_decoder(), reader, hashing, progress, on_item)?.base)
}

fn v1_decoder() -> VersionedDecoder {
    VersionedDecoder::new().up_to(FormatVersion::V1)
}

fn only_events(mut on_event: impl FnMut(Event<'_>)) -> impl FnMut(Item<'_>) {
    move |item| {
        if let Some(event) = item.event() {
            on_event(event);
        }
    }
}

/// Like [`statement_versioned`], but for a snapshot of version 1.
#[cfg(feature = "blob-id")]
#[doc(hidden)]
#[deprecated = "use `statement_versioned`, which supports every format version"]
#[must_use]
pub fn statement(
    network: Network,
    summary: &SnapshotSummary,
    metadata: &BlobMetadata,
) -> Statement {
    statement_versioned(network, &Versioned::v1(*summary), metadata)
}

impl BoundaryRecord {
    /// Like [`Self::read_versioned`], but without the format version.
    #[doc(hidden)]
    #[deprecated = "use `read_versioned`, which supports every format version"]
    pub fn read(checkpoint: &Path) -> io::Result<Option<Self>> {
        Ok(Self::read_versioned(checkpoint)?.map(|(record, _)| record))
    }

    /// Like [`Self::encode_versioned`], but for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `encode_versioned`, which supports every format version"]
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        self.encode_versioned(FormatVersion::V1)
    }
}

/// The chunk files that a [`ChunkWriter`] has written, in order.
#[derive(Debug)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct WrittenChunks {
    pub chunks: Vec<ChunkFile>,
    pub warnings: Vec<PublishWarning>,
}

impl ChunkWriter {
    /// Like [`Self::new_versioned`], but for format version 1 only.
    #[doc(hidden)]
    #[deprecated = "use `new_versioned`, which supports every format version"]
    pub fn new(
        header: &SealedHeader,
        count: u32,
        whole: &Path,
        options: ChunkOptions,
    ) -> Result<Self, ChunkFileError> {
        Self::new_versioned(header, FormatVersion::V1, count, whole, options)
    }

    /// Like [`Self::finish_versioned`], but without the numbers of marks.
    #[doc(hidden)]
    #[deprecated = "use `finish_versioned`, which supports every format version"]
    pub fn finish(self) -> Result<WrittenChunks, ChunkFileError> {
        let (chunks, warnings) = self.finish_versioned()?;
        let chunks = chunks.into_iter().map(|chunk| chunk.base).collect();
        Ok(WrittenChunks { chunks, warnings })
    }
}

/// Like [`join_versioned`], but for format version 1 only. `progress` advances in bytes, and starts
/// over with each file.
#[doc(hidden)]
#[deprecated = "use `join_versioned`, which supports every format version"]
#[expect(deprecated, reason = "it calls other adapters")]
pub fn join(
    files: &[PathBuf],
    out: impl Write,
    progress: &Progress,
) -> Result<SnapshotSummary, ChunkFileError> {
    join_with(files, out, |path, on_event| {
        decode_file(path, Hashing::File, progress, on_event)
    })
}

/// Like [`join_versioned`], but for format version 1 only.
#[doc(hidden)]
#[deprecated = "use `join_versioned`, which supports every format version"]
pub fn join_with(
    files: &[PathBuf],
    out: impl Write,
    mut read: impl FnMut(&Path, &mut dyn FnMut(Event<'_>)) -> Result<SnapshotSummary, VerifyError>,
) -> Result<SnapshotSummary, ChunkFileError> {
    let joined = join_versioned(files, out, |path, on_item| {
        let on_event = &mut |event: Event<'_>| on_item(Item::Event(event));
        read(path, on_event).map(Versioned::v1)
    })?;
    Ok(joined.base)
}
