//! The dry run of a repair looks for a snapshot while the node runs, and says when to stop it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use snapshot_format::Epoch;

use crate::inputs::node_state::corrupt_first_blocks;
use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::{cleaned, names, run, words};

const DRY_RUN: &str = "bootstrap --config node.yaml --replace-tables --keep-old --dry-run";
const STOP: &str = "a snapshot is available, and the other checks need a stopped node";
const DO_NOT_STOP: &str = "do not stop the node until this dry run says";

/// A running node with a corrupt block. The store `peer` has its snapshot, and `store` has none.
fn damaged_node() -> Host {
    let mut host = Host::new(2);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    host.running = Some(host.open("db"));
    corrupt_first_blocks(&host, "per_object_blob_info");
    host
}

fn confirm_own_snapshot(host: &Host) {
    let hash = run(Command::new("sha256sum").arg(host.path(SNAPSHOT))).text();
    let line = format!("6 {}\n", &hash[..64]);
    fs::write(host.path("blob-snapshot-reference"), line.repeat(2)).expect("written");
}

/// The size and the time of change of everything below `dir`, except RocksDB's `LOG`, which the
/// node itself flushes. No file is opened, because closing `LOCK` would release the node's lock.
fn files_below(dir: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let mut files = BTreeMap::new();
    for name in names(dir).into_iter().filter(|name| name != "LOG") {
        let path = dir.join(name);
        let metadata = path.metadata().expect("it exists");
        if metadata.is_dir() {
            files.extend(files_below(&path));
        }
        files.insert(path, (metadata.len(), metadata.modified().expect("a time")));
    }
    files
}

#[test]
fn dry_run_on_a_running_node_finds_a_snapshot_and_changes_no_file() {
    let mut host = damaged_node();
    confirm_own_snapshot(&host);
    let lines = [format!("{DRY_RUN} --peer peer"), DRY_RUN.to_owned()];

    let before = files_below(&host.path(""));
    for line in &lines {
        let outcome = host.run(line).refused(3, &["is in use", STOP]);
        assert!(!outcome.stderr.contains(DO_NOT_STOP), "{outcome:?}");
        assert!(!outcome.text().contains("preflight"), "{outcome:?}");
        assert_eq!(files_below(&host.path("")), before, "{line}");
    }

    host.running = None;
    for line in &lines {
        let plan = host.run(line).exits(0).text();
        assert!(plan.contains("preflight passed"), "{plan}");
    }
}

#[test]
fn dry_run_on_a_running_node_downloads_no_snapshot() {
    let host = damaged_node();
    let mut snapshot = test_support::rows::snapshot(Epoch(6), 1000);
    fs::write(host.path("large.bin"), &snapshot).expect("written");
    host.run("publish large.bin --to store").exits(0);

    // Only a download finds a corrupt byte far behind the header.
    let mut files = files_below(&host.path("store")).into_iter();
    let published = files.find(|(_, (size, _))| *size == snapshot.len() as u64);
    let (published, _) = published.expect("the snapshot");
    *snapshot.last_mut().expect("not empty") ^= 1;
    fs::write(published, snapshot).expect("written");

    host.run(&format!("{DRY_RUN} --peer store"))
        .refused(3, &[STOP]);
    host.run("fetch --peer store -o fetched.bin")
        .refused(1, &["it sent wrong bytes"]);
}

#[test]
fn dry_run_on_a_running_node_without_a_snapshot_says_not_to_stop_it() {
    let host = damaged_node();
    let line = format!("{DRY_RUN} --peer peer --peer store");
    let words_of_refusal = ["has 0 of the 2 lines", "more than half", DO_NOT_STOP];
    let outcome = host.run(&line).refused(1, &words_of_refusal);
    assert!(!outcome.stderr.contains(STOP), "{outcome:?}");

    // A terminal has its own text for peers without a winner.
    let mut python = cleaned(Command::new("python3"));
    python
        .args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])"])
        .args(["sh", "-c", "stty cols 200 rows 50; exec \"$0\" \"$@\""])
        .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
        .args(words(&line));
    let screen = run(python.current_dir(host.path(""))).text();
    assert!(screen.contains(DO_NOT_STOP), "{screen}");
}

#[test]
fn status_advises_the_dry_run_before_the_stop_whatever_the_sources() {
    let host = damaged_node();
    for sources in ["", " --peer peer", " --peer peer --peer store"] {
        let line = format!("status --config node.yaml --state state{sources}");
        let advice = "--dry-run`; if the node is running, stop it only when that dry run says so";
        let stderr = host.run(&line).refused(3, &[advice]).stderr;
        assert!(!stderr.contains("stop the node"), "{stderr}");
        assert!(!stderr.contains("--answers"), "{stderr}");
    }
}
