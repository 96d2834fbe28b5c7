//! Tests the cleanup after an interrupted restore of an earlier release. Such a legacy restore
//! built a clone next to the database, and swapped the two directories with one or two renames.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};

use snapshot_store::restore::{
    Action, Finding, PathProblem, Plan, RestoreError, RestoreOptions, Source, condition,
};
use tempfile::TempDir;

use super::replace::{assert_replaced, contents, node_database, options, snapshot};
use super::support::{names, restored};
use crate::common::create_database;

/// Creates a database and a snapshot. Returns their directory, the database's path and the
/// snapshot's path.
pub(crate) fn node() -> (TempDir, PathBuf, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    node_database(&target);
    let file = snapshot(dir.path());
    (dir, target, file)
}

/// Options for a repair that keeps the old database as a backup.
pub(crate) fn keep_old() -> RestoreOptions {
    RestoreOptions {
        keep_old: true,
        ..options(true)
    }
}

/// Replaces the tables, and leaves everything as a run does that is killed before it removes the
/// old database, or keeps that if `keep`; and that exchanged the names by two renames, if
/// `two_renames`.
fn killed_at_the_end(target: &Path, file: &Path, keep: bool, two_renames: bool) {
    restored(file, target, &keep_old()).unwrap();
    let staging = target.with_file_name("db.restore.tmp");
    fs::create_dir(&staging).unwrap();
    let old = staging.join(if two_renames { "old" } else { "db" });
    fs::rename(target.with_file_name("db.old"), &old).unwrap();
    let [replaced, successor] = [&old, target].map(|path| fs::metadata(path).unwrap().ino());
    let what = if keep { "keep" } else { "remove" };
    let marker = format!("{replaced} {successor} {what}\n");
    fs::write(staging.join("RESTORE-UNFINISHED"), marker).unwrap();
}

/// Leaves a directory as a run that is killed between the two renames does.
fn killed_between_renames(target: &Path, file: &Path) {
    killed_at_the_end(target, file, false, true);
    fs::rename(target, target.with_file_name("db.restore.tmp/db")).unwrap();
}

#[test]
fn restore_finishes_a_database_swap_that_an_earlier_release_left_half_done() {
    for replace in [true, false] {
        let (dir, target, file) = node();
        killed_between_renames(&target, &file);
        // A look changes nothing.
        let snapshot = Source::open(std::slice::from_ref(&file)).unwrap();
        let plan = Plan::new(snapshot, &target, &options(replace)).unwrap();
        let found = &plan.preflight().findings;
        assert!(
            matches!(
                found.first(),
                Some(Finding::Path {
                    what: PathProblem::Interrupted,
                    ..
                })
            ),
            "{found:?}"
        );
        assert!(!target.exists());
        drop(plan);
        let report = restored(&file, &target, &options(replace)).unwrap();
        assert_eq!(report.action, Action::Nothing);
        assert_replaced(&target);
        assert_eq!(names(dir.path()), ["db", "snapshot.bin"]);
    }
    // Another snapshot does not make a database beside the one that has no name.
    let (dir, target, file) = node();
    killed_between_renames(&target, &file);
    let other = dir.path().join("other.bin");
    fs::write(&other, crate::common::Fixture::node_b().counted()).unwrap();
    let refused = restored(&other, &target, &RestoreOptions::default());
    assert!(
        matches!(&refused, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::Path { what: PathProblem::Exists, .. }])),
        "{refused:?}"
    );
    let replace = RestoreOptions {
        replace_tables: true,
        ..RestoreOptions::default()
    };
    assert_eq!(
        restored(&other, &target, &replace).unwrap().action,
        Action::Replace
    );
    restored(&file, &target, &options(true)).unwrap();
    assert_replaced(&target);
}

#[test]
fn restore_keeps_an_inaccessible_database_that_an_earlier_release_moved_aside() {
    let (dir, target, file) = node();
    killed_between_renames(&target, &file);
    let staging = dir.path().join("db.restore.tmp");
    fs::remove_dir_all(staging.join("db")).unwrap();
    let old = staging.join("old");
    fs::rename(&old, dir.path().join("elsewhere")).unwrap();
    symlink("old", &old).unwrap();
    restored(&file, &target, &options(true)).unwrap_err();
    assert!(condition(&target).is_err());
    fs::remove_file(&old).unwrap();
    fs::rename(dir.path().join("elsewhere"), &old).unwrap();
    restored(&file, &target, &options(true)).unwrap();
    assert_replaced(&target);
}

#[test]
fn restore_can_back_up_the_old_database_after_an_earlier_release_was_killed() {
    for two_renames in [false, true] {
        let (dir, target, file) = node();
        let before = contents(&target);
        killed_at_the_end(&target, &file, false, two_renames);
        let report = restored(&file, &target, &keep_old()).unwrap();
        assert_eq!(report.action, Action::Nothing);
        assert_replaced(&target);
        assert_eq!(contents(&dir.path().join("db.old")), before);
        assert_eq!(names(dir.path()), ["db", "db.old", "snapshot.bin"]);
    }
}

#[test]
fn restore_refuses_to_finish_an_interrupted_database_swap_if_the_target_path_is_taken() {
    for content in [None, Some("CURRENT"), Some("file")] {
        let (dir, target, file) = node();
        let before = contents(&target);
        killed_between_renames(&target, &file);
        fs::create_dir(&target).unwrap();
        if let Some(name) = content {
            fs::write(target.join(name), "").unwrap();
        }
        let old = dir.path().join("db.restore.tmp/old");
        for options in [options(true), options(false), keep_old()] {
            let refused = restored(&file, &target, &options);
            let Err(RestoreError::Refused { findings }) = refused else {
                panic!("{refused:?}");
            };
            let is_it =
                |it: &Finding| matches!(it, Finding::Displaced { old: it, .. } if *it == old);
            assert!(findings.iter().any(is_it), "{findings:?}");
            assert_eq!(contents(&old), before);
        }
        // As it says.
        fs::rename(&target, dir.path().join("away")).unwrap();
        let report = restored(&file, &target, &options(true)).unwrap();
        assert_eq!(report.action, Action::Nothing);
        assert_replaced(&target);
        assert_eq!(names(dir.path()), ["away", "db", "snapshot.bin"]);
    }
}

#[test]
fn restore_finishes_deleting_an_old_database_that_an_earlier_release_partly_deleted() {
    for two_renames in [false, true] {
        let (dir, target, file) = node();
        killed_at_the_end(&target, &file, false, two_renames);
        // A run that is killed while it removes the old one.
        let staging = dir.path().join("db.restore.tmp");
        let old = staging.join(if two_renames { "old" } else { "db" });
        fs::rename(&old, staging.join("removing")).unwrap();
        fs::remove_file(staging.join("removing/CURRENT")).unwrap();
        let report = restored(&file, &target, &keep_old()).unwrap();
        assert_eq!(report.action, Action::Nothing);
        assert_replaced(&target);
        assert_eq!(names(dir.path()), ["db", "snapshot.bin"]);
    }
}

#[test]
fn restore_finishes_the_backup_that_an_earlier_release_began_before_it_was_killed() {
    for two_renames in [false, true] {
        for (kind, next) in [options(true), options(false), keep_old()]
            .iter()
            .enumerate()
        {
            let (dir, target, file) = node();
            let before = contents(&target);
            killed_at_the_end(&target, &file, true, two_renames);
            // A node starts, and its tables are no longer those of the snapshot.
            drop(create_database(&target));
            let next = RestoreOptions {
                cursor: super::support::options_with_cursor(7).cursor,
                ..next.clone()
            };
            // A look says what will be in the way, and changes nothing.
            let snapshot = Source::open(std::slice::from_ref(&file));
            let plan = Plan::new(snapshot.unwrap(), &target, &next).unwrap();
            assert_eq!(plan.preflight().findings.len(), usize::from(kind == 1));
            drop(plan);
            assert!(!dir.path().join("db.old").exists());
            // Nor is it waited for that the snapshot can be read.
            if kind == 0 {
                restored(&dir.path().join("missing"), &target, &next).unwrap_err();
                assert_eq!(names(dir.path()), ["db", "db.old", "snapshot.bin"]);
            }
            let done = restored(&file, &target, &next);
            assert_eq!(contents(&dir.path().join("db.old")), before);
            assert_eq!(names(dir.path()), ["db", "db.old", "snapshot.bin"]);
            match (kind, done) {
                (0, Ok(report)) => assert_eq!(report.action, Action::Replace),
                (1, Err(RestoreError::Refused { findings })) => {
                    assert!(matches!(
                        findings[..],
                        [Finding::Path {
                            what: PathProblem::Exists,
                            ..
                        }]
                    ));
                }
                (2, Err(RestoreError::Refused { findings })) => {
                    assert!(matches!(
                        findings[..],
                        [Finding::Path {
                            what: PathProblem::Kept,
                            ..
                        }]
                    ));
                }
                (_, other) => panic!("{other:?}"),
            }
        }
    }
}

#[test]
fn restore_removes_the_temporary_directory_that_an_earlier_release_left_behind() {
    let clone_of = |target: &Path, staging: &Path| {
        fs::create_dir(staging.join("db")).unwrap();
        for (name, bytes) in contents(target) {
            fs::write(staging.join("db").join(name), bytes).unwrap();
        }
    };
    for kind in 0..5 {
        let (dir, target, file) = node();
        let staging = dir.path().join("db.restore.tmp");
        fs::create_dir(&staging).unwrap();
        if kind > 0 {
            // Of directories which are gone, or half of that.
            let marker = ["", "", "", "1 2 keep\n", "1 2"][kind];
            fs::write(staging.join("RESTORE-UNFINISHED"), marker).unwrap();
        }
        if kind > 1 {
            clone_of(&target, &staging);
        }
        if kind > 3 {
            fs::remove_file(staging.join("db/CURRENT")).unwrap();
        }
        restored(&file, &target, &options(true)).unwrap();
        assert_replaced(&target);
        assert_eq!(names(dir.path()), ["db", "snapshot.bin"], "{kind}");
    }
}

#[test]
fn restore_removes_a_temporary_directory_only_if_an_earlier_release_created_it() {
    let (_dir, target, file) = node();
    let working = target.join("restore.tmp");
    for (mark, expected) in [
        (Some("RESTORE-UNFINISHED"), Action::Replace),
        (None, Action::Nothing),
    ] {
        fs::create_dir(&working).unwrap();
        fs::write(working.join("RESTORE-UNFINISHED"), "").unwrap();
        fs::write(working.join("000007.sst"), "rows").unwrap();
        if let Some(mark) = mark {
            fs::write(target.join(mark), "").unwrap();
        }
        let report = restored(&file, &target, &options(true)).unwrap();
        assert_eq!(report.action, expected);
        assert_replaced(&target);
        let left = names(&target);
        let is_of_restore = |name: &&String| name.to_lowercase().contains("restore");
        assert_eq!(left.iter().find(is_of_restore), None);
    }
    // Without a marker in it, the directory is somebody else's.
    fs::create_dir(&working).unwrap();
    restored(&file, &target, &options(true)).unwrap();
    assert!(working.exists());
}
