//! Files that are deleted, renamed or replaced under a running node.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use snapshot_store::Db;

use super::{
    IF_ABSENT, KEEP_RUNNING, PUBLISH, STATUS, assert_quiet_success, corrupt, lost_writes_metric,
    newest_log, printed, start_and_write, stopped_node,
};
use crate::outputs::unwritable::{as_nobody, set_mode};
use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::{names, run};

const REPLACED: &str = "was deleted, renamed or replaced";
const OTHER_DIRECTORY: &str = "does not use the database";
const ASK_FOR_HELP: &str = "Damage outside the tables";
const SAVE_MANIFEST: &str = "Save the manifest of a running node";

fn manifest(host: &Host) -> PathBuf {
    let current = fs::read_to_string(host.path("db/CURRENT")).expect("read");
    host.path("db").join(current.trim_end())
}

/// Renames `file` as a log rotation does, and puts a complete copy in its place.
fn rotate(_: &Host, file: &Path) {
    let renamed = format!("{}.1", file.display());
    fs::rename(file, &renamed).expect("moved");
    fs::copy(renamed, file).expect("copied");
}

/// Moves `file` to another directory, and puts a complete copy in its place.
fn move_away(host: &Host, file: &Path) {
    let moved = host.path("store").join(file.file_name().expect("a name"));
    fs::rename(file, &moved).expect("moved");
    fs::copy(moved, file).expect("copied");
}

fn copy_directory(host: &Host, from: &str, to: &str) {
    // This process would release the node's lock if it opened and closed `LOCK` itself.
    let mut copy = Command::new("cp");
    run(copy.arg("-a").args([host.path(from), host.path(to)])).exits(0);
}

/// Deletes the files in the database whose names are `wanted`.
fn delete(host: &Host, wanted: impl Fn(&str) -> bool) {
    for name in names(&host.path("db")) {
        let path = host.path("db").join(&name);
        if wanted(&name) && path.is_file() {
            fs::remove_file(path).expect("removed");
        }
    }
}

/// Gives the column family `name` a new SST file.
fn flush_file_of(node: &Db, name: &str) {
    let family = node.cf_handle(name).expect("a column family");
    node.delete_cf(family, [1; 32]).expect("written");
    node.flush_cf(family).expect("flushed");
}

#[track_caller]
fn assert_no_advice_to_stop(host: &Host, line: &str) {
    assert_leads_to(host, line, ASK_FOR_HELP);
}

/// Asserts that the command `line` keeps the node running, and names this `procedure`.
#[track_caller]
fn assert_leads_to(host: &Host, line: &str, procedure: &str) {
    let text = printed(&host.run(line));
    for words in [KEEP_RUNNING, procedure] {
        assert!(text.contains(words), "{line}: {text}");
    }
    for words in ["stop the node", "systemctl stop", "A lost database"] {
        assert!(!text.contains(words), "{line}: {text}");
    }
}

#[test]
fn status_reports_a_replaced_log_until_the_node_has_flushed() {
    for replace in [rotate, move_away] {
        let host = stopped_node();
        let node = start_and_write(&host);
        replace(&host, &newest_log(&host));
        host.run(STATUS).refused(3, &[REPLACED, "until a flush"]);
        assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));

        node.flush().expect("flushed");
        assert_quiet_success(&host, STATUS);
    }
}

#[test]
fn status_reports_a_cut_log_that_the_running_node_has_finished_but_still_needs() {
    let host = stopped_node();
    let node = start_and_write(&host);
    let log = newest_log(&host);
    // This starts a new log, which stays empty. The other column families still need the old one.
    flush_file_of(&node, "metadata");
    assert_quiet_success(&host, STATUS);

    let intact = fs::read(&log).expect("a log");
    fs::write(&log, &intact[..300]).expect("written");
    host.run(STATUS).refused(3, &["is corrupt or truncated"]);
    assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));
}

#[test]
fn status_accepts_an_incomplete_record_in_the_log_that_the_running_node_writes() {
    let host = stopped_node();
    // The node has crashed before, which has left such a record in an earlier log too.
    host.tear_wal("db");
    let node = start_and_write(&host);
    flush_file_of(&node, "metadata");
    host.tear_wal("db");
    assert_quiet_success(&host, STATUS);
}

#[test]
fn status_reports_a_manifest_that_was_replaced_with_a_copy() {
    for replace in [rotate, move_away] {
        let host = stopped_node();
        let _node = start_and_write(&host);
        replace(&host, &manifest(&host));
        host.run(STATUS).refused(3, &[REPLACED, "at once"]);
        assert_leads_to(&host, STATUS, SAVE_MANIFEST);
    }
}

#[test]
fn commands_say_to_save_a_deleted_or_outdated_manifest() {
    let delete_manifest = |_: &Host, file: &Path| fs::remove_file(file).expect("removed");
    for lose in [delete_manifest, rotate] {
        let host = stopped_node();
        let node = start_and_write(&host);
        lose(&host, &manifest(&host));
        node.flush().expect("flushed");
        for line in [STATUS, PUBLISH, IF_ABSENT, "check db --files"] {
            assert_leads_to(&host, line, SAVE_MANIFEST);
        }

        // The verdict `behind` has its own advice.
        fs::remove_file(host.path(SNAPSHOT)).expect("removed");
        assert_leads_to(&host, STATUS, SAVE_MANIFEST);
    }
}

#[test]
fn status_says_to_save_a_deleted_manifest_although_it_cannot_see_the_open_files() {
    if !test_support::is_root_or_skip() {
        return;
    }
    let host = stopped_node();
    let _node = start_and_write(&host);
    fs::remove_file(manifest(&host)).expect("removed");

    let dir = host.path("");
    set_mode(&dir, 0o777);
    let status = run(as_nobody(&dir).current_dir(&dir).args(STATUS.split(' ')));
    status.refused(3, &[SAVE_MANIFEST]);
}

#[test]
fn status_remembers_a_replaced_manifest_after_a_restart() {
    for replace in [rotate, move_away] {
        let host = stopped_node();
        let node = start_and_write(&host);
        replace(&host, &manifest(&host));
        assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));

        // The manifest at the path does not get this flush.
        node.flush().expect("flushed");
        drop(node);
        drop(host.open("db"));
        host.run(STATUS).refused(3, &["has started since"]);
    }
}

#[test]
fn status_reports_a_deleted_manifest_as_lost_writes() {
    let host = stopped_node();
    let _node = start_and_write(&host);
    fs::remove_file(manifest(&host)).expect("removed");
    assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));
}

#[test]
fn status_remembers_a_directory_that_was_moved_to_another_disk_and_replaced_with_a_symlink() {
    let host = stopped_node();
    let node = start_and_write(&host);
    copy_directory(&host, "db", "disk");
    fs::remove_dir_all(host.path("db")).expect("removed");
    std::os::unix::fs::symlink("disk", host.path("db")).expect("linked");
    node.put("later", "write").expect("written");
    assert_no_advice_to_stop(&host, STATUS);

    drop(node);
    host.run(STATUS).refused(3, &["may have lost writes"]);
}

#[test]
fn status_remembers_the_lost_log_of_a_directory_that_was_replaced_with_a_copy() {
    let host = stopped_node();
    let node = start_and_write(&host);
    fs::rename(host.path("db"), host.path("moved")).expect("moved");
    copy_directory(&host, "moved", "db");
    // RocksDB deletes the flushed log from the copy, whose manifest still needs it.
    node.flush().expect("flushed");
    let words = ["may have lost writes", OTHER_DIRECTORY, "keep both"];
    host.run(STATUS).refused(3, &words);
    assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));

    drop(node);
    drop(host.open("db"));
    host.run(STATUS).refused(3, &["has started since"]);
}

#[test]
fn status_keeps_a_node_running_whose_directory_was_emptied() {
    let host = stopped_node();
    let node = start_and_write(&host);
    delete(&host, |_| true);
    fs::remove_dir_all(host.path("db/blob_info_snapshots")).expect("removed");
    let text = printed(&host.run(STATUS).exits(3));
    assert!(!text.contains("bootstrap"), "{text}");
    assert_no_advice_to_stop(&host, STATUS);
    assert_eq!(lost_writes_metric(&host).as_deref(), Some("1"));

    drop(node);
    let text = printed(&host.run(STATUS).exits(1));
    assert!(text.contains("bootstrap"), "{text}");
}

#[test]
fn status_suggests_no_bootstrap_for_an_empty_directory_in_place_of_a_running_node() {
    let host = stopped_node();
    let _node = start_and_write(&host);
    fs::rename(host.path("db"), host.path("moved")).expect("moved");
    fs::create_dir(host.path("db")).expect("created");
    let text = printed(&host.run(STATUS).refused(3, &[OTHER_DIRECTORY]));
    assert!(!text.contains("bootstrap"), "{text}");
    assert_eq!(lost_writes_metric(&host), None);
}

#[test]
fn status_remembers_a_replaced_log_although_the_manifest_was_replaced_too() {
    let host = stopped_node();
    let node = start_and_write(&host);
    move_away(&host, &manifest(&host));
    move_away(&host, &newest_log(&host));
    assert_no_advice_to_stop(&host, STATUS);

    drop(node);
    host.run(STATUS).refused(3, &["may have lost writes"]);
}

#[test]
fn status_does_not_stop_a_node_that_has_lost_a_log_and_a_file_outside_the_tables() {
    let host = stopped_node();
    let node = start_and_write(&host);
    let earlier_files = names(&host.path("db"));
    flush_file_of(&node, "metadata");
    delete(&host, |name| {
        let is_new = !earlier_files.iter().any(|earlier| earlier == name);
        is_new && (name.ends_with(".sst") || name.ends_with(".log"))
    });
    assert_no_advice_to_stop(&host, STATUS);
}

#[test]
fn if_absent_does_not_stop_a_node_with_a_corrupt_log_and_the_only_copy_of_a_file() {
    let host = stopped_node();
    let node = start_and_write(&host);
    let earlier_files = names(&host.path("db"));
    let log = newest_log(&host);
    flush_file_of(&node, "metadata");
    delete(&host, |name| {
        name.ends_with(".sst") && !earlier_files.iter().any(|earlier| earlier == name)
    });
    corrupt(log);

    assert_no_advice_to_stop(&host, STATUS);
    assert_no_advice_to_stop(&host, IF_ABSENT);
    host.run(IF_ABSENT).exits(0);
}

#[test]
fn status_reports_a_node_that_runs_on_another_directory_but_records_no_lost_writes() {
    let host = stopped_node();
    let node = start_and_write(&host);
    fs::rename(host.path("db"), host.path("moved")).expect("moved");
    copy_directory(&host, "moved", "db");
    host.run(STATUS).refused(3, &[OTHER_DIRECTORY, "mounted"]);

    drop(node);
    assert_quiet_success(&host, STATUS);
}

#[test]
fn status_accepts_the_other_databases_of_a_node_and_readers_of_its_files() {
    let host = stopped_node();
    let _node = start_and_write(&host);
    // This database has logs and manifests with the same numbers.
    host.unpack("healthy", "db/events");
    drop(host.open("db/events"));
    let _events = host.open("db/events");

    let backup = format!("{}.backup", newest_log(&host).display());
    fs::copy(newest_log(&host), &backup).expect("copied");
    let _reader = fs::File::open(backup).expect("opened");

    // The node is copying these files into a checkpoint.
    let _copies = [newest_log(&host), manifest(&host)].map(|file| {
        let copy = host.path("store").join(file.file_name().expect("a name"));
        fs::File::create(copy).expect("created")
    });
    assert_quiet_success(&host, STATUS);
}

#[test]
fn commands_do_not_stop_a_node_that_may_have_the_only_copy_of_a_file() {
    let losses: [fn(&Host); 5] = [
        |host| fs::rename(manifest(host), host.path("saved")).expect("moved"),
        |host| {
            delete(host, |name| {
                name.starts_with("MANIFEST-") || name.ends_with(".sst")
            });
        },
        |host| fs::write(manifest(host), [7; 100]).expect("written"),
        |host| delete(host, |name| name.ends_with(".sst")),
        |host| delete(host, |_| true),
    ];
    for lose in losses {
        let host = stopped_node();
        let node = start_and_write(&host);
        flush_file_of(&node, "metadata");
        flush_file_of(&node, super::AGGREGATE);
        lose(&host);
        assert_no_advice_to_stop(&host, STATUS);
        assert_no_advice_to_stop(&host, PUBLISH);
        assert_no_advice_to_stop(&host, IF_ABSENT);

        // The verdict `differs` usually prints commands that stop the node.
        host.unpack("behind", "other");
        host.run("create --db other --epoch 6 --framing sealed -o wrong.bin")
            .exits(0);
        fs::rename(host.path("wrong.bin"), host.path(SNAPSHOT)).expect("moved");
        assert_no_advice_to_stop(&host, STATUS);
    }
}

#[test]
fn publish_advises_the_same_procedure_while_the_node_opens_and_closes_another_manifest() {
    let host = stopped_node();
    let _node = start_and_write(&host);
    fs::rename(manifest(&host), host.path("saved")).expect("moved");

    // This process now counts as the database's writer only while it has the other manifest open.
    let other_manifest = host.path("MANIFEST-000001");
    thread::scope(|scope| {
        let commands = scope.spawn(|| {
            for _ in 0..20 {
                let text = printed(&host.run(PUBLISH));
                assert!(text.contains(ASK_FOR_HELP), "{text}");
                assert!(!text.contains(SAVE_MANIFEST), "{text}");
            }
        });
        while !commands.is_finished() {
            let file = fs::File::create(&other_manifest).expect("created");
            // These two calls take similar times, so the file is open about half of the time.
            names(&host.path("db"));
            drop(file);
            names(&host.path("db"));
        }
    });
}
