//! Tests that the large database has the requested rows in the requested state, and that all of them can be read.

use std::path::Path;

use lab::node::bench_db::{BenchDb, BenchPlan, EPOCH, make_bench_db};
use node_tables::ColumnFamily;
use snapshot_file::Progress;
use snapshot_format::PerObjectBlobInfo;
use snapshot_store::check::{CheckOptions, check};
use snapshot_store::{Database, OpenOptions};

use crate::support::{Rows, dir, dump, tables};

const PLAN: BenchPlan = BenchPlan::new(10_000, 1);

fn make(path: &Path, plan: &BenchPlan) -> (BenchDb, Rows) {
    let made = make_bench_db(path, plan).expect("a database");
    let tables = tables(&made.database);
    let rows = dump(&tables, ColumnFamily::PerObjectBlobInfo);
    assert_eq!(tables.merge_failures().last(), None);
    assert_eq!(tables.latest_handled_event_index(), Some(2 * plan.rows - 1));
    let cursor = tables.event_cursor().expect("readable").expect("there");
    assert_eq!(cursor.next_event_index(), 2 * plan.rows);
    (made, rows)
}

#[test]
fn all_rows_are_there_certified_and_compacted() {
    let dir = dir();
    let (made, rows) = make(dir.path(), &PLAN);
    assert_eq!((rows.len() as u64, made.unmerged_rows), (PLAN.rows, 0));
    for value in rows.values() {
        let PerObjectBlobInfo::V1(row) = PerObjectBlobInfo::decode(value).expect("BCS");
        assert!(
            row.certified_epoch
                .is_some_and(|certified| certified < row.end_epoch)
        );
    }
    let family = made.storage.families["per_object_blob_info"];
    assert_eq!(
        (family.compacted.entries, family.level_0.entries),
        (PLAN.rows, 0)
    );
    assert_eq!(made.storage.total().wal_entries, 0);
}

#[test]
fn bench_db_passes_check() {
    for (rows, unmerged_share) in [(1, 0.0), (20, 0.0), (10_000, 0.0), (10_000, 0.25)] {
        let dir = dir();
        let plan = BenchPlan {
            rows,
            unmerged_share,
            shards: 2,
            sliver_files: 9,
            ..PLAN
        };
        let made = make_bench_db(dir.path(), &plan).expect("a database");
        let database = Database::open_column_families(
            &made.database,
            &ColumnFamily::ALL,
            &OpenOptions::default(),
        )
        .expect("the database opens");
        let options = CheckOptions {
            epoch: Some(EPOCH),
            scratch: dir.path().to_path_buf(),
        };
        let report = check(&database, &options, &Progress::new(), |it| panic!("{it}"))
            .expect("the tables are readable");
        assert_eq!(report.rows, made.tables);
        assert_eq!(report.aggregate_rows, rows + rows / 20);
        assert_eq!(report.invalid_rows, report.aggregate_rows.div_ceil(10_000));
    }
}

#[test]
fn bench_db_has_the_requested_shards_and_files() {
    let dir = dir();
    let plan = BenchPlan {
        shards: 3,
        sliver_files: 20,
        ..PLAN
    };
    let tables = tables(
        &make_bench_db(dir.path(), &plan)
            .expect("a database")
            .database,
    );
    let families = tables.families();
    assert_eq!(
        families
            .iter()
            .filter(|it| it.starts_with("shard-"))
            .count(),
        15
    );
    let files = tables.database().live_files().expect("a list of files");
    let count = |suffix| {
        files
            .iter()
            .filter(|it| it.column_family_name.ends_with(suffix))
            .count()
    };
    assert_eq!((count("-slivers"), count("/status")), (20, 3));
}

#[test]
fn random_keys_are_spread_evenly() {
    let dir = dir();
    let (_, rows) = make(dir.path(), &PLAN);
    let mut by_first_byte = [0_usize; 256];
    for key in rows.keys() {
        by_first_byte[usize::from(key[0])] += 1;
    }
    // There are 39 keys for each first byte, give or take the random part at both ends.
    assert!(
        by_first_byte.iter().all(|count| (37..=42).contains(count)),
        "{by_first_byte:?}"
    );
}

#[test]
fn a_share_of_the_rows_is_unmerged_and_gives_the_same_rows() {
    let (merged_dir, unmerged_dir, all_dir) = (dir(), dir(), dir());
    let (_, merged) = make(merged_dir.path(), &PLAN);
    let (made, rows) = make(
        unmerged_dir.path(),
        &BenchPlan {
            unmerged_share: 0.25,
            ..PLAN
        },
    );
    assert_eq!(rows, merged);
    assert!(
        (2_200..2_800).contains(&made.unmerged_rows),
        "{} rows",
        made.unmerged_rows
    );
    let family = made.storage.families["per_object_blob_info"];
    // Unmerged rows have one or two operands, and half of these rows have no compacted value.
    assert_eq!(family.level_0.merge_operands, family.level_0.entries);
    assert!(family.level_0.entries > made.unmerged_rows, "{family:?}");
    assert!(family.compacted.entries < PLAN.rows, "{family:?}");
    assert!(family.level_0.files > 1, "{family:?}");

    let (made, rows) = make(
        all_dir.path(),
        &BenchPlan {
            unmerged_share: 1.0,
            ..PLAN
        },
    );
    assert_eq!(rows, merged);
    assert_eq!(made.unmerged_rows, PLAN.rows);
}

#[test]
fn a_plan_without_sense_is_refused() {
    let dir = dir();
    let refused = |rows, unmerged_share| {
        let plan = BenchPlan {
            rows,
            unmerged_share,
            ..PLAN
        };
        make_bench_db(dir.path(), &plan)
            .expect_err("no sense")
            .to_string()
    };
    for share in [-0.1, 1.1, f64::NAN] {
        let error = refused(PLAN.rows, share);
        assert!(error.contains("must be from 0 to 1"), "{error}");
    }
    assert!(refused(0, 0.0).contains("must be at least 1"));
    make_bench_db(dir.path(), &BenchPlan { rows: 1, ..PLAN }).expect("a database");
    let error = refused(PLAN.rows, 0.0);
    assert!(error.contains("is not empty"), "{error}");
}
