//! A node that has opened its database `events`, and is replaying a WAL on which it will fail.

use std::sync::{Mutex, mpsc};
use std::{env, fs, thread};

use snapshot_store::Db;
use snapshot_store::rocksdb::{ColumnFamilyDescriptor, DBRecoveryMode, Options};

use super::{STATUS, WAL_REPAIR, assert_quiet_success, newest_log, stopped_node};
use crate::support::databases::db_options;
use crate::support::real_node::Host;

/// Runs `test` in a process of its own. That process is the node, so the open files of other tests
/// would count as the node's.
fn in_own_process(test: impl FnOnce()) {
    const IS_CHILD: &str = "TEST_IS_IN_OWN_PROCESS";

    if env::var_os(IS_CHILD).is_some() {
        return test();
    }
    let mut child = test_support::child(thread::current().name().expect("a test"));
    let output = child.env(IS_CHILD, "1").output().expect("started");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
}

/// Corrupts the last of the three records in the newest log, and returns the intact log.
fn corrupt_end_of_log(host: &Host) -> Vec<u8> {
    let log = newest_log(host);
    let intact = fs::read(&log).expect("a log");
    let mut corrupt = intact.clone();
    *corrupt.last_mut().expect("a record") ^= 1;
    fs::write(log, corrupt).expect("written");
    intact
}

/// Starts the node, and runs `action` while RocksDB replays the intact records of the WAL.
fn during_failing_start(host: &Host, action: impl FnOnce()) {
    let _events = host.open("db/events");

    // The replay compares the keys that it inserts, so the comparator can pause it.
    let (report_replay, replay_has_begun) = mpsc::channel();
    let (resume, wait_for_resume) = mpsc::channel::<()>();
    let wait_for_resume = Mutex::new(wait_for_resume);
    let compare = move |one: &[u8], other: &[u8]| {
        let _ = report_replay.send(());
        let _ = wait_for_resume.lock().expect("no panic").recv();
        one.cmp(other)
    };
    let mut pausing = Options::default();
    pausing.set_comparator("leveldb.BytewiseComparator", Box::new(compare));

    let db = host.path("db");
    let start = thread::spawn(move || {
        let mut options = db_options();
        options.set_wal_recovery_mode(DBRecoveryMode::AbsoluteConsistency);
        let mut names = Db::list_cf(&options, &db).expect("listed");
        names.retain(|name| name != "default");
        let mut families = vec![ColumnFamilyDescriptor::new("default", pausing)];
        for name in names {
            families.push(ColumnFamilyDescriptor::new(name, Options::default()));
        }
        Db::open_cf_descriptors(&options, &db, families).map(drop)
    });

    replay_has_begun.recv().expect("the replay begins");
    action();
    drop(resume);
    let result = start.join().expect("no panic");
    result.expect_err("the start fails");
}

#[test]
fn alarm_ends_when_a_log_is_put_back_although_status_met_a_failing_start() {
    in_own_process(|| {
        let host = stopped_node();
        let intact = corrupt_end_of_log(&host);
        during_failing_start(&host, || {
            host.run(STATUS).refused(3, &["may have lost writes"]);
        });

        fs::write(newest_log(&host), intact).expect("written");
        assert_quiet_success(&host, STATUS);
    });
}

#[test]
fn repair_refuses_to_run_under_a_failing_start_even_if_the_lock_file_was_deleted() {
    in_own_process(|| {
        let host = stopped_node();
        corrupt_end_of_log(&host);
        during_failing_start(&host, || {
            host.run(WAL_REPAIR).refused(3, &["is in use"]);
            fs::remove_file(host.path("db/LOCK")).expect("removed");
            host.run(WAL_REPAIR).refused(3, &["is in use"]);
        });
    });
}
