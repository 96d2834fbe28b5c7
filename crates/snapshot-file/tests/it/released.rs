//! The adapters of `compat.rs`, which released programs call. For format version 1, each gives the
//! same result as the current function. No other test may use them.

#![allow(deprecated, reason = "these tests stand for released programs")]

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use snapshot_file::chunks::{ChunkOptions, ChunkWriter, join, join_versioned, join_with};
use snapshot_file::publish::Replace;
use snapshot_file::{
    BoundaryRecord, Hashing, Progress, SnapshotReader, decode, decode_file, decode_file_versioned,
    decode_versioned, verify_file, verify_file_versioned,
};
use snapshot_format::{Entry, Epoch, FormatVersion, SealedHeader, Table};
use tempfile::NamedTempFile;
use test_support::rows;

/// The number of chunks that [`write_pools`] fills.
const CHUNKS: u32 = 2;

const CHUNK_OPTIONS: ChunkOptions = ChunkOptions {
    limit: 4096,
    replace: Replace::Allow,
    read_back: true,
};

fn snapshot_file() -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, rows::snapshot(Epoch(7), 10)).unwrap();
    file
}

fn header() -> SealedHeader {
    SealedHeader::offline(Epoch(7))
}

/// Writes 100 entries of 50 bytes.
fn write_pools(mut writer: ChunkWriter) -> ChunkWriter {
    for number in 0..100 {
        let entry = Entry {
            table: Table::StoragePoolInfo,
            key: rows::object(number),
            value: &rows::pool_row(1, 9).encode(),
        };
        writer.entry(&entry).unwrap();
    }
    writer
}

fn current_writer(whole: &Path) -> ChunkWriter {
    ChunkWriter::new_versioned(&header(), FormatVersion::V1, CHUNKS, whole, CHUNK_OPTIONS).unwrap()
}

#[test]
fn legacy_and_current_apis_decode_a_snapshot_identically() {
    let file = snapshot_file();
    let bytes = fs::read(&file).unwrap();
    let hashing = Hashing::FileAndContent;
    let progress = Progress::new();
    let mut expected = Vec::new();
    let current = decode_versioned(&bytes[..], hashing, &progress, |item| {
        expected.extend(item.event().map(|event| format!("{event:?}")));
    });
    let current = current.unwrap().base;

    let mut events = Vec::new();
    let summary = decode(&bytes[..], hashing, &progress, |event| {
        events.push(format!("{event:?}"));
    });
    assert_eq!((summary.unwrap(), &events), (current, &expected));

    let mut events = Vec::new();
    let summary = decode_file(file.path(), hashing, &progress, |event| {
        events.push(format!("{event:?}"));
    });
    assert_eq!((summary.unwrap(), &events), (current, &expected));

    let mut events = Vec::new();
    let reader = SnapshotReader::open(file.path()).unwrap();
    let summary = reader.decode(hashing, &progress, |event| {
        events.push(format!("{event:?}"));
        ControlFlow::Continue(())
    });
    assert_eq!((summary.unwrap(), &events), (current, &expected));
}

#[test]
fn legacy_and_current_apis_return_equal_summaries_when_verifying_a_snapshot() {
    let file = snapshot_file();
    let old = verify_file(file.path(), &Progress::new()).unwrap();
    let current = verify_file_versioned(file.path(), &Progress::new()).unwrap();
    assert_eq!(old, current.base);
}

#[cfg(feature = "blob-id")]
#[test]
fn legacy_and_current_apis_build_identical_attestation_contents_for_a_snapshot() {
    use std::num::NonZeroUsize;

    use snapshot_file::{encode_blob, statement, statement_versioned};
    use snapshot_trust::{Network, ShardCount};

    let file = snapshot_file();
    let progress = Progress::new();
    let summary = verify_file_versioned(file.path(), &progress).unwrap();
    let shards = ShardCount::new(10).unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let threads = NonZeroUsize::MIN;
    let metadata = encode_blob(file.as_file(), shards, scratch.path(), threads, &progress).unwrap();

    assert_eq!(
        statement(Network::MAINNET, &summary.base, &metadata),
        statement_versioned(Network::MAINNET, &summary, &metadata)
    );
}

#[test]
fn legacy_and_current_apis_write_identical_epoch_boundary_files_for_a_checkpoint() {
    let record = BoundaryRecord {
        epoch: Epoch(7),
        event_id: rows::event(1),
        event_index: 100,
    };
    let bytes = record.encode_versioned(FormatVersion::V1).unwrap();
    assert_eq!(record.encode().unwrap(), bytes);

    let checkpoint = tempfile::tempdir().unwrap();
    fs::write(checkpoint.path().join(BoundaryRecord::FILE), bytes).unwrap();
    let current = BoundaryRecord::read_versioned(checkpoint.path()).unwrap();
    assert_eq!(current, Some((record, FormatVersion::V1)));
    assert_eq!(
        BoundaryRecord::read(checkpoint.path()).unwrap(),
        Some(record)
    );
}

#[test]
fn legacy_and_current_apis_write_identical_snapshot_chunks() {
    let dir = tempfile::tempdir().unwrap();
    let whole = dir.path().join("a.bin");
    let old = ChunkWriter::new(&header(), CHUNKS, &whole, CHUNK_OPTIONS).unwrap();
    let old = write_pools(old).finish().unwrap();

    let (chunks, _warnings) = write_pools(current_writer(&whole))
        .finish_versioned()
        .unwrap();
    let chunks: Vec<_> = chunks.into_iter().map(|chunk| chunk.base).collect();
    assert_eq!(old.chunks, chunks);
}

#[test]
fn legacy_and_current_apis_join_chunks_into_identical_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    let writer = write_pools(current_writer(&dir.path().join("a.bin")));
    let (chunks, _warnings) = writer.finish_versioned().unwrap();
    let files: Vec<PathBuf> = chunks.into_iter().map(|chunk| chunk.base.path).collect();
    let progress = Progress::new();
    let mut expected = Vec::new();
    let current = join_versioned(&files, &mut expected, |path, on_item| {
        decode_file_versioned(path, Hashing::File, &progress, on_item)
    });
    let current = current.unwrap().base;

    let mut bytes = Vec::new();
    let summary = join(&files, &mut bytes, &progress);
    assert_eq!((summary.unwrap(), &bytes), (current, &expected));

    let mut bytes = Vec::new();
    let summary = join_with(&files, &mut bytes, |path, on_event| {
        decode_file(path, Hashing::File, &progress, on_event)
    });
    assert_eq!((summary.unwrap(), &bytes), (current, &expected));
}
