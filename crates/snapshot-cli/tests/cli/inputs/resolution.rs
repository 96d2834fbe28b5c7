//! Which header and version a database gets, and which faults its own records prove.

use std::fs;
use std::process::Command;

use node_tables::{COLLECTION_STARTED_KEY, GARBAGE_COLLECTOR_FAMILY};
use snapshot_store::{Checkpoint, CheckpointError, CreateOptions};

use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT, real_fixture};
use crate::support::{blob_snapshot, can_trace_or_skip, contents, run, run_with_input};

const STATUS: &str = "status --config node.yaml --reference reference --state state --n-shards 10";

/// A host with the node's `db`, and its checkpoints `v1` and `v2`.
fn with_checkpoints() -> Host {
    let host = Host::without_peer(1);
    host.unpack("healthy", "db");
    for (name, version) in [("v1", 1), ("v2", 2)] {
        host.take_checkpoint(name);
        host.write_boundary(name, version);
    }
    host
}

fn with_node() -> Host {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    host
}

fn set_collected_epoch(host: &Host, db: &str, epoch: u32) {
    host.put(
        db,
        GARBAGE_COLLECTOR_FAMILY,
        COLLECTION_STARTED_KEY,
        &epoch.to_le_bytes(),
    );
}

#[test]
fn comparison_commands_use_the_format_version_recorded_in_a_checkpoint() {
    let host = with_checkpoints();
    fs::copy(real_fixture("counted-v2.bin"), host.path("v2.bin")).expect("copied");

    // `report` only warns of different versions, as it does for files.
    for (command, code) in [
        ("digest", 1),
        ("diff", 1),
        ("compare", 1),
        ("report -f -o page.html", 0),
    ] {
        for inputs in ["v1 v2", "v2.bin v1"] {
            let outcome = host.run(&format!("{command} {inputs}")).exits(code);
            let output = outcome.text() + &outcome.stderr;
            assert!(output.contains("format version"), "{output}");
        }
        host.run(&format!("{command} db v2")).exits(0);
    }
    host.run("digest v1 v2 --format-version 2").exits(0);

    const EQUAL: &str = "the tables that both versions have are equal";
    host.run("digest v2 db v1").refused(1, &[EQUAL]);
    let mut digest = blob_snapshot();
    digest.arg("digest").arg(host.path("v1")).arg("-");
    let stream = fs::read(host.path("v2.bin")).expect("read");
    run_with_input(&mut digest, stream).refused(1, &[EQUAL]);
}

#[test]
fn commands_open_the_metadata_file_of_a_checkpoint_only_once() {
    if !can_trace_or_skip() {
        return;
    }

    let host = with_checkpoints();
    for line in [
        "bench v2 --skip-bulk-load",
        "digest db v2",
        "diff db v2",
        "create v2",
    ] {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-o", "calls", "-e", "trace=%file"]);
        strace
            .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
            .args(line.split(' '));
        run(strace.current_dir(host.path(""))).exits(0);

        let calls = fs::read_to_string(host.path("calls")).expect("written");
        let opens = calls
            .lines()
            .filter(|call| call.contains("open") && call.contains("/BOUNDARY"));
        assert_eq!(opens.count(), 1, "{line}");
    }
}

#[test]
fn commands_report_that_the_database_has_not_reached_the_requested_epoch() {
    let host = with_checkpoints();
    let stderr = host.run("create db --epoch 7").exits(0).stderr;
    assert!(
        stderr.contains("in epoch 6, but --epoch gives epoch 7"),
        "{stderr}"
    );
    let stderr = host
        .run("invalid-blobs db --epoch 7 -o list")
        .exits(0)
        .stderr;
    assert!(stderr.contains("cannot confirm"), "{stderr}");

    host.take_checkpoint("checkpoint_epoch_7");
    let stderr = host
        .run("create checkpoint_epoch_7 -o 7.bin")
        .exits(0)
        .stderr;
    assert!(
        stderr.contains("records epoch 6, but its name gives epoch 7"),
        "{stderr}"
    );

    // The events of that boundary are missing too.
    let record = fs::read_to_string(host.path("v1/BOUNDARY")).expect("written");
    let later = record
        .replace(r#""epoch":6"#, r#""epoch":7"#)
        .replace(":227", ":290");
    fs::write(host.path("checkpoint_epoch_7/BOUNDARY"), later).expect("written");
    for command in ["create", "convert", "bench", "split --max-chunk-size 1MiB"] {
        host.run(&format!("{command} checkpoint_epoch_7 -o out.bin"))
            .refused(3, &["records epoch 6", "false header"]);
        assert!(!host.path("out.bin").exists());
    }
}

#[test]
fn get_prints_invalid_blob_mark_from_database_or_checkpoint() {
    let host = with_checkpoints();
    let blob = Host::invalid_blob();
    for input in ["db", "v1", "v1 --json"] {
        let rows = host
            .run(&format!("get {input} --blob-id={blob}"))
            .exits(0)
            .text();
        assert!(rows.contains("invalid_blobs"), "{rows}");
    }
}

#[test]
fn snapshot_from_an_unmodified_checkpoint_equals_the_snapshot_that_the_node_wrote() {
    let host = with_checkpoints();
    for (name, expected) in [("v1", "snapshot.bin"), ("v2", "counted-v2.bin")] {
        let checkpoint = Checkpoint::open(host.path(name)).expect("untouched");
        checkpoint
            .write_snapshot(host.path(expected), &CreateOptions::default())
            .expect("written");
        let written = fs::read(host.path(expected)).expect("read");
        assert!(written == fs::read(real_fixture(expected)).expect("a fixture"));
    }

    host.put(
        "v1",
        "latest_handled_event_index",
        b"",
        &228_u64.to_le_bytes(),
    );
    set_collected_epoch(&host, "v2", 7);
    for name in ["v1", "v2"] {
        let error = Checkpoint::open(host.path(name)).expect_err("changed");
        assert!(error.to_string().contains("a node has run"), "{error}");
    }
    let without_record = Checkpoint::open(host.path("db"));
    assert!(matches!(
        without_record,
        Err(CheckpointError::NoBoundary { .. })
    ));
}

#[test]
fn status_reports_that_a_node_is_behind_even_if_its_database_records_no_epoch() {
    let host = Host::new(1);
    host.unpack("healthy", CHECKPOINT);
    host.unpack("behind", "db");
    set_collected_epoch(&host, "db", 0);
    let verdict = host.run(STATUS).exits(1).text();
    assert!(
        verdict.contains("is behind: its database is at event"),
        "{verdict}"
    );
}

#[test]
fn status_reports_that_a_node_is_behind_if_it_has_lost_its_database() {
    let host = with_node();
    host.run(STATUS).exits(0);
    for (name, _) in contents(&host.path("db")) {
        fs::remove_file(host.path("db").join(name)).expect("removed");
    }
    let assert_behind = || {
        let outcome = host.run(&format!("{STATUS} --json")).exits(1);
        assert_eq!(outcome.json()["status"], "behind");
        assert!(outcome.stderr.contains("docs/recovery.md"), "{outcome:?}");
    };
    fs::rename(host.path("db"), host.path("gone")).expect("renamed");
    assert_behind();
    fs::rename(host.path("gone"), host.path("db")).expect("renamed");

    // First only the state shows that there was a database, and then only the node's directory.
    assert_behind();
    fs::remove_dir_all(host.path("state")).expect("removed");
    fs::create_dir(host.path("db/events")).expect("created");
    assert_behind();

    fs::remove_dir_all(host.path("db")).expect("removed");
    host.run(STATUS).refused(3, &["check storage_path"]);
    fs::create_dir_all(host.path("db/lost+found")).expect("created");
    assert_behind();
}

#[test]
fn status_fails_on_a_corrupt_or_missing_wal() {
    let host = with_node();
    let db = host.open("db");
    for key in ["first", "second"] {
        db.put(key, "value").expect("written");
    }
    drop(db);
    let log = host.path("db").join(host.newest_log());
    let mut bytes = fs::read(&log).expect("a log");
    fs::remove_file(&log).expect("removed");
    host.run(STATUS).refused(3, &["has no .log file"]);

    let first = bytes.windows(5).position(|bytes| bytes == b"first");
    bytes[first.expect("logged")] ^= 1;
    fs::write(&log, bytes).expect("written");
    let stderr = host.run(STATUS).refused(3, &["is corrupt at byte"]).stderr;
    assert!(!stderr.contains("copy"), "{stderr}");
}
