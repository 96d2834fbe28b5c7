//! `bench-blob-info-snapshot`: what it reports and what it leaves behind.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::newer::boundary_record;
use crate::support::{
    Outcome, blob_snapshot, can_trace_or_skip, checkpoint, cleaned, content_digest, fixture_bytes,
    limited, names, run, sealed_digest, temp_dir,
};

fn bench_in(dir: &Path, args: &[&str]) -> Outcome {
    let mut command = blob_snapshot();
    command.current_dir(dir).args([
        "bench-blob-info-snapshot",
        "--db-path",
        "checkpoint_epoch_11",
    ]);
    run(command.args(args))
}

#[test]
fn bench_measures_every_step_and_leaves_no_files() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let outcome = bench_in(dir.path(), &[]).exits(0);
    let text = outcome.text();
    let first = format!("content digest {} (epoch 11, 318 rows)", content_digest());
    assert_eq!(text.lines().next(), Some(&*first));
    let steps = [
        "41207 bytes (40.2 KiB), 129.6 bytes per row",
        "serialize + write + sync",
        "read + decode + verify",
        "bulk load into a database",
        "zstd level 1, compress",
        "zstd level 3, decompress",
        "zstd level 9, compress",
    ];
    for step in steps {
        assert!(text.contains(step), "no `{step}` in {text}");
    }
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11"]);
}

#[test]
fn bench_json_has_measurements_for_every_step() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let args = ["--output", "o.bin", "--zstd-levels", "1,19", "--json"];
    let json = bench_in(dir.path(), &args).exits(0).json();
    assert_eq!(json["digest"], sealed_digest());
    assert_eq!(json["counts"]["per_object_pooled_blob_info"], 66);
    assert_eq!(json["output"], "o.bin");
    for step in ["create", "verify", "bulk_load"] {
        for figure in ["seconds", "bytes_per_second", "rows_per_second"] {
            assert!(
                json[step][figure].as_f64().is_some_and(|it| it > 0.0),
                "{step} {figure}"
            );
        }
    }
    let files = serde_json::json!({
        "per_object_blob_info": 1, "per_object_pooled_blob_info": 1, "storage_pool_info": 1,
    });
    assert_eq!(json["bulk_load"]["files"], files);
    let levels: Vec<_> = json["zstd"].as_array().expect("an array").iter().collect();
    assert_eq!(levels.len(), 2);
    assert_eq!(levels[1]["level"], 19);
    assert!(
        levels
            .iter()
            .all(|it| it["ratio"].as_f64().is_some_and(|it| it > 1.0)),
        "{json}"
    );
    assert_eq!(
        fs::read(dir.path().join("o.bin")).expect("kept"),
        fixture_bytes("sealed.bin")
    );
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11", "o.bin"]);
}

#[test]
fn bench_can_skip_bulk_load_and_compression() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let args = ["--skip-bulk-load", "--zstd-levels", "none", "--json"];
    let json = bench_in(dir.path(), &args).exits(0).json();
    assert_eq!(json["bulk_load"], serde_json::Value::Null);
    assert_eq!(json["zstd"], serde_json::json!([]));
    for levels in ["0", "23", "x", "1,,3", ""] {
        bench_in(dir.path(), &["--zstd-levels", levels]).refused(2, &["from 1 to 22"]);
    }
}

#[test]
fn bench_refuses_to_overwrite_an_existing_output_file() {
    let dir = temp_dir();
    checkpoint(dir.path());
    fs::write(dir.path().join("there.bin"), "precious").expect("write");
    bench_in(dir.path(), &["--output", "there.bin"]).refused(3, &["there.bin", "exists"]);
    assert_eq!(
        fs::read(dir.path().join("there.bin")).expect("read"),
        b"precious"
    );
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11", "there.bin"]);
}

#[test]
fn bench_uses_the_given_scratch_directory_and_fails_if_it_is_missing() {
    let dir = temp_dir();
    checkpoint(dir.path());
    fs::create_dir(dir.path().join("scratch")).expect("mkdir");
    let json = bench_in(dir.path(), &["--scratch-dir", "scratch", "--json"])
        .exits(0)
        .json();
    assert!(
        json["scratch"]
            .as_str()
            .is_some_and(|it| it.contains("scratch/")),
        "{json}"
    );
    bench_in(dir.path(), &["--scratch-dir", "no/such"]).refused(3, &["no/such", "--scratch-dir"]);
}

#[test]
fn bench_deletes_only_the_scratch_directories_of_killed_runs() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let left = dir.path().join(".blob-snapshot-bench-killed");
    let used = dir.path().join(".blob-snapshot-bench-in-use");
    let foreign = dir.path().join(".blob-snapshot-bench-not-ours");
    for path in [&left, &used, &foreign] {
        fs::create_dir(path).expect("mkdir");
        fs::write(path.join("snapshot.bin"), "x").expect("write");
    }
    fs::write(left.join("lock"), "").expect("write");
    let lock = fs::File::create(used.join("lock")).expect("create");
    lock.try_lock().expect("nobody else has it");
    bench_in(dir.path(), &["--zstd-levels", "none"]).exits(0);
    assert!(
        !left.exists() && used.exists() && foreign.exists(),
        "{:?}",
        names(dir.path())
    );
}

/// Runs `script` where `disk` is a file system of 200 MiB with a copy of the checkpoint. `$0` is
/// the binary. `None` if mounting is not permitted.
fn with_small_disk(script: &str) -> Option<Outcome> {
    let probe = Command::new("unshare").args(["-rm", "true"]).output();
    if !probe.is_ok_and(|probe| probe.status.success()) {
        test_support::skip("mounting is not permitted");
        return None;
    }

    let dir = temp_dir();
    checkpoint(dir.path());
    let script = format!(
        "mkdir disk; mount -t tmpfs -o size=200m none disk
         cp -R checkpoint_epoch_11 disk; {script}"
    );
    let mut command = cleaned(Command::new("unshare"));
    command.args(["-rm", "sh", "-ec", &script]);
    command.arg(blob_snapshot().get_program());
    Some(run(command.current_dir(&dir).env("TMPDIR", dir.path())))
}

#[test]
fn bench_tells_the_user_if_it_measures_a_disk_that_does_not_hold_the_database() {
    // The node's database is the whole disk, so there is no place next to it.
    let script = r#"cp checkpoint_epoch_11/* disk; "$0" bench disk/checkpoint_epoch_11"#;
    let Some(outcome) = with_small_disk(script) else {
        return;
    };
    assert!(outcome.exits(0).text().contains("measure another disk"));
}

#[test]
fn bench_does_not_write_to_the_nodes_disk_if_it_is_nearly_full() {
    let bench = |used: &str, options: &str| {
        with_small_disk(&format!(
            r#"fallocate -l {used} disk/slivers; "$0" bench disk/checkpoint_epoch_11 {options}"#
        ))
    };
    let Some(roomy) = bench("1M", "--json") else {
        return;
    };
    assert_eq!(roomy.exits(0).json()["on_database_disk"], true);

    // The files would fit into the remaining 19 MiB.
    let nearly_full = |options| bench("181M", options).expect("permitted");
    assert_eq!(
        nearly_full("--json").exits(0).json()["on_database_disk"],
        false
    );
    for option in ["--scratch-dir disk", "--output disk/kept.bin"] {
        nearly_full(option).refused(3, &["must stay free for the node"]);
    }
}

/// A command that runs `bench` under `strace` with `options`, and writes the trace to `dir/calls`.
fn traced_bench(dir: &Path, options: &[&str]) -> Command {
    traced(dir, options, &bench_of_checkpoint())
}

fn bench_of_checkpoint() -> Command {
    let mut bench = blob_snapshot();
    bench.args(["bench", "checkpoint_epoch_11"]);
    bench
}

fn traced(dir: &Path, options: &[&str], program: &Command) -> Command {
    let mut command = cleaned(Command::new("strace"));
    command.current_dir(dir).args(["-o", "calls"]).args(options);
    command.arg(program.get_program()).args(program.get_args());
    command
}

#[test]
fn bench_stops_after_a_failed_bulk_load() {
    if !can_trace_or_skip() {
        return;
    }
    let dir = temp_dir();
    checkpoint(dir.path());

    // The snapshot fits within this limit, but the bulk load requires more than 1 MiB. The limit
    // must not apply to `strace`, whose log can be larger.
    let bench = limited("512", &mut bench_of_checkpoint());
    let mut bench = traced(dir.path(), &["-f", "-e", "trace=%file"], &bench);
    run(&mut bench).refused(3, &["cannot restore", "ulimit -f"]);

    let calls = fs::read_to_string(dir.path().join("calls")).expect("a trace");
    assert!(calls.contains("snapshot.bin"), "{calls}");
    assert!(!calls.contains("level-1.zst"), "{calls}");
}

/// NFS and FUSE cannot delete a directory that contains an open file.
#[test]
fn bench_closes_its_lock_file_before_deleting_it() {
    if !can_trace_or_skip() {
        return;
    }
    let dir = temp_dir();
    checkpoint(dir.path());
    // With `-y`, strace shows the path of each file descriptor, and whether the file is deleted.
    run(&mut traced_bench(dir.path(), &["-y", "-e", "trace=close"])).exits(0);

    let calls = fs::read_to_string(dir.path().join("calls")).expect("a trace");
    let close = calls.lines().rfind(|call| call.contains("/lock"));
    assert!(
        close.is_some_and(|call| !call.contains("(deleted)")),
        "{close:?}"
    );
}

#[test]
fn bench_rejects_stdout_and_dev_null_as_its_output_file() {
    let dir = temp_dir();
    checkpoint(dir.path());
    for output in ["-", "/dev/null"] {
        bench_in(dir.path(), &["--output", output]).refused(3, &["its output", "name a file"]);
    }
}

#[test]
fn bench_compresses_at_each_given_level() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let args = ["--skip-bulk-load", "--zstd-levels", "1,9", "--json"];
    let json = bench_in(dir.path(), &args).exits(0).json();

    // `bench` also writes the frame's checksum.
    const CHECKSUM_BYTES: usize = 4;
    let snapshot = fixture_bytes("sealed.bin");
    let size_at = |level| {
        let frame = zstd::encode_all(snapshot.as_slice(), level).expect("compressed");
        frame.len() + CHECKSUM_BYTES
    };
    assert_ne!(size_at(1), size_at(9));
    assert_eq!(json["zstd"][0]["compressed"], size_at(1), "{json}");
    assert_eq!(json["zstd"][1]["compressed"], size_at(9), "{json}");
}

#[test]
fn bench_says_whether_the_file_digest_includes_an_event_cursor() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let digest_with_note = |options: &[&str], note: &str| {
        let args = [&["--skip-bulk-load", "--zstd-levels=none"], options].concat();
        let outcome = bench_in(dir.path(), &args).exits(0);
        assert!(outcome.stderr.contains(note), "{}", outcome.stderr);
        let text = outcome.text();
        let line = text.lines().find(|line| line.starts_with("file digest"));
        line.expect("a file digest").to_owned()
    };

    let plain = digest_with_note(&[], "includes no event cursor");
    let cursor = crate::support::cursor();
    let given = digest_with_note(
        &cursor.each_ref().map(String::as_str),
        "cursor from the options",
    );
    assert_ne!(plain, given);

    fs::write(db.join("BOUNDARY"), boundary_record()).expect("written");
    assert_eq!(
        digest_with_note(&[], "cursor that the node recorded"),
        given
    );
    assert_eq!(
        digest_with_note(&["--next-event-index=0"], "includes no event cursor"),
        plain
    );
}
