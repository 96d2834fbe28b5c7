//! A restore refuses an unusable target before it builds anything, and copes with damaged logs and
//! with refused direct reads.

use std::fs::File;
use std::io::Write as _;
#[cfg(target_os = "linux")]
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::Command;
use std::{fs, slice};

#[cfg(target_os = "linux")]
use nix::libc::{EINVAL, O_DIRECT, SYS_openat};
use rocksdb::{DBPath, Options};
#[cfg(target_os = "linux")]
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};
use snapshot_store::restore::{
    Condition, Finding, PathProblem, Plan, RestoreError, RestoreOptions, RestoreWarning, Source,
    condition,
};
use snapshot_store::{Db, OpenError, OpenOptions, WalRecovery};

use super::replace::{OTHER, contents, node_database, options, snapshot};
use super::support::{all_rows, names, restored};
use crate::common::Fixture;
use crate::common::db_options;

fn findings(file: &Path, target: &Path, options: &RestoreOptions) -> Vec<Finding> {
    match restored(file, target, options) {
        Err(RestoreError::Refused { findings }) => findings,
        other => panic!("{other:?}"),
    }
}

#[test]
fn restore_rejects_a_target_inside_a_database() {
    let dir = tempfile::tempdir().unwrap();
    let node = dir.path().join("node");
    node_database(&node);
    let file = snapshot(dir.path());
    let before = names(&node);
    for below in ["new", "below/new"] {
        fs::create_dir_all(dir.path().join("node/below")).unwrap();
        let found = findings(&file, &node.join(below), &options(false));
        assert!(
            matches!(
                &found[..],
                [Finding::Path { path, what: PathProblem::IsDatabase }] if path.ends_with("node")
            ),
            "{found:?}"
        );
    }
    fs::remove_dir(node.join("below")).unwrap();
    assert_eq!(names(&node), before);
}

/// Sets or clears an attribute of a file; tells whether that is possible here.
fn chattr(change: &str, path: &Path) -> bool {
    let changed = Command::new("chattr").arg(change).arg(path).output();
    changed.is_ok_and(|output| output.status.success())
}

#[test]
fn checks_before_a_repair_name_an_immutable_file_that_would_block_it() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    node_database(&target);
    let file = snapshot(dir.path());
    let table = names(&target).into_iter().find(|it| it.ends_with(".sst"));
    let table = table.expect("a table file");
    let kept = RestoreOptions {
        keep_old: true,
        ..options(true)
    };
    // Tables are in the way only if they get another name.
    for (name, options, is_in_the_way) in [
        (&*table, &options(true), false),
        (&*table, &kept, true),
        ("CURRENT", &options(true), true),
        ("", &kept, true),
    ] {
        let path = target.join(name);
        if !chattr("+i", &path) {
            return test_support::skip("files cannot be made immutable here");
        }
        let verified = Source::open(slice::from_ref(&file)).unwrap();
        let plan = Plan::new(verified, &target, options).unwrap();
        assert!(chattr("-i", &path));
        let expected = is_in_the_way.then(|| path.components().as_path().to_path_buf());
        let found = plan
            .preflight()
            .findings
            .iter()
            .map(|finding| match finding {
                Finding::Path {
                    path,
                    what: PathProblem::Immutable,
                } => path.clone(),
                other => panic!("{other}"),
            });
        assert!(
            found.eq(expected),
            "{name}: {:?}",
            plan.preflight().findings
        );
    }
}

#[test]
fn repair_rejects_a_truncated_wal_unless_wal_recovery_is_requested() {
    let node = Fixture::node_b();
    let target = node.unflushed();
    let parent = target.parent().unwrap().to_path_buf();
    let log = names(&target)
        .into_iter()
        .rfind(|name| name.ends_with(".log"))
        .unwrap();
    let bytes = fs::read(target.join(&log)).unwrap();
    fs::write(target.join(&log), &bytes[..bytes.len() - 5]).unwrap();
    let before = contents(&target);
    let file = snapshot(&parent);
    let found = findings(&file, &target, &options(true));
    assert!(matches!(&found[..], [Finding::Database(_)]), "{found:?}");
    assert_eq!(contents(&target), before);
    let recovering = RestoreOptions {
        wal_recovery: WalRecovery::PointInTime,
        ..options(true)
    };
    let report = restored(&file, &target, &recovering).unwrap();
    assert!(
        matches!(&report.warnings[..], [RestoreWarning::Database(_), ..]),
        "{:?}",
        report.warnings
    );
    // The incomplete record is not met again.
    snapshot_store::Database::open(&target, &OpenOptions::default()).unwrap();
    // A node opens it as it would have opened the old one.
    let families = snapshot_store::Db::list_cf(&rocksdb::Options::default(), &target).unwrap();
    let failures = snapshot_store::merge::MergeFailures::new();
    let families = families.into_iter().map(|name| {
        let own = node_tables::ColumnFamily::from_name(&name);
        let options = own.map_or_else(rocksdb::Options::default, |family| {
            snapshot_store::options::writer_options(family, &failures)
        });
        rocksdb::ColumnFamilyDescriptor::new(name, options)
    });
    let db = snapshot_store::Db::open_cf_descriptors(&db_options(), &target, families);
    drop(db.unwrap());
    snapshot_store::Database::open(&target, &OpenOptions::default()).unwrap();
}

/// Makes a database whose logs have rows before and after a flush of the column family `flushed`,
/// and damages the second.
fn damage_before_flush(db: &Path, flushed: &str) {
    let mut creating = db_options();
    creating.create_if_missing(true);
    let mut writer = Db::open(&creating, db).unwrap();
    writer.create_cf(OTHER, &Options::default()).unwrap();
    writer.create_cf(flushed, &Options::default()).unwrap();
    let put = |family: &str, key: &str| {
        let family = writer.cf_handle(family).unwrap();
        writer.put_cf(family, key, "value").unwrap();
    };
    put(OTHER, "1 before the damage");
    put(OTHER, "2 damaged");
    put(flushed, "key");
    let family = writer.cf_handle(flushed).unwrap();
    writer.flush_cf(family).unwrap();
    put(OTHER, "3 in the next log");
    drop(writer);
    let mut logs = names(db);
    logs.retain(|name| name.ends_with(".log"));
    let log = db.join(&logs[0]);
    let mut bytes = fs::read(&log).unwrap();
    let damaged = b"2 damaged";
    let at = bytes.windows(damaged.len()).position(|it| it == damaged);
    bytes[at.unwrap()] ^= 1;
    fs::write(&log, bytes).unwrap();
    assert!(logs.len() > 1 && fs::metadata(db.join(&logs[1])).unwrap().len() > 0);
}

#[test]
fn repair_rejects_a_database_whose_wal_is_outside_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    node_database(&target);
    let is_options = |name: &String| name.starts_with("OPTIONS-");
    let newest = names(&target).into_iter().filter(is_options).max().unwrap();
    let newest = target.join(newest);
    let text = fs::read_to_string(&newest).unwrap();
    let text = text.replace("[DBOptions]\n", "[DBOptions]\n  wal_dir=/elsewhere\n");
    fs::write(&newest, text).unwrap();
    let found = findings(&snapshot(dir.path()), &target, &options(true));
    assert!(
        matches!(&found[..], [Finding::Database(error)]
            if matches!(**error, OpenError::LogsElsewhere { .. })),
        "{found:?}"
    );
}

#[test]
fn repair_rejects_a_database_whose_sst_files_are_outside_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let (target, elsewhere) = (dir.path().join("db"), dir.path().join("elsewhere"));
    fs::create_dir(&elsewhere).unwrap();
    let mut options_elsewhere = db_options();
    options_elsewhere.create_if_missing(true);
    options_elsewhere.set_db_paths(&[DBPath::new(&elsewhere, 1 << 30).unwrap()]);
    let mut db = Db::open(&options_elsewhere, &target).unwrap();
    db.create_cf("shard-1/primary-slivers", &Options::default())
        .unwrap();
    let family = db.cf_handle("shard-1/primary-slivers").unwrap();
    db.put_cf(family, "key", "value").unwrap();
    db.flush_cf(family).unwrap();
    drop(db);
    assert!(!names(&elsewhere).is_empty());
    let before = names(&target);
    let found = findings(&snapshot(dir.path()), &target, &options(true));
    assert!(
        matches!(&found[..], [Finding::Database(error)]
            if matches!(**error, OpenError::MissingFile { .. })),
        "{found:?}"
    );
    assert_eq!(names(&target), before);
}

#[test]
fn repair_makes_a_database_healthy_again_after_wal_files_were_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let recovering = RestoreOptions {
        wal_recovery: WalRecovery::PointInTime,
        ..options(true)
    };
    for all_are_lost in [false, true] {
        damage_before_flush(&db, "shard-1/status");
        let mut logs = names(&db);
        logs.retain(|name| name.ends_with(".log"));
        if !all_are_lost {
            logs.truncate(1);
        }
        // A process that was killed while it recovered.
        let mut report = File::options().append(true).open(db.join("LOG")).unwrap();
        for log in logs {
            let number: u64 = log.trim_end_matches(".log").parse().unwrap();
            writeln!(report, "Recovering log #{number} mode 2").unwrap();
            fs::remove_file(db.join(log)).unwrap();
        }
        assert!(!matches!(condition(&db), Ok(Condition::Whole { .. })));
        restored(&file, &db, &recovering).unwrap();
        let after = condition(&db);
        assert!(matches!(after, Ok(Condition::Whole { .. })), "{after:?}");
        fs::remove_dir_all(&db).unwrap();
    }
}

#[test]
fn repair_works_on_a_node_that_was_killed_during_a_write() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    let mut creating = db_options();
    creating.create_if_missing(true);
    let mut writer = Db::open(&creating, &db).unwrap();
    writer.create_cf(OTHER, &Options::default()).unwrap();
    let family = writer.cf_handle(OTHER).unwrap();
    writer.put_cf(family, "whole", "value").unwrap();
    writer.put_cf(family, "killed", [7; 10_000]).unwrap();
    drop(writer);
    let log = names(&db).into_iter().rfind(|name| name.ends_with(".log"));
    let log = File::options().write(true).open(db.join(log.unwrap()));
    log.unwrap().set_len(4096).unwrap();
    fs::write(db.join("LOG"), "").unwrap();
    restored(&file, &db, &options(true)).unwrap();
    let rows = all_rows(&db).remove(OTHER).unwrap();
    let keys: Vec<_> = rows.into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, [b"whole"]);
    assert!(matches!(condition(&db), Ok(Condition::Whole { .. })));
}

#[cfg(target_os = "linux")]
#[test]
fn repair_works_without_direct_io() {
    let dir = tempfile::tempdir().unwrap();
    let (file, db) = (snapshot(dir.path()), dir.path().join("db"));
    node_database(&db);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            refuse_direct_reads();
            let direct = File::options()
                .read(true)
                .custom_flags(O_DIRECT)
                .open(&file);
            assert_eq!(direct.unwrap_err().raw_os_error(), Some(EINVAL));
            restored(&file, &db, &options(true)).unwrap();
        });
    });
    super::replace::assert_replaced(&db);
}

/// Makes the kernel answer this thread, and those that it starts, as a file system without
/// `O_DIRECT` does.
#[cfg(target_os = "linux")]
fn refuse_direct_reads() {
    let flag = O_DIRECT as u64;
    let has_flag = SeccompCmpOp::MaskedEq(flag);
    let is_direct = SeccompCondition::new(2, SeccompCmpArgLen::Dword, has_flag, flag).unwrap();
    let rules = vec![SeccompRule::new(vec![is_direct]).unwrap()];
    let filter = SeccompFilter::new(
        [(SYS_openat, rules)].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(EINVAL as u32),
        std::env::consts::ARCH.try_into().unwrap(),
    );
    let filter: BpfProgram = filter.unwrap().try_into().unwrap();
    seccompiler::apply_filter(&filter).unwrap();
}
