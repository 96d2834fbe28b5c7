//! What a restore leaves for a node to go on from, on databases and a snapshot that a node's own
//! code wrote: a healthy one at the snapshot's boundary, one two epochs behind it, and one an epoch
//! ahead whose garbage collection was under way.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use node_tables::{
    BlobInfo, BlobInfoV1, COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, ColumnFamily,
    GARBAGE_COLLECTOR_FAMILY, NODE_STATUS_FAMILY, NodeStatus, StoredEventCursor,
};
use rocksdb::{ColumnFamilyDescriptor, Options};
use snapshot_file::Progress;
use snapshot_format::{BlobId, Epoch, InvalidBlob, InvalidBlobs};
use snapshot_store::merge::MergeFailures;
use snapshot_store::restore::{
    Action, Finding, Plan, RestoreError, RestoreOptions, RestoreReport, RestoreWarning, Source,
};
use snapshot_store::{Database, Db, OpenOptions, WalRecovery, options};
use tempfile::TempDir;

use super::replace::snapshot;
use super::support::{all_rows, names, options_with_cursor};
use crate::common::db_options;

/// The epoch of the snapshot, and the event that began it.
const EPOCH: Epoch = Epoch(6);
const BOUNDARY: u64 = 227;

pub(crate) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures/real-node")
        .join(name)
}

/// Unpacks a database into `dir`.
pub(crate) fn unpack(name: &str, dir: &Path) -> PathBuf {
    test_support::unpack(&fixture(&format!("{name}.tar.zst")), dir);
    dir.join(name)
}

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

fn rows(db: &Path, family: &str) -> Rows {
    let rows = all_rows(db).remove(family);
    rows.unwrap_or_default().into_iter().collect()
}

fn aggregate(db: &Path) -> BTreeMap<BlobId, BlobInfo> {
    let rows = rows(db, "aggregate_blob_info").into_iter();
    rows.map(|(key, value)| {
        let id = BlobId::new(key.try_into().unwrap());
        (id, BlobInfo::decode(&value).unwrap())
    })
    .collect()
}

fn invalid(db: &Path) -> BTreeSet<BlobId> {
    let rows = aggregate(db).into_iter();
    rows.filter(|(_, row)| row.is_invalid())
        .map(|(id, _)| id)
        .collect()
}

/// The blobs that the healthy node knows to be invalid.
fn list(healthy: &Path) -> InvalidBlobs {
    let rows = aggregate(healthy).into_iter();
    let blobs = rows.filter_map(|(blob_id, row)| match row {
        BlobInfo::V1(BlobInfoV1::Invalid { epoch, event }) => Some(InvalidBlob {
            blob_id,
            epoch,
            event_id: event,
        }),
        _ => None,
    });
    InvalidBlobs::new(EPOCH, blobs.collect()).unwrap()
}

fn restored(
    db: &Path,
    replace_tables: bool,
    invalid: Option<InvalidBlobs>,
) -> Result<RestoreReport, RestoreError> {
    let options = RestoreOptions {
        replace_tables,
        ..RestoreOptions::default()
    };
    restored_as(db, &options, invalid)
}

fn restored_as(
    db: &Path,
    options: &RestoreOptions,
    invalid: Option<InvalidBlobs>,
) -> Result<RestoreReport, RestoreError> {
    let progress = Progress::new();
    let mut plan = Plan::new(Source::open(&[fixture("snapshot.bin")])?, db, options)?;
    if let Some(invalid) = invalid {
        plan = plan.with_invalid_blobs(invalid);
    }
    let built = plan.build(&progress)?.build_aggregate(&progress)?;
    built.install(&progress)
}

/// Asserts that a node goes on with the event that began the epoch, and catches up first.
fn assert_state(db: &Path) {
    let status = rows(db, NODE_STATUS_FAMILY);
    assert_eq!(
        status,
        [(vec![], NodeStatus::RecoveryCatchUp.encode())].into()
    );
    let cursor = rows(db, "event_cursor");
    let cursor = StoredEventCursor::decode(&cursor[&b"cursor"[..]]).unwrap();
    assert_eq!(cursor.next_event_index(), BOUNDARY);
    let latest = rows(db, "latest_handled_event_index");
    assert_eq!(
        latest,
        [(vec![], (BOUNDARY - 1).to_le_bytes().to_vec())].into()
    );
}

fn directory() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let healthy = unpack("healthy", dir.path());
    (dir, healthy)
}

#[test]
fn restore_gives_a_new_database_the_node_status_and_the_event_cursor_and_the_marks() {
    let (dir, healthy) = directory();
    let (db, list) = (dir.path().join("db"), list(&healthy));
    assert!(!list.blobs().is_empty());
    let report = restored(&db, false, Some(list.clone())).unwrap();
    assert_eq!(report.next_event_index, Some(BOUNDARY));
    assert_eq!(report.warnings, []);
    assert_state(&db);
    assert_eq!(invalid(&db), invalid(&healthy));
    assert_eq!(rows(&db, GARBAGE_COLLECTOR_FAMILY), Rows::new());
    // The same once more is nothing to do; without the list, the database would be another one.
    assert_eq!(
        restored(&db, false, Some(list)).unwrap().action,
        Action::Nothing
    );
    let other = dir.path().join("other");
    let report = restored(&other, false, None).unwrap();
    assert_eq!(report.warnings, [RestoreWarning::NoInvalidBlobs]);
    assert_eq!(invalid(&other), BTreeSet::new());
    let again = restored(&other, false, Some(self::list(&healthy)));
    assert!(
        matches!(again, Err(RestoreError::Refused { .. })),
        "{again:?}"
    );
}

#[test]
fn repair_keeps_a_row_in_aggregate_blob_info_for_every_blob_that_had_one() {
    let (dir, healthy) = directory();
    for name in ["behind", "unfinished"] {
        let db = unpack(name, dir.path());
        let (known, were_invalid) = (aggregate(&db), invalid(&db));
        let collector = rows(&db, GARBAGE_COLLECTOR_FAMILY);
        let metadata = rows(&db, "metadata");
        restored(&db, true, Some(list(&healthy))).unwrap();
        assert_state(&db);

        let found = aggregate(&db);
        let expected = aggregate(&healthy);
        for (id, row) in &found {
            let is_known_to_be_invalid =
                were_invalid.contains(id) || expected.get(id).is_some_and(BlobInfo::is_invalid);
            assert_eq!(row.is_invalid(), is_known_to_be_invalid, "{name}: {id}");
        }
        // Blobs without an object keep a row, since the node deletes the data only of blobs that
        // have one.
        let lost: Vec<_> = known.keys().filter(|id| !found.contains_key(id)).collect();
        assert_eq!(lost, [] as [&BlobId; 0], "{name}");
        let empty = BlobInfo::V1(BlobInfoV1::Valid(Default::default()));
        assert!(found.values().any(|row| *row == empty), "{name}");
        assert_eq!(empty.encode(), [&[0, 1, 0][..], &[0; 13]].concat());

        let started = &collector[COLLECTION_STARTED_KEY];
        let now = rows(&db, GARBAGE_COLLECTOR_FAMILY);
        assert_eq!(&now[COLLECTION_STARTED_KEY], started);
        assert_eq!(&now[COLLECTION_COMPLETED_KEY], started, "{name}");
        assert_eq!(rows(&db, "metadata"), metadata, "{name}");
        // What a shard missed while the node was away is looked for.
        assert_eq!(
            rows(&db, "shard-2/status"),
            [(vec![], vec![0])].into(),
            "{name}"
        );
        assert!(!rows(&db, "shard-2/primary-slivers").is_empty(), "{name}");
        // The node goes on to answer for the metadata that it has.
        let is_stored = |row: &BlobInfo| row.encode()[2] == 1;
        let stored = |rows: &BTreeMap<BlobId, BlobInfo>| {
            let objects = rows
                .iter()
                .filter(|(_, row)| !row.is_invalid() && **row != empty);
            objects.filter(|(_, row)| is_stored(row)).count()
        };
        assert!(stored(&found) > 0, "{name}");
        assert!(names(&db).contains(&"archive".to_owned()));
    }
}

#[test]
fn repair_of_a_corrupt_wal_keeps_the_rows_that_a_node_would_recover() {
    let (dir, healthy) = directory();
    for name in ["behind", "unfinished"] {
        let db = unpack(name, dir.path());
        let log = db.join("000004.log");
        let whole = rows(&db, "metadata");
        let mut bytes = fs::read(&log).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle..middle + 8].fill(0xa5);
        fs::write(&log, bytes).unwrap();
        let recovered = all_rows(&db);
        assert!(recovered["metadata"].len() < whole.len(), "{name}");

        let replacing = RestoreOptions {
            replace_tables: true,
            wal_recovery: WalRecovery::PointInTime,
            ..RestoreOptions::default()
        };
        let report = restored_as(&db, &replacing, Some(list(&healthy))).unwrap();
        assert!(
            matches!(
                report.warnings[..],
                [RestoreWarning::Database(_), RestoreWarning::MetadataAtRisk]
            ),
            "{:?}",
            report.warnings
        );
        assert_state(&db);
        let found = all_rows(&db);
        for family in ["metadata", "shard-2/primary-slivers"] {
            assert!(!found[family].is_empty(), "{name}: {family}");
            assert_eq!(found[family], recovered[family], "{name}: {family}");
        }
        // The damage is not met again.
        Database::open(&db, &OpenOptions::default()).unwrap();
    }
}

/// Writes what the logs of `db` have to table files, and returns the one of `family`.
fn flushed(db: &Path, family: &str) -> PathBuf {
    let failures = MergeFailures::new();
    let names = Db::list_cf(&Options::default(), db).unwrap();
    let families = names.iter().map(|name| {
        let own = ColumnFamily::from_name(name);
        let options = own.map_or_else(Options::default, |family| {
            options::writer_options(family, &failures)
        });
        ColumnFamilyDescriptor::new(name, options)
    });
    let writer = Db::open_cf_descriptors(&db_options(), db, families).unwrap();
    for name in &names {
        writer.flush_cf(writer.cf_handle(name).unwrap()).unwrap();
    }
    drop(writer);
    let manifest = rocksdb_logs::read_manifest(db).unwrap();
    let tables = &manifest.family(family).unwrap().tables;
    db.join(format!("{:06}.sst", tables.keys().next().unwrap()))
}

#[test]
fn repair_records_the_loss_of_invalid_blob_marks_if_their_table_was_corrupt() {
    for is_corrupt in [false, true] {
        let (_dir, db) = directory();
        let table = flushed(&db, "aggregate_blob_info");
        if is_corrupt {
            let mut bytes = fs::read(&table).unwrap();
            bytes[100..108].fill(0xa5);
            fs::write(&table, bytes).unwrap();
        }
        restored(&db, true, None).unwrap();
        assert_eq!(snapshot_store::restore::lacks_marks(&db), is_corrupt);
    }
}

#[test]
fn repair_replaces_a_table_with_a_corrupt_sst_file() {
    let (dir, healthy) = directory();
    let db = unpack("behind", dir.path());
    let table = flushed(&db, "aggregate_blob_info");
    let metadata = rows(&db, "metadata");
    let mut bytes = fs::read(&table).unwrap();
    bytes[100..108].fill(0xa5);
    fs::write(&table, bytes).unwrap();
    let report = restored(&db, true, Some(list(&healthy))).unwrap();
    assert!(
        matches!(&report.warnings[..],
            [RestoreWarning::Unread { family: "aggregate_blob_info", cause }]
            if cause.contains("mismatch")),
        "{:?}",
        report.warnings
    );
    assert_state(&db);
    assert_eq!(rows(&db, "metadata"), metadata);
    // The node deletes the data only of blobs that have a row.
    let found = rows(&db, "aggregate_blob_info");
    let lost = metadata.keys().filter(|id| !found.contains_key(*id));
    assert_eq!(lost.count(), 0);
    let mut only_metadata = BlobInfo::V1(BlobInfoV1::Valid(Default::default()));
    only_metadata.set_metadata_stored(true);
    assert!(found.values().any(|row| *row == only_metadata.encode()));
}

#[test]
fn repair_replaces_a_table_with_a_missing_sst_file() {
    let (dir, healthy) = directory();
    for family in ["event_cursor", "aggregate_blob_info"] {
        let db = unpack("behind", dir.path());
        fs::remove_file(flushed(&db, family)).unwrap();
        let report = restored(&db, true, Some(list(&healthy))).unwrap();
        assert!(
            matches!(
                report.warnings[..],
                [RestoreWarning::Unread { family: named, .. }] if named == family
            ),
            "{:?}",
            report.warnings
        );
        assert_state(&db);
        let found = rows(&db, "aggregate_blob_info");
        let metadata = rows(&db, "metadata");
        assert!(metadata.keys().all(|id| found.contains_key(id)), "{family}");
        fs::remove_dir_all(&db).unwrap();
    }
}

#[test]
fn repair_warns_before_installing_a_snapshot_that_shares_no_blob_with_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let (db, progress) = (unpack("unfinished", dir.path()), Progress::new());
    let plan = |file: PathBuf, options: RestoreOptions| {
        let replacing = RestoreOptions {
            replace_tables: true,
            ..options
        };
        Plan::new(Source::open(&[file]).unwrap(), &db, &replacing).unwrap()
    };
    let is_other = |it: &RestoreWarning| matches!(it, RestoreWarning::OtherBlobs { found: 0, .. });
    let is_told = |report: RestoreReport| report.warnings.iter().any(is_other);
    let other = snapshot(dir.path());
    // Each plan holds the lock of the database until it is dropped.
    let looked_at = plan(other.clone(), options_with_cursor(1000)).verify(&progress);
    assert!(is_told(looked_at.unwrap().report()));
    let built = plan(other, options_with_cursor(1000))
        .allowing_other_blobs()
        .build(&progress);
    assert!(is_told(built.unwrap().report()));
    let own = plan(fixture("snapshot.bin"), RestoreOptions::default());
    assert!(!is_told(own.build(&progress).unwrap().report()));
}

#[test]
fn restore_fails_if_the_snapshot_and_the_list_of_invalid_blobs_differ_in_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let list = InvalidBlobs::new(Epoch(7), Vec::new()).unwrap();
    let refused = restored(&dir.path().join("db"), false, Some(list));
    assert!(
        matches!(&refused, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::InvalidBlobsEpoch { .. }])),
        "{refused:?}"
    );
    assert_eq!(names(dir.path()), [""; 0]);
}
