//! The checks without which a restore would cost a node its slivers.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use snapshot_file::Progress;
use snapshot_format::{PerObjectBlobInfo, Record};
use snapshot_store::restore::{Destination, Finding, PathProblem, RestoreError, Source, restore};
use test_support::rows::object_row;

use super::replace::{contents, node_database, options, snapshot};
use super::support::{restored, snapshot_file};

#[test]
fn restore_does_not_overwrite_a_database_that_a_node_creates_in_the_meantime() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    let destination = Destination::examine(&db, &options(false)).unwrap();

    // A directory that does not exist has no lock, so nothing keeps a node from starting.
    node_database(&db);
    let before = contents(&db);

    let progress = Progress::new();
    let source = Source::open(&[snapshot(dir.path())]).unwrap();
    let result = destination
        .plan(source, None)
        .build(&progress)
        .and_then(|tables| tables.build_aggregate(&progress))
        .and_then(|built| built.install(&progress));

    assert!(contents(&db) == before, "the database changed: {result:?}");
    assert!(
        matches!(&result, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::Path { what: PathProblem::Exists, .. }])),
        "{result:?}"
    );
}

/// Writes a snapshot with one unexpired object for each of these blobs.
fn snapshot_of_blobs(dir: &Path, blobs: Range<u8>) -> PathBuf {
    let row = |blob| Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(object_row(blob)));
    let rows: Vec<_> = blobs.map(|blob| ([blob; 32], row(blob))).collect();
    snapshot_file(dir, 5, &rows)
}

#[test]
fn repair_refuses_a_snapshot_that_shares_too_few_blobs_with_the_node() {
    for (known, shared, is_installed) in [
        (100, 1, false),
        (101, 5, false),
        (100, 5, true),
        (20, 0, false),
        (19, 0, true),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let db = dir.path().join("db");
        let own = snapshot_of_blobs(dir.path(), 0..known);
        restored(&own, &db, &options(false)).unwrap();
        let manifest_name = || fs::read(db.join("CURRENT")).unwrap();
        let before = manifest_name();

        let foreign = snapshot_of_blobs(dir.path(), known - shared..200);
        let result = restore(&[foreign], &db, &options(true), &Progress::new());

        let case = format!("{shared} of {known} blobs: {result:?}");
        assert_eq!(manifest_name() != before, is_installed, "{case}");
        let is_called_foreign = matches!(&result, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::OtherBlobs { .. }]));
        assert_eq!(is_called_foreign, !is_installed, "{case}");
    }
}
