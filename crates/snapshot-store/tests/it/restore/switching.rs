//! How a database switches to new tables: in the node's own directory, by one rename, and with
//! whatever else lies there.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use rustix::process::geteuid;
use snapshot_file::RestoreRecord;
use snapshot_file::lock::{LockState, hold, holder};
use snapshot_file::{Progress, with_causes};
use snapshot_format::{Epoch, SectionId, Table};
use snapshot_store::restore::{
    Action, Condition, Finding, OtherFamilies, PathProblem, Plan, RestoreError, RestoreOptions,
    RestoreWarning, Source, condition,
};
use snapshot_store::wal::read_manifest;
use snapshot_store::{Database, OpenError, OpenOptions, OpenWarning};
use twox_hash::XxHash3_64;

use super::released::{keep_old, node};
use super::replace::{assert_replaced, contents, options};
use super::support::{all_rows, names, options_with_cursor, restored};
use crate::common::create_database;

/// The directory in which a restore works.
const STAGING: &str = ".blob-snapshot-restore";

/// Puts directories into `dir` as a node and a mounted disk have them.
fn furnish(dir: &Path) {
    for name in ["lost+found", "events", "archive"] {
        fs::create_dir_all(dir.join(name)).unwrap();
    }
    fs::write(dir.join("events/000007.sst"), "of another database").unwrap();
    fs::write(dir.join("archive/000999.log"), "an old log").unwrap();
}

fn assert_furnished(dir: &Path) {
    assert_eq!(names(&dir.join("lost+found")), [""; 0]);
    let files = [
        ("events/000007.sst", "of another database"),
        ("archive/000999.log", "an old log"),
    ];
    for (name, text) in files {
        assert_eq!(fs::read_to_string(dir.join(name)).unwrap(), text);
    }
}

/// The names of the files in `dir`.
fn files(dir: &Path) -> Vec<String> {
    let is_file = |name: &String| dir.join(name).is_file();
    names(dir).into_iter().filter(is_file).collect()
}

/// The node has storage pools, and the made-up snapshot has none.
const NO_POOLS: RestoreWarning = RestoreWarning::Emptied {
    section: SectionId::Table(Table::StoragePoolInfo),
};

/// The made-up snapshot has rows that no snapshot of a boundary has.
const MADE_UP: RestoreWarning = RestoreWarning::TakenLate { objects: 20 };

#[test]
fn restore_keeps_subdirectories_of_the_database() {
    let (dir, target, file) = node();
    furnish(&target);
    restored(&file, &target, &options(true)).unwrap();
    assert_replaced(&target);
    assert_furnished(&target);
    // Its files do not get the number of any that RocksDB ever used there.
    assert!(read_manifest(&target).unwrap().number > 999);

    let new = dir.path().join("new");
    fs::create_dir(&new).unwrap();
    furnish(&new);
    assert_eq!(
        restored(&file, &new, &options(false)).unwrap().action,
        Action::Create
    );
    assert_eq!(all_rows(&new), super::replace::expected_rows());
    assert_furnished(&new);
    assert_eq!(names(dir.path()), ["db", "new", "snapshot.bin"]);
}

#[test]
fn restore_works_on_a_mount_point() {
    let (dir, target, file) = node();
    let disk = dir.path().join("disk");
    fs::create_dir(&disk).unwrap();
    let mount = Command::new("mount")
        .args(["-t", "tmpfs", "none"])
        .arg(&disk)
        .status();
    if !mount.is_ok_and(|status| status.success()) {
        return test_support::skip("mounting is not permitted here");
    }
    let outcome = std::panic::catch_unwind(|| {
        restored(&file, &disk, &options(false)).unwrap();
        fs::remove_dir_all(disk.join(SNAPSHOTS)).unwrap();
        for name in names(&disk) {
            fs::remove_file(disk.join(name)).unwrap();
        }
        for (name, bytes) in contents(&target) {
            fs::write(disk.join(name), bytes).unwrap();
        }
        let before = contents(&disk);
        restored(&file, &disk, &keep_old()).unwrap();
        assert_replaced(&disk);
        // No rename leads out of it.
        assert_eq!(contents(&disk.join("disk.old")), before);
    });
    assert!(
        Command::new("umount")
            .arg(&disk)
            .status()
            .unwrap()
            .success()
    );
    outcome.unwrap();
}

#[test]
fn repair_leaves_the_old_sst_files_for_the_node_to_remove() {
    let (_dir, target, file) = node();
    let before = contents(&target);
    restored(&file, &target, &options(true)).unwrap();
    let mut changed = before
        .iter()
        .filter(|(name, bytes)| fs::read(target.join(name)).ok().as_ref() != Some(bytes));
    assert_eq!(
        changed.next().map(|(name, _)| name.as_str()),
        Some("CURRENT")
    );
    assert_eq!(changed.next(), None);
    drop(create_database(&target));
    let tables = |dir| {
        files(dir)
            .iter()
            .filter(|name| name.ends_with(".sst"))
            .count()
    };
    let live = read_manifest(&target).unwrap().families;
    assert_eq!(
        tables(&target),
        live.values().map(|it| it.tables.len()).sum::<usize>()
    );
    assert_replaced(&target);
}

#[test]
fn opening_a_repaired_database_does_not_warn_of_leftover_sst_files_of_its_old_tables() {
    let (_dir, target, file) = node();
    let warnings = || {
        let database = Database::open(&target, &OpenOptions::default()).unwrap();
        database.warnings().to_vec()
    };
    // Each has another cursor, so that the tables are replaced again. No node has removed those
    // before.
    let replace = |next| RestoreOptions {
        cursor: options_with_cursor(next).cursor,
        ..options(true)
    };
    for next in 1000..1003 {
        let report = restored(&file, &target, &replace(next)).unwrap();
        assert_eq!(report.action, Action::Replace);
        let expected = [NO_POOLS, UNRELATED, MADE_UP, RestoreWarning::NoInvalidBlobs];
        let first = if next == 1000 { 0 } else { 2 };
        assert_eq!(report.warnings, expected[first..]);
        assert_eq!(warnings(), []);
    }
    let files = vec![target.join("009999.sst")];
    fs::write(&files[0], "").unwrap();
    let manifest = || read_manifest(&target).unwrap().path;
    for next in 1003..1005 {
        let expected = |manifest| OpenWarning::UnreferencedFiles {
            manifest,
            files: files.clone(),
        };
        let before = expected(manifest());
        assert_eq!(warnings(), std::slice::from_ref(&before));
        let report = restored(&file, &target, &replace(next)).unwrap();
        assert_eq!(report.warnings[0], RestoreWarning::Database(before));
        assert_eq!(warnings(), [expected(manifest())]);
    }
}

#[test]
fn cleanup_of_a_killed_restore_removes_only_the_files_that_the_restore_left() {
    for has_database in [true, false] {
        let (dir, mut target, file) = node();
        if !has_database {
            target = dir.path().join("new");
            fs::create_dir(&target).unwrap();
        }
        furnish(&target);
        let staging = target.join(STAGING);
        fs::create_dir(&staging).unwrap();
        fs::write(staging.join("restore"), "2000\n").unwrap();
        fs::write(staging.join("part.sst"), "").unwrap();
        let moved = [
            "002001.sst",
            "002002.log",
            "MANIFEST-002003",
            "002000.dbtmp",
        ];
        for name in moved {
            fs::write(target.join(name), "").unwrap();
        }
        let expected = if has_database { "Whole" } else { "Unnamed" };
        let found = condition(&target).unwrap();
        assert!(format!("{found:?}").starts_with(expected), "{found:?}");
        restored(&file, &target, &options(has_database)).unwrap();
        let left = names(&target);
        assert!(
            !moved
                .iter()
                .any(|name| left.iter().any(|left| left == name)),
            "{left:?}"
        );
        assert!(!staging.exists());
        assert_furnished(&target);
        assert!(matches!(condition(&target), Ok(Condition::Whole { .. })));
    }
}

#[test]
fn cleanup_of_an_interrupted_restore_keeps_the_files_that_a_node_has_since_written() {
    let (_dir, target, file) = node();
    let staging = target.join(STAGING);
    fs::create_dir(&staging).unwrap();
    // Numbers that the node has used itself since.
    fs::write(staging.join("restore"), "1\n").unwrap();
    let before = contents_of_files(&target);
    let other = file.with_file_name("missing");
    restored(&other, &target, &options(true)).unwrap_err();
    assert_eq!(contents_of_files(&target), before);
    assert!(!staging.exists());
}

fn contents_of_files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let read = |name: String| (name.clone(), fs::read(dir.join(name)).unwrap());
    files(dir).into_iter().map(read).collect()
}

#[test]
fn cleanup_of_a_killed_repair_keeps_its_backup_only_if_the_tables_were_replaced() {
    let (dir, target, file) = node();
    let before = read_manifest(&target).unwrap();
    let (id, replaced) = before
        .families
        .iter()
        .find(|(_, it)| it.name != "default")
        .unwrap();
    restored(&file, &target, &keep_old()).unwrap();
    let (kept, staging) = (dir.path().join("db.old"), target.join(STAGING));
    let expected = contents(&kept);
    let leave = |id: u32| {
        fs::create_dir(&staging).unwrap();
        fs::rename(&kept, staging.join("old")).unwrap();
        fs::write(
            staging.join("restore"),
            format!("1\n{id} {}\n", replaced.name),
        )
        .unwrap();
    };
    leave(*id);
    assert_eq!(
        restored(&file, &target, &options(true)).unwrap().action,
        Action::Nothing
    );
    assert_eq!(contents(&kept), expected);
    assert_eq!(names(dir.path()), ["db", "db.old", "snapshot.bin"]);
    // The family is still there, so the database had not switched: what is in the directory is no
    // old database.
    let after = read_manifest(&target).unwrap();
    let (id, _) = after
        .families
        .iter()
        .find(|(_, it)| it.name == replaced.name)
        .unwrap();
    leave(*id);
    restored(&file, &target, &options(true)).unwrap();
    assert_eq!(names(dir.path()), ["db", "snapshot.bin"]);
    assert_replaced(&target);
}

#[test]
fn restore_rejects_a_database_that_lacks_the_rocksdb_file_named_current() {
    let (_dir, target, file) = node();
    fs::remove_file(target.join("CURRENT")).unwrap();
    let before = contents(&target);
    let refused = restored(&file, &target, &options(false));
    assert!(
        matches!(&refused, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::Path { what: PathProblem::NoCurrent, .. }])),
        "{refused:?}"
    );
    assert_eq!(contents(&target), before);
}

#[test]
fn restore_does_not_report_an_unreadable_rocksdb_file_named_current_as_missing() {
    let (_dir, target, file) = node();
    let current = target.join("CURRENT");
    fs::rename(&current, target.join("current")).unwrap();
    // No file system says what such a link leads to.
    symlink("CURRENT", &current).unwrap();
    let before = names(&target);
    for replace in [true, false] {
        let error = restored(&file, &target, &options(replace)).unwrap_err();
        let said = with_causes(&error);
        assert!(said.contains(current.to_str().unwrap()), "{said}");
        assert!(!said.contains("missing"), "{said}");
    }
    let found = condition(&target);
    assert!(
        matches!(&found, Err(RestoreError::Open(OpenError::Log(_)))),
        "{found:?}"
    );
    assert_eq!(names(&target), before);
}

/// Options that have `act` done while the tables are replaced.
fn meanwhile(act: impl Fn() + Send + Sync + 'static) -> RestoreOptions {
    let other_families = OtherFamilies::new(move |_| {
        act();
        None
    });
    RestoreOptions {
        other_families,
        ..options(true)
    }
}

const ASKED: &str = "SNAPSHOT_STORE_TEST_ASKED";

#[test]
fn repair_refuses_to_overwrite_the_database_backup_of_an_earlier_repair() {
    let (dir, target, file) = node();
    let before = contents(&target);
    let report = restored(&file, &target, &keep_old()).unwrap();
    assert_eq!(report.action, Action::Replace);
    assert_replaced(&target);
    assert_eq!(contents(&dir.path().join("db.old")), before);
    assert_eq!(names(dir.path()), ["db", "db.old", "snapshot.bin"]);
    // It is never overwritten.
    fs::write(target.join("IDENTITY"), "another").unwrap();
    let again = RestoreOptions {
        cursor: options_with_cursor(7).cursor,
        ..keep_old()
    };
    let refused = restored(&file, &target, &again);
    assert!(
        matches!(&refused, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::Path { what: PathProblem::Kept, .. }])),
        "{refused:?}"
    );
    assert_eq!(contents(&dir.path().join("db.old")), before);
}

#[test]
fn repair_holds_the_database_lock_from_planning_until_the_tables_are_installed() {
    assert_locked_throughout(|_| {});
}

#[test]
fn repair_locks_the_database_even_if_it_had_no_lock_file() {
    assert_locked_throughout(|db| fs::remove_file(db.join("LOCK")).unwrap());
}

fn assert_locked_throughout(prepare: impl Fn(&Path)) {
    let (_dir, target, file) = node();
    prepare(&target);
    let db = target.clone();
    let locked = move || {
        // As another process sees it: one that asks for the lock of this file is refused.
        let status = test_support::child(
            "restore::switching::subprocess_helper_for_the_database_lock_tests",
        )
        .env(ASKED, &db)
        .output()
        .unwrap();
        let said = String::from_utf8_lossy(&status.stdout).into_owned();
        assert!(said.contains("asked: held"), "{said}");
    };
    let progress = Progress::new();
    let snapshot = Source::open(&[file]).unwrap();
    let (seen, times) = (locked.clone(), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&times);
    let options = meanwhile(move || {
        seen();
        counted.fetch_add(1, Ordering::Relaxed);
    });
    let plan = Plan::new(snapshot, &target, &options).unwrap();
    locked();
    // Nor does this process, by asking, drop it.
    assert_eq!(holder(&target).unwrap(), LockState::Free);
    assert!(hold(&target).unwrap().is_err());
    locked();
    let tables = plan.allowing_other_blobs().build(&progress).unwrap();
    let built = tables.build_aggregate(&progress).unwrap();
    locked();
    assert_eq!(times.load(Ordering::Relaxed), 0);
    built.install(&progress).unwrap();
    assert!(times.load(Ordering::Relaxed) > 0);
    assert!(hold(&target).unwrap().is_ok());
}

/// The child: nothing without a database.
#[test]
fn subprocess_helper_for_the_database_lock_tests() {
    let Ok(target) = std::env::var(ASKED) else {
        return;
    };
    let held = matches!(holder(Path::new(&target)), Ok(LockState::Held { .. }));
    println!("asked: {}", if held { "held" } else { "free" });
}

#[test]
fn repair_aborts_without_changes_if_the_lock_file_is_replaced_during_the_repair() {
    let (_dir, target, file) = node();
    let progress = Progress::new();
    let plan = Plan::new(Source::open(&[file]).unwrap(), &target, &options(true)).unwrap();
    let tables = plan.allowing_other_blobs().build(&progress).unwrap();
    let built = tables.build_aggregate(&progress).unwrap();

    // An operator who takes the lock for a stale one lets the node start.
    fs::remove_file(target.join("LOCK")).unwrap();
    fs::write(target.join("LOCK"), "").unwrap();
    fs::write(target.join("999999.sst"), "flushed by the node").unwrap();
    let before = contents_of_files(&target);
    let refused = built.install(&progress);
    assert!(
        matches!(&refused, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::Path { what: PathProblem::Started, .. }])),
        "{refused:?}"
    );
    assert_eq!(contents_of_files(&target), before);
}

#[test]
fn dry_run_of_a_repair_leaves_no_lock_file_in_a_database_that_had_none() {
    let (_dir, target, file) = node();
    for name in files(&target) {
        if name.starts_with("LO") || name == "IDENTITY" {
            fs::remove_file(target.join(name)).unwrap();
        }
    }
    let before = names(&target);
    let plan = Plan::new(Source::open(&[file]).unwrap(), &target, &options(true)).unwrap();
    assert!(target.join("LOCK").exists());
    drop(plan.verify(&Progress::new()).unwrap());
    assert_eq!(names(&target), before);
}

/// Leaves the working directory of a run that has written this `journal`.
fn leave_journal(target: &Path, journal: &str) {
    let staging = target.join(STAGING);
    fs::create_dir(&staging).unwrap();
    fs::write(staging.join("restore"), "2000\n").unwrap();
    fs::write(staging.join("added"), journal).unwrap();
}

/// The journal's line for a small file.
fn line_with_hash(target: &Path, name: &str) -> String {
    let content = fs::read(target.join(name)).unwrap();
    let hash = XxHash3_64::oneshot(&content);
    format!("{name} {} {hash:016x}\n", content.len())
}

/// The line that commits before release 0.6 wrote.
fn line_with_time(target: &Path, name: &str) -> String {
    let file = fs::metadata(target.join(name)).unwrap();
    let (seconds, nanos) = (file.mtime(), file.mtime_nsec());
    format!("{name} {} {seconds}.{nanos:09}\n", file.len())
}

#[test]
fn cleanup_of_an_interrupted_restore_removes_only_files_that_the_restore_created() {
    for line in [line_with_hash, line_with_time] {
        let (_dir, target, _) = node();
        let mut journal = String::new();
        for name in ["002001.sst", "002002.sst"] {
            fs::write(target.join(name), "of the restore").unwrap();
            let file = fs::File::open(target.join(name)).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
            journal += &line(&target, name);
        }
        leave_journal(&target, &journal);
        // A node was killed while it opened the database. It has used one of the names again, for
        // a file of the same size.
        for name in ["002002.sst", "002003.sst", "MANIFEST-002004"] {
            fs::write(target.join(name), "of a real node").unwrap();
        }

        let mut expected = files(&target);
        expected.retain(|name| name != "002001.sst");
        snapshot_store::restore::recover(&[], &target, &options(true)).unwrap();
        assert_eq!(files(&target), expected);
        assert!(!target.join(STAGING).exists());
    }
}

#[test]
fn cleanup_of_a_restore_deletes_nothing_if_the_rocksdb_file_named_current_is_missing() {
    for has_journal in [true, false] {
        let (_dir, target, file) = node();
        leave_journal(&target, "");
        // The interrupted run was creating a new database, so every number is one of its own.
        fs::write(target.join(STAGING).join("restore"), "1\n").unwrap();
        if !has_journal {
            fs::remove_file(target.join(STAGING).join("added")).unwrap();
        }
        fs::remove_file(target.join("CURRENT")).unwrap();

        let before = contents_of_files(&target);
        let refused = restored(&file, &target, &options(false));
        assert!(
            matches!(&refused, Err(RestoreError::Refused { findings })
                if matches!(findings[..], [Finding::Path { what: PathProblem::NoCurrent, .. }])),
            "{refused:?}"
        );
        assert_eq!(contents_of_files(&target), before);
        // The run after `CURRENT` is back needs the marker and the journal.
        assert!(target.join(STAGING).join("restore").exists());
    }
}

#[test]
fn repair_refuses_a_snapshot_that_shares_no_blob_with_the_node() {
    let (_dir, target, file) = node();
    let before = contents(&target);
    let progress = Progress::new();
    let refused = snapshot_store::restore::restore(&[file], &target, &options(true), &progress);
    assert!(
        matches!(&refused, Err(RestoreError::Refused { findings })
            if matches!(findings[..], [Finding::OtherBlobs { known: 45, found: 0, .. }])),
        "{refused:?}"
    );
    assert_eq!(contents(&target), before);
}

#[test]
fn restore_gives_new_files_the_owner_and_permissions_of_the_existing_database() {
    let (_dir, target, file) = node();
    let root = test_support::is_root_or_skip();
    let owner = if root {
        (65_534, 65_534)
    } else {
        (geteuid().as_raw(), fs::metadata(&target).unwrap().gid())
    };
    for name in names(&target) {
        let path = target.join(name);
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        if root {
            std::os::unix::fs::chown(&path, Some(owner.0), Some(owner.1)).unwrap();
        }
    }
    fs::set_permissions(&target, Permissions::from_mode(0o751)).unwrap();
    if root {
        std::os::unix::fs::chown(&target, Some(owner.0), Some(owner.1)).unwrap();
    }
    let report = restored(&file, &target, &options(true)).unwrap();
    assert_eq!(
        report.warnings,
        [NO_POOLS, UNRELATED, MADE_UP, RestoreWarning::NoInvalidBlobs]
    );
    let found = fs::metadata(&target).unwrap();
    assert_eq!(
        (found.mode() & 0o7777, found.uid(), found.gid()),
        (0o751, owner.0, owner.1)
    );
    for name in names(&target) {
        let found = fs::metadata(target.join(&name)).unwrap();
        assert_eq!((found.uid(), found.gid()), owner, "{name}");
        let mode = if name == SNAPSHOTS { 0o751 } else { 0o640 };
        assert_eq!(found.mode() & 0o7777, mode, "{name}");
    }
    // A new one is like the directory in which it appears.
    let home = tempfile::tempdir().unwrap();
    fs::set_permissions(home.path(), Permissions::from_mode(0o750)).unwrap();
    let new = home.path().join("new");
    restored(&file, &new, &options(false)).unwrap();
    assert_eq!(fs::metadata(&new).unwrap().mode() & 0o7777, 0o750);
    for name in names(&new) {
        let mode = fs::metadata(new.join(&name)).unwrap().mode() & 0o7777;
        let expected = if name == SNAPSHOTS { 0o750 } else { 0o640 };
        assert_eq!(mode, expected, "{name}");
    }
}

/// The node's snapshot directory, in which a restore notes that marks are missing.
const SNAPSHOTS: &str = "blob_info_snapshots";

/// The warning about the blobs of `node()`, none of which its snapshot has.
const UNRELATED: RestoreWarning = RestoreWarning::OtherBlobs {
    known: 45,
    found: 0,
};

#[test]
fn restore_is_recorded_as_done_only_once_the_database_has_switched_to_the_new_tables() {
    let (_dir, target, file) = node();
    assert_eq!(RestoreRecord::read(&target).unwrap(), None);
    let report = restored(&file, &target, &options(true)).unwrap();
    let first = RestoreRecord::read(&target).unwrap().expect("a record");
    assert_eq!(
        (first.epoch, Some(first.content)),
        (Epoch(5), report.snapshot.content)
    );

    // A run that is killed before its switch still has the next `CURRENT`.
    let killed = RestoreRecord::now(Epoch(6), first.content, Some(Epoch(7)));
    for (is_switched, expected) in [(false, first), (true, killed)] {
        let staging = target.join(STAGING);
        fs::create_dir(&staging).unwrap();
        fs::write(staging.join(RestoreRecord::FILE), killed.encode().unwrap()).unwrap();
        if !is_switched {
            fs::write(staging.join("CURRENT"), "MANIFEST-002003\n").unwrap();
        }
        assert_eq!(RestoreRecord::read(&target).unwrap(), Some(expected));
        snapshot_store::restore::recover(&[], &target, &options(true)).unwrap();
        assert!(!staging.exists());
        assert_eq!(RestoreRecord::read(&target).unwrap(), Some(expected));
    }
}
