//! The warnings that a library user gets about a snapshot, and their messages.

use snapshot_format::{Epoch, PerObjectBlobInfo, PerObjectBlobInfoV1, Record};
use snapshot_store::restore::{RestoreOptions, RestoreWarning};
use test_support::rows::object_row;

use super::support::{restored, snapshot_file};

#[test]
fn restore_warns_of_a_blob_object_that_was_certified_before_it_was_registered() {
    let contradictory = PerObjectBlobInfoV1 {
        registered_epoch: Epoch(3),
        certified_epoch: Some(Epoch(2)),
        ..object_row(1)
    };
    let record = Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(contradictory));
    let dir = tempfile::tempdir().unwrap();
    let file = snapshot_file(dir.path(), 5, &[([1; 32], record)]);

    let report = restored(&file, &dir.path().join("db"), &RestoreOptions::default()).unwrap();
    let warnings = report.warnings;
    assert_eq!(
        warnings[0],
        RestoreWarning::ContradictoryObjects { objects: 1 }
    );
    let expected = [
        "in 1 row, an object was certified before it was registered",
        "may never become active; restore again with the list",
    ];
    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
    for (warning, words) in warnings.iter().zip(expected) {
        assert!(warning.to_string().contains(words), "{warning}");
    }
}
