//! An I/O error does not count as evidence that a file is absent or inaccessible.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::process::Command;

use crate::outputs::unwritable::set_mode;
use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT};
use crate::support::{Outcome, can_trace_or_skip, cleaned, names, run, words};

const REPAIR: &str = "restore peer.bin --db db --replace-tables --expect-digest 95f32702fa7b97cd";
const OWN_REPAIR: &str = "bootstrap --config node.yaml --replace-tables";
const REFERENCE: &str = "blob-snapshot-reference";
const SNAPSHOTS: &str = "db/blob_info_snapshots";

/// The system calls that ask for permission. For strace, a slash starts a regular expression.
const ACCESS: &str = "/access";

/// Runs the command `line`, and lets these system `calls` fail with EIO for `file`. `when` selects
/// among the calls in the notation of strace: `2` is the second, and `1+` means all.
fn run_with_error(host: &Host, line: &str, file: &str, calls: &str, when: &str) -> Outcome {
    try_with_error(host, line, file, calls, when).expect("the command makes that call")
}

/// Like [`run_with_error`], but returns `None` if the command has not made the selected call.
fn try_with_error(host: &Host, line: &str, file: &str, calls: &str, when: &str) -> Option<Outcome> {
    try_with_fault(host, line, file, calls, &format!("error=EIO:when={when}"))
}

/// Like [`try_with_error`], but injects any `fault`, in the notation of strace.
fn try_with_fault(
    host: &Host,
    line: &str,
    file: &str,
    calls: &str,
    fault: &str,
) -> Option<Outcome> {
    let mut traced = cleaned(Command::new("strace"));
    traced
        .args(["-f", "-o", "trace", "-P", file, "-P"])
        .arg(host.path(file))
        .arg(format!("-etrace={calls}"))
        .arg(format!("-einject={calls}:{fault}"))
        .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
        .args(words(line))
        .current_dir(host.path(""));
    let outcome = run(&mut traced);

    let trace = fs::read_to_string(host.path("trace")).expect("written by strace");
    trace.contains("INJECTED").then_some(outcome)
}

fn host_with_database() -> Host {
    let host = Host::without_peer(2);
    host.copy_snapshot_to("peer.bin");
    host.unpack("healthy", "db");
    fs::create_dir_all(host.path(SNAPSHOTS)).expect("created");
    host
}

#[test]
fn peers_file_is_not_ignored_after_an_io_error_on_the_configuration() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::without_peer(2);
    fs::write(host.path("blob-snapshot-peers"), "peer\n").expect("written");

    let line = "bootstrap --config node.yaml --n-shards 10";
    let outcome = run_with_error(&host, line, "node.yaml", "statx", "1+").exits(3);
    assert!(
        outcome.stderr.contains("cannot use the peers"),
        "{outcome:?}"
    );
}

#[test]
fn repair_warns_if_an_io_error_prevents_the_copy_of_its_record() {
    if !can_trace_or_skip() {
        return;
    }
    let host = host_with_database();

    let outcome = run_with_error(&host, REPAIR, SNAPSHOTS, ACCESS, "1+").exits(0);
    assert!(outcome.stderr.contains("Input/output error"), "{outcome:?}");
    assert!(!outcome.stderr.contains("this user"), "{outcome:?}");

    host.run(REPAIR).exits(0);
    let files = names(&host.path(SNAPSHOTS));
    assert!(files.iter().any(|name| name.starts_with("TABLES_ORIGIN-")));
}

#[test]
fn repair_reports_an_io_error_instead_of_guessing_its_meaning() {
    if !can_trace_or_skip() {
        return;
    }
    let host = host_with_database();
    let stale = host.path(SNAPSHOTS).join("snapshot_epoch_7.bin");
    fs::write(stale, "stale").expect("written");
    let current = || fs::read(host.path("db/CURRENT")).expect("read");
    let before = current();

    for (file, calls) in [("db", ACCESS), (SNAPSHOTS, ACCESS), (SNAPSHOT, "statx")] {
        let outcome = run_with_error(&host, REPAIR, file, calls, "1+").exits(3);
        assert!(outcome.stderr.contains("Input/output error"), "{outcome:?}");
        assert_eq!(current(), before, "{file}");
    }
}

/// A host without peers, whose reference file confirms the node's own snapshot.
fn host_with_confirmed_snapshot(version: u32) -> Host {
    let host = Host::without_peer(version);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);

    let digest = host.run(&format!("digest --files {SNAPSHOT}")).exits(0);
    let line = format!("6 {}\n", &digest.text()[..16]);
    fs::write(host.path(REFERENCE), line.repeat(2)).expect("written");
    set_mode(&host.path(REFERENCE), 0o644);
    host
}

#[test]
fn own_snapshot_keeps_its_name_whichever_read_of_it_fails() {
    if !can_trace_or_skip() {
        return;
    }
    for call in 1.. {
        let host = host_with_confirmed_snapshot(2);
        let when = call.to_string();
        let outcome = try_with_error(&host, OWN_REPAIR, SNAPSHOT, "openat", &when);
        assert!(host.path(SNAPSHOT).exists(), "{outcome:?}");
        if outcome.is_none() {
            assert!(call > 2, "the file is opened to confirm and to restore it");
            break;
        }
    }
}

#[test]
fn own_snapshot_is_not_called_unconfirmed_after_an_io_error() {
    if !can_trace_or_skip() {
        return;
    }
    let host = host_with_confirmed_snapshot(2);

    for (file, calls) in [(SNAPSHOT, "statx"), (SNAPSHOT, "read"), (REFERENCE, "read")] {
        let outcome = run_with_error(&host, OWN_REPAIR, file, calls, "1+").exits(3);
        assert!(outcome.stderr.contains("Input/output error"), "{outcome:?}");
    }
    host.run(OWN_REPAIR).exits(0);
}

#[test]
fn publish_does_not_omit_a_list_after_an_io_error() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::new(1);
    let list = "peer.invalid-blobs";
    fs::rename(host.path("peer.list"), host.path(list)).expect("renamed");

    let line = "publish peer.bin --to store --n-shards 10";
    run_with_error(&host, line, list, "statx", "1").exits(0);
    assert_eq!(names(&host.path("store/6")), names(&host.path("peer/6")));
}

#[test]
fn status_keeps_a_state_file_that_it_cannot_read() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::new(2);
    host.copy_snapshot_to(SNAPSHOT);
    let state = "state/status.json";
    let other_node = r#"{"another node": {}}"#;
    fs::create_dir(host.path("state")).expect("created");
    fs::write(host.path(state), other_node).expect("written");

    let line = format!("status --snapshot-dir {SNAPSHOTS} --peer peer --state state --n-shards 10");
    let outcome = run_with_error(&host, &line, state, "read", "1+").exits(0);
    assert!(outcome.stderr.contains("Input/output error"), "{outcome:?}");
    assert_eq!(
        fs::read_to_string(host.path(state)).expect("read"),
        other_node
    );
}

#[test]
fn status_does_not_call_an_unreadable_database_missing_or_restored() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    let line = "status --config node.yaml --peer peer --state state --n-shards 10";
    host.run(line).exits(0);

    // A missing database would have the exit code 1.
    run_with_error(&host, line, "db/CURRENT", "statx", "1+").exits(3);
    let stale = try_with_fault(&host, line, "db/CURRENT", "statx", "error=ESTALE");
    stale.expect("a query was made").exits(3);

    // Each query fails in turn. A run makes fewer than 100.
    for query in 1..100 {
        let when = query.to_string();
        let Some(outcome) = try_with_error(&host, line, "db/CURRENT", "statx", &when) else {
            assert!(query > 1, "no query was made");
            return;
        };
        assert!(matches!(outcome.code, Some(0 | 3)), "{outcome:?}");
        assert!(!outcome.stderr.contains("restored without"), "{outcome:?}");
    }
    panic!("the queries do not end");
}

#[test]
fn prune_does_not_call_an_unreadable_snapshot_incomplete() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::new(2);
    let snapshot = "peer/6/snapshot_epoch_6.bin";

    let outcome = run_with_error(&host, "prune peer --keep 1", snapshot, "statx", "1+").exits(3);
    assert!(outcome.stderr.contains("Input/output error"), "{outcome:?}");
    assert!(!outcome.stderr.contains("incomplete"), "{outcome:?}");
}

#[test]
fn publish_changes_no_store_after_an_io_error_on_the_identity_of_the_database() {
    if !can_trace_or_skip() {
        return;
    }
    let host = host_with_database();
    host.copy_snapshot_to(SNAPSHOT);

    let line = "publish --config node.yaml --to store --n-shards 10";
    let outcome = run_with_error(&host, line, "db/IDENTITY", "read", "1").exits(3);
    assert!(outcome.stderr.contains("IDENTITY"), "{outcome:?}");
    assert!(names(&host.path("store")).is_empty());
}

#[test]
fn publish_works_for_a_user_who_may_read_only_the_snapshots() {
    // Format version 1 needs a list from the database, so only the snapshot is published.
    for (version, code) in [(1, 3), (2, 0)] {
        let mut host = Host::without_peer(version);
        host.unpack("healthy", "db");
        host.copy_snapshot_to(SNAPSHOT);
        assert!(host.path("db/IDENTITY").exists());
        set_mode(&host.path("store"), 0o777);
        host.deny_access_to_database();

        host.run("publish --config node.yaml --to store")
            .exits(code);
        assert!(host.path("store/6/snapshot_epoch_6.bin").exists());
    }
}

#[test]
fn restore_warns_if_an_io_error_prevents_the_copy_of_its_snapshot() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::without_peer(2);
    host.copy_snapshot_to("peer.bin");

    // Each query fails in turn. A run makes fewer than 100.
    for query in 1..100 {
        let line = format!("restore peer.bin --db db-{query}");
        let when = query.to_string();
        let Some(outcome) = try_with_error(&host, &line, "peer.bin", "statx", &when) else {
            assert!(query > 1, "no query was made");
            return;
        };
        let copy = host.path(&format!("db-{query}/blob_info_snapshots/RESTORED_SNAPSHOT"));
        let is_reported = outcome.stderr.contains("Input/output error");
        assert!(copy.exists() || is_reported, "query {query}: {outcome:?}");
    }
    panic!("the queries do not end");
}

#[test]
fn repair_does_not_change_the_owner_of_the_database_after_an_io_error() {
    const NODE_USER: u32 = 65534;

    if !test_support::is_root_or_skip() || !can_trace_or_skip() {
        return;
    }

    // Each query fails in turn. A run makes fewer than 100.
    for query in 1..100 {
        // Root owns the directory, so only `CURRENT` shows the node's user.
        let host = host_with_database();
        let current = host.path("db/CURRENT");
        chown(&current, Some(NODE_USER), None).expect("chown");

        let when = query.to_string();
        let outcome = try_with_error(&host, REPAIR, "db/CURRENT", "statx", &when);
        let owner = current.metadata().expect("it exists").uid();
        assert_eq!(owner, NODE_USER, "query {query}: {outcome:?}");
        if outcome.is_none() {
            assert!(query > 1, "no query was made");
            return;
        }
    }
    panic!("the queries do not end");
}

#[test]
fn invalid_blobs_recognizes_a_checkpoint_of_restored_tables_after_an_io_error() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::without_peer(1);
    host.copy_snapshot_to("peer.bin");
    host.run("restore peer.bin --db db").exits(0);
    host.take_checkpoint(CHECKPOINT);

    // A file `LOG` would show that the directory is a database instead of a checkpoint.
    let log = format!("{CHECKPOINT}/LOG");
    let line = format!("invalid-blobs {CHECKPOINT} -o list");
    let outcome = run_with_error(&host, &line, &log, "statx", "1+").exits(0);
    assert!(outcome.stderr.contains("restored without"), "{outcome:?}");
}

#[test]
fn status_fails_if_it_cannot_tell_whether_a_killed_restore_has_renamed_snapshots() {
    if !can_trace_or_skip() {
        return;
    }
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(&format!("{SNAPSHOT}.before-restore"));

    // The restore was killed after it had renamed the node's snapshot, and before its switch.
    let renames = "db/.blob-snapshot-restore/renames";
    let rename = "snapshot_epoch_6.bin\tsnapshot_epoch_6.bin.before-restore\n";
    fs::create_dir(host.path("db/.blob-snapshot-restore")).expect("created");
    fs::write(host.path("db/.blob-snapshot-restore/CURRENT"), "").expect("written");
    fs::write(host.path(renames), rename).expect("written");

    let line = "status --config node.yaml --peer peer --state state --n-shards 10";
    let outcome = run_with_error(&host, line, renames, "read", "1+").exits(3);
    assert!(outcome.stderr.contains("Input/output error"), "{outcome:?}");
    assert!(host.run(line).exits(0).text().contains("agrees"));
}

#[test]
fn status_does_not_call_a_failed_stat_of_an_sst_file_damage() {
    if !can_trace_or_skip() {
        return;
    }
    let host = host_with_database();
    host.copy_snapshot_to(SNAPSHOT);
    // Opening the database moves its rows from the WAL to SST files.
    drop(host.open("db"));
    let manifest = snapshot_store::wal::read_manifest(&host.path("db")).expect("a manifest");
    let aggregate = manifest
        .family("aggregate_blob_info")
        .expect("a column family");
    let number = aggregate.tables.keys().next().expect("a file");

    // RocksDB uses this call, and reports its failure as corruption. Rust uses `statx`.
    let line = "status --config node.yaml --state state --n-shards 10 --textfile node.prom";
    let file = format!("db/{number:06}.sst");
    run_with_error(&host, line, &file, "newfstatat", "1+")
        .refused(3, &["Corruption: Can't access"]);
    let metrics = fs::read_to_string(host.path("node.prom")).expect("a textfile");
    assert!(!metrics.contains("blob_snapshot_damaged 1"), "{metrics}");
}
