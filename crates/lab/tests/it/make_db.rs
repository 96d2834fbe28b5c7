//! Tests that the realistic database is as its description says.

use std::fs;
use std::path::Path;

use lab::node::families::Tuning;
use lab::node::make_db::{DemoDb, DemoPlan, make_db};
use lab::node::tables::Tables;
use node_tables::{ColumnFamily, StoredEventCursor};
use snapshot_format::Epoch;

use crate::recount::{assert_aggregate_counts_the_objects, assert_nothing_ended};
use crate::support::{
    SNAPSHOT_TABLES, all_tables, copy_database, dir, node, snapshot_tables, tables,
};

const PLAN: DemoPlan = DemoPlan {
    entries: 1500,
    seed: 1,
    epochs: 5,
};

fn make(path: &Path, plan: &DemoPlan) -> DemoDb {
    make_db(path, plan).expect("a database")
}

/// Opens a database whose files stay in their levels.
fn uncompacted(path: &Path) -> Tables {
    Tables::open(path, Tuning::uncompacted()).expect("the tables open")
}

/// The numbers of entries and of merge operands in a table's SST files. `level` is a suffix of
/// RocksDB's property.
fn stored(tables: &Tables, table: ColumnFamily, level: &str) -> [u64; 2] {
    let family = tables.database().cf_handle(table.name()).expect("a family");
    let property = format!("rocksdb.aggregated-table-properties{level}");
    let text = tables.database().property_value_cf(&family, &property);
    let text = text.expect("readable").expect("a property");
    ["# entries=", "# merge operands="].map(|name| {
        let count = text.split(';').find_map(|it| it.trim().strip_prefix(name));
        count.expect("a field").parse().expect("a number")
    })
}

#[test]
fn demo_database_has_the_same_rows_as_its_checkpoint() {
    let dir = dir();
    let made = make(dir.path(), &PLAN);
    assert_eq!((made.epoch, made.seed), (Epoch(6), 1));
    assert_eq!(made.database, dir.path().join("db"));
    assert_eq!(made.checkpoint, dir.path().join("checkpoint_epoch_6"));
    let names: Vec<_> = fs::read_dir(dir.path()).expect("list").collect();
    assert_eq!(names.len(), 2, "something is left over: {names:?}");

    let copy = dir.path().join("copy");
    copy_database(&made.database, &copy, true);
    let (copy, checkpoint) = (tables(&copy), tables(&made.checkpoint));
    assert_eq!(all_tables(&copy), all_tables(&checkpoint));
    assert_eq!(copy.merge_failures().last(), None);

    assert_eq!(made.tables, checkpoint.count_rows().expect("readable"));
    let rows = made.tables.total();
    assert!(
        (PLAN.entries..PLAN.entries + 100).contains(&rows),
        "{rows} rows"
    );
    assert_eq!(assert_nothing_ended(&checkpoint, made.epoch) as u64, rows);
    assert!(assert_aggregate_counts_the_objects(&checkpoint).invalid > 0);
}

#[test]
fn demo_database_generator_reports_the_event_index_of_its_checkpoint() {
    let dir = dir();
    let made = make(dir.path(), &PLAN);
    let checkpoint = tables(&made.checkpoint);
    // The EpochChangeStart is neither handled nor passed by the cursor yet.
    let index = made.next_event_index - 1;
    assert_eq!(checkpoint.latest_handled_event_index(), Some(index - 1));
    assert_eq!(made.latest_handled_event_index, Some(index - 1));
    let cursor = checkpoint.event_cursor().expect("readable").expect("there");
    assert!(matches!(
        cursor,
        StoredEventCursor::V1 { next_event_index, .. } if next_event_index == index
    ));
    assert!(
        made.collected.iter().all(|(_, &rows)| rows > 0),
        "{:?}",
        made.collected
    );
    drop(checkpoint);
    assert_eq!(node(&made.checkpoint).next_event_index(), index);
}

#[test]
fn demo_database_has_rows_in_the_wal_and_in_both_new_and_compacted_sst_files() {
    let dir = dir();
    let made = make(dir.path(), &PLAN);
    let entries = fs::read_dir(&made.database).expect("list");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let logs = paths.filter(|path| path.extension().is_some_and(|it| it == "log"));
    assert!(logs.count() > 1, "no old log is kept alive");

    // These entries are only in the write-ahead log: a copy without it lacks them.
    let (without, with) = (dir.path().join("without"), dir.path().join("with"));
    copy_database(&made.database, &without, false);
    copy_database(&made.database, &with, true);
    let (without, with) = (uncompacted(&without), tables(&with));
    for table in SNAPSHOT_TABLES {
        let [entries, operands] = stored(&without, table, "");
        let [in_level_0, operands_in_level_0] = stored(&without, table, "-at-level0");
        assert!(entries > in_level_0, "{table} has nothing compacted");
        assert!(operands > 0 && operands == operands_in_level_0, "{table}");
    }
    for (table, (less, all)) in SNAPSHOT_TABLES.into_iter().zip(
        snapshot_tables(&without)
            .into_iter()
            .zip(snapshot_tables(&with)),
    ) {
        assert_ne!(less, all, "{table} has nothing in the log");
    }
    assert_ne!(
        without.latest_handled_event_index(),
        with.latest_handled_event_index(),
        "{}",
        ColumnFamily::LatestHandledEventIndex
    );
}

#[test]
fn demo_database_generator_produces_the_same_rows_for_the_same_seed() {
    let (one, two, other) = (dir(), dir(), dir());
    let plan = DemoPlan {
        entries: 300,
        seed: 9,
        epochs: 3,
    };
    let rows = |path: &Path, plan: &DemoPlan| {
        let made = make(path, plan);
        (
            all_tables(&tables(&made.checkpoint)),
            made.next_event_index,
            made.event_tx_digest,
        )
    };
    let first = rows(one.path(), &plan);
    assert_eq!(first, rows(two.path(), &plan));
    assert_ne!(
        first.0,
        rows(other.path(), &DemoPlan { seed: 10, ..plan }).0
    );
}

#[test]
fn demo_database_generator_rejects_too_few_rows_or_epochs_or_a_nonempty_directory() {
    let dir = dir();
    fs::write(dir.path().join(".marker"), "").expect("write");
    for (entries, epochs) in [(99, 5), (1500, 2)] {
        let plan = DemoPlan {
            entries,
            epochs,
            ..PLAN
        };
        let error = make_db(dir.path(), &plan).expect_err("too few").to_string();
        assert!(
            error.contains(&format!("got {entries} and {epochs}")),
            "{error}"
        );
    }

    fs::write(dir.path().join("precious"), "").expect("write");
    let full = make_db(dir.path(), &PLAN).expect_err("a file in the way");
    assert!(full.to_string().contains("is not empty"), "{full}");
    assert!(!dir.path().join("db").exists());
}

#[test]
fn smallest_demo_database_has_rows_in_the_wal_and_in_several_sst_levels() {
    let dir = dir();
    let made = make(
        dir.path(),
        &DemoPlan {
            entries: 100,
            seed: 3,
            epochs: 3,
        },
    );
    let copy = dir.path().join("without-log");
    copy_database(&made.database, &copy, false);
    let (without, table) = (uncompacted(&copy), ColumnFamily::PerObjectBlobInfo);
    let [in_level_0, operands] = stored(&without, table, "-at-level0");
    assert!(stored(&without, table, "")[0] > in_level_0 && operands > 0);
    assert!(without.latest_handled_event_index() < made.latest_handled_event_index);
}
