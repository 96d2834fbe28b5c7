//! Tests that the system calls which make a result durable are really made, and in the right order.

use std::path::{Path, PathBuf};
use std::process::Command;

const NODE: &str = env!("CARGO_BIN_EXE_reference-node");

/// A system call that changes or syncs a file, and the file's path below the test's directory.
#[derive(Debug, PartialEq)]
struct Call {
    name: String,
    path: PathBuf,
}

impl Call {
    fn syncs(&self, path: &str) -> bool {
        self.name == "fsync" && self.path == Path::new(path)
    }

    /// Whether this gives a file the name `path`.
    fn names(&self, path: &str) -> bool {
        let is_naming = self.name.starts_with("rename") || self.name.starts_with("link");
        is_naming && self.path == Path::new(path)
    }
}

/// Runs `program` in `dir` with the words of `line`. It must succeed.
fn calls(dir: &Path, program: &Path, line: &str) -> Vec<Call> {
    let dir = dir.canonicalize().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_fault-injection"))
        .args(["watch", "--below", ".", "--kind", "kill", "--"])
        .arg(program)
        .args(line.split(' '))
        .current_dir(&dir)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (listed, _) = text
        .split_once("Code(0)\n")
        .unwrap_or_else(|| panic!("{text}"));

    let call = |line: &str| {
        let words: Vec<&str> = line.splitn(3, ' ').collect();
        Call {
            name: words[1].to_owned(),
            path: Path::new(words[2]).strip_prefix(&dir).unwrap().to_owned(),
        }
    };
    listed.lines().map(call).collect()
}

fn blob_snapshot(dir: &Path, line: &str) -> Vec<Call> {
    calls(dir, &Path::new(NODE).with_file_name("blob-snapshot"), line)
}

/// The arguments of a node in `node` that passes one boundary, and writes the snapshot of epoch 2.
const FOLLOW: &str = "follow --dir node --mode live --events-per-epoch 20 --settle --epochs 1";

fn follow(dir: &Path) -> Vec<Call> {
    calls(dir, NODE.as_ref(), FOLLOW)
}

const SNAPSHOTS: &str = "node/blob_info_snapshots";
const SNAPSHOT: &str = "node/blob_info_snapshots/snapshot_epoch_2.bin";

/// The calls after the last one that gives a file the name `path`.
#[track_caller]
fn after_naming<'a>(calls: &'a [Call], path: &str) -> &'a [Call] {
    let index = calls.iter().rposition(|call| call.names(path));
    &calls[index.unwrap_or_else(|| panic!("no {path} in {calls:#?}")) + 1..]
}

#[test]
fn restore_syncs_the_directory_directly_after_the_switch() {
    let dir = tempfile::tempdir().unwrap();
    follow(dir.path());
    std::fs::copy(dir.path().join(SNAPSHOT), dir.path().join("s.bin")).unwrap();

    for (db, options) in [("new", ""), ("node", " --replace-tables")] {
        let calls = blob_snapshot(dir.path(), &format!("restore s.bin --db {db}{options}"));
        // The cleanup syncs too, but a failure there is only a warning.
        let next = &after_naming(&calls, &format!("{db}/CURRENT"))[0];
        assert!(next.syncs(db), "{next:?}");
    }
}

#[test]
fn bootstrap_syncs_the_snapshot_that_it_keeps_before_it_renames_it() {
    let dir = tempfile::tempdir().unwrap();
    follow(dir.path());
    std::fs::create_dir(dir.path().join("store")).unwrap();
    blob_snapshot(
        dir.path(),
        &format!("publish {SNAPSHOT} --to store --n-shards 10"),
    );

    let calls = blob_snapshot(dir.path(), "bootstrap --peer store --db db");
    let after = after_naming(&calls, "db/blob_info_snapshots/RESTORED_SNAPSHOT");
    let before = &calls[..calls.len() - after.len()];
    assert!(before.iter().any(|call| call.syncs("db.snapshot.part")));
    assert!(
        after
            .iter()
            .any(|call| call.syncs("db/blob_info_snapshots"))
    );
}

#[test]
fn hook_syncs_the_directory_after_it_names_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let calls = follow(dir.path());
    let mut after = after_naming(&calls, SNAPSHOT).iter();
    let next = after.find(|call| call.path.starts_with(SNAPSHOTS)).unwrap();
    assert!(next.syncs(SNAPSHOTS), "{next:?}");
}

#[test]
fn hook_syncs_the_directory_before_it_hands_over_the_snapshot_of_a_killed_node() {
    let dir = tempfile::tempdir().unwrap();
    // The finisher runs only if more events follow the boundary.
    let longer = FOLLOW.replace("--epochs 1", "--epochs 2 --kill-at-point finisher");
    let mut killed = Command::new(NODE);
    killed.args(longer.split(' '));
    assert!(!killed.current_dir(&dir).output().unwrap().status.success());
    assert!(dir.path().join(SNAPSHOT).exists());

    // The node replays the boundary. It writes no file, so nothing else syncs the directory.
    let mut calls = follow(dir.path());
    calls.retain(|call| call.path.starts_with(SNAPSHOTS));
    // The marker of an attempt has to outlast only a crash of the process.
    calls.retain(|call| !call.path.to_string_lossy().contains("attempt-"));
    assert!(!calls.is_empty());
    assert!(calls.iter().all(|call| call.syncs(SNAPSHOTS)), "{calls:#?}");
}
