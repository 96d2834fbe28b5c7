//! What is refused before the target is touched, and what is said of it.

use std::fs;
use std::path::{Path, PathBuf};

use snapshot_file::Progress;
use snapshot_format::{Digest, Epoch};
use snapshot_store::restore::{
    Action, Finding, PathProblem, Plan, RestoreError, RestoreOptions, Source, ToldCursor,
};
use snapshot_store::{Database, OpenOptions};
use test_support::sweep;

use super::support::{all_rows, event, names, restored};
use crate::common::Fixture;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures/node-b")
        .join(name)
}

/// What stands in the way of restoring `file`.
fn findings(file: &Path, target: &Path, options: &RestoreOptions) -> Vec<Finding> {
    match restored(file, target, options) {
        Err(RestoreError::Refused { findings }) => findings,
        other => panic!("{other:?}"),
    }
}

#[test]
fn restore_rejects_invalid_test_vectors_without_changing_the_target() {
    let rejected = test_support::golden::path("v1/reject");
    let node = Fixture::node_b();
    let before = all_rows(&node.checkpoint());
    let replace = RestoreOptions {
        replace_tables: true,
        without_cursor: true,
        ..RestoreOptions::default()
    };
    let mut vectors = names(&rejected);
    vectors.retain(|name| name.ends_with(".bin"));
    assert!(vectors.len() > 50, "{} vectors", vectors.len());

    for name in vectors.iter().step_by(sweep::size(5, 1)) {
        let file = rejected.join(name);
        let dir = tempfile::tempdir().unwrap();
        for (target, options) in [
            (dir.path().join("db"), RestoreOptions::default()),
            (node.checkpoint(), replace.clone()),
        ] {
            let error = restored(&file, &target, &options).expect_err("it is no snapshot");
            assert!(error.is_verdict(), "{}: {error}", file.display());
        }
        assert_eq!(names(dir.path()), [""; 0], "{}", file.display());
    }
    assert_eq!(all_rows(&node.checkpoint()), before);
    assert!(Database::open(&node.checkpoint(), &OpenOptions::default()).is_ok());
}

#[test]
fn checks_before_a_restore_report_all_problems_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("none/db");
    let options = RestoreOptions {
        expect_digest: Some(Digest(1)),
        expect_epoch: Some(Epoch(12)),
        first_available_event: Some(35_940),
        ..RestoreOptions::default()
    };
    let source = Source::open(&[fixture("counted.bin")]).unwrap();
    let plan = Plan::new(source, &target, &options).unwrap();
    // What the header tells is refused before the rest is read.
    let at_first = plan.preflight().findings.len();
    assert_eq!(
        findings(&fixture("counted.bin"), &target, &options).len(),
        at_first
    );
    let verified = plan.verify(&Progress::new()).unwrap();
    let found = &verified.preflight().findings;
    assert_eq!(found.len(), at_first + 1);
    assert!(
        matches!(
            found.as_slice(),
            [
                Finding::Unexpected { what: "digest", .. },
                Finding::Unexpected { what: "epoch", .. },
                Finding::EventsGone {
                    first: 35_940,
                    next: 35_938
                },
                Finding::Path {
                    what: PathProblem::NoParent,
                    ..
                },
            ]
        ),
        "{found:?}"
    );
    assert_eq!(names(dir.path()), [""; 0]);
    // The first event that must be there may be the first that is.
    let enough = RestoreOptions {
        first_available_event: Some(35_938),
        ..RestoreOptions::default()
    };
    restored(&fixture("counted.bin"), &dir.path().join("db"), &enough).unwrap();
}

#[test]
fn restore_rejects_an_event_cursor_that_is_incomplete_or_contradicts_the_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    let with = |event_id, next_event_index| RestoreOptions {
        cursor: ToldCursor {
            event_id,
            next_event_index,
        },
        ..RestoreOptions::default()
    };
    for (file, options) in [
        ("counted.bin", with(Some(event(1)), None)),
        ("counted.bin", with(None, Some(3))),
        ("sealed.bin", with(Some(event(1)), None)),
        ("sealed.bin", with(None, Some(3))),
    ] {
        let found = findings(&fixture(file), &target, &options);
        assert!(
            matches!(found.as_slice(), [Finding::Cursor(_)]),
            "{found:?}"
        );
    }
    // What the snapshot says itself may be said again.
    restored(&fixture("counted.bin"), &target, &with(None, Some(35_939))).unwrap();
}

#[test]
fn restore_of_a_new_database_rejects_a_path_that_already_holds_data() {
    let node = Fixture::node_b();
    let dir = tempfile::tempdir().unwrap();
    let file = fixture("sealed.bin");
    let default = RestoreOptions::default();
    let replace = RestoreOptions {
        replace_tables: true,
        ..RestoreOptions::default()
    };
    // The very tables of the node, but its aggregate rows and cursor are its own.
    let before = all_rows(&node.checkpoint());
    let found = findings(&file, &node.checkpoint(), &default);
    assert!(
        matches!(
            found.as_slice(),
            [Finding::Path {
                what: PathProblem::Exists,
                ..
            }]
        ),
        "{found:?}"
    );
    assert_eq!(all_rows(&node.checkpoint()), before);

    let full = dir.path().join("full");
    fs::create_dir(&full).unwrap();
    fs::write(full.join("mine"), "mine").unwrap();
    let found = findings(&file, &full, &default);
    assert!(
        matches!(
            found.as_slice(),
            [Finding::Path {
                what: PathProblem::NotEmpty,
                ..
            }]
        ),
        "{found:?}"
    );
    let found = findings(&file, &full.join("mine"), &default);
    assert!(
        matches!(
            found.as_slice(),
            [Finding::Path {
                what: PathProblem::NotADirectory,
                ..
            }]
        ),
        "{found:?}"
    );
    for target in [dir.path().join("absent"), full.clone()] {
        let found = findings(&file, &target, &replace);
        assert!(
            matches!(
                found.first(),
                Some(Finding::Path {
                    what: PathProblem::NothingToReplace,
                    ..
                })
            ),
            "{found:?}"
        );
    }
    assert_eq!(names(&full), ["mine"]);
    assert_eq!(names(dir.path()), ["full"]);

    // An empty one is as good as none.
    let empty = dir.path().join("empty");
    fs::create_dir(&empty).unwrap();
    let report = restored(&file, &empty, &default).unwrap();
    assert_eq!(report.action, Action::Create);
    assert!(Database::open(&empty, &OpenOptions::default()).is_ok());
}

#[test]
fn repair_rejects_a_database_in_use() {
    let node = Fixture::node_b();
    let before = all_rows(&node.unflushed());
    let lock = fs::File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(node.unflushed().join("LOCK"))
        .unwrap();
    let options = RestoreOptions {
        replace_tables: true,
        ..RestoreOptions::default()
    };
    let found = findings(&fixture("counted.bin"), &node.unflushed(), &options);
    assert!(
        matches!(found.as_slice(), [Finding::Database(_)]),
        "{found:?}"
    );
    drop(lock);
    assert_eq!(all_rows(&node.unflushed()), before);
}

#[test]
fn restore_rejects_chunks_from_a_stream_with_the_advice_to_save_them_to_files() {
    let null = PathBuf::from("/dev/null");
    let error = Source::open(&[null.clone(), null]).unwrap_err();
    assert!(error.to_string().contains("save it to a file"), "{error}");
}
