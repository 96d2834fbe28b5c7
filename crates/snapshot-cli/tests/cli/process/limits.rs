//! Little of what the system grants: threads, open files. Never a panic, never an abort.

use std::path::Path;
use std::process::Command;

use test_support::scripted::{Scripted, answer};

use crate::support::{
    blob_snapshot, checkpoint, cleaned, content_digest, fixture, names, run, temp_dir,
};

/// The binary with `args`, under a limit that a shell sets.
fn limited(limit: &str, dir: &Path, args: &[&str]) -> Command {
    let mut shell = cleaned(Command::new("sh"));
    shell
        .current_dir(dir)
        .args(["-c", &format!("{limit}; exec \"$0\" \"$@\"")])
        .arg(blob_snapshot().get_program())
        .args(args);
    shell
}

#[test]
fn digest_reports_that_the_limit_on_open_files_is_too_low() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let db = db.to_str().expect("UTF-8");
    run(&mut limited("ulimit -n 12", dir.path(), &["digest", db]))
        .refused(3, &["the limit is 12", "ulimit -n"]);
}

#[test]
fn restore_and_create_report_that_the_process_file_size_limit_is_too_low() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let (db, snapshot) = (db.display().to_string(), fixture("sealed.bin"));
    let snapshot = snapshot.display().to_string();
    for dry in [&["--dry-run"][..], &[]] {
        let args = [&["restore", &snapshot, "--db", "new"], dry].concat();
        run(&mut limited("ulimit -f 16", dir.path(), &args)).refused(
            3,
            &[
                "no table was changed",
                "limit on the size of a file",
                "ulimit -f",
            ],
        );
    }
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11"]);
    // What a shell opened is written as far as it goes.
    let args = ["create", "--db", &db, "--output", "-"];
    let mut command = limited("ulimit -f 16; exec > out.bin", dir.path(), &args);
    run(&mut command).refused(3, &["File too large"]);
}

#[test]
fn output_write_error_is_printed_once() {
    let (dir, elsewhere) = (temp_dir(), temp_dir());
    // Of which no blob ID is computed, in a temporary file that would be too long before the page
    // is.
    let db = checkpoint(elsewhere.path()).display().to_string();
    for (command, output) in [("report", "page.html"), ("dump", "rows.jsonl")] {
        let args = [command, &db, "-o", output];
        let told =
            run(&mut limited("ulimit -f 10", dir.path(), &args)).refused(3, &[output, "ulimit -f"]);
        assert_eq!(
            told.stderr.matches("cannot write").count(),
            1,
            "{}",
            told.stderr
        );
    }
    assert!(names(dir.path()).is_empty());
}

/// Limits on the number of processes hold for other users than root only, whom a test cannot
/// become. A stack that no address space has room for is the same to whoever begins a thread.
#[test]
fn commands_do_not_crash_if_they_cannot_start_a_thread() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let db = db.to_str().expect("UTF-8");
    let snapshot = fixture("sealed.bin");
    let snapshot = snapshot.to_str().expect("UTF-8");
    for args in [
        &["digest", snapshot][..],
        &["verify", snapshot],
        &["inspect", snapshot],
        &["digest", db],
        &["create", "--db", db, "--epoch", "11", "--output", "x.bin"],
        &[
            "create",
            "--db",
            db,
            "--epoch",
            "11",
            "--output",
            "x.bin.zst",
        ],
        &["check", "--db", db],
        &["diff", snapshot, snapshot],
        &["diff", db, snapshot],
        &["fingerprint", snapshot],
        &["dump", snapshot],
        &["restore", snapshot, "--db", "new"],
    ] {
        let mut command = blob_snapshot();
        command
            .current_dir(dir.path())
            .env("RUST_MIN_STACK", "100000000000000")
            .args(args);
        let outcome = run(&mut command);
        match outcome.code {
            Some(0) => {}
            Some(3) => assert!(
                outcome.stderr.contains("ulimit -u"),
                "{args:?}: {}",
                outcome.stderr
            ),
            code => panic!("{args:?}: {code:?}, {}", outcome.stderr),
        }
        if args == ["digest", snapshot] {
            assert!(
                outcome.text().starts_with(&content_digest()),
                "{}",
                outcome.text()
            );
        }
    }
}

#[test]
fn fetch_resolves_a_host_name_even_if_it_cannot_start_a_thread() {
    let dir = temp_dir();
    let server = Scripted::start(|_| answer(404, ""));
    let mirror = server.url().replace("127.0.0.1", "localhost");

    let mut command = blob_snapshot();
    command
        .current_dir(dir.path())
        .env("RUST_MIN_STACK", "100000000000000")
        .args(["fetch", "--from", &mirror, "--epoch", "3", "-o", "x.bin"])
        .args(["--expect-blob-id", &"A".repeat(43)]);
    run(&mut command).refused(3, &["localhost"]);
    assert!(!server.heads().is_empty());
}
