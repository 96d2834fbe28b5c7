//! A repair names a corrupt SST file that keeps RocksDB from opening the repaired database.

use std::fs;
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use rocksdb::{ColumnFamilyDescriptor, Options};
use snapshot_store::Db;
use snapshot_store::merge::MergeFailures;
use snapshot_store::options::writer_options;
use snapshot_store::restore::{Diagnosis, Finding, Opens, Plan, RestoreWarning, Source};
use snapshot_store::wal::read_manifest;
use test_support::sweep;

use super::replace::{node_database, options, snapshot};
use super::support::restored;
use crate::common::{create_database, db_options};

const SLIVERS: &str = "shard-2/primary-slivers";

/// Creates a node's database with this number of `files` of slivers, and returns them.
fn node_with_slivers(db: &Path, files: u8) -> Vec<PathBuf> {
    node_database(db);
    let mut node = create_database(db);
    let mut uncompacted = Options::default();
    uncompacted.set_disable_auto_compactions(true);
    node.create_cf(SLIVERS, &uncompacted).unwrap();
    let family = node.cf_handle(SLIVERS).unwrap();
    for number in 0..files {
        node.put_cf(family, [number; 32], "sliver").unwrap();
        node.flush_cf(family).unwrap();
    }
    drop(node);

    let manifest = read_manifest(db).unwrap();
    let numbers = manifest.family(SLIVERS).unwrap().tables.keys();
    numbers
        .map(|number| db.join(format!("{number:06}.sst")))
        .collect()
}

/// The obstacles of a repair, and its warnings about corrupt files.
fn examine(file: &Path, db: &Path) -> (Vec<String>, Vec<String>) {
    let source = Source::open(&[file.to_path_buf()]).unwrap();
    let plan = Plan::new(source, db, &options(true)).unwrap();
    let preflight = plan.preflight();
    let warnings = preflight
        .warnings
        .iter()
        .filter(|warning| matches!(warning, RestoreWarning::CorruptFile { .. }));
    (
        preflight.findings.iter().map(ToString::to_string).collect(),
        warnings.map(ToString::to_string).collect(),
    )
}

fn name_of(file: &Path) -> &str {
    file.file_name().unwrap().to_str().unwrap()
}

#[test]
fn checks_before_a_repair_name_a_corrupt_sst_file_that_rocksdb_cannot_open() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    let file = snapshot(dir.path());
    let table = &node_with_slivers(&db, 3)[1];
    let intact = fs::read(table).unwrap();

    let mut outcomes = [0, 0];
    for offset in (0..intact.len()).step_by(sweep::size(37, 3)) {
        let mut bytes = intact.clone();
        bytes[offset] ^= 1 << (offset % 8);
        fs::write(table, bytes).unwrap();

        let opens = Db::open_cf_for_read_only(&db_options(), &db, [SLIVERS], false).is_ok();
        let (obstacles, warnings) = examine(&file, &db);
        assert_eq!(obstacles.is_empty(), opens, "{offset}: {obstacles:?}");
        assert_eq!(warnings, [""; 0]);
        for obstacle in obstacles {
            assert!(obstacle.contains(name_of(table)), "{offset}: {obstacle}");
            assert!(!obstacle.contains("MANIFEST"), "{offset}: {obstacle}");
        }
        outcomes[usize::from(opens)] += 1;
    }
    assert!(!outcomes.contains(&0), "{outcomes:?}");
}

#[test]
fn repair_only_warns_of_a_corrupt_sst_file_that_a_node_does_not_open_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    let file = snapshot(dir.path());
    let tables = node_with_slivers(&db, 19);

    let mut refused = 0;
    for table in &tables {
        let intact = fs::read(table).unwrap();
        let mut bytes = intact.clone();
        bytes[intact.len() - 300] ^= 1;
        fs::write(table, bytes).unwrap();

        let (obstacles, warnings) = examine(&file, &db);
        refused += obstacles.len();
        let messages = [obstacles, warnings].concat();
        assert!(
            matches!(&messages[..], [only] if only.contains(name_of(table))),
            "{messages:?}"
        );
        fs::write(table, intact).unwrap();
    }

    // RocksDB opens 16 files, and the database's other shard has the first two.
    let manifest = read_manifest(&db).unwrap();
    let other = manifest.family(super::replace::OTHER).unwrap().tables.len();
    assert_eq!(refused, 16 - other);
}

/// Opens the database with Walrus's options, but without automatic compactions.
fn start_node(db: &Path) -> Result<Db, rocksdb::Error> {
    let mut options = db_options();
    options.set_max_open_files(512_000);
    let families = Db::list_cf(&options, db)?.into_iter().map(|name| {
        // All column families have the same options, apart from the merge operator.
        let like = ColumnFamily::from_name(&name).unwrap_or(ColumnFamily::EventCursor);
        let mut options = writer_options(like, &MergeFailures::new());
        options.set_disable_auto_compactions(true);
        ColumnFamilyDescriptor::new(name, options)
    });
    Db::open_cf_descriptors(&options, db, families)
}

#[test]
fn checks_before_a_repair_predict_whether_a_node_can_start_with_a_corrupt_sst_file() {
    // With 16 more files in the old tables, a node does not open the slivers' file at startup.
    for (more_files, node_starts) in [(0, false), (16, true)] {
        let dir = tempfile::tempdir().unwrap();
        let db = dir.path().join("db");
        let table = &node_with_slivers(&db, 1)[0];
        let node = start_node(&db).unwrap();
        let replaced = node.cf_handle(ColumnFamily::EventCursor.name()).unwrap();
        for number in 0..more_files {
            node.put_cf(replaced, [number], "").unwrap();
            node.flush_cf(replaced).unwrap();
        }
        drop(node);
        let mut bytes = fs::read(table).unwrap();
        let in_properties = bytes.len() - 300;
        bytes[in_properties] ^= 1;
        fs::write(table, bytes).unwrap();

        let source = Source::open(&[snapshot(dir.path())]).unwrap();
        let plan = Plan::new(source, &db, &options(true)).unwrap();
        let [Finding::Database(error)] = &plan.preflight().findings[..] else {
            panic!("{:?}", plan.preflight());
        };
        let opens = Diagnosis::of(error).unwrap().opens();
        assert_eq!(opens != Opens::No, node_starts);
        drop(plan);
        assert_eq!(start_node(&db).is_ok(), node_starts);
    }
}

#[test]
fn repair_accepts_a_corrupt_sst_file_index_that_a_node_does_not_read_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    let mut node = create_database(&db);
    node.create_cf("metadata", &Options::default()).unwrap();
    let metadata = node.cf_handle("metadata").unwrap();
    node.put_cf(metadata, [1; 32], "metadata").unwrap();
    node.compact_range_cf::<&[u8], &[u8]>(metadata, None, None);
    let name = node.live_files().unwrap().remove(0).name;
    drop(node);

    // The file starts with one data block and the index, whose checksum ends at byte 59.
    let table = db.join(name.trim_start_matches('/'));
    let mut bytes = fs::read(&table).unwrap();
    bytes[56] ^= 1;
    fs::write(table, bytes).unwrap();
    let with_default_options = Db::open_cf_for_read_only(&db_options(), &db, ["metadata"], false);
    assert!(with_default_options.is_err());
    start_node(&db).unwrap();

    restored(&snapshot(dir.path()), &db, &options(true)).unwrap();
    start_node(&db).unwrap();
}
