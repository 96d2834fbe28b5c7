//! Results that cannot be printed: a failure, but for a reader that has gone away.

use std::fs::{self, File};
use std::io;
use std::process::Command;

use crate::support::{TempDir, blob_snapshot, checkpoint, cleaned, fixture, run, temp_dir};

/// Command lines that print something, one or more of each command.
const COMMANDS: [&[&str]; 21] = [
    &["--help"],
    &["--version"],
    &["create", "--help"],
    &["help", "verify"],
    &["completions", "bash"],
    &["man", "--out", "."],
    &["verify", "a.bin"],
    &["verify", "a.bin", "--json"],
    &["inspect", "a.bin"],
    &["digest", "a.bin"],
    &["fingerprint", "a.bin"],
    &["compare", "a.bin", "a.bin"],
    &["diff", "a.bin", "a.bin"],
    &["report", "a.bin", "--n-shards=10", "-o", "page.html", "-f"],
    &["report", "a.bin", "--n-shards=10", "-o", "-"],
    &["dump", "a.bin"],
    &["dump", "a.bin", "--format", "parquet"],
    &[
        "convert",
        "a.bin",
        "--framing",
        "sealed",
        "-o",
        "c.bin",
        "-f",
    ],
    &[
        "split",
        "a.bin",
        "--max-chunk-size",
        "9KiB",
        "-o",
        "s.bin",
        "-f",
    ],
    &["join", "a.bin", "-o", "j.bin", "-f"],
    &["check", "--db", "checkpoint_epoch_11"],
];

fn prepared() -> TempDir {
    let dir = temp_dir();
    fs::copy(fixture("sealed.bin"), dir.path().join("a.bin")).expect("copy");
    checkpoint(dir.path());
    dir
}

fn command(dir: &TempDir, args: &[&str]) -> Command {
    let mut command = blob_snapshot();
    command.current_dir(dir.path()).args(args);
    command
}

fn full() -> File {
    File::options()
        .write(true)
        .open("/dev/full")
        .expect("a full device")
}

#[test]
fn commands_fail_if_stdout_is_redirected_to_a_full_device() {
    let dir = prepared();
    for args in COMMANDS {
        let child = command(&dir, args).stdout(full()).output().expect("starts");
        let stderr = String::from_utf8_lossy(&child.stderr);
        assert_eq!(child.status.code(), Some(3), "{args:?}: {stderr}");
        assert!(
            stderr.contains("error") && stderr.contains("No space left"),
            "{args:?}: {stderr}"
        );
    }
    // What was done all the same is said.
    for (args, done) in [
        (
            &["restore", "a.bin", "--db", "new", "--without-cursor"][..],
            "the tables are in the database",
        ),
        (
            &["create", "checkpoint_epoch_11", "-o", "b.bin"],
            "b.bin is complete",
        ),
    ] {
        let child = command(&dir, args).stdout(full()).output().expect("starts");
        let stderr = String::from_utf8_lossy(&child.stderr);
        assert_eq!(child.status.code(), Some(3), "{args:?}: {stderr}");
        assert!(stderr.contains(done), "{args:?}: {stderr}");
    }
    // When standard output carries a snapshot, the result goes to standard error.
    let mut convert = command(
        &dir,
        &["convert", "a.bin", "--framing", "sealed", "-o", "-"],
    );
    let outcome = convert.stderr(full()).output().expect("starts");
    assert_eq!(outcome.status.code(), Some(3));
    // An error that cannot be printed keeps its exit code.
    let mut verify = command(&dir, &["verify", "cut.bin"]);
    fs::write(dir.path().join("cut.bin"), "").expect("written");
    let outcome = verify.stderr(full()).output().expect("starts");
    assert_eq!(outcome.status.code(), Some(1));
}

#[test]
fn commands_ignore_a_broken_stdout_pipe_unless_partial_output_would_be_unusable() {
    let dir = prepared();
    for args in COMMANDS {
        let (reader, writer) = io::pipe().expect("a pipe");
        drop(reader);
        let outcome = command(&dir, args).stdout(writer).output().expect("starts");
        let stderr = String::from_utf8_lossy(&outcome.stderr);
        // A part of a document is of no use, unlike lines.
        let is_document = args[0] == "fingerprint"
            || args.contains(&"parquet")
            || (args[0] == "report" && args.contains(&"-"));
        let code = if is_document { 3 } else { 0 };
        assert_eq!(outcome.status.code(), Some(code), "{args:?}: {stderr}");
        assert_eq!(
            stderr.contains("error: "),
            is_document,
            "{args:?}: {stderr}"
        );
    }
    run(&mut command(&dir, &["verfy"])).exits(2);
}

#[test]
fn commands_fail_if_they_must_write_data_to_a_closed_stdout() {
    let dir = prepared();
    for args in [
        &["create", "checkpoint_epoch_11", "-o", "-"][..],
        &["join", "a.bin", "-o", "-"],
        &["dump", "a.bin"],
        &["report", "a.bin", "--n-shards=10", "-o", "-"],
    ] {
        let mut shell = cleaned(Command::new("sh"));
        let binary = env!("CARGO_BIN_EXE_blob-snapshot");
        let close = ["-c", "exec \"$0\" \"$@\" >&-", binary];
        shell.current_dir(dir.path()).args(close).args(args);
        run(&mut shell).refused(3, &["standard output is closed", "--output"]);
        let null = File::create("/dev/null").expect("opens");
        run(command(&dir, args).stdout(null)).exits(0);
    }
}
