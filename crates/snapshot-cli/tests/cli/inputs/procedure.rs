//! All commands choose the same recovery for a database, and discard only what no repair can keep.

use std::fs;

use node_tables::ColumnFamily;
use snapshot_store::Db;

use crate::support::databases::db_options;
use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::{NOT_RUNNING, names};

const STATUS: &str = "status --config node.yaml --reference reference --state state --n-shards 10";
const PUBLISH: &str = "publish --config node.yaml --to store";
const BOOTSTRAP: &str = "bootstrap --config node.yaml --peer peer";
const IF_ABSENT: &str = "bootstrap --config node.yaml --peer peer --if-absent";
const REPAIR: &str = "bootstrap --config node.yaml --peer peer --replace-tables";
const CHECK: &str = "check db --files";

const DRY_RUN: &str = "--replace-tables --keep-old --dry-run";
const WAL_DRY_RUN: &str = "--wal-recovery point-in-time --dry-run";
const REWRITE: &str = "write its name and a newline to CURRENT";
const LOST: &str = "A lost database";

/// Each of `lines` must fail, and name the `expected` procedure once, and no other.
#[track_caller]
fn assert_advice(host: &Host, lines: &[&str], expected: &str) {
    for line in lines {
        let outcome = host.run(line);
        assert_ne!(outcome.code, Some(0), "{line}: {outcome:?}");
        let printed = outcome.text() + &outcome.stderr;
        for procedure in [DRY_RUN, WAL_DRY_RUN, REWRITE, LOST] {
            let times = usize::from(procedure == expected);
            assert_eq!(
                printed.matches(procedure).count(),
                times,
                "{line}: {printed}"
            );
        }
    }
}

fn reset_node(host: &Host) {
    let _ = fs::remove_dir_all(host.path("db"));
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
}

fn manifest_of(host: &Host) -> String {
    let mut names = names(&host.path("db")).into_iter();
    names
        .find(|name| name.starts_with("MANIFEST-"))
        .expect("a manifest")
}

#[test]
fn commands_suggest_a_repair_for_an_outdated_or_empty_database() {
    let host = Host::new(2);
    host.unpack("behind", "db");
    assert_advice(&host, &[STATUS, BOOTSTRAP], DRY_RUN);
    host.copy_snapshot_to(SNAPSHOT);
    assert_advice(&host, &[STATUS, PUBLISH], DRY_RUN);

    // The node has only just started on an empty disk.
    fs::remove_dir_all(host.path("db")).expect("removed");
    drop(host.open("db"));
    host.copy_snapshot_to(SNAPSHOT);
    let list = format!("invalid-blobs db --snapshot {SNAPSHOT} -o list");
    assert_advice(&host, &[STATUS, PUBLISH, BOOTSTRAP, &list], DRY_RUN);
    host.run(REPAIR).exits(0);
    host.run(STATUS).exits(0);
}

#[test]
fn commands_suggest_rewriting_a_missing_or_invalid_rocksdb_current_file() {
    let host = Host::new(2);
    reset_node(&host);
    let current = host.path("db/CURRENT");
    for text in ["", "MANIFEST-000001\n"] {
        fs::write(&current, text).expect("written");
        assert_advice(&host, &[BOOTSTRAP, IF_ABSENT, REPAIR], REWRITE);
    }

    fs::remove_file(&current).expect("removed");
    assert_advice(
        &host,
        &[STATUS, PUBLISH, BOOTSTRAP, IF_ABSENT, REPAIR, CHECK],
        REWRITE,
    );
    fs::remove_file(host.path(SNAPSHOT)).expect("removed");
    assert_advice(&host, &[STATUS], REWRITE);
    fs::remove_dir(host.path(host.snapshots)).expect("removed");
    assert_advice(&host, &[STATUS, PUBLISH], REWRITE);

    fs::write(&current, manifest_of(&host) + "\n").expect("written");
    host.run(CHECK).exits(0);
}

#[test]
fn commands_suggest_rebuilding_the_database_if_its_manifest_is_corrupt_or_missing() {
    let host = Host::new(2);
    reset_node(&host);
    let manifest = host.path("db").join(manifest_of(&host));
    let mut bytes = fs::read(&manifest).expect("read");
    bytes[10] ^= 1;
    fs::write(&manifest, bytes).expect("written");
    assert_advice(&host, &[BOOTSTRAP, IF_ABSENT, REPAIR], LOST);

    fs::remove_file(manifest).expect("removed");
    fs::remove_file(host.path("db/CURRENT")).expect("removed");
    assert_advice(&host, &[STATUS, PUBLISH, BOOTSTRAP], LOST);
}

/// Writes to `family` and flushes it. Returns the log with that write, which is still needed.
fn flush_one_family(host: &Host, family: &str) -> String {
    let db = host.open("db");
    let log = host.newest_log();
    let family = db.cf_handle(family).expect("a column family");
    db.put("unflushed", "value").expect("written");
    db.delete_cf(family, [7; 32]).expect("written");
    db.flush_cf(family).expect("flushed");
    log
}

fn rocksdb_refuses_wal(host: &Host) -> bool {
    let options = db_options();
    let families = Db::list_cf(&options, host.path("db")).expect("listed");
    let opened = Db::open_cf_for_read_only(&options, host.path("db"), families, false);
    opened.is_err_and(|error| {
        let message = error.to_string();
        message.contains("ahead of WALs") || message.contains("beyond the point of corruption")
    })
}

#[test]
fn status_suggests_a_repair_dry_run_if_rocksdb_rejects_the_wal() {
    let host = Host::new(2);
    let replaced = ColumnFamily::AggregateBlobInfo.name();
    for (family, is_truncated) in [
        ("metadata", false),
        ("metadata", true),
        (replaced, false),
        (replaced, true),
    ] {
        reset_node(&host);
        let log = host.path("db").join(flush_one_family(&host, family));
        // The state now has a result from before the damage.
        assert_eq!(host.run(STATUS).exits(0).stderr, NOT_RUNNING);

        let mut bytes = fs::read(&log).expect("a log");
        let last = bytes.pop().expect("a record");
        if !is_truncated {
            bytes.push(last ^ 1);
        }
        fs::write(&log, bytes).expect("written");
        assert!(rocksdb_refuses_wal(&host));
        assert_advice(&host, &[STATUS], WAL_DRY_RUN);

        let repair = format!("{REPAIR} --wal-recovery point-in-time");
        if family != replaced {
            // Its rows can still be read.
            host.run("digest db peer.bin --wal-recovery point-in-time")
                .exits(0);
        }
        host.run(&repair).exits(0);
        assert!(!rocksdb_refuses_wal(&host));
        host.run(STATUS).exits(0);
    }
}

#[test]
fn check_command_rejects_a_truncated_wal_only_if_rocksdb_rejects_it_too() {
    let host = Host::without_peer(2);
    reset_node(&host);
    let older = host.path("db").join(flush_one_family(&host, "metadata"));
    // As in a backup, where an incomplete last record is tolerated.
    for name in names(&host.path("db")) {
        if name.starts_with("LO") || name == "IDENTITY" {
            fs::remove_file(host.path("db").join(name)).expect("removed");
        }
    }
    host.tear_wal("db");
    assert!(!rocksdb_refuses_wal(&host));
    host.run(CHECK).exits(0);

    fs::write(host.path("db").join(host.newest_log()), "").expect("emptied");
    let bytes = fs::read(&older).expect("a log");
    fs::write(&older, &bytes[..bytes.len() - 1]).expect("truncated");
    assert!(rocksdb_refuses_wal(&host));
    assert_advice(&host, &[CHECK], WAL_DRY_RUN);
}
