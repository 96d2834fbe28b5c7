//! A node that could start before a dry run, a failed restore or a cleanup can start afterwards.

use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use rocksdb::Options;
use snapshot_file::{Progress, with_causes};
use snapshot_store::restore::{
    Built, Condition, Plan, RestoreError, RestoreOptions, RestoreWarning, Source, condition,
    recover,
};
use snapshot_store::{Db, WalRecovery};
use twox_hash::XxHash3_64;

use super::released::{keep_old, node};
use super::replace::{OTHER, contents, options, snapshot};
use super::support::{names, restored};
use crate::common::db_options;

const STAGING: &str = ".blob-snapshot-restore";

fn assert_whole(db: &Path) {
    let found = condition(db);
    assert!(matches!(found, Ok(Condition::Whole { .. })), "{found:?}");
}

/// Runs all stages before the installation.
fn build(file: &Path, db: &Path, options: &RestoreOptions, progress: &Progress) -> Built {
    let source = Source::open(&[file.to_path_buf()]).unwrap();
    let plan = Plan::new(source, db, options).unwrap();
    let tables = plan.allowing_other_blobs().build(progress).unwrap();
    tables.build_aggregate(progress).unwrap()
}

#[test]
fn repair_creates_a_writable_lock_file_even_if_the_database_files_are_read_only() {
    let (_dir, db, file) = node();
    fs::remove_file(db.join("LOCK")).unwrap();
    for name in names(&db) {
        fs::set_permissions(db.join(name), Permissions::from_mode(0o444)).unwrap();
    }
    fs::set_permissions(&db, Permissions::from_mode(0o775)).unwrap();
    // The files then stay root's.
    if test_support::is_root_or_skip() {
        chown(&db, Some(65_534), Some(65_534)).unwrap();
    }

    let mut plan = Plan::new(Source::open(&[file]).unwrap(), &db, &options(true)).unwrap();
    plan.require_clear().unwrap();
    let lock = fs::metadata(db.join("LOCK")).unwrap();
    let dir = fs::metadata(&db).unwrap();
    assert_eq!(lock.mode() & 0o777, 0o664);
    assert_eq!((lock.uid(), lock.gid()), (dir.uid(), dir.gid()));
}

/// Creates a database whose only log has a corrupt record in the middle. Returns that log.
fn database_with_corrupt_log(db: &Path) -> PathBuf {
    database_with_families_and_corrupt_log(db, &[OTHER, "shard-1/status"])
}

fn database_with_families_and_corrupt_log(db: &Path, families: &[&str]) -> PathBuf {
    let mut creating = db_options();
    creating.create_if_missing(true);
    let mut writer = Db::open(&creating, db).unwrap();
    for family in families {
        writer.create_cf(family, &Options::default()).unwrap();
    }
    for key in ["before", "corrupt", "after"] {
        let family = writer.cf_handle(OTHER).unwrap();
        writer.put_cf(family, key, [7; 100]).unwrap();
    }
    drop(writer);

    let name = names(db).into_iter().find(|name| name.ends_with(".log"));
    let log = db.join(name.unwrap());
    let mut bytes = fs::read(&log).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&log, bytes).unwrap();
    log
}

fn recovering() -> RestoreOptions {
    RestoreOptions {
        wal_recovery: WalRecovery::PointInTime,
        ..keep_old()
    }
}

#[test]
fn repair_that_fails_after_truncating_the_wal_keeps_a_copy_of_the_original_wal() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let log = database_with_corrupt_log(&db);
    let complete = fs::read(&log).unwrap();

    let progress = Progress::new();
    let built = build(&file, &db, &recovering(), &progress);
    // The switch cannot create the next `CURRENT`.
    fs::create_dir(db.join(STAGING).join("CURRENT")).unwrap();
    let error = built.install(&progress).unwrap_err();

    let copy = log.with_extension("log.before-restore");
    let message = with_causes(&error);
    assert!(
        matches!(error, RestoreError::WalTruncated { .. }),
        "{message}"
    );
    assert!(message.contains(copy.to_str().unwrap()), "{message}");
    assert!(fs::read(&log).unwrap().len() < complete.len());
    assert_whole(&db);

    let report = restored(&file, &db, &recovering()).unwrap();
    assert_eq!(fs::read(&copy).unwrap(), complete);
    assert!(report.warnings.contains(&RestoreWarning::Leftover {
        path: copy,
        old_database: None
    }));
}

#[test]
fn successful_repair_keeps_the_corrupt_wal_only_in_the_backup_of_the_database() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let log = database_with_corrupt_log(&db);
    let before = contents(&db);

    restored(&file, &db, &recovering()).unwrap();
    assert_eq!(contents(&dir.path().join("db.old")), before);
    assert!(!log.with_extension("log.before-restore").exists());
    assert_whole(&db);
}

#[test]
fn repair_backs_up_the_old_database_even_if_it_has_no_blob_info_tables() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    database_with_families_and_corrupt_log(&db, &[OTHER]);
    let before = contents(&db);

    // A run that stops before the switch keeps nothing.
    drop(build(&file, &db, &recovering(), &Progress::new()));
    assert!(!dir.path().join("db.old").exists());

    restored(&file, &db, &recovering()).unwrap();
    assert_eq!(contents(&dir.path().join("db.old")), before);
}

#[test]
fn repair_ignores_cancellation_after_truncating_the_wal() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let log = database_with_corrupt_log(&db);
    let length = fs::metadata(&log).unwrap().len();

    let progress = Progress::cancelled_when(move || fs::metadata(&log).unwrap().len() < length);
    let built = build(&file, &db, &recovering(), &progress);
    built.install(&progress).unwrap();
    assert!(progress.check().is_err());
    assert_whole(&db);
}

#[test]
fn cleanup_of_an_interrupted_restore_keeps_a_wal_file_that_a_node_has_since_read() {
    let (_dir, db, _) = node();
    let staging = db.join(STAGING);
    fs::create_dir(&staging).unwrap();
    fs::write(staging.join("restore"), "2000\n").unwrap();
    let mut journal = String::new();
    for name in ["002001.sst", "002002.log"] {
        fs::write(db.join(name), "").unwrap();
        journal += &format!("{name} 0 {:016x}\n", XxHash3_64::oneshot(b""));
    }
    fs::write(staging.join("added"), journal).unwrap();
    let mut report = File::options().append(true).open(db.join("LOG")).unwrap();
    writeln!(report, "Recovering log #2002 mode 2").unwrap();
    assert_whole(&db);

    recover(&[], &db, &options(true)).unwrap();
    assert!(!staging.exists() && !db.join("002001.sst").exists());
    assert_whole(&db);
}

#[test]
fn database_file_check_ignores_a_corrupt_manifest_in_the_subdirectory_named_lost() {
    let (_dir, db, _) = node();
    fs::create_dir(db.join("lost")).unwrap();
    fs::write(db.join("lost/MANIFEST-900000"), "corrupt").unwrap();
    // The node was killed during a flush.
    fs::write(db.join("009999.sst"), "").unwrap();
    assert_whole(&db);
}

#[test]
fn repair_writes_its_backup_of_the_old_database_under_a_temporary_name() {
    let (_dir, db, file) = node();
    let staging = db.join(STAGING);
    // The copy asks for a cancellation before each file.
    let progress = Progress::cancelled_when(move || {
        assert!(!staging.join("old").exists());
        staging.join("old.unfinished").exists()
    });
    let plan = Plan::new(Source::open(&[file]).unwrap(), &db, &keep_old()).unwrap();
    plan.build(&progress).unwrap_err();
    assert!(!db.join(STAGING).exists());
}

#[test]
fn backup_is_not_reported_as_damaged_after_a_node_was_killed_while_opening_it() {
    let (_dir, db, _) = node();
    // A backup has no empty log.
    drop(crate::common::create_database(&db));
    for name in names(&db) {
        if name.starts_with("LOG.old.") || name.ends_with(".log") {
            fs::remove_file(db.join(name)).unwrap();
        }
    }
    let report = fs::read_to_string(db.join("LOG")).unwrap();
    assert!(condition(&db).is_err());

    let (until_open, _) = report.split_once("DB pointer").unwrap();
    fs::write(db.join("LOG"), until_open).unwrap();
    assert_whole(&db);

    // An emptied report shows nothing.
    fs::write(db.join("LOG"), "").unwrap();
    assert!(condition(&db).is_err());
}
