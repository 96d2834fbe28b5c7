//! A repair must not run under a node whose file `LOCK` was deleted or moved, but must accept a
//! copy of the database without that file.

use std::fs::{self, File};
use std::io::Write as _;

use snapshot_file::Progress;
use snapshot_store::restore::{Plan, Source};

use super::replace::{assert_replaced, node_database, options, snapshot};
use super::support::{names, restored};
use crate::common::create_database;

#[cfg(all(target_os = "linux", not(portable_os)))]
#[test]
fn repair_detects_a_running_node_even_if_its_lock_file_was_deleted() {
    for is_recreated in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let file = snapshot(dir.path());
        let db = dir.path().join("db");
        node_database(&db);
        let node = create_database(&db);
        fs::remove_file(db.join("LOCK")).unwrap();
        if is_recreated {
            fs::write(db.join("LOCK"), "").unwrap();
        }

        let error = restored(&file, &db, &options(true))
            .unwrap_err()
            .to_string();
        let in_use = format!("is in use by process {}", std::process::id());
        assert!(error.contains(&in_use), "{error}");
        assert!(error.contains("do not delete the file LOCK"), "{error}");
        assert_eq!(db.join("LOCK").exists(), is_recreated);

        drop(node);
        restored(&file, &db, &options(true)).unwrap();
        assert_replaced(&db);
    }
}

#[cfg(all(target_os = "linux", not(portable_os)))]
#[test]
fn restore_detects_a_running_node_even_if_its_files_were_moved_aside() {
    for (script, is_repair) in [
        (
            "mkdir db/broken && mv db/[[:digit:][:upper:]]* db/broken",
            false,
        ),
        ("mkdir broken && mv db/* broken && mv broken/LOG db", false),
        ("mv db broken", false),
        ("rm -r db && mkdir db", false),
        ("mv db broken && mv backup db", true),
        (": > db/LOG && mkdir broken && mv db/* broken", false),
        (": > db/LOG && rm -r db", false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let file = snapshot(dir.path());
        let db = dir.path().join("db");
        node_database(&dir.path().join("backup"));
        let node = create_database(&db);
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", script]).current_dir(&dir);
        assert!(shell.status().unwrap().success());

        // A dry run only makes the plan.
        let source = Source::open(std::slice::from_ref(&file)).unwrap();
        let planned = Plan::new(source, &db, &options(is_repair))
            .unwrap()
            .require_clear();
        let error = planned.expect_err(script).to_string();
        assert!(error.contains("is in use by process"), "{script}: {error}");
        restored(&file, &db, &options(is_repair)).expect_err(script);
        restored(&file, &dir.path().join("other"), &options(false)).expect(script);

        drop(node);
        // When it stops, the node deletes the SST files of a backup that has taken its place.
        if !is_repair {
            restored(&file, &db, &options(false)).expect(script);
        }
    }
}

#[cfg(all(target_os = "linux", not(portable_os)))]
#[test]
fn restore_detects_a_running_node_whose_symlink_leads_to_the_new_directory() {
    use std::os::unix::fs::symlink;

    let dir = tempfile::tempdir().unwrap();
    let file = snapshot(dir.path());
    let [link, db, other] = ["link", "db", "other"].map(|name| dir.path().join(name));
    let plan_for = |target| {
        let source = Source::open(std::slice::from_ref(&file)).unwrap();
        Plan::new(source, target, &options(false)).unwrap()
    };
    fs::create_dir(&db).unwrap();
    symlink("db", &link).unwrap();
    let node = create_database(&link);
    fs::rename(&db, dir.path().join("broken")).unwrap();

    let error = plan_for(&db).require_clear().unwrap_err().to_string();
    assert!(error.contains("is in use by process"), "{error}");
    assert!(!db.exists());

    // The symlink changes only after the restore has examined its target.
    let progress = Progress::new();
    let tables = plan_for(&other).build(&progress).unwrap();
    let built = tables.build_aggregate(&progress).unwrap();
    fs::remove_file(&link).unwrap();
    symlink("other", &link).unwrap();
    let error = built.install(&progress).unwrap_err().to_string();
    assert!(error.contains("is in use by process"), "{error}");
    assert!(!other.join("CURRENT").exists());

    drop(node);
    restored(&file, &db, &options(false)).unwrap();
}

#[test]
fn repair_does_not_mistake_a_hard_linked_copy_for_the_database_of_a_running_node() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    node_database(&db);
    let _node = create_database(&db);

    let copy = dir.path().join("copy");
    fs::create_dir(&copy).unwrap();
    for name in names(&db).iter().filter(|name| *name != "LOCK") {
        fs::hard_link(db.join(name), copy.join(name)).unwrap();
    }
    restored(&snapshot(dir.path()), &copy, &options(true)).unwrap();
    assert_replaced(&copy);
}

#[test]
fn repair_accepts_a_database_without_a_lock_file_even_while_a_backup_reads_it() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    node_database(&db);
    fs::remove_file(db.join("LOCK")).unwrap();

    // The backup program has a RocksDB database of its own.
    let _index = create_database(&dir.path().join("index"));
    let mut open_files = vec![File::open(&db).unwrap()];
    for name in names(&db) {
        open_files.push(File::open(db.join(name)).unwrap());
    }
    restored(&snapshot(dir.path()), &db, &options(true)).unwrap();
    assert_replaced(&db);
}

#[test]
fn repair_aborts_if_a_node_writes_to_the_wal_without_holding_the_database_lock() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    node_database(&db);
    let name = names(&db).into_iter().rfind(|name| name.ends_with(".log"));
    let log = db.join(name.unwrap());
    let current = fs::read(db.join("CURRENT")).unwrap();

    // The node's writes reach this log only after the repair has examined it.
    let writes = fs::read(&log).unwrap();
    let mut log = File::create(log).unwrap();
    let source = Source::open(&[snapshot(dir.path())]).unwrap();
    let plan = Plan::new(source, &db, &options(true)).unwrap();
    log.write_all(&writes).unwrap();

    let progress = Progress::new();
    let tables = plan.allowing_other_blobs().build(&progress).unwrap();
    let built = tables.build_aggregate(&progress).unwrap();
    let error = built.install(&progress).unwrap_err().to_string();
    assert!(error.contains("its file LOCK was deleted"), "{error}");
    assert_eq!(fs::read(db.join("CURRENT")).unwrap(), current);
}

#[cfg(all(target_os = "linux", not(portable_os)))]
#[test]
fn repair_aborts_if_a_node_opens_the_manifest_before_the_switch() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    node_database(&db);
    let current = fs::read_to_string(db.join("CURRENT")).unwrap();
    let source = Source::open(&[snapshot(dir.path())]).unwrap();
    let plan = Plan::new(source, &db, &options(true)).unwrap();

    let progress = Progress::new();
    let tables = plan.allowing_other_blobs().build(&progress).unwrap();
    let built = tables.build_aggregate(&progress).unwrap();

    // An idle node changes no log, so only its open files show it.
    let _directory = File::open(&db).unwrap();
    let manifest = db.join(current.trim_end());
    let _manifest = File::options().append(true).open(manifest).unwrap();
    let error = built.install(&progress).unwrap_err().to_string();
    assert!(error.contains("is in use by process"), "{error}");
    assert_eq!(fs::read_to_string(db.join("CURRENT")).unwrap(), current);
}
