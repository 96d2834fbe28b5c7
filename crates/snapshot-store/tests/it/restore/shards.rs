//! Replacing the tables of a node with many shards.

use std::fs;

use rocksdb::{ColumnFamilyDescriptor, Options};
use snapshot_store::Db;

use super::replace::{options, snapshot};
use super::support::{all_rows, names, restored};
use crate::common::db_options;

fn creating() -> Options {
    let mut options = db_options();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options
}

#[test]
fn repair_resets_the_stored_status_of_every_shard() {
    // With two column families each, IDs need more than one byte in the manifest.
    const SHARDS: u16 = 70;

    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let of = |shard| ["primary-slivers", "status"].map(|kind| format!("shard-{shard}/{kind}"));
    let writer = Db::open_cf(&creating(), &db, (0..SHARDS).flat_map(of)).unwrap();
    for shard in 0..SHARDS {
        let [slivers, status] = of(shard).map(|name| writer.cf_handle(&name).unwrap());
        writer.put_cf(slivers, "blob", "sliver").unwrap();
        writer.put_cf(status, "", [1]).unwrap();
        if shard == 0 {
            writer.flush_cf(status).unwrap();
        }
    }
    drop(writer);
    let log = names(&db).into_iter().rfind(|name| name.ends_with(".log"));
    let log = db.join(log.unwrap());
    let before = fs::read(&log).unwrap();

    restored(&file, &db, &options(true)).unwrap();
    assert!(fs::read(&log).unwrap() == before);
    // The node replays its log, and must not get the old status back from it.
    let families = Db::list_cf(&Options::default(), &db).unwrap();
    drop(Db::open_cf(&db_options(), &db, families).unwrap());
    let rows = all_rows(&db);
    for [slivers, status] in (0..SHARDS).map(of) {
        assert_eq!(rows[&slivers], [(b"blob".to_vec(), b"sliver".to_vec())]);
        assert_eq!(rows[&status], [(vec![], vec![0])], "{status}");
    }
}

#[test]
fn restore_does_not_reuse_the_id_of_a_dropped_column_family() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let names = ["shard-1/status", "shard-2/primary-slivers"];
    let mut writer = Db::open_cf(&creating(), &db, names).unwrap();
    let removed = writer.cf_handle(names[1]).unwrap();
    writer.put_cf(removed, "blob", "sliver").unwrap();
    writer.drop_cf(names[1]).unwrap();
    drop(writer);
    restored(&file, &db, &options(true)).unwrap();
    let families = rocksdb_logs::read_manifest(&db).unwrap().families;
    assert_eq!(families.keys().take(2).collect::<Vec<_>>(), [&0, &3]);
}

#[test]
fn repair_recreates_a_shard_status_table_that_had_a_custom_key_comparator() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let mut custom = Options::default();
    custom.set_comparator("custom", Box::new(|a, b| b.cmp(a)));
    let family = ColumnFamilyDescriptor::new("shard-1/status", custom);
    drop(Db::open_cf_descriptors(&creating(), &db, [family]).unwrap());
    restored(&file, &db, &options(true)).unwrap();
    assert_eq!(all_rows(&db)["shard-1/status"], [(vec![], vec![0])]);
}
