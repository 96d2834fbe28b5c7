//! The alarm about lost writes ends only on evidence, and stays on no node that has lost nothing.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use snapshot_store::Db;
use snapshot_store::rocksdb::Options;

use super::{
    DO_NOT_START, KEEP_RUNNING, REPAIR, STATUS, assert_quiet_success, corrupt, corrupt_log,
    delete_log, lost_writes_metric, newest_log, node_with_truncated_log, printed, start_and_write,
    stopped_node,
};
use crate::support::names;
use crate::support::real_node::{Host, SNAPSHOT};

pub(super) const RECORD: &str = "state/damaged-wal.json";
const NOT_FLUSHED: &str = "has not flushed that log since";
const TRUNCATED: &str = "truncated or deleted since";

/// A column family whose flushes leave the writes of [`start_and_write`] in memory.
const OTHER_FAMILY: &str = "metadata";

/// Flushes only [`OTHER_FAMILY`], which makes the manifest longer, and starts a new log.
fn flush_other_family(node: &Db) {
    let family = node.cf_handle(OTHER_FAMILY).expect("a column family");
    node.put_cf(family, [1; 32], "metadata").expect("written");
    node.flush_cf(family).expect("flushed");
}

/// A stopped node that has started on a corrupt log, which `status` remembers.
pub(super) fn node_with_alarm() -> Host {
    let host = stopped_node();
    corrupt_log(&host);
    host.run(STATUS).exits(3);
    drop(host.open("db"));
    host.run(STATUS).refused(3, &["has started since"]);
    host
}

/// Puts a copy of the manifest next to it, and returns its size.
fn copy_manifest(host: &Host) -> u64 {
    let current = fs::read_to_string(host.path("db/CURRENT")).expect("read");
    let manifest = host.path("db").join(current.trim_end());
    fs::copy(&manifest, manifest.with_extension("bak")).expect("copied")
}

#[test]
fn alarm_outlasts_a_copy_of_the_log_of_a_running_node() {
    let host = stopped_node();
    let node = start_and_write(&host);
    let log = newest_log(&host);
    let copy = fs::read(&log).expect("a log");
    delete_log(&host);
    host.run(STATUS).refused(3, &[KEEP_RUNNING]);

    fs::write(log, copy).expect("written");
    node.put("later", "write").expect("written");
    drop(node);
    host.run("check db --files").exits(0);
    host.run(STATUS).refused(3, &[NOT_FLUSHED, DO_NOT_START]);

    host.run(REPAIR).exits(0);
    assert_quiet_success(&host, STATUS);
}

#[test]
fn alarm_outlasts_a_longer_manifest_and_still_advises_the_flush() {
    let host = stopped_node();
    let node = start_and_write(&host);
    let log = newest_log(&host);
    let intact = fs::read(&log).expect("a log");
    corrupt_log(&host);
    host.run(STATUS).exits(3);

    fs::write(log, intact).expect("written");
    flush_other_family(&node);
    host.run(STATUS).refused(3, &[NOT_FLUSHED, KEEP_RUNNING]);

    // The verdict `behind` has its own advice, which must not stop the node either.
    fs::remove_file(host.path(SNAPSHOT)).expect("removed");
    let text = host.run(STATUS).exits(1).text();
    assert!(text.contains(KEEP_RUNNING), "{text}");
    host.copy_snapshot_to(SNAPSHOT);

    node.flush().expect("flushed");
    assert_quiet_success(&host, STATUS);
}

#[test]
fn alarm_ends_when_the_damaged_log_is_flushed_although_a_later_log_is_not() {
    let host = stopped_node();
    let node = start_and_write(&host);
    let older_log = newest_log(&host);
    flush_other_family(&node);
    let family = node.cf_handle(OTHER_FAMILY).expect("a column family");
    node.put_cf(family, [2; 32], "unflushed").expect("written");
    corrupt(older_log);
    host.run(STATUS).exits(3);

    node.flush().expect("flushed");
    drop(node);
    assert_quiet_success(&host, STATUS);
    drop(host.open("db"));
    assert_quiet_success(&host, STATUS);
}

#[test]
fn alarm_waits_for_the_flush_of_a_second_damaged_log() {
    let host = stopped_node();
    let node = start_and_write(&host);
    let older_log = newest_log(&host);
    flush_other_family(&node);
    corrupt(older_log);
    host.run(STATUS).exits(3);

    let family = node.cf_handle(OTHER_FAMILY).expect("a column family");
    node.put_cf(family, [2; 32], [7; 400]).expect("written");
    let log = newest_log(&host);
    let intact = fs::read(&log).expect("a log");
    fs::remove_file(&log).expect("removed");
    host.run(STATUS).exits(3);

    // This flush passes only the older log.
    node.flush().expect("flushed");
    fs::write(log, intact).expect("written");
    drop(node);
    host.run(STATUS).refused(3, &[NOT_FLUSHED]);
}

#[test]
fn alarm_of_a_running_node_follows_a_later_copy_but_not_an_earlier_backup() {
    let host = stopped_node();
    let identity = fs::metadata(host.path("db/IDENTITY")).expect("a file");
    if identity.created().is_err() {
        return test_support::skip("this file system records no creation times");
    }
    let save_as = |name: &str| {
        fs::remove_dir_all(host.path("db/blob_info_snapshots")).expect("removed");
        host.copy_database("db", name);
        host.copy_snapshot_to(SNAPSHOT);
    };
    let put_in_place = |name: &str| {
        fs::remove_dir_all(host.path("db")).expect("removed");
        host.copy_database(name, "db");
        host.copy_snapshot_to(SNAPSHOT);
    };

    save_as("backup");
    let node = start_and_write(&host);
    let log = newest_log(&host);
    let copy = fs::read(&log).expect("a log");
    delete_log(&host);
    host.run(STATUS).exits(3);
    fs::write(log, copy).expect("written");
    drop(node);

    save_as("copy");
    put_in_place("copy");
    host.run(STATUS).refused(3, &[NOT_FLUSHED]);

    // This start gives the backup the manifest number that the damaged database had.
    put_in_place("backup");
    drop(start_and_write(&host));
    assert_quiet_success(&host, STATUS);
}

#[test]
fn alarm_does_not_take_a_start_for_a_flush() {
    let host = stopped_node();
    let node = start_and_write(&host);
    corrupt_log(&host);
    host.run(STATUS).exits(3);

    drop(node);
    drop(host.open("db"));
    host.run(STATUS).refused(3, &["has started since"]);
}

#[test]
#[cfg(target_os = "linux")]
fn alarm_ends_when_a_log_is_put_back_although_a_repair_held_the_lock() {
    let host = stopped_node();
    let log = newest_log(&host);
    fs::rename(&log, host.path("saved")).expect("moved");

    let lock = snapshot_file::lock::hold(&host.path("db")).expect("checked");
    let lock = lock.expect("locked");
    host.run(STATUS)
        .refused(3, &["if the node is serving requests", "otherwise stop"]);
    drop(lock);

    fs::rename(host.path("saved"), log).expect("moved");
    assert_quiet_success(&host, STATUS);
}

#[test]
fn alarm_in_the_record_of_an_earlier_release_ends_with_a_flush() {
    let host = stopped_node();
    let node = start_and_write(&host);
    corrupt_log(&host);
    host.run(STATUS).exits(3);

    let text = fs::read_to_string(host.path(RECORD)).expect("a record");
    let mut entries: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let entry = &mut entries[host.path("db/blob_info_snapshots").display().to_string()];
    let fields = entry.as_object_mut().expect("an entry");
    assert!(fields.remove("log_to_flush").is_some(), "{text}");
    fs::write(host.path(RECORD), entries.to_string()).expect("written");

    node.flush().expect("flushed");
    assert_quiet_success(&host, STATUS);
}

#[test]
fn alarm_does_not_take_a_copy_of_the_manifest_for_a_flush() {
    let host = node_with_truncated_log();
    copy_manifest(&host);
    host.run(STATUS).refused(3, &[TRUNCATED]);
}

#[test]
fn alarm_in_the_record_of_an_earlier_release_stays_beside_a_copy_of_the_manifest() {
    let host = node_with_truncated_log();
    let copied_bytes = copy_manifest(&host);

    // Releases before 0.15.2 added up the sizes of all manifests.
    let record = fs::read_to_string(host.path(RECORD)).expect("a record");
    let mut entries: serde_json::Value = serde_json::from_str(&record).expect("JSON");
    let entry = &mut entries[host.path("db/blob_info_snapshots").display().to_string()];
    assert_eq!(entry["manifest_bytes"], copied_bytes);
    entry["manifest_bytes"] = (2 * copied_bytes).into();
    fs::write(host.path(RECORD), entries.to_string()).expect("written");

    host.run(STATUS).refused(3, &[TRUNCATED]);
}

#[test]
fn alarm_outlasts_ldb_repair_and_its_undo() {
    let host = node_with_alarm();
    let current = fs::read(host.path("db/CURRENT")).expect("read");
    Db::repair(&Options::default(), host.path("db")).expect("finished");

    for name in names(&host.path("db/lost")) {
        let lost = host.path("db/lost").join(&name);
        fs::rename(lost, host.path("db").join(name)).expect("moved");
    }
    fs::write(host.path("db/CURRENT"), current).expect("written");
    host.run(STATUS).refused(3, &["ldb repair has run since"]);
    fs::remove_dir(host.path("db/lost")).expect("removed");
    host.run(STATUS).refused(3, &["ldb repair has run since"]);

    host.run(REPAIR).exits(0);
    assert_eq!(lost_writes_metric(&host).as_deref(), Some("0"));
}

#[test]
fn alarm_does_not_pass_to_a_new_database_next_to_an_old_directory_lost() {
    let host = node_with_alarm();
    fs::remove_dir_all(host.path("db")).expect("removed");
    fs::create_dir_all(host.path("db/lost")).expect("created");
    let lost = File::open(host.path("db/lost")).expect("opened");
    lost.set_modified(SystemTime::now() - Duration::from_secs(60))
        .expect("set");

    host.unpack("healthy", "db");
    fs::write(host.path("db/IDENTITY"), "another-database").expect("written");
    host.copy_snapshot_to(SNAPSHOT);
    drop(host.open("db"));
    assert_quiet_success(&host, STATUS);
}

#[test]
fn alarm_with_an_unreadable_record_gets_a_warning_and_keeps_its_metric() {
    let host = node_with_alarm();
    assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));

    let intact = fs::read_to_string(host.path(RECORD)).expect("a record");
    let without_field = intact.replace("tables_id", "other");
    for text in ["", &intact[..20], "[]", &without_field] {
        fs::write(host.path(RECORD), text).expect("written");
        let printed = printed(&host.run(STATUS).exits(0));
        assert!(printed.contains("warning: cannot read"), "{printed}");
        assert!(printed.contains("damaged-wal.json"), "{printed}");
        assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));
    }

    fs::remove_file(host.path(RECORD)).expect("removed");
    assert_quiet_success(&host, STATUS);
    assert_eq!(lost_writes_metric(&host).as_deref(), Some("0"));
}
