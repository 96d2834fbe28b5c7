//! Helpers that create and open RocksDB databases for tests.

use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use snapshot_format::{
    BlobId, Epoch, EventId, ObjectId, PerObjectBlobInfo, PerObjectBlobInfoV1, Table,
    TransactionDigest,
};
use snapshot_store::merge::MergeFailures;
use snapshot_store::rocksdb::{ColumnFamilyDescriptor, Options, WriteBatch};
use snapshot_store::{Db, options};

use crate::support::unpack;

/// Like [`try_database`], but panics on failure.
pub(crate) fn make_database(path: &Path, families: &[ColumnFamily]) -> Db {
    try_database(path, families).expect("a database")
}

/// Opens a database for writing, as a node does. Creates the database and any of `families` that
/// are missing.
pub(crate) fn try_database(path: &Path, families: &[ColumnFamily]) -> Result<Db, String> {
    let failures = MergeFailures::new();
    let mut options = db_options();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let descriptors = families.iter().map(|family| {
        ColumnFamilyDescriptor::new(family.name(), options::writer_options(*family, &failures))
    });

    // RocksDB requires a writer to open every existing column family.
    let existing = Db::list_cf(&Options::default(), path).unwrap_or_default();
    let other_names = existing.into_iter().filter(|name| {
        let is_wanted = |family: &ColumnFamily| family.name() == name;
        name != "default" && !families.iter().any(is_wanted)
    });
    let other_descriptors =
        other_names.map(|name| ColumnFamilyDescriptor::new(name, Options::default()));
    let descriptors = descriptors.chain(other_descriptors);
    Ok(Db::open_cf_descriptors(&options, path, descriptors)?)
}

/// The column families of the three tables.
pub(crate) fn tables() -> [ColumnFamily; 3] {
    Table::ALL.map(ColumnFamily::from)
}

/// Creates a database with `rows` rows in `per_object_blob_info`, flushes it and closes it.
pub(crate) fn make_large_database(path: &Path, rows: u64) {
    let db = make_database(path, &tables());
    let family = db
        .cf_handle(Table::PerObjectBlobInfo.name())
        .expect("just made");
    for batch_start in (0..rows).step_by(10_000) {
        let mut batch = WriteBatch::default();
        for number in batch_start..rows.min(batch_start + 10_000) {
            batch.put_cf(family, object_id(number).as_bytes(), row(number).encode());
        }
        db.write(batch).expect("a batch is written");
    }
    db.flush_cf(family).expect("the table is flushed");
}

/// An object ID that increases with `number`.
pub(crate) fn object_id(number: u64) -> ObjectId {
    let mut bytes = [0x5a; 32];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    ObjectId::new(bytes)
}

/// A row of `per_object_blob_info`.
pub(crate) fn row(number: u64) -> PerObjectBlobInfo {
    let byte = number.to_le_bytes()[0];
    PerObjectBlobInfo::V1(PerObjectBlobInfoV1 {
        blob_id: BlobId::new([byte; 32]),
        registered_epoch: Epoch(5),
        certified_epoch: Some(Epoch(6)),
        end_epoch: Epoch(50),
        deletable: number.is_multiple_of(2),
        event: EventId {
            tx_digest: TransactionDigest::new([byte; 32]),
            event_seq: number,
        },
        deleted: false,
    })
}

/// The epoch of the fixtures.
pub(crate) const EPOCH: u32 = 11;

/// The database of the fixtures with rows in its WAL, unpacked into `dir`.
pub(crate) fn database_with_wal(dir: &Path) -> PathBuf {
    unpack("db_boundary_unflushed", dir)
}

/// The options to open a database. By default, RocksDB spawns 15 threads for each column family,
/// and aborts the process if it cannot.
pub(crate) fn db_options() -> Options {
    let mut options = Options::default();
    options.set_max_file_opening_threads(1);
    options
}
