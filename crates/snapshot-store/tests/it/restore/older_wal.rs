//! A repair of a database in which a column family has flushed since a damaged log. RocksDB refuses
//! such a database, and its column families are from different moments.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use node_tables::merge::BlobInfoOperand;
use node_tables::{BlobInfo, ColumnFamily};
use rocksdb::{DBCompressionType, WriteBatch};
use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_store::merge::MergeFailures;
use snapshot_store::options::writer_options;
use snapshot_store::restore::{Built, Plan, RestoreOptions, Source, condition};
use snapshot_store::{Db, WalRecovery};

use super::replace::{contents, options, snapshot};
use super::support::{all_rows, event, names, restored};
use crate::common::db_options;

const AGGREGATE: &str = ColumnFamily::AggregateBlobInfo.name();
const METADATA: &str = "metadata";
const SLIVERS: &str = "shard-1/secondary-slivers";

const INVALID: [u8; 32] = [0xa0; 32];
const KEPT: [u8; 32] = [0xa1; 32];
/// The node stores this blob before the damage, and deletes it afterwards.
const DELETED: [u8; 32] = [0xa2; 32];
/// The node stores this blob after the damage.
const LATE: [u8; 32] = [0xa3; 32];
/// The node stores this blob in the next log.
const NEXT: [u8; 32] = [0xa4; 32];

/// Creates a database with two logs, between which the node has `flushed` one column family.
/// Returns the older log, in which the first write after `DELETED` is corrupt.
fn corrupt_before_flush(db: &Path, flushed: &str, compression: DBCompressionType) -> PathBuf {
    let mut creating = db_options();
    creating.create_if_missing(true);
    creating.set_wal_compression_type(compression);
    let mut node = Db::open(&creating, db).unwrap();
    let merging = writer_options(ColumnFamily::AggregateBlobInfo, &MergeFailures::new());
    for name in [AGGREGATE, METADATA, SLIVERS] {
        node.create_cf(name, &merging).unwrap();
    }
    let log = db.join(
        names(db)
            .iter()
            .find(|name| name.ends_with(".log"))
            .unwrap(),
    );

    let family = |name| node.cf_handle(name).unwrap();
    let store = |blob: [u8; 32]| {
        let mut batch = WriteBatch::default();
        let flag = BlobInfoOperand::MarkMetadataStored(true);
        batch.merge_cf(family(AGGREGATE), blob, flag.encode());
        batch.put_cf(family(METADATA), blob, "metadata");
        batch.put_cf(family(SLIVERS), blob, "sliver");
        node.write(batch).unwrap();
    };
    let mark = BlobInfoOperand::MarkInvalid {
        epoch: Epoch(1),
        status_event: event(1),
    };
    node.merge_cf(family(AGGREGATE), INVALID, mark.encode())
        .unwrap();
    store(KEPT);
    store(DELETED);

    let damage = fs::read(&log).unwrap().len();
    store(LATE);
    for name in [AGGREGATE, METADATA, SLIVERS] {
        node.delete_cf(family(name), DELETED).unwrap();
    }
    node.flush_cf(family(flushed)).unwrap();
    store(NEXT);
    drop(node);

    let mut bytes = fs::read(&log).unwrap();
    bytes[damage] ^= 1;
    fs::write(&log, bytes).unwrap();
    assert!(rocksdb_refuses(db, flushed));
    log
}

fn rocksdb_refuses(db: &Path, family: &str) -> bool {
    Db::open_cf_for_read_only(&db_options(), db, [family], false).is_err()
}

/// Options for a repair that accepts a corrupt WAL.
pub(super) fn recovering() -> RestoreOptions {
    RestoreOptions {
        wal_recovery: WalRecovery::PointInTime,
        ..options(true)
    }
}

pub(super) fn keys(db: &Path, family: &str) -> Vec<Vec<u8>> {
    let rows = all_rows(db).remove(family).unwrap();
    rows.into_iter().map(|(key, _)| key).collect()
}

/// The IDs of the blobs whose row in `aggregate_blob_info` satisfies `predicate`.
pub(super) fn blobs_where(db: &Path, predicate: fn(&BlobInfo) -> bool) -> Vec<Vec<u8>> {
    let mut rows = all_rows(db).remove(AGGREGATE).unwrap();
    rows.retain(|(_, row)| predicate(&BlobInfo::decode(row).unwrap()));
    rows.into_iter().map(|(key, _)| key).collect()
}

/// Whether the row's flag `is_metadata_stored` is set.
pub(super) fn has_metadata_flag(row: &BlobInfo) -> bool {
    let mut cleared = *row;
    cleared.set_metadata_stored(false);
    cleared != *row
}

#[test]
fn repair_rechecks_which_blobs_have_metadata_if_an_older_wal_file_is_corrupt() {
    let dir = tempfile::tempdir().unwrap();
    let file = snapshot(dir.path());
    for (number, flushed) in [AGGREGATE, METADATA, SLIVERS].into_iter().enumerate() {
        let db = dir.path().join(number.to_string());
        corrupt_before_flush(&db, flushed, DBCompressionType::None);
        let before = contents(&db);
        restored(&file, &db, &options(true)).unwrap_err();
        assert_eq!(contents(&db), before);

        restored(&file, &db, &recovering()).unwrap();
        condition(&db).unwrap();
        for family in [METADATA, SLIVERS] {
            let second = if family == flushed { LATE } else { DELETED };
            assert_eq!(keys(&db, family), [KEPT, second, NEXT], "{flushed}");
        }
        assert_eq!(
            blobs_where(&db, has_metadata_flag),
            keys(&db, METADATA),
            "{flushed}"
        );
        assert_eq!(
            blobs_where(&db, BlobInfo::is_invalid),
            [INVALID],
            "{flushed}"
        );
    }
}

#[test]
fn repair_leaves_a_hard_linked_backup_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    let log = corrupt_before_flush(&db, AGGREGATE, DBCompressionType::None);
    fs::set_permissions(&log, fs::Permissions::from_mode(0o640)).unwrap();

    let backup = dir.path().join("backup");
    fs::create_dir(&backup).unwrap();
    for name in names(&db) {
        fs::hard_link(db.join(&name), backup.join(&name)).unwrap();
    }
    let before = contents(&backup);

    restored(&snapshot(dir.path()), &db, &recovering()).unwrap();
    assert!(contents(&backup) == before, "the backup has changed");
    assert_eq!(keys(&db, SLIVERS), [KEPT, DELETED, NEXT]);
    assert_eq!(log.metadata().unwrap().permissions().mode() & 0o777, 0o640);
}

#[test]
fn repair_rechecks_which_blobs_have_metadata_if_an_older_wal_file_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    fs::remove_file(corrupt_before_flush(
        &db,
        AGGREGATE,
        DBCompressionType::None,
    ))
    .unwrap();

    restored(&snapshot(dir.path()), &db, &recovering()).unwrap();
    assert_eq!(blobs_where(&db, has_metadata_flag), keys(&db, METADATA));
}

fn build(file: &Path, db: &Path) -> Built {
    let progress = Progress::new();
    let source = Source::open(&[file.to_path_buf()]).unwrap();
    let plan = Plan::new(source, db, &recovering()).unwrap();
    let tables = plan.allowing_other_blobs().build(&progress).unwrap();
    tables.build_aggregate(&progress).unwrap()
}

#[test]
fn rocksdb_refuses_to_open_a_database_whose_corrupt_wal_is_only_partly_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let file = snapshot(dir.path());
    let db = dir.path().join("db");
    let log = corrupt_before_flush(&db, SLIVERS, DBCompressionType::None);
    let corrupt = fs::read(&log).unwrap();

    // The switch cannot create the next `CURRENT`.
    let built = build(&file, &db);
    fs::create_dir(db.join(".blob-snapshot-restore/CURRENT")).unwrap();
    built.install(&Progress::new()).unwrap_err();
    assert!(rocksdb_refuses(&db, SLIVERS));

    // As if the next run were killed between its switch and its last cut.
    restored(&file, &db, &recovering()).unwrap();
    let repaired = all_rows(&db);
    fs::write(&log, corrupt).unwrap();
    assert!(rocksdb_refuses(&db, SLIVERS));

    restored(&file, &db, &recovering()).unwrap();
    assert_eq!(all_rows(&db), repaired);
}

#[test]
fn interrupted_repair_resumes_only_if_the_wal_is_unchanged_since_it_was_backed_up() {
    let dir = tempfile::tempdir().unwrap();
    let file = snapshot(dir.path());
    let db = dir.path().join("db");
    let log = corrupt_before_flush(&db, SLIVERS, DBCompressionType::None);
    let corrupt = fs::read(&log).unwrap();
    let keeping = RestoreOptions {
        keep_old: true,
        ..recovering()
    };
    let report = restored(&file, &db, &keeping).unwrap();
    let warnings = format!("{:?}", report.warnings);
    assert!(warnings.contains("keeps the later logs"), "{warnings}");
    let repaired = all_rows(&db);
    let kept = contents(&dir.path().join("db.old"));

    let mut other = corrupt.clone();
    *other.last_mut().unwrap() ^= 1;
    fs::write(&log, &other).unwrap();
    restored(&file, &db, &keeping).unwrap_err();
    assert_eq!(fs::read(&log).unwrap(), other);

    // As if the first run were killed between its switch and its last cut.
    fs::write(&log, corrupt).unwrap();
    restored(&file, &db, &keeping).unwrap();
    assert_eq!(all_rows(&db), repaired);
    assert_eq!(contents(&dir.path().join("db.old")), kept);
}

#[test]
fn repair_keeps_invalid_blob_marks_even_if_it_discards_compressed_wal_files() {
    for flushed in [AGGREGATE, METADATA, SLIVERS] {
        let dir = tempfile::tempdir().unwrap();
        let db = dir.path().join("db");
        corrupt_before_flush(&db, flushed, DBCompressionType::Zstd);
        assert_repair_discards_only_later_logs(&snapshot(dir.path()), &db, flushed);
    }
}

#[test]
fn repair_keeps_invalid_blob_marks_even_if_it_discards_duplicated_wal_files() {
    for flushed in [AGGREGATE, METADATA, SLIVERS] {
        let dir = tempfile::tempdir().unwrap();
        let db = dir.path().join("db");
        corrupt_before_flush(&db, flushed, DBCompressionType::None);
        let newest = names(&db).into_iter().rfind(|name| name.ends_with(".log"));
        fs::copy(db.join(newest.unwrap()), db.join("000900.log")).unwrap();
        assert_repair_discards_only_later_logs(&snapshot(dir.path()), &db, flushed);
    }
}

fn assert_repair_discards_only_later_logs(file: &Path, db: &Path, flushed: &str) {
    let report = restored(file, db, &recovering()).unwrap();
    let context = format!("{flushed}: {:?}", report.warnings);
    assert!(context.contains("discards the later logs"), "{context}");
    assert!(!context.contains("Unread"), "{context}");

    condition(db).unwrap();
    for family in [METADATA, SLIVERS] {
        let second = if family == flushed { LATE } else { DELETED };
        assert_eq!(keys(db, family), [KEPT, second], "{context}");
    }
    assert_eq!(
        blobs_where(db, has_metadata_flag),
        keys(db, METADATA),
        "{context}"
    );
    assert_eq!(
        blobs_where(db, BlobInfo::is_invalid),
        [INVALID],
        "{context}"
    );
}
