//! Outputs that cannot be written: exists, no directory, disk full, no permission, nobody reads.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::support::{
    Outcome, blob_snapshot, checkpoint, cleaned, fixture_bytes, names, run, temp_dir,
};

const BIN: &str = env!("CARGO_BIN_EXE_blob-snapshot");

fn create_in(dir: &Path, args: &[&str]) -> Outcome {
    let mut command = blob_snapshot();
    command
        .current_dir(dir)
        .args(["create", "--db", "checkpoint_epoch_11"]);
    run(command.args(args))
}

#[test]
fn create_replaces_existing_output_only_with_force() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let output = dir.path().join("there.bin");
    fs::write(&output, "precious").expect("write");
    let words = ["there.bin", "already exists", "--force"];
    create_in(dir.path(), &["--output", "there.bin"]).refused(3, &words);
    assert_eq!(fs::read(&output).expect("read"), b"precious");
    create_in(dir.path(), &["--output", "there.bin", "--force"]).exits(0);
    assert_eq!(
        fs::read(&output).expect("read"),
        fixture_bytes("sealed.bin")
    );
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11", "there.bin"]);
}

#[test]
fn create_fails_if_output_directory_is_missing() {
    let dir = temp_dir();
    checkpoint(dir.path());
    create_in(dir.path(), &["--output", "no/such/o.bin"]).refused(3, &["no/such/o.bin"]);
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11"]);
}

#[test]
fn create_and_bench_reject_output_inside_database() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let before = names(&db);
    let words = ["inside the database", "--output"];
    run(blob_snapshot()
        .current_dir(&db)
        .args(["create", "--db", "."]))
    .refused(2, &words);
    let inside = ["--output", "checkpoint_epoch_11/o.bin"];
    create_in(dir.path(), &inside).refused(2, &words);
    let mut bench = blob_snapshot();
    bench
        .current_dir(dir.path())
        .args(["bench-blob-info-snapshot", "--db-path"]);
    run(bench.arg(&db).args(inside)).refused(2, &words);
    assert_eq!(names(&db), before);
}

#[test]
fn create_leaves_no_file_behind_if_writing_the_output_fails() {
    let dir = temp_dir();
    checkpoint(dir.path());
    create_in(dir.path(), &["--output", "/dev/full"]).refused(3, &["/dev/full", "No space left"]);

    // A limit on the size of files, whose signal is ignored: the write fails.
    let mut limited = cleaned(Command::new("bash"));
    limited.current_dir(dir.path());
    limited.args([
        "-c",
        "trap '' XFSZ && ulimit -f 16 && exec \"$0\" \"$@\"",
        BIN,
    ]);
    limited.args(["create", "--db", "checkpoint_epoch_11", "--output", "o.bin"]);
    run(&mut limited).refused(3, &["o.bin", "ulimit -f"]);
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11"]);
}

#[test]
fn create_fails_and_leaves_nothing_on_full_disk() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    // A file system of 16 KiB that only this process and its children see. Without the right to
    // mount one, the device and the limit above have to do.
    let script = "mount -t tmpfs -o size=16k tmpfs \"$1\" 2>/dev/null || exit 77; \
                  \"$0\" create --db \"$2\" --output \"$1/o.bin\"; code=$?; \
                  ls -A \"$1\"; exit $code";
    let small = dir.path().join("small");
    fs::create_dir(&small).expect("mkdir");
    let mut command = cleaned(Command::new("unshare"));
    command
        .args(["--mount", "--map-root-user", "sh", "-c", script, BIN])
        .arg(&small)
        .arg(&db);
    let outcome = crate::support::run_unjudged(&mut command);
    if outcome.code == Some(77) || outcome.stderr.contains("unshare") {
        test_support::skip(&format!("mounting is not permitted: {}", outcome.stderr));
        return;
    }
    let outcome = outcome.refused(3, &["o.bin", "free"]);
    assert_eq!(outcome.text(), "", "nothing is left");
}

#[test]
fn create_fails_without_permission_for_output_or_database() {
    let dir = temp_dir();
    set_mode(dir.path(), 0o755);
    let db = checkpoint(dir.path());
    let locked = dir.path().join("locked");
    fs::create_dir(&locked).expect("mkdir");
    set_mode(&locked, 0o555);
    let mut command = as_nobody(dir.path());
    command
        .args(["create", "--db"])
        .arg(&db)
        .arg("--output")
        .arg(locked.join("o.bin"));
    run(&mut command).refused(3, &["locked/o.bin", "ermission"]);
    assert_eq!(names(&locked), [""; 0]);

    // And a database that may not be read.
    set_mode(&db, 0o000);
    let mut command = as_nobody(dir.path());
    command.args(["create", "--output", "-", "--db"]).arg(&db);
    run(&mut command).refused(3, &["checkpoint_epoch_11", "Permission denied"]);
    set_mode(&db, 0o755);
    set_mode(&locked, 0o755);
}

#[test]
fn hint_tells_the_owner_of_an_unreadable_file_to_change_its_mode() {
    let dir = temp_dir();
    set_mode(dir.path(), 0o755);
    // The file's directory belongs to root, but that is not the cause.
    let file = tempfile::NamedTempFile::new_in("/tmp").expect("created");
    set_mode(file.path(), 0o200);
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(&file, Some(65534), None).expect("chown");
    }

    let outcome = run(as_nobody(dir.path()).arg("verify").arg(file.path()));
    outcome.refused(3, &["has mode 200", "chmod u+r"]);
}

/// A command that runs the binary as an unprivileged user. Root bypasses file permissions, so under
/// root the command runs as the user `nobody`. If that user has no access to the build directory,
/// `dir` gets a copy of the binary.
pub(crate) fn as_nobody(dir: &Path) -> Command {
    const NOBODY: [&str; 5] = ["--reuid", "65534", "--regid", "65534", "--clear-groups"];
    static CAN_RUN_IN_PLACE: LazyLock<bool> = LazyLock::new(|| {
        let mut probe = Command::new("setpriv");
        run(probe.args(NOBODY).args(["test", "-x", BIN])).code == Some(0)
    });

    if !rustix::process::geteuid().is_root() {
        return blob_snapshot();
    }
    let mut bin = PathBuf::from(BIN);
    if !*CAN_RUN_IN_PLACE {
        bin = dir.join("blob-snapshot");
    }
    if !bin.exists() {
        test_support::copy_program(BIN.as_ref(), &bin);
    }

    let mut command = cleaned(Command::new("setpriv"));
    command
        .args(NOBODY)
        .env("PATH", crate::support::search_path_with(&bin))
        .arg(bin);
    command
}

pub(crate) fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("chmod");
}

#[test]
fn create_to_stdout_fails_on_broken_pipe() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command = blob_snapshot();
    command
        .args(["create", "--output", "-", "--db"])
        .arg(&db)
        .stdout(writer);
    run(&mut command).refused(3, &["cannot write the snapshot", "Broken pipe"]);
}
