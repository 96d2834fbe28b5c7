//! The alarm about lost writes follows a database to its later copies, but not to earlier ones.

use std::fs;
use std::process::Command;

use super::alarm::{RECORD, node_with_alarm};
use super::status::move_to_new_disk;
use super::{
    REPAIR, STATUS, corrupt_log, lost_writes_metric, newest_log, start_and_write, stopped_node,
};
use crate::support::real_node::Host;
use crate::support::run;

/// Without creation times, `status` cannot distinguish a copy from its original.
fn has_creation_times_or_skip(host: &Host) -> bool {
    let identity = fs::metadata(host.path("db/IDENTITY")).expect("a file");
    if identity.created().is_err() {
        test_support::skip("this file system records no creation times");
    }
    identity.created().is_ok()
}

fn shell(host: &Host, script: &str) {
    let mut shell = Command::new("sh");
    run(shell.args(["-ec", script]).current_dir(host.path(""))).exits(0);
}

#[track_caller]
fn assert_alarm(host: &Host, metric: &str) {
    assert_eq!(lost_writes_metric(host).as_deref(), Some(metric));
}

#[test]
fn alarm_returns_after_going_back_to_the_database_that_lost_writes() {
    let host = node_with_alarm();
    host.run(&format!("{REPAIR} --keep-old")).exits(0);
    assert_alarm(&host, "0");

    shell(
        &host,
        "find db -maxdepth 1 -type f -exec rm {} +
        find db.old -maxdepth 1 -type f ! -name '.*' -exec mv {} db/ ';'",
    );
    assert_alarm(&host, "1");
}

#[test]
fn alarm_in_the_record_of_an_earlier_release_follows_a_later_copy() {
    let host = node_with_alarm();
    let text = fs::read_to_string(host.path(RECORD)).expect("a record");
    let mut entries: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    let entry = &mut entries[host.path("db/blob_info_snapshots").display().to_string()];
    let fields = entry.as_object_mut().expect("an entry");
    for name in ["seen", "info_log_bytes"] {
        assert!(fields.remove(name).is_some(), "{text}");
    }
    fs::write(host.path(RECORD), entries.to_string()).expect("written");

    assert_alarm(&host, "1");
    move_to_new_disk(&host);
    assert_alarm(&host, "1");
}

#[test]
fn alarm_outlasts_a_run_during_the_copy() {
    for missing in ["", "db/LOG*", "db/LOG* db/IDENTITY"] {
        let host = node_with_alarm();
        drop(start_and_write(&host));
        shell(&host, &format!("mv db old; cp -R old db; rm -f {missing}"));
        // A log that is only partly copied can look corrupt.
        corrupt_log(&host);
        assert_alarm(&host, "1");

        shell(&host, "cp old/*.log old/LOG* old/IDENTITY db/");
        for _ in 0..2 {
            assert_alarm(&host, "1");
        }
    }
}

#[test]
fn alarm_follows_a_copy_that_was_begun_before_the_damage_and_finished_after_it() {
    let host = stopped_node();
    shell(&host, "mkdir new; cp db/IDENTITY new/");
    corrupt_log(&host);
    assert_alarm(&host, "1");

    shell(
        &host,
        "mv db old; mv new db; rm old/IDENTITY; cp -R old/* db/",
    );
    drop(host.open("db"));
    assert_alarm(&host, "1");
}

#[test]
fn alarm_does_not_pass_to_a_backup_from_earlier_in_the_damaged_run() {
    let host = stopped_node();
    if !has_creation_times_or_skip(&host) {
        return;
    }
    let node = start_and_write(&host);
    shell(&host, "cp -R db backup");
    node.flush().expect("flushed");
    node.put("later", [9; 400]).expect("written");
    drop(node);
    corrupt_log(&host);
    assert_alarm(&host, "1");

    shell(&host, "rm -r db; cp -R backup db");
    drop(host.open("db"));
    assert_alarm(&host, "0");
}

#[test]
fn alarm_does_not_pass_to_a_second_node_that_was_copied_before_the_damage() {
    let host = stopped_node();
    if !has_creation_times_or_skip(&host) {
        return;
    }
    shell(&host, "cp -R db second");
    fs::remove_file(newest_log(&host)).expect("removed");
    assert_alarm(&host, "1");

    drop(host.open("second"));
    let config = format!("storage_path: {}second\n", host.prefix());
    fs::write(host.path("node.yaml"), config).expect("written");
    for _ in 0..2 {
        host.run(STATUS).exits(0);
    }
}
