//! Lists the system calls with which a program changes or syncs files.

use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) const NODE: &str = env!("CARGO_BIN_EXE_reference-node");

/// A system call that changes or syncs a file, and the file's path below the test's directory.
#[derive(Debug, PartialEq)]
pub(crate) struct Call {
    pub(crate) name: String,
    pub(crate) path: PathBuf,
}

impl Call {
    pub(crate) fn syncs(&self, path: impl AsRef<Path>) -> bool {
        self.name == "fsync" && self.path == path.as_ref()
    }

    pub(crate) fn is_write(&self) -> bool {
        ["write", "pwrite64", "copy_file_range"].contains(&self.name.as_str())
    }

    /// Returns whether this call renames or links a file to `path`.
    pub(crate) fn names(&self, path: impl AsRef<Path>) -> bool {
        let is_naming = self.name.starts_with("rename") || self.name.starts_with("link");
        is_naming && self.path == path.as_ref()
    }
}

/// Runs `program` in `dir` with the space-separated arguments in `line`, and returns its calls. The
/// program must succeed.
pub(crate) fn calls(dir: &Path, program: &Path, line: &str) -> Vec<Call> {
    let dir = dir.canonicalize().unwrap();
    // Without `--at`, nothing is killed. `--kind` only selects the calls to list.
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

    // Each line has the call's number, name and path.
    let parse_call = |line: &str| {
        let words: Vec<&str> = line.splitn(3, ' ').collect();
        Call {
            name: words[1].to_owned(),
            path: Path::new(words[2]).strip_prefix(&dir).unwrap().to_owned(),
        }
    };
    listed.lines().map(parse_call).collect()
}

pub(crate) fn blob_snapshot(dir: &Path, line: &str) -> Vec<Call> {
    calls(dir, &Path::new(NODE).with_file_name("blob-snapshot"), line)
}

/// Arguments for `reference-node`: create a database in the directory `node`, pass one boundary,
/// and write the snapshot of epoch 2.
pub(crate) const FOLLOW: &str =
    "follow --dir node --mode live --events-per-epoch 20 --settle --epochs 1";

pub(crate) fn follow(dir: &Path) -> Vec<Call> {
    calls(dir, NODE.as_ref(), FOLLOW)
}

pub(crate) const SNAPSHOTS: &str = "node/blob_info_snapshots";
pub(crate) const SNAPSHOT: &str = "node/blob_info_snapshots/snapshot_epoch_2.bin";
