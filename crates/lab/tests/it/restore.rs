//! Tests by the supervisor that `restore` does not touch files which it must leave alone.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::expecting;

fn fixture(name: &str) -> PathBuf {
    let fixtures = "../snapshot-store/tests/fixtures/node-b";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(fixtures);
    path.join(name)
}

/// Closing a file drops all locks that the process has on it, so `restore` must not open and close
/// a locked one.
#[test]
fn restore_does_not_reopen_the_lock_file_while_holding_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let supervisor = Path::new(env!("CARGO_BIN_EXE_fault-injection"));
    let restore = |command: &mut Command, name: &str, more: &[&str]| {
        command.arg("restore").arg(fixture(name));
        command.args(["--db", "db"]).args(more);
        let output = command.current_dir(dir.path()).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let program = supervisor.with_file_name("blob-snapshot");
    restore(
        &mut Command::new(&program),
        "sealed.bin",
        &["--without-cursor"],
    );

    let mut watched = Command::new(supervisor);
    watched.args(["watch", "--below", "db/LOCK", "--"]);
    // This snapshot has an event cursor, so that `restore` has something to write.
    watched.arg(&program);
    let proof = expecting(&fixture("counted.bin"));
    let printed = restore(&mut watched, "counted.bin", &["--replace-tables", &proof]);
    let names: Vec<&str> = printed
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        .collect();
    let last = |name: &str| names.iter().rposition(|found| *found == name);
    assert!(last("openat").is_some(), "{printed}");
    assert_eq!(last("fcntl"), last("openat").map(|at| at + 1), "{printed}");
}
