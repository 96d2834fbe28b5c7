//! Reads snapshots for callers that only know version 1. Events and a plain summary cannot
//! represent the marks of invalid blobs, so these adapters reject every other version.

#![expect(clippy::missing_errors_doc, reason = "see the linked functions")]

use std::io::Read;
use std::ops::ControlFlow;
use std::path::Path;

use snapshot_format::{Event, FormatVersion, Item, VersionedDecoder};

use crate::progress::Progress;
use crate::summary::SnapshotSummary;
use crate::verify::{
    Hashing, ReadError, SnapshotReader, VerifyError, decode_file_with, decode_reader,
};

impl SnapshotReader {
    /// As [`Self::decode_versioned`], for version 1 only.
    #[deprecated = "use `decode_versioned`, which supports every format version"]
    pub fn decode(
        self,
        hashing: Hashing,
        progress: &Progress,
        mut on_event: impl FnMut(Event<'_>) -> ControlFlow<()>,
    ) -> Result<SnapshotSummary, VerifyError> {
        let on_item = |item: Item<'_>| {
            item.event()
                .map_or(ControlFlow::Continue(()), &mut on_event)
        };
        Ok(self
            .decode_with(decoder(), hashing, progress, on_item)?
            .base)
    }
}

/// As [`verify_file_versioned`](crate::verify_file_versioned), for version 1 only.
#[deprecated = "use `verify_file_versioned`, which supports every format version"]
#[expect(deprecated, reason = "it calls another adapter")]
pub fn verify_file(path: &Path, progress: &Progress) -> Result<SnapshotSummary, VerifyError> {
    decode_file(path, Hashing::File, progress, |_| {})
}

/// As [`decode_file_versioned`](crate::decode_file_versioned), for version 1 only.
#[deprecated = "use `decode_file_versioned`, which supports every format version"]
pub fn decode_file(
    path: &Path,
    hashing: Hashing,
    progress: &Progress,
    on_event: impl FnMut(Event<'_>),
) -> Result<SnapshotSummary, VerifyError> {
    Ok(decode_file_with(decoder(), path, hashing, progress, events(on_event))?.base)
}

/// As [`decode_versioned`](crate::decode_versioned), for version 1 only.
#[deprecated = "use `decode_versioned`, which supports every format version"]
pub fn decode(
    reader: impl Read,
    hashing: Hashing,
    progress: &Progress,
    on_event: impl FnMut(Event<'_>),
) -> Result<SnapshotSummary, ReadError> {
    Ok(decode_reader(decoder(), reader, hashing, progress, events(on_event))?.base)
}

fn decoder() -> VersionedDecoder {
    VersionedDecoder::new().up_to(FormatVersion::V1)
}

fn events(mut on_event: impl FnMut(Event<'_>)) -> impl FnMut(Item<'_>) {
    move |item| {
        if let Some(event) = item.event() {
            on_event(event);
        }
    }
}
