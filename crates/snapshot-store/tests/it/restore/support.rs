//! Helpers that write snapshots of generated rows, restore them, and read the resulting database.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use rocksdb::{ColumnFamilyDescriptor, IteratorMode, Options};
use snapshot_file::Progress;
use snapshot_format::{
    Encoder, Epoch, EventId, FormatVersion, Record, SealedHeader, Table, TransactionDigest,
};
use snapshot_store::merge::MergeFailures;
use snapshot_store::restore::{
    Plan, RestoreError, RestoreOptions, RestoreReport, Source, ToldCursor, recover,
};
use snapshot_store::{Db, options};

use crate::common::db_options;

/// The keys and values of each column family, by the column family's name.
pub(crate) type AllRows = BTreeMap<String, Vec<(Vec<u8>, Vec<u8>)>>;

/// Reads all column families directly with RocksDB, without the checks of `Database::open`.
pub(crate) fn all_rows(path: &Path) -> AllRows {
    let failures = MergeFailures::new();
    let names = Db::list_cf(&Options::default(), path).expect("a database");
    let families = names.iter().map(|name| {
        let options = ColumnFamily::from_name(name).map_or_else(Options::default, |family| {
            options::reader_options(family, &failures)
        });
        ColumnFamilyDescriptor::new(name, options)
    });
    let db =
        Db::open_cf_descriptors_read_only(&db_options(), path, families, false).expect("it opens");
    let rows_of = |name: &String| {
        let family = db.cf_handle(name).expect("opened");
        let rows = db.iterator_cf(family, IteratorMode::Start).map(|row| {
            let (key, value) = row.expect("readable");
            (key.into_vec(), value.into_vec())
        });
        (name.clone(), rows.collect())
    };
    names.iter().map(rows_of).collect()
}

/// The rows of one column family.
pub(crate) fn rows(path: &Path, family: ColumnFamily) -> Vec<(Vec<u8>, Vec<u8>)> {
    all_rows(path).remove(family.name()).unwrap_or_default()
}

/// Cleans up after any interrupted restore, and then restores `file` into `target`. Accepts a
/// snapshot without the target's blobs, because generated snapshots and databases are unrelated.
pub(crate) fn restored(
    file: &Path,
    target: &Path,
    options: &RestoreOptions,
) -> Result<RestoreReport, RestoreError> {
    let files = [file.to_path_buf()];
    let progress = &Progress::new();
    recover(&files, target, options)?;
    Plan::new(Source::open(&files)?, target, options)?
        .allowing_other_blobs()
        .build(progress)?
        .build_aggregate(progress)?
        .install(progress)
}

/// An event ID that is unique to `number`.
pub(crate) fn event(number: u64) -> EventId {
    let mut digest = [0xee; 32];
    digest[..8].copy_from_slice(&number.to_be_bytes());
    EventId {
        tx_digest: TransactionDigest::new(digest),
        event_seq: number,
    }
}

/// Options that specify the event cursor, for a snapshot whose header has none.
pub(crate) fn options_with_cursor(next_event_index: u64) -> RestoreOptions {
    RestoreOptions {
        cursor: ToldCursor {
            event_id: Some(event(7)),
            next_event_index: Some(next_event_index),
        },
        ..RestoreOptions::default()
    }
}

/// A sealed snapshot of these rows, which may come in any order.
pub(crate) fn snapshot_of(header: &SealedHeader, rows: &[([u8; 32], Record)]) -> Vec<u8> {
    let mut sorted: Vec<_> = rows.to_vec();
    sorted.sort_by_key(|(key, record)| (record.table(), *key));
    let mut encoder =
        Encoder::sealed_versioned(Vec::new(), header, FormatVersion::V1).expect("a header");
    for (key, record) in &sorted {
        encoder
            .entry(record.table(), key, &record.encode())
            .expect("in order");
    }
    encoder.finish_versioned().expect("a snapshot").base.sink
}

/// A sealed snapshot of these rows as a file in `dir`.
pub(crate) fn snapshot_file(dir: &Path, epoch: u32, rows: &[([u8; 32], Record)]) -> PathBuf {
    let path = dir.join("snapshot.bin");
    let header = SealedHeader::offline(Epoch(epoch));
    fs::write(&path, snapshot_of(&header, rows)).expect("write");
    path
}

/// Names in a directory, sorted.
pub(crate) fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory");
    let mut names: Vec<String> = entries
        .map(|entry| entry.expect("an entry").file_name().into_string())
        .collect::<Result<_, _>>()
        .expect("names in UTF-8");
    names.sort();
    names
}

/// The three tables of a snapshot.
pub(crate) fn snapshot_tables() -> [ColumnFamily; 3] {
    Table::ALL.map(ColumnFamily::from)
}
