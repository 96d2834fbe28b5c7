//! The adapters of `compat.rs`, which released programs call. For format version 1, each gives the
//! same result as the current function. No other test may use them.

#![allow(deprecated, reason = "these tests stand for released programs")]

use std::fs;

use node_tables::ColumnFamily;
use snapshot_file::Progress;
use snapshot_format::{Epoch, FormatVersion, Header};
use snapshot_store::check::{CheckOptions, check};
use snapshot_store::node::{
    open_checkpoint, open_checkpoint_for_invalid_blobs, open_checkpoint_versioned,
};
use snapshot_store::options::MergeRules;
use snapshot_store::restore::{Plan, RestoreOptions, Source};
use snapshot_store::{
    CreateOptions, Database, OpenOptions, TableView as _, create, create_file, create_in,
};
use test_support::rows;

use crate::common::{Fixture, check_v1, create_v1, epoch_row, write_database};

/// The counted framing, because only there does it matter whether the output is a file.
const HEADER: Header = Header::Counted(rows::header(Epoch(11)));

#[test]
fn legacy_api_for_snapshot_creation_writes_format_version_1() {
    let fixture = Fixture::node_b();
    let database = Database::open(&fixture.checkpoint(), &OpenOptions::default()).unwrap();
    let options = CreateOptions::default();
    let progress = Progress::new();
    let mut expected = Vec::new();
    let current = create_v1(&database, &HEADER, &mut expected, &options).unwrap();

    let mut streamed = Vec::new();
    let summary = create(&database, &HEADER, &mut streamed, &options, &progress);
    assert_eq!(summary.unwrap(), current.base);
    assert!(streamed == expected);

    let named = tempfile::NamedTempFile::new().unwrap();
    let file = named.as_file();
    let summary = create_in(&database, &HEADER, file, file, &options, &progress);
    assert_eq!(summary.unwrap(), current.base);
    assert!(fs::read(named.path()).unwrap() == expected);

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.bin");
    let summary = create_file(&database, &HEADER, &path, &options, &progress);
    assert_eq!(summary.unwrap(), current.base);
    assert!(fs::read(&path).unwrap() == expected);
}

#[test]
fn legacy_and_current_apis_for_checking_a_database_report_the_same_violations() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    // No row of `aggregate_blob_info` counts this object.
    write_database(&path, [epoch_row(2, 2)]);
    let database =
        Database::open_column_families(&path, &ColumnFamily::ALL, &OpenOptions::default()).unwrap();
    let options = CheckOptions {
        epoch: Some(Epoch(2)),
        scratch: dir.path().to_path_buf(),
    };

    let mut expected = Vec::new();
    let current = check_v1(&database, &options, |violation| {
        expected.push(violation.clone());
    });
    let mut found = Vec::new();
    let old = check(&database, &options, &Progress::new(), |violation| {
        found.push(violation.clone());
    });
    assert_eq!(old.unwrap(), current.unwrap());
    assert_eq!(found, expected);
    assert!(!found.is_empty());
}

#[test]
fn legacy_and_current_apis_open_the_same_tables_of_a_checkpoint() {
    let fixture = Fixture::node_b();
    let path = fixture.checkpoint();
    let snapshot = |database: &Database| {
        let mut bytes = Vec::new();
        create_v1(database, &HEADER, &mut bytes, &CreateOptions::default()).unwrap();
        bytes
    };
    let has_aggregate = |database: &Database| database.scan_aggregate().is_ok();

    for (old, version) in [
        (open_checkpoint(&path), FormatVersion::V1),
        (open_checkpoint_for_invalid_blobs(&path), FormatVersion::V2),
    ] {
        let old = old.unwrap();
        let current = open_checkpoint_versioned(&path, version, &MergeRules::default()).unwrap();
        assert!(snapshot(&old) == snapshot(&current), "{version}");
        assert_eq!(has_aggregate(&old), has_aggregate(&current), "{version}");
    }
}

#[test]
fn legacy_and_current_restore_apis_give_the_same_summary_of_a_verified_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.bin");
    fs::write(&file, rows::snapshot(Epoch(7), 10)).unwrap();
    let source = Source::open(&[file]).unwrap();
    let plan = Plan::new(source, &dir.path().join("db"), &RestoreOptions::default()).unwrap();
    let verified = plan.verify(&Progress::new()).unwrap();
    assert_eq!(*verified.snapshot(), verified.snapshot_versioned().base);
}
