//! Databases on which RocksDB's own repair (`ldb repair`) has run. It finishes without an error,
//! but leaves slivers out of its manifest.

use std::fs;

use snapshot_store::Db;
use snapshot_store::rocksdb::Options;

use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::{contents, names};

const CHECK_FILES: &str = "check db --files";
const REPAIR: &str = "bootstrap --config node.yaml --peer peer --replace-tables";
const COMMANDS: [&str; 6] = [
    CHECK_FILES,
    "status --config node.yaml --peer peer --state state --n-shards 10",
    "bootstrap --config node.yaml --peer peer --if-absent",
    REPAIR,
    "bootstrap --config node.yaml --peer peer --replace-tables --wal-recovery point-in-time",
    "restore peer.bin --db db --replace-tables --wal-recovery point-in-time --dry-run",
];

const SLIVERS: &str = "shard-99/primary-slivers";

#[derive(Clone, Copy, PartialEq)]
enum SliverIn {
    BlobFile,
    Wal,
}

/// A stopped node with one sliver.
fn stopped_node(location: SliverIn) -> Host {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    let mut db = host.open("db");
    let mut with_blobs = Options::default();
    with_blobs.set_enable_blob_files(true);
    db.create_cf(SLIVERS, &with_blobs).expect("created");

    let slivers = db.cf_handle(SLIVERS).expect("just created");
    db.put_cf(slivers, "sliver", [7; 200]).expect("written");
    if location == SliverIn::BlobFile {
        db.flush_cf(slivers).expect("flushed");
    }
    drop(db);
    host.copy_snapshot_to(SNAPSHOT);
    host
}

fn run_rocksdb_repair(host: &Host) {
    Db::repair(&Options::default(), host.path("db")).expect("finished");
}

fn current_manifest(host: &Host) -> String {
    let current = fs::read_to_string(host.path("db/CURRENT")).expect("read");
    current.trim_end().to_owned()
}

fn move_back(host: &Host, is_wanted: impl Fn(&str) -> bool) {
    for name in names(&host.path("db/lost")) {
        if is_wanted(&name) {
            let lost = host.path("db/lost").join(&name);
            fs::rename(lost, host.path("db").join(name)).expect("moved");
        }
    }
}

#[track_caller]
fn assert_all_commands_fail(host: &Host, phrases: &[&str]) {
    let before = contents(&host.path("db"));
    for line in COMMANDS {
        let outcome = host.run(line);
        let text = outcome.text() + &outcome.stderr;
        assert_ne!(outcome.code, Some(0), "{line}: {text}");
        for phrase in phrases {
            assert!(text.contains(phrase), "{line}: no `{phrase}` in {text}");
        }
    }
    assert!(contents(&host.path("db")) == before);
}

#[test]
fn rocksdb_repair_is_refused_with_a_way_back_that_keeps_the_slivers() {
    for (location, runs) in [
        (SliverIn::BlobFile, 1),
        (SliverIn::BlobFile, 2),
        (SliverIn::Wal, 1),
    ] {
        let host = stopped_node(location);
        let original = current_manifest(&host);
        // A result that `status` has saved from before must not hide the loss.
        host.run(COMMANDS[1]).exits(0);
        for _ in 0..runs {
            run_rocksdb_repair(&host);
        }
        fs::write(host.path("db/lost/MANIFEST-900000"), "corrupt").expect("written");

        let advice = format!("write {original} and a newline to CURRENT");
        assert_all_commands_fail(&host, &["do not start the node", "/lost/ back", &advice]);
        move_back(&host, |name| name.ends_with(".log"));
        assert_all_commands_fail(&host, &[&advice]);

        move_back(&host, |_| true);
        assert_all_commands_fail(&host, &[&advice, "chown", "repair the database"]);
        let hint = host.run(CHECK_FILES).stderr;
        assert!(hint.contains("--replace-tables"), "{hint}");
        fs::remove_dir(host.path("db/lost")).expect("removed");
        assert_all_commands_fail(&host, &[&advice]);

        fs::write(host.path("db/CURRENT"), original + "\n").expect("written");
        host.run(CHECK_FILES).exits(0);
        host.run(REPAIR).exits(0);
        let db = host.open("db");
        let slivers = db.cf_handle(SLIVERS).expect("a column family");
        assert_eq!(db.get_cf(slivers, "sliver"), Ok(Some(vec![7; 200])));
    }
}

#[test]
fn rocksdb_repair_is_recognized_if_the_undo_changes_current_first() {
    let host = stopped_node(SliverIn::Wal);
    let original = current_manifest(&host);
    run_rocksdb_repair(&host);

    let advice = format!("write {original} and a newline to CURRENT");
    fs::write(host.path("db/CURRENT"), format!("{original}\n")).expect("written");
    assert_all_commands_fail(&host, &["only partly undone", &advice]);
    move_back(&host, |name| name == original);
    assert_all_commands_fail(&host, &["only partly undone", ".log", &advice]);

    move_back(&host, |_| true);
    host.run(CHECK_FILES).exits(0);
}

#[test]
fn rocksdb_repair_is_recognized_in_a_database_that_bootstrap_has_created() {
    for has_run in [false, true] {
        let host = Host::new(2);
        host.run("bootstrap --config node.yaml --peer peer")
            .exits(0);
        if has_run {
            let mut db = host.open("db");
            db.create_cf(SLIVERS, &Options::default()).expect("created");
            let slivers = db.cf_handle(SLIVERS).expect("just created");
            db.put_cf(slivers, "sliver", [7; 200]).expect("written");
        }
        let original = current_manifest(&host);
        run_rocksdb_repair(&host);

        let advice = format!("write {original} and a newline to CURRENT");
        assert_all_commands_fail(&host, &["do not start the node", &advice]);
        move_back(&host, |_| true);
        fs::write(host.path("db/CURRENT"), original + "\n").expect("written");
        host.run(CHECK_FILES).exits(0);
    }
}

#[test]
fn rocksdb_repair_that_has_dropped_nothing_is_not_suspected_after_our_repair() {
    let host = stopped_node(SliverIn::Wal);
    let db = host.open("db");
    for name in Db::list_cf(&Options::default(), host.path("db")).expect("listed") {
        let family = db.cf_handle(&name).expect("a column family");
        db.delete_cf(family, [0xfe; 32]).expect("written");
        db.flush_cf(family).expect("flushed");
    }
    db.put("in the log", "value").expect("written");
    drop(db);
    run_rocksdb_repair(&host);

    host.run(COMMANDS[4]).exits(0);
    for line in &COMMANDS[..4] {
        host.run(line).exits(0);
    }
}

#[test]
fn rocksdb_repair_is_recognized_without_the_directory_named_lost() {
    let host = stopped_node(SliverIn::BlobFile);
    run_rocksdb_repair(&host);
    fs::remove_dir_all(host.path("db/lost")).expect("removed");
    assert_all_commands_fail(&host, &[".blob", "cannot be undone", "keep all files"]);

    // The start of a node deletes the blob file.
    drop(host.open("db"));
    let text = host.run(CHECK_FILES).exits(1).text();
    assert!(text.contains(".blob is missing"), "{text}");
    host.run(REPAIR).refused(3, &[".blob is missing"]);
}

#[test]
fn rocksdb_repair_is_not_suspected_because_of_old_or_unlisted_files() {
    let host = stopped_node(SliverIn::BlobFile);
    host.copy_database("db", "db/lost");
    fs::create_dir(host.path("db/lost+found")).expect("created");
    // The node was killed during a flush.
    for name in ["db/009998.sst", "db/009999.blob"] {
        fs::write(host.path(name), "partial").expect("written");
    }

    for line in &COMMANDS[..3] {
        let stderr = host.run(line).exits(0).stderr;
        assert!(!stderr.contains("lost/"), "{line}: {stderr}");
    }
    host.run(&format!("{REPAIR} --keep-old")).exits(0);
    host.run(CHECK_FILES).exits(0);
    host.run("check db.old --files").exits(0);
}
