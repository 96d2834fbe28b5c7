//! A snapshot loaded into a new database: the same rows, and nothing where it is refused.

use std::fs;
use std::path::{Path, PathBuf};

use rocksdb::Options;
use snapshot_file::{Progress, VerifyError};
use snapshot_format::{
    ChunkPosition, Encoder, Epoch, Event, FormatVersion, Header, Item, ObjectId, SealedHeader,
    StoragePoolInfo, StoragePoolInfoV1, Table, VersionedDecoder,
};
use snapshot_store::load::bulk_load;
use snapshot_store::restore::RestoreError;
use snapshot_store::{CreateOptions, Database, Db, OpenOptions};
use test_support::rows;

use crate::common::create_v1;
use crate::common::db_options;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures/node-b")
        .join(name)
}

/// The snapshot of the database at `path`.
fn snapshot_of(path: &Path, header: &Header) -> Vec<u8> {
    let database = Database::open(path, &OpenOptions::default()).expect("a whole database");
    let mut bytes = Vec::new();
    create_v1(&database, header, &mut bytes, &CreateOptions::default()).expect("sound rows");
    bytes
}

fn sst_files(path: &Path) -> usize {
    let entries = fs::read_dir(path)
        .expect("a directory")
        .map(|entry| entry.expect("an entry"));
    entries
        .filter(|entry| entry.path().extension().is_some_and(|it| it == "sst"))
        .count()
}

#[test]
fn database_loaded_from_a_snapshot_reproduces_that_snapshot_in_both_framings() {
    for name in ["sealed.bin", "counted.bin"] {
        let dir = tempfile::tempdir().expect("a directory");
        let db = dir.path().join("db");
        let loaded = bulk_load(&fixture(name), &db, &Progress::new()).expect("a sound snapshot");
        let bytes = fs::read(fixture(name)).expect("a fixture");
        assert_eq!(loaded.snapshot.size, bytes.len() as u64);
        assert_eq!(loaded.files.total(), 3);
        assert!(Table::ALL.iter().all(|table| loaded.bytes[*table] > 0));
        assert!(snapshot_of(&db, &loaded.snapshot.header) == bytes, "{name}");

        assert_eq!(sst_files(&db), 3);
        let entries = fs::read_dir(&db)
            .expect("a directory")
            .map(|entry| entry.expect("an entry"));
        for entry in entries {
            let metadata = entry.metadata().expect("metadata");
            assert!(metadata.is_file(), "{:?} is left", entry.path());
            let is_wal = entry.path().extension().is_some_and(|it| it == "log");
            assert!(
                !is_wal || metadata.len() == 0,
                "{:?} has rows",
                entry.path()
            );
        }
    }
}

#[test]
fn bulk_load_writes_rows_that_plain_rocksdb_can_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let db = dir.path().join("db");
    bulk_load(&fixture("counted.bin"), &db, &Progress::new()).expect("a sound snapshot");
    let names = Db::list_cf(&Options::default(), &db).expect("a database");
    let read = Db::open_cf_for_read_only(&db_options(), &db, names, false).expect("opens");
    let mut decoder = VersionedDecoder::new();
    let mut rows = 0;
    let bytes = fs::read(fixture("counted.bin")).expect("a fixture");
    let check = |item: Item<'_>| {
        if let Item::Event(Event::Entry(entry)) = item {
            let family = read.cf_handle(entry.table.name()).expect("the table");
            let value = read.get_cf(family, entry.key.as_bytes()).expect("readable");
            assert_eq!(value.as_deref(), Some(entry.value));
            rows += 1;
        }
    };
    decoder.push(&bytes, check).expect("a fixture");
    assert_eq!(rows, 318);
}

#[test]
fn bulk_load_splits_large_tables_into_files_and_skips_empty_tables() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("s.bin");
    let header = SealedHeader::offline(Epoch(3));
    let pool = |epoch| {
        let (start_epoch, end_epoch) = (Epoch(epoch), Epoch(u32::MAX));
        StoragePoolInfo::V1(StoragePoolInfoV1 {
            start_epoch,
            end_epoch,
        })
        .encode()
    };
    let mut encoder =
        Encoder::sealed_versioned(Vec::new(), &header, FormatVersion::V1).expect("a header");
    // 41 bytes each, so a file of 64 MiB ends within.
    for number in 0..1_700_000_u32 {
        let mut key = [0; 32];
        key[..4].copy_from_slice(&number.to_be_bytes());
        let value = pool(number);
        encoder
            .entry(Table::StoragePoolInfo, &key, &value)
            .expect("in order");
    }
    let bytes = encoder.finish_versioned().expect("a snapshot").base.sink;
    fs::write(&path, &bytes).expect("write");

    let db = dir.path().join("db");
    let loaded = bulk_load(&path, &db, &Progress::new()).expect("a sound snapshot");
    // At least: parts are shorter with more processors.
    let files = loaded.files.storage_pool_info;
    assert!(files >= 3, "{files} files");
    assert_eq!(
        (loaded.files.total(), sst_files(&db) as u64),
        (files, files)
    );
    assert!(snapshot_of(&db, &Header::Sealed(header)) == bytes);
}

#[test]
fn bulk_load_rejects_a_non_empty_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("mine"), "mine").expect("write");
    let refused = bulk_load(&fixture("sealed.bin"), dir.path(), &Progress::new());
    assert!(
        matches!(refused, Err(RestoreError::Refused { .. })),
        "{refused:?}"
    );
    assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 1);
}

#[test]
fn bulk_load_leaves_no_database_if_the_snapshot_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, db) = (dir.path().join("s.bin"), dir.path().join("db"));
    let whole = fs::read(fixture("sealed.bin")).expect("a fixture");
    let mut flipped = whole.clone();
    flipped[20_000] ^= 4;
    for bytes in [&whole[..whole.len() - 1], &flipped, b""] {
        fs::write(&path, bytes).expect("write");
        let refused = bulk_load(&path, &db, &Progress::new());
        assert!(
            matches!(
                refused,
                Err(RestoreError::Snapshot(VerifyError::Read { .. }))
            ),
            "{refused:?}"
        );
        assert!(!db.exists());
    }

    let mut header = SealedHeader::offline(Epoch(3));
    header.chunk = ChunkPosition { index: 0, count: 2 };
    let mut encoder =
        Encoder::sealed_versioned(Vec::new(), &header, FormatVersion::V1).expect("a header");
    let key = ObjectId::new([1; 32]);
    let value = rows::pool_row(1, 9);
    encoder
        .entry(Table::StoragePoolInfo, key.as_bytes(), &value.encode())
        .expect("in order");
    fs::write(
        &path,
        encoder.finish_versioned().expect("a chunk").base.sink,
    )
    .expect("write");
    let refused = bulk_load(&path, &db, &Progress::new());
    assert!(
        matches!(refused, Err(RestoreError::Chunks(_))),
        "{refused:?}"
    );
    assert!(!db.exists());
}
