//! Tests that a repair replaces only the tables of a stopped node's database. Other modules share
//! the database, snapshot and assertions that are defined here.

use std::path::{Path, PathBuf};
use std::{fs, slice};

use node_tables::{BlobInfo, BlobInfoV1, ColumnFamily};
use rocksdb::Options;
use snapshot_file::Progress;
use snapshot_store::restore::{
    Action, Finding, PathProblem, Plan, RestoreError, RestoreOptions, Source,
};
use snapshot_store::{Database, Db, OpenOptions};

use super::model::{self, Numbers};
use super::support::{
    AllRows, all_rows, names, options_with_cursor, restored, snapshot_file, snapshot_tables,
};
use crate::common::db_options;
use crate::common::{Fixture, Row, TRASH, create_database, epoch_row, pool_row, write_database};

/// A column family that a repair must leave unchanged.
pub(crate) const OTHER: &str = "shard-1/primary-slivers";

/// Creates a node's database whose tables all differ from [`snapshot`], and which also has the
/// column family [`OTHER`]. Some rows are only in the WAL.
pub(crate) fn node_database(path: &Path) {
    let rows: Vec<Row> = (1..50)
        .flat_map(|n| [epoch_row(n, u64::from(n)), pool_row(n, u64::from(n))])
        .collect();
    drop(create_database(path));
    write_database(path, rows);
    let names = Db::list_cf(&Options::default(), path).unwrap();
    let mut db = create_database(path);
    assert_eq!(names.len(), 7);
    db.create_cf(OTHER, &Options::default()).unwrap();
    let other = db.cf_handle(OTHER).unwrap();
    db.put_cf(other, "flushed", "1").unwrap();
    db.flush_cf(other).unwrap();
    db.put_cf(other, "in the log", "2").unwrap();
    for family in [
        ColumnFamily::AggregateBlobInfo,
        ColumnFamily::EventCursor,
        ColumnFamily::LatestHandledEventIndex,
    ] {
        let handle = db.cf_handle(family.name()).unwrap();
        db.put_cf(handle, "old", "old").unwrap();
    }
}

/// Writes a snapshot of epoch 5 into `dir`. Each call generates the same rows.
pub(crate) fn snapshot(dir: &Path) -> PathBuf {
    snapshot_file(dir, 5, &model::objects(&mut Numbers(4), 60))
}

/// Options for a repair if `replace_tables` is set, and otherwise for a new database.
pub(crate) fn options(replace_tables: bool) -> RestoreOptions {
    RestoreOptions {
        replace_tables,
        ..options_with_cursor(1000)
    }
}

/// The rows of a new database that is restored from [`snapshot`].
pub(crate) fn expected_rows() -> AllRows {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    restored(&snapshot(dir.path()), &target, &options(false)).unwrap();
    all_rows(&target)
}

/// Asserts that a [`node_database`] now has the tables of [`snapshot`], that [`OTHER`] is
/// unchanged, and that the restore left no temporary files.
pub(crate) fn assert_replaced(target: &Path) {
    let mut found = all_rows(target);
    let other = found.remove(OTHER).expect("it is still there");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let other: Vec<_> = other.iter().map(|(k, v)| (text(k), text(v))).collect();
    let row = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    assert_eq!(other, [row("flushed", "1"), row("in the log", "2")]);
    // A repair keeps an empty row for each blob that only the old tables had.
    let empty = BlobInfo::V1(BlobInfoV1::Valid(Default::default())).encode();
    let aggregate = found.get_mut(ColumnFamily::AggregateBlobInfo.name());
    aggregate.unwrap().retain(|(_, value)| *value != empty);
    assert_eq!(found, expected_rows());
    let leftovers: Vec<String> = names(target)
        .into_iter()
        .filter(|name| name.to_lowercase().contains("restore"))
        .collect();
    assert_eq!(leftovers, [""; 0]);
    Database::open(target, &OpenOptions::default()).expect("it is whole");
}

/// Whether something that knows nothing of restores can open the database for writing: all its
/// column families, whatever they are.
fn opens_for_writing(target: &Path) -> Result<(), String> {
    let names = Db::list_cf(&Options::default(), target).unwrap();
    // A copy, as opening changes files.
    let copy = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(target).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_file() {
            fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
    }
    Db::open_cf(&db_options(), copy.path(), names)
        .map(drop)
        .map_err(|error| error.to_string())
}

#[test]
fn repair_replaces_the_tables_and_keeps_the_slivers() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    node_database(&target);
    let file = snapshot(dir.path());
    let report = restored(&file, &target, &options(true)).unwrap();
    assert_eq!(report.action, Action::Replace);
    assert_replaced(&target);
    assert_eq!(opens_for_writing(&target), Ok(()));
    // A node goes on in it.
    drop(create_database(&target));
    assert_replaced(&target);
    // And once more, into what a restore made.
    restored(&file, &target, &options(true)).unwrap();
    assert_replaced(&target);
}

#[test]
fn repair_succeeds_if_rocksdb_is_configured_to_list_wal_files_in_the_manifest() {
    let node = Fixture::node_b();
    let target = node.tracked();
    let file = snapshot(target.parent().unwrap());
    let source = Source::open(slice::from_ref(&file)).unwrap();
    let plan = Plan::new(source, &target, &options(true)).unwrap();
    let planned = plan
        .allowing_other_blobs()
        .verify(&Progress::new())
        .unwrap();
    assert!(planned.preflight().findings.is_empty());
    drop(planned);
    assert!(target.join(TRASH).exists());
    let report = restored(&file, &target, &options(true)).unwrap();
    assert_eq!(report.action, Action::Replace);
    let (mut found, mut expected) = (all_rows(&target), expected_rows());
    for family in snapshot_tables() {
        let rows = expected.remove(family.name());
        assert!(rows.is_some() && found.remove(family.name()) == rows);
    }
}

/// The relative path and contents of each file below `dir`, except the empty file `LOCK`.
pub(crate) fn contents(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for name in names(dir).into_iter().filter(|name| name != "LOCK") {
        let path = dir.join(&name);
        if path.is_dir() {
            let inner = contents(&path).into_iter();
            files.extend(inner.map(|(file, bytes)| (format!("{name}/{file}"), bytes)));
        } else {
            files.push((name, fs::read(path).expect("a file")));
        }
    }
    files
}

#[test]
fn restore_does_not_touch_a_working_directory_that_belongs_to_someone_else() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    let file = snapshot(dir.path());
    let progress = Progress::new();
    let read = Source::open(slice::from_ref(&file)).unwrap();
    let plan = Plan::new(read, &target, &options(false)).unwrap();
    let tables = plan.build(&progress).unwrap();
    let second = restored(&file, &target, &options(false));
    assert!(
        matches!(&second, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::Path { what: PathProblem::Busy, .. }])),
        "{second:?}"
    );
    let built = tables.build_aggregate(&progress).unwrap();
    built.install(&progress).unwrap();
    assert_eq!(all_rows(&target), expected_rows());

    // What has the name of an earlier version's working directory is nobody's but its owner's.
    let target = dir.path().join("other");
    let stranger = dir.path().join("other.restore.tmp");
    fs::create_dir(&stranger).unwrap();
    fs::write(stranger.join("mine"), "mine").unwrap();
    restored(&file, &target, &options(false)).unwrap();
    assert_eq!(names(&stranger), ["mine"]);
}
