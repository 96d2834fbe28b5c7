//! A node that starts on the empty disk before, during or after `bootstrap`. This process is the
//! node.

use std::fs::{self, File};
use std::path::Path;
use std::sync::mpsc;

use rustix::fs::{FlockOperation, fcntl_lock};
use snapshot_store::Db;
use test_support::scripted::{self, Scripted};

use crate::support::databases::{make_database, tables};
use crate::support::{TempDir, command, fixture, names, temp_dir};

const BOOTSTRAP: &str = "bootstrap --db db --n-shards 10 --peer store";

fn with_store() -> TempDir {
    let dir = temp_dir();
    fs::copy(fixture("counted-v2.bin"), dir.path().join("s.bin")).expect("copied");
    fs::create_dir(dir.path().join("store")).expect("created");
    command(dir.path(), "publish s.bin --to store --n-shards 10").exits(0);
    dir
}

fn node_starts(dir: &Path) -> bool {
    let mut options = crate::support::databases::db_options();
    options.create_if_missing(true);
    Db::open(&options, dir.join("db")).is_ok()
}

/// Requires that `bootstrap` refuses the node's database, and that its advice works.
fn assert_advice_works(dir: &Path) {
    command(dir, BOOTSTRAP).refused(3, &["already holds a database", "--replace-tables"]);
    command(dir, &format!("{BOOTSTRAP} --replace-tables")).exits(0);
    command(dir, "check db").exits(0);
    make_database(&dir.join("db"), &tables());
}

/// Requires that neither a node nor another restore can start while `bootstrap` asks its peer.
fn assert_locks_first(dir: &TempDir, bootstrap: &str) {
    let path = dir.path().to_owned();
    let (send, attempts) = mpsc::channel();
    let peer = Scripted::start(move |request| {
        if request.number == 0 {
            // The second start renames the `LOG` of the first.
            let has_started = node_starts(&path) || node_starts(&path);
            let other_restore = command(&path, "restore s.bin --db db");
            send.send((has_started, other_restore)).expect("sent");
        }
        scripted::file(request, &path.join("store").join(&request.path))
    });

    command(dir.path(), &bootstrap.replace("store", &peer.url())).exits(0);
    let (has_started, other_restore) = attempts.try_recv().expect("a request");
    assert!(!has_started);
    other_restore.refused(3, &["another restore"]);
    command(dir.path(), "check db").exits(0);
}

#[test]
fn bootstrap_locks_the_database_directory_before_it_contacts_a_peer() {
    assert_locks_first(&with_store(), BOOTSTRAP);
}

#[test]
fn bootstrap_locks_a_database_that_has_lost_its_lock_file() {
    let dir = with_store();
    assert!(node_starts(dir.path()));
    fs::remove_file(dir.path().join("db/LOCK")).expect("removed");
    assert_locks_first(&dir, &format!("{BOOTSTRAP} --replace-tables"));
}

#[test]
fn bootstrap_removes_its_lock_file_if_no_peer_answers() {
    let dir = temp_dir();
    command(dir.path(), BOOTSTRAP).exits(3);
    assert_eq!(names(dir.path()), [""; 0]);
}

#[test]
fn bootstrap_fails_with_the_process_id_of_a_node_that_is_creating_the_database() {
    let dir = with_store();
    fs::create_dir(dir.path().join("db")).expect("created");
    fs::write(dir.path().join("db/LOG"), "").expect("written");
    let lock = File::create(dir.path().join("db/LOCK")).expect("created");
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).expect("locked");

    let pid = std::process::id().to_string();
    command(dir.path(), BOOTSTRAP).refused(3, &["stop the node", &pid]);
    drop(lock);
    command(dir.path(), BOOTSTRAP).exits(0);
}

#[test]
fn bootstrap_suggests_a_working_fix_if_the_node_has_already_created_a_new_database() {
    let dir = with_store();
    assert!(node_starts(dir.path()));
    assert_advice_works(dir.path());
}

#[test]
fn bootstrap_suggests_a_working_fix_if_the_node_was_started_on_an_unfinished_restore() {
    let dir = with_store();
    // This is the state just before the switch: all new files are in place, except `CURRENT`.
    command(dir.path(), BOOTSTRAP).exits(0);
    let db = dir.path().join("db");
    let working = db.join(".blob-snapshot-restore");
    fs::create_dir(&working).expect("created");
    fs::write(working.join("restore"), "1\n").expect("written");
    for name in ["CURRENT", "TABLES_ORIGIN"] {
        fs::rename(db.join(name), working.join(name)).expect("renamed");
    }
    fs::remove_dir_all(db.join("blob_info_snapshots")).expect("removed");

    // RocksDB writes its first manifest, and then rejects the restore's log.
    assert!(!node_starts(dir.path()));
    assert_advice_works(dir.path());
}

#[test]
fn bootstrap_succeeds_if_the_node_was_killed_while_creating_its_database() {
    let dir = with_store();
    let db = dir.path().join("db");
    fs::create_dir(&db).expect("created");
    for name in [
        "LOG",
        "LOCK",
        "MANIFEST-000001",
        "000001.dbtmp",
        "000004.log",
    ] {
        fs::write(db.join(name), "").expect("written");
    }

    // Only a database has a log.
    command(dir.path(), BOOTSTRAP).refused(3, &["CURRENT file is missing"]);
    fs::remove_file(db.join("000004.log")).expect("removed");
    command(dir.path(), BOOTSTRAP).exits(0);
    command(dir.path(), "check db").exits(0);
    make_database(&db, &tables());
}
