//! RocksDB gets the same rows from an extract of the WAL as from the WAL itself.

use std::fs;
use std::path::Path;

use proptest::prelude::*;
use snapshot_store::Db;
use snapshot_store::rocksdb::{
    ColumnFamilyDescriptor, DBCompressionType, IteratorMode, MergeOperands, Options, WriteBatch,
};
use snapshot_store::wal::{self, Extract, Keep, Wal};

use crate::common::db_options;

const FAMILIES: [&str; 4] = ["default", "rows", "keys", "slivers"];
const WANTED: [(&str, Keep); 3] = [
    ("default", Keep::Rows),
    ("rows", Keep::Rows),
    ("keys", Keep::Keys),
];

type Rows = Vec<(Box<[u8]>, Box<[u8]>)>;

#[derive(Clone, Debug)]
enum Operation {
    Put(usize),
    Merge(usize),
    Delete,
    DeleteRange,
}

#[derive(Clone, Debug)]
enum Step {
    /// Operations, each with the index of its column family and its key.
    Write(Vec<(usize, u8, Operation)>),
    Flush(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // The long values end near the border of a block, so that it splits all kinds of fields.
    let length = || prop_oneof![0..200_usize, 32_680..32_770_usize];
    let operation = prop_oneof![
        3 => length().prop_map(Operation::Put),
        3 => length().prop_map(Operation::Merge),
        1 => Just(Operation::Delete),
        1 => Just(Operation::DeleteRange),
    ];
    let batch = prop::collection::vec((0..FAMILIES.len(), 0..8_u8, operation), 0..8);
    let step = prop_oneof![
        8 => batch.prop_map(Step::Write),
        1 => (0..FAMILIES.len()).prop_map(Step::Flush),
    ];
    prop::collection::vec(step, 1..30)
}

/// A merge operator whose result depends on the order of the operands.
fn concatenate(_: &[u8], value: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    Some(
        value
            .into_iter()
            .chain(operands)
            .flatten()
            .copied()
            .collect(),
    )
}

fn descriptors() -> impl Iterator<Item = ColumnFamilyDescriptor> {
    FAMILIES.into_iter().map(|name| {
        let mut options = Options::default();
        options.set_merge_operator_associative("concatenate", concatenate);
        ColumnFamilyDescriptor::new(name, options)
    })
}

fn create(path: &Path, mut options: Options, steps: &[Step]) {
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let db = Db::open_cf_descriptors(&options, path, descriptors()).expect("a database");
    let handle = |family: usize| db.cf_handle(FAMILIES[family]).expect("open");

    for (number, step) in steps.iter().enumerate() {
        let operations = match step {
            Step::Write(operations) => operations,
            Step::Flush(family) => {
                db.flush_cf(handle(*family)).expect("flushed");
                continue;
            }
        };
        let mut batch = WriteBatch::default();
        for (family, key, operation) in operations {
            let family = handle(*family);
            let value = |length: &usize| vec![number as u8; *length];
            match operation {
                Operation::Put(length) => batch.put_cf(family, [*key], value(length)),
                Operation::Merge(length) => batch.merge_cf(family, [*key], value(length)),
                Operation::Delete => batch.delete_cf(family, [*key]),
                Operation::DeleteRange => batch.delete_range_cf(family, [*key], [key + 2]),
            }
        }
        db.write(batch).expect("written");
    }
}

fn extract(path: &Path) -> Option<Extract> {
    let manifest = wal::read_manifest(path).expect("a manifest");
    let logs = Wal::list(path).expect("logs");
    let scan = logs.scan(&manifest, &WANTED, &|_| Ok(())).expect("read");
    scan.verified.expect("intact");
    scan.extract
}

/// The rows of each column family, if RocksDB replays the logs in `logs`.
fn rows(path: &Path, logs: &Path) -> [Rows; 4] {
    let mut options = db_options();
    options.set_wal_dir(logs);
    let db = Db::open_cf_descriptors_read_only(&options, path, descriptors(), false);
    let db = db.expect("opened");
    FAMILIES.map(|name| {
        let rows = db.iterator_cf(db.cf_handle(name).expect("open"), IteratorMode::Start);
        rows.map(|row| row.expect("a row")).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn wal_filter_preserves_all_rows_of_the_requested_tables(
        steps in steps(),
    ) {
        let db = tempfile::tempdir().expect("a directory");
        let logs = tempfile::tempdir().expect("a directory");
        create(db.path(), db_options(), &steps);
        extract(db.path()).expect("decoded").write(logs.path()).expect("written");

        let expected = rows(db.path(), db.path());
        let got = rows(db.path(), logs.path());
        prop_assert!(got[..2] == expected[..2]);
        let keys = |rows: &Rows| rows.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>();
        prop_assert_eq!(keys(&got[2]), keys(&expected[2]));
    }
}

#[test]
fn filtered_copy_of_the_wal_omits_flushed_writes_and_data_that_was_not_requested() {
    let db = tempfile::tempdir().expect("a directory");
    let logs = tempfile::tempdir().expect("a directory");
    let large = |family| (family, 0, Operation::Put(1 << 20));
    let steps = [
        Step::Write(vec![large(1), large(3)]),
        Step::Flush(1),
        Step::Write(vec![large(3), (1, 1, Operation::Put(10)), large(2)]),
    ];
    create(db.path(), db_options(), &steps);
    let extract = extract(db.path()).expect("decoded");
    extract.write(logs.path()).expect("written");

    let files = fs::read_dir(logs.path()).expect("listed").flatten();
    let bytes: u64 = files
        .map(|file| file.metadata().expect("a file").len())
        .sum();
    assert!(bytes < 100, "{bytes}");
    assert_eq!(
        rows(db.path(), logs.path()).map(|rows| rows.len()),
        [0, 2, 1, 0]
    );
}

#[test]
fn filtered_copy_of_the_wal_is_not_made_if_the_wal_is_compressed() {
    let db = tempfile::tempdir().expect("a directory");
    let mut options = db_options();
    options.set_wal_compression_type(DBCompressionType::Zstd);
    let steps = [Step::Write(vec![(1, 0, Operation::Put(10))])];
    create(db.path(), options, &steps);
    assert!(extract(db.path()).is_none());
}
