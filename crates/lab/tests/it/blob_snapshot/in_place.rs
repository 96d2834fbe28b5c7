//! Tests the commands on checkpoints where the hook puts them: inside a running node's database.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use lab::follow::Message;
use snapshot_file::lock::{self, LockState};
use snapshot_format::ObjectId;

use super::{blob_snapshot, run};
use crate::support::dir;

/// A node that has just started epoch 4, and runs until this is dropped.
struct RunningNode {
    process: Child,
    db: PathBuf,
    lost_row: Option<ObjectId>,
}

fn follow(db: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_reference-node"));
    command
        .args(["follow", "--mode=checkpoint", "--dir"])
        .arg(db);
    command
}

impl RunningNode {
    fn start(home: &Path, options: &[&str]) -> Self {
        let db = home.join("db");
        let process = follow(&db)
            .args(["--epochs=3", "--keep-running"])
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut node = Self {
            process,
            db,
            lost_row: None,
        };

        for line in BufReader::new(node.process.stdout.take().unwrap()).lines() {
            match serde_json::from_str(&line.unwrap()).unwrap() {
                Message::LostRow { object_id } => node.lost_row = Some(object_id),
                Message::Ended { .. } => return node,
                _ => {}
            }
        }
        panic!("the node has failed");
    }

    fn checkpoint(&self) -> PathBuf {
        self.db.join("blob_info_snapshots/checkpoint_epoch_4")
    }

    fn is_running(&self) -> bool {
        matches!(lock::holder(&self.db).unwrap(), LockState::Held { .. })
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        // This closes the node's standard input.
        let _ = self.process.wait();
    }
}

/// All paths below `dir`, except the files that a running node may still compact or delete.
fn tree(dir: &Path) -> BTreeSet<PathBuf> {
    let mut paths = BTreeSet::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let is_numbered = path.file_name().unwrap().as_encoded_bytes()[0] == b'0';
        if is_numbered && !dir.ends_with("checkpoint_epoch_4") {
            continue;
        }
        if path.is_dir() {
            paths.extend(tree(&path));
        }
        paths.insert(path);
    }
    paths
}

#[test]
fn bench_command_prints_digests_that_show_which_of_three_running_nodes_lost_a_row() {
    let dir = dir();
    let nodes = [
        RunningNode::start(&dir.path().join("a"), &[]),
        RunningNode::start(&dir.path().join("b"), &[]),
        RunningNode::start(&dir.path().join("c"), &["--lose-row-before=4"]),
    ];
    let before = tree(dir.path());

    let [a, b, c] = nodes.each_ref().map(|node| {
        let mut bench = blob_snapshot();
        bench.args(["bench-blob-info-snapshot", "--db-path"]);
        let (report, stderr) = run(bench.arg(node.checkpoint()), 0);
        let report = String::from_utf8(report).unwrap();
        assert!(report.contains("bulk load into a database"), "{report}");
        assert!(!report.contains("another disk"), "{report}");
        assert!(!stderr.contains("warning"), "{stderr}");
        report.lines().next().unwrap().to_owned()
    });
    assert!(a.starts_with("content digest "), "{a}");
    assert_eq!(a, b);
    assert_ne!(a, c);

    let checkpoints = [nodes[0].checkpoint(), nodes[2].checkpoint()];
    let (diff, _) = run(blob_snapshot().arg("diff").args(checkpoints), 1);
    let diff = String::from_utf8(diff).unwrap();
    let lost_row = nodes[2].lost_row.unwrap().to_string();
    assert!(diff.contains(&lost_row), "{diff}");

    assert!(nodes.iter().all(RunningNode::is_running));
    assert_eq!(tree(dir.path()), before);
}

#[test]
fn commands_read_a_checkpoint_by_a_relative_path_without_changing_any_file() {
    let dir = dir();
    let node = RunningNode::start(&dir.path().join("node"), &[]);
    let checkpoint = node.checkpoint();
    let temporary = dir.path().join("tmp");
    fs::create_dir(&temporary).unwrap();
    let before = tree(dir.path());

    let (rows, _) = run(blob_snapshot().arg("dump").arg(&checkpoint), 0);
    let rows = String::from_utf8(rows).unwrap();
    let object_id = &rows[rows.find("0x").unwrap()..][..66];
    let get = format!("get DB --object-id {object_id}");
    let lines = [
        "bench DB --zstd-levels none",
        "check DB",
        "check DB --files",
        "create DB --output -",
        "digest DB",
        "dump DB",
        "fingerprint DB",
        &get,
        "inspect DB",
        "invalid-blobs DB --output -",
        "report DB --output -",
    ];
    let places = [
        (checkpoint.as_path(), "."),
        (checkpoint.parent().unwrap(), "checkpoint_epoch_4/"),
        (&node.db, "blob_info_snapshots/checkpoint_epoch_4"),
    ];
    for (working_directory, path) in places {
        for line in lines {
            let mut command = blob_snapshot();
            command.current_dir(working_directory);
            command.env("TMPDIR", &temporary);
            let (_, stderr) = run(command.args(line.replace("DB", path).split(' ')), 0);
            assert!(!stderr.contains("warning"), "{line}: {stderr}");
            assert_eq!(tree(dir.path()), before, "{line}");
        }
    }
}

/// Asserts that no snapshot of `db` is written with its label, and that comparisons warn.
#[track_caller]
fn assert_mislabeled(db: &Path, reason: &str) {
    let output = db.with_file_name("snapshot.bin");
    let write = |name: &str| {
        let mut command = blob_snapshot();
        command.arg(name).arg(db).arg("--output").arg(&output);
        command
    };
    for name in ["create", "bench"] {
        let (_, stderr) = run(&mut write(name), 3);
        assert!(stderr.contains(reason), "{stderr}");
        assert!(!output.exists());
    }

    let (_, stderr) = run(blob_snapshot().arg("digest").arg(db), 0);
    assert!(stderr.contains(reason), "{stderr}");

    let as_hinted = ["--epoch=4", "--next-event-index=0"];
    let (_, stderr) = run(write("create").args(as_hinted), 0);
    assert!(stderr.contains("a node cannot resume"), "{stderr}");
    fs::remove_file(output).unwrap();
}

#[test]
fn create_command_rejects_a_checkpoint_that_a_node_has_used_as_its_database() {
    let dir = dir();
    let db = dir.path().join("rolled-back");
    let checkpoint = RunningNode::start(dir.path(), &[]).checkpoint();
    fs::rename(checkpoint, &db).unwrap();

    let within_epoch = ["--epochs=4", "--kill-at-point=event", "--passes=30"];
    follow(&db).args(within_epoch).output().unwrap();
    assert_mislabeled(&db, "but its BOUNDARY file gives event 182");
    // The epoch alone does not make the recorded cursor right.
    run(
        blob_snapshot()
            .args(["create", "--epoch=4", "-o", "-"])
            .arg(&db),
        3,
    );

    run(follow(&db).arg("--epochs=5"), 0);
    assert_mislabeled(&db, "records epoch 6, but its BOUNDARY file gives epoch 4");

    fs::remove_file(db.join("BOUNDARY")).unwrap();
    for epoch in [5, 8] {
        let renamed = db.with_file_name(format!("checkpoint_epoch_{epoch}"));
        fs::rename(&db, &renamed).unwrap();
        assert_mislabeled(&renamed, &format!("but its name gives epoch {epoch}"));
        fs::rename(&renamed, &db).unwrap();
    }
}
