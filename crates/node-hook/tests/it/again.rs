//! The same boundary again after a restart: what is there is kept if it is whole and of this
//! boundary, and replaced if it is not.

use std::fs;
use std::path::Path;

use crate::common::probe::{FnProbe, Recorder};
use crate::common::{
    Node, boundary, files_like, flip, identity, names, truncate, write_rows, written,
};
use crate::logs::logged;
use node_hook::{EpochBoundary, Mode, Outcome, Stage, Step};

#[tokio::test]
async fn replayed_epoch_boundary_keeps_its_existing_checkpoint() {
    let node = Node::new();
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    let record = node.path("checkpoint_epoch_7/BOUNDARY");
    let first = identity(&record);

    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Checkpoint, probe.clone());
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(identity(&record), first);
    assert_eq!(probe.count(Step::MakeCheckpoint), 0);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    assert_eq!(hook.metric("last_epoch"), Some(7.0));
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn replayed_epoch_boundary_reuses_its_snapshot_without_taking_a_checkpoint() {
    for is_started in [true, false] {
        let node = Node::new();
        assert_eq!(node.hook(Mode::Snapshot).boundary(7).await, Outcome::Taken);
        let path = node.path("snapshot_epoch_7.bin");
        let first = identity(&path);

        let probe = Recorder::new();
        let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
        if is_started {
            hook.start().await;
        }
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(identity(&path), first);
        assert_eq!(probe.count(Step::MakeCheckpoint), 0);
        assert_eq!(probe.count(Step::WriteSnapshot), 0);
        // Once, however often it is asked for: the boundary waits.
        assert_eq!(probe.count(Step::ReadSnapshot), 1);
        assert_eq!(node.names(), written(7));
        assert_eq!(hook.metric("last_epoch"), Some(7.0));
        assert_eq!(
            hook.metric("size_bytes"),
            Some(fs::metadata(&path).expect("there").len() as f64)
        );
        assert_eq!(hook.failures(), 0.0);

        // What was read is not believed of a file that was changed since.
        flip(&path, 200);
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(probe.count(Step::MakeCheckpoint), 1);
        assert_eq!(probe.count(Step::SnapshotDone), 1);
    }
}

#[tokio::test]
async fn replayed_epoch_boundary_writes_a_missing_snapshot_from_its_existing_checkpoint() {
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(probe.count(Step::MakeCheckpoint), 0);
    assert_eq!(node.names(), written(7));
    assert!(fs::read(node.path("snapshot_epoch_7.bin")).expect("there") == expected);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn hook_removes_older_snapshots_only_after_the_newest_is_synced_to_disk() {
    let node = Node::new();
    assert_eq!(node.hook(Mode::Snapshot).boundary(7).await, Outcome::Taken);
    let older = node.path("snapshot_epoch_3.bin");
    fs::write(&older, "old").expect("written");

    let probe = Recorder::failing(Step::SyncSnapshotName, 1);
    let hook = node.hook_with_probe(Mode::Snapshot, probe);
    hook.boundary(7).await;
    assert_eq!(hook.failures_in("serialize"), 1.0);
    assert!(older.exists());

    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(node.names(), written(7));
}

#[tokio::test]
async fn replayed_epoch_boundary_removes_superseded_checkpoints_and_snapshots() {
    for mode in [Mode::Checkpoint, Mode::Snapshot] {
        let node = Node::new();
        assert_eq!(node.hook(mode).boundary(7).await, Outcome::Taken);
        for name in ["checkpoint_epoch_5", "checkpoint_epoch_6.tmp"] {
            fs::create_dir(node.path(name)).expect("made");
        }
        for name in ["snapshot_epoch_3.bin", "snapshot_epoch_4.bin.unfinished"] {
            fs::write(node.path(name), "old").expect("written");
        }
        // Not started, so that nothing but the boundary cleans up.
        assert_eq!(node.hook(mode).boundary(7).await, Outcome::Taken);
        let expected: &[&str] = match mode {
            Mode::Checkpoint => &["checkpoint_epoch_7", "snapshot_epoch_3.bin"],
            Mode::Snapshot | Mode::Live => {
                &["snapshot_epoch_7.bin", "snapshot_epoch_7.invalid-blobs"]
            }
        };
        assert_eq!(node.names(), expected);
    }
}

/// Damages the checkpoint of epoch 7 somehow; it must be made again.
async fn replaced(damage: impl FnOnce(&Path)) {
    let node = Node::new();
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    let path = node.path("checkpoint_epoch_7");
    damage(&path);

    let expected = node.snapshot_now(&boundary(7));
    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Checkpoint, probe.clone());
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(probe.count(Step::MakeCheckpoint), 1);
    // The other is told and moved out of the way: an error of the moment looks like damage.
    assert_eq!(hook.failures(), 1.0);
    assert_eq!(
        node.names(),
        ["checkpoint_epoch_7", "checkpoint_epoch_7.unsound"]
    );
    assert!(Node::snapshot_of(&path, &boundary(7)) == expected);
    assert!(path.join("BOUNDARY").exists());
}

#[tokio::test]
async fn replayed_epoch_boundary_replaces_an_empty_checkpoint_directory() {
    replaced(|path| {
        fs::remove_dir_all(path).expect("removed");
        fs::create_dir(path).expect("made");
    })
    .await;
}

#[tokio::test]
async fn replayed_epoch_boundary_replaces_a_checkpoint_without_a_valid_boundary_file() {
    replaced(|path| fs::remove_file(path.join("BOUNDARY")).expect("removed")).await;
    replaced(|path| fs::write(path.join("BOUNDARY"), "{}").expect("written")).await;
    replaced(|path| truncate(&path.join("BOUNDARY"), 1)).await;
}

#[tokio::test]
async fn hook_does_not_discard_a_checkpoint_written_by_newer_software() {
    for field in [r#"{"format_version":127,"#, r#"{"shard":3,"#] {
        let node = Node::new();
        assert_eq!(
            node.hook(Mode::Checkpoint).boundary(7).await,
            Outcome::Taken
        );
        let record = node.path("checkpoint_epoch_7/BOUNDARY");
        let newer = fs::read_to_string(&record)
            .expect("read")
            .replacen('{', field, 1);
        fs::write(&record, &newer).expect("written");
        // A start keeps only the newest corrupt checkpoint.
        fs::create_dir(node.path("checkpoint_epoch_8")).expect("created");

        let hook = node.hook(Mode::Checkpoint);
        hook.start().await;
        assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Checkpoint));
        assert_eq!(node.names(), ["checkpoint_epoch_7", "checkpoint_epoch_8"]);
        assert_eq!(fs::read_to_string(&record).expect("kept"), newer);
    }
}

#[tokio::test]
async fn replayed_epoch_boundary_leaves_an_unreadable_checkpoint_in_place() {
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    let record = node.path("checkpoint_epoch_7/BOUNDARY");
    fs::remove_file(&record).expect("removed");
    // Not even root reads a link to itself.
    std::os::unix::fs::symlink("BOUNDARY", &record).expect("linked");
    let failed = Outcome::Failed(Stage::Checkpoint);
    assert_eq!(hook.boundary(7).await, failed);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
}

#[tokio::test]
async fn replayed_boundary_replaces_a_checkpoint_with_a_missing_or_truncated_sst_file() {
    for number in 0.. {
        let node = Node::new();
        assert_eq!(
            node.hook(Mode::Checkpoint).boundary(7).await,
            Outcome::Taken
        );
        let files = files_like(&node.path("checkpoint_epoch_7"), ".sst");
        assert!(files.len() > 3, "{files:?}");
        let Some(file) = files.get(number) else {
            break;
        };
        let name = file.file_name().expect("a name").to_owned();
        replaced(|path| fs::remove_file(path.join(&name)).expect("removed")).await;
        replaced(|path| truncate(&path.join(&name), 1)).await;
    }
}

#[tokio::test]
async fn replayed_epoch_boundary_replaces_a_checkpoint_with_a_corrupt_manifest() {
    let manifest = |path: &Path| files_like(path, "MANIFEST-").remove(0);
    replaced(|path| fs::remove_file(manifest(path)).expect("removed")).await;
    // An unfinished last record alone costs no row; here tables are missing, too.
    replaced(|path| {
        let length = fs::metadata(manifest(path)).expect("there").len();
        truncate(&manifest(path), length as usize / 2);
    })
    .await;
    replaced(|path| flip(&manifest(path), 40)).await;
    replaced(|path| fs::remove_file(path.join("CURRENT")).expect("removed")).await;
}

#[tokio::test]
async fn replayed_epoch_boundary_replaces_a_checkpoint_taken_at_the_wrong_event() {
    let other = EpochBoundary {
        event_index: 699,
        ..boundary(7)
    };
    for mode in [Mode::Checkpoint, Mode::Snapshot] {
        let node = Node::new();
        let hook = node.hook(Mode::Checkpoint);
        let outcome = hook.capture(other).await;
        assert_eq!(outcome, Outcome::Taken);
        hook.hook.idle().await;
        write_rows(&node.db, 400, 410);
        let expected = node.snapshot_now(&boundary(7));
        assert_eq!(node.hook(mode).boundary(7).await, Outcome::Taken);
        let snapshot = match mode {
            Mode::Checkpoint => Node::snapshot_of(&node.path("checkpoint_epoch_7"), &boundary(7)),
            Mode::Snapshot | Mode::Live => {
                fs::read(node.path("snapshot_epoch_7.bin")).expect("there")
            }
        };
        assert!(snapshot == expected);
    }
}

#[tokio::test]
async fn replayed_boundary_replaces_a_snapshot_that_is_corrupt_or_has_the_wrong_header() {
    let other = EpochBoundary {
        event_index: 699,
        ..boundary(7)
    };
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    let of_another_cursor = node.snapshot_now(&other);
    let of_another_epoch = node.snapshot_now(&boundary(8));
    let path = node.path("snapshot_epoch_7.bin");
    assert_eq!(node.hook(Mode::Snapshot).boundary(7).await, Outcome::Taken);
    let damages: [&dyn Fn(); 6] = [
        &|| flip(&path, 200),
        &|| flip(&path, expected.len() - 1),
        &|| truncate(&path, 1),
        &|| fs::write(&path, "").expect("written"),
        &|| fs::write(&path, &of_another_cursor).expect("written"),
        &|| fs::write(&path, &of_another_epoch).expect("written"),
    ];
    for damage in damages {
        damage();
        let damaged = fs::read(&path).expect("there");
        assert!(damaged != expected);
        let probe = Recorder::new();
        let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(probe.count(Step::SnapshotDone), 1);
        assert_eq!(hook.failures_in("serialize"), 1.0);
        let aside = "snapshot_epoch_7.bin.unsound";
        let list = "snapshot_epoch_7.invalid-blobs";
        assert_eq!(node.names(), ["snapshot_epoch_7.bin", aside, list]);
        assert!(fs::read(&path).expect("there") == expected);
        assert!(fs::read(node.path(aside)).expect("there") == damaged);
        fs::remove_file(node.path(aside)).expect("removed");
    }
}

#[tokio::test]
async fn hook_keeps_the_old_snapshot_if_the_new_one_fails_verification() {
    let node = Node::new();
    assert_eq!(node.hook(Mode::Snapshot).boundary(6).await, Outcome::Taken);
    let tmp = node.path("snapshot_epoch_7.bin.unfinished");
    let damage = FnProbe(move |step, _: &Path| {
        if step == Step::ReadSnapshot {
            // As a bad disk would.
            let mut bytes = fs::read(&tmp)?;
            bytes[200] ^= 1;
            fs::write(&tmp, bytes)?;
        }
        Ok(())
    });
    let hook = node.hook_with_probe(Mode::Snapshot, std::sync::Arc::new(damage));
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(hook.failures_in("serialize"), 1.0);
    let [snapshot, list] = written(6);
    assert_eq!(node.names(), ["checkpoint_epoch_7", &snapshot, &list]);
    assert_eq!(hook.metric("last_epoch"), Some(0.0));
    node.hook(Mode::Snapshot).start().await;
    assert_eq!(node.names(), written(7));
}

#[test]
fn hook_refuses_to_replace_a_file_with_a_checkpoint_or_a_directory_with_a_snapshot() {
    let node = Node::new();
    fs::create_dir(node.directory()).expect("made");
    fs::write(node.path("checkpoint_epoch_7"), "a file").expect("written");
    fs::create_dir(node.path("snapshot_epoch_8.bin")).expect("made");

    let hook = node.hook(Mode::Snapshot);
    let log = logged(async {
        hook.start().await;
        assert!(matches!(hook.boundary(7).await, Outcome::Failed(_)));
        assert_eq!(hook.failures_in("checkpoint"), 1.0);
        assert_eq!(hook.boundary(8).await, Outcome::Taken);
        assert_eq!(hook.failures_in("serialize"), 1.0);
    });
    for told in [
        "checkpoint_epoch_7: the path exists and is not a directory",
        "snapshot_epoch_8.bin: the path exists and is not a regular file",
    ] {
        assert!(log.iter().any(|line| line.contains(told)), "{log:?}");
    }
    assert_eq!(
        node.names(),
        [
            "checkpoint_epoch_7",
            "checkpoint_epoch_8",
            "snapshot_epoch_8.bin"
        ]
    );
    assert_eq!(
        fs::read(node.path("checkpoint_epoch_7")).expect("there"),
        b"a file"
    );
    assert!(names(&node.path("snapshot_epoch_8.bin")).is_empty());
}
