//! The start: leftovers go, the newest stay, an interrupted snapshot is finished, and nobody waits.

use std::fs;
use std::path::Path;
use std::pin::pin;

use crate::common::probe::{FnProbe, Gate, Recorder};
use crate::common::{
    Node, artifact_names, begin, boundary, files_like, header, marker, names, set_latest_handled,
    write_rows, written,
};
use node_hook::{EpochBoundary, Mode, Outcome, Step};
use snapshot_format::{EventCursor, Header};

/// Names that are none of ours, however near they come.
const NOT_OURS: [&str; 16] = [
    "checkpoint_epoch_",
    "checkpoint_epoch_07",
    "checkpoint_epoch_4294967296",
    "checkpoint_epoch_-1",
    "checkpoint_epoch_7.bin",
    "checkpoint_epoch_7.tmp.tmp",
    "checkpoint_epoch_7.TMP",
    "Checkpoint_epoch_7",
    "checkpoint_epoch_7 ",
    "snapshot_epoch_7",
    "snapshot_epoch_7.tmp",
    "snapshot_epoch_7.bin.tmp~",
    "snapshot_epoch_7.unfinished",
    "checkpoint_epoch_7.unfinished",
    "snapshot_epoch_7.bin.zst",
    "notes.txt",
];

#[tokio::test]
async fn startup_removes_old_checkpoints_and_snapshots_but_not_unrelated_files() {
    for mode in [Mode::Checkpoint, Mode::Snapshot, Mode::Live] {
        let node = Node::new();
        assert_eq!(node.hook(Mode::Snapshot).boundary(7).await, Outcome::Taken);
        assert_eq!(
            node.hook(Mode::Checkpoint).boundary(7).await,
            Outcome::Taken
        );
        for name in NOT_OURS {
            if name.len() % 2 == 0 {
                fs::create_dir(node.path(name)).expect("made");
                fs::write(node.path(name).join("inside"), name).expect("written");
            } else {
                fs::write(node.path(name), name).expect("written");
            }
        }
        let dirs = [
            "checkpoint_epoch_3",
            "checkpoint_epoch_9.tmp",
            "checkpoint_epoch_7.tmp",
        ];
        for name in dirs {
            fs::create_dir(node.path(name)).expect("made");
            fs::write(node.path(name).join("CURRENT"), "half").expect("written");
        }
        let files = [
            "snapshot_epoch_2.bin",
            "snapshot_epoch_7.bin.tmp",
            "snapshot_epoch_8.bin.unfinished",
        ];
        for name in files {
            fs::write(node.path(name), "half").expect("written");
        }
        // Whatever has an unfinished name goes, be it of the wrong kind; a finished name proves
        // nothing.
        fs::write(node.path("checkpoint_epoch_11.tmp"), "a file").expect("written");
        fs::create_dir(node.path("snapshot_epoch_11.bin.tmp")).expect("made");
        fs::write(node.path("checkpoint_epoch_99"), "a file").expect("written");
        std::os::unix::fs::symlink("/", node.path("checkpoint_epoch_98")).expect("linked");

        let hook = node.hook(mode);
        hook.start().await;
        let mut expected: Vec<&str> = NOT_OURS.to_vec();
        expected.extend([
            "checkpoint_epoch_98",
            "checkpoint_epoch_99",
            "snapshot_epoch_7.bin",
            "snapshot_epoch_7.invalid-blobs",
        ]);
        if mode == Mode::Checkpoint {
            expected.push("checkpoint_epoch_7");
        }
        expected.sort_unstable();
        assert_eq!(node.names(), expected, "{mode:?}");
        for name in NOT_OURS {
            let path = node.path(name);
            let path = if path.is_dir() {
                path.join("inside")
            } else {
                path
            };
            assert_eq!(fs::read_to_string(path).expect("there"), name);
        }
        assert_eq!(hook.failures(), 0.0);
    }
}

#[tokio::test]
async fn startup_writes_the_snapshot_from_a_leftover_checkpoint() {
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    fs::write(node.path("snapshot_epoch_7.bin.tmp"), "half").expect("written");
    fs::write(node.path("snapshot_epoch_6.bin"), "older").expect("written");
    // The node has moved on since.
    write_rows(&node.db, 100, 500);

    let hook = node.hook(Mode::Snapshot);
    hook.start().await;
    assert_eq!(node.names(), written(7));
    assert!(fs::read(node.path("snapshot_epoch_7.bin")).expect("there") == expected);
    assert_eq!(hook.metric("last_epoch"), Some(7.0));
}

#[tokio::test]
async fn startup_accepts_a_checkpoint_with_a_partial_last_wal_record() {
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    // A node stores slivers all the time. RocksDB copies of the log what is there, which may be the
    // header of a record and half of what it announces.
    let log = files_like(&node.path("checkpoint_epoch_7"), ".log");
    let log = log.first().cloned();
    let log = log.unwrap_or_else(|| node.path("checkpoint_epoch_7/999999.log"));
    let mut bytes = fs::read(&log).unwrap_or_default();
    bytes.extend([0x12, 0x34, 0x56, 0x78, 100, 0, 1, 7, 7, 7]);
    let _ = fs::remove_file(&log);
    fs::write(&log, bytes).expect("written");

    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Checkpoint, probe.clone());
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(probe.count(Step::MakeCheckpoint), 0, "it is whole");
    let hook = node.hook(Mode::Snapshot);
    hook.start().await;
    assert_eq!(node.names(), written(7));
    assert!(fs::read(node.path("snapshot_epoch_7.bin")).expect("there") == expected);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn hook_removes_a_leftover_checkpoint_at_startup_if_the_snapshot_already_exists() {
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    let snapshot = Node::snapshot_of(&node.path("checkpoint_epoch_7"), &boundary(7));
    fs::write(node.path("snapshot_epoch_7.bin"), snapshot).expect("written");
    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
    hook.start().await;
    let mut steps = probe.steps();
    steps.retain(|(step, _)| *step == Step::WriteSnapshot);
    // It had no list of invalid blobs yet.
    assert_eq!(steps, [(Step::WriteSnapshot, written(7)[1].clone())]);
    assert_eq!(node.names(), written(7));
}

#[tokio::test]
async fn startup_removes_a_checkpoint_older_than_the_snapshot() {
    let node = Node::new();
    assert_eq!(node.hook(Mode::Snapshot).boundary(8).await, Outcome::Taken);
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    let hook = node.hook(Mode::Snapshot);
    hook.start().await;
    assert_eq!(node.names(), written(8));
    assert_eq!(hook.metric("last_epoch"), Some(8.0));
}

#[tokio::test]
async fn hook_accepts_a_checkpoint_taken_after_an_epoch_with_only_one_event() {
    let node = Node::new();
    assert_eq!(node.hook(Mode::Snapshot).boundary(7).await, Outcome::Taken);
    let hook = node.hook(Mode::Checkpoint);
    let next = EpochBoundary {
        event_index: boundary(7).event_index + 1,
        ..boundary(8)
    };
    assert_eq!(hook.capture(next).await, Outcome::Taken);
    hook.hook.idle().await;
    let hook = node.hook(Mode::Snapshot);
    hook.start().await;
    assert_eq!(node.names(), written(8));
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn startup_reports_and_keeps_a_checkpoint_with_a_bad_boundary_file() {
    for mode in [Mode::Checkpoint, Mode::Snapshot, Mode::Live] {
        for damage in ["BOUNDARY", "renamed"] {
            let node = Node::new();
            let checkpoint = node.path("checkpoint_epoch_7");
            assert_eq!(
                node.hook(Mode::Checkpoint).boundary(7).await,
                Outcome::Taken
            );
            if damage == "renamed" {
                fs::rename(&checkpoint, node.path("checkpoint_epoch_8")).expect("renamed");
            } else {
                fs::remove_file(checkpoint.join(damage)).expect("removed");
            }
            let before = node.names();
            let hook = node.hook(mode);
            hook.start().await;
            assert_eq!(hook.failures_in("start"), 1.0);
            assert_eq!(hook.metric("last_epoch"), Some(0.0));
            assert_eq!(node.names(), before);
        }
    }
}

/// Makes one at a path.
type Impostor = Box<dyn Fn(&Path)>;

/// What has the name of a later epoch and is none of this node's.
fn impostors(node: &Node, mode: Mode) -> Vec<Impostor> {
    match mode {
        Mode::Checkpoint => {
            let real = node.path("checkpoint_epoch_7");
            let half = real.clone();
            vec![
                Box::new(|path| fs::create_dir(path).expect("made")),
                // Half a copy: what comes first, and what says which boundary it is.
                Box::new(move |path| {
                    fs::create_dir(path).expect("made");
                    fs::copy(half.join("CURRENT"), path.join("CURRENT")).expect("copied");
                    let record = fs::read_to_string(half.join("BOUNDARY")).expect("there");
                    let record = record.replace("\"epoch\":7", "\"epoch\":4294967295");
                    fs::write(path.join("BOUNDARY"), record).expect("written");
                }),
                Box::new(move |path| copy(&real, path)),
            ]
        }
        Mode::Snapshot | Mode::Live => {
            let bytes = fs::read(node.path("snapshot_epoch_7.bin")).expect("there");
            let far = node.snapshot_now(&boundary(u32::MAX));
            let half = far[..far.len() / 2].to_vec();
            let mut same_event = boundary(7);
            same_event.epoch = snapshot_format::Epoch(u32::MAX);
            let same_event = node.snapshot_now(&same_event);
            let Header::Sealed(mut of_no_event) = header(&boundary(u32::MAX)) else {
                unreachable!("the header of a sealed snapshot");
            };
            of_no_event.event_cursor = EventCursor {
                event_id: None,
                element_index: boundary(7).event_index + 2,
            };
            let of_no_event = node.file_now(&Header::Sealed(of_no_event));
            let contents = [Vec::new(), half, bytes, far, same_event, of_no_event];
            let write = |content: Vec<u8>| -> Box<dyn Fn(&Path)> {
                Box::new(move |path| fs::write(path, &content).expect("written"))
            };
            contents.map(write).into()
        }
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("made");
    for name in names(from) {
        fs::copy(from.join(&name), to.join(&name)).expect("copied");
    }
}

#[tokio::test]
async fn hook_keeps_a_valid_snapshot_or_checkpoint_if_a_newer_one_is_invalid() {
    for mode in [Mode::Checkpoint, Mode::Snapshot, Mode::Live] {
        let impostor = match mode {
            Mode::Checkpoint => "checkpoint_epoch_4294967295",
            _ => "snapshot_epoch_4294967295.bin",
        };
        let with_impostor =
            |epoch| [vec![impostor.to_owned()], artifact_names(mode, epoch)].concat();
        for number in 0.. {
            let node = Node::new();
            set_latest_handled(&node.db, 690);
            assert_eq!(node.hook(mode).boundary(7).await, Outcome::Taken);
            let impostors = impostors(&node, mode);
            let Some(make) = impostors.get(number) else {
                assert!(number >= 3, "{number}");
                break;
            };
            make(&node.path(impostor));
            for _ in 0..2 {
                let hook = node.hook(mode);
                hook.start().await;
                assert_eq!(node.names(), with_impostor(7), "{mode:?} {number}");
                assert_eq!(hook.failures_in("start"), 1.0, "{mode:?} {number}");
                assert_eq!(hook.metric("last_epoch"), Some(7.0), "{mode:?} {number}");
            }
            // The next boundary replaces the good one, not the other.
            let hook = node.hook(mode);
            assert_eq!(hook.boundary(8).await, Outcome::Taken);
            assert_eq!(node.names(), with_impostor(8));
            assert_eq!(hook.failures_in("retention"), 1.0, "{mode:?} {number}");
        }
    }
}

#[tokio::test]
async fn hook_keeps_the_older_checkpoint_if_the_new_one_is_corrupt() {
    for mode in [Mode::Checkpoint, Mode::Snapshot] {
        let node = Node::new();
        assert_eq!(
            node.hook(Mode::Checkpoint).boundary(7).await,
            Outcome::Taken
        );
        let path = node.path("checkpoint_epoch_8");
        let damage = FnProbe(move |step, _: &Path| {
            if step == Step::CheckpointDone {
                fs::remove_file(path.join("CURRENT"))?;
            }
            Ok(())
        });
        let hook = node.hook_with_probe(mode, std::sync::Arc::new(damage));
        assert_eq!(hook.boundary(8).await, Outcome::Taken);
        assert_eq!(hook.failures_in("checkpoint"), 1.0);
        assert_eq!(hook.metric("last_epoch"), Some(0.0));
        assert_eq!(node.names(), ["checkpoint_epoch_7", "checkpoint_epoch_8"]);
    }
}

#[tokio::test]
async fn hook_keeps_at_most_one_corrupt_checkpoint() {
    for mode in [Mode::Checkpoint, Mode::Snapshot] {
        let node = Node::new();
        let sound = node.hook(Mode::Checkpoint);
        assert_eq!(sound.boundary(5).await, Outcome::Taken);
        let damage = FnProbe(|step, path: &Path| {
            if step == Step::CheckpointDone {
                fs::remove_file(path.join("CURRENT"))?;
            }
            Ok(())
        });
        let hook = node.hook_with_probe(mode, std::sync::Arc::new(damage));
        for epoch in 6..=9 {
            assert_eq!(hook.boundary(epoch).await, Outcome::Taken);
            let refused = format!("checkpoint_epoch_{epoch}");
            assert_eq!(node.names(), ["checkpoint_epoch_5".to_owned(), refused]);
        }
        // Nor do those that an earlier release left, or that are moved out of the way.
        fs::create_dir(node.path("checkpoint_epoch_8")).expect("made");
        let hook = node.hook(Mode::Checkpoint);
        hook.start().await;
        assert_eq!(node.names(), ["checkpoint_epoch_5", "checkpoint_epoch_9"]);
        fs::create_dir(node.path("checkpoint_epoch_8.unsound")).expect("made");
        fs::create_dir(node.path("checkpoint_epoch_9.unsound-2")).expect("made");
        assert_eq!(hook.boundary(9).await, Outcome::Taken);
        let left = ["checkpoint_epoch_9", "checkpoint_epoch_9.unsound"];
        assert_eq!(node.names(), left);
    }
}

#[tokio::test]
async fn checkpoint_that_vanishes_after_creation_counts_as_a_failure() {
    let node = Node::new();
    let path = node.path("checkpoint_epoch_7");
    let remove = FnProbe(move |step, _: &Path| match step {
        Step::CheckpointDone => fs::remove_dir_all(&path),
        _ => Ok(()),
    });
    let hook = node.hook_with_probe(Mode::Checkpoint, std::sync::Arc::new(remove));
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(hook.failures_in("checkpoint"), 1.0);
    assert_eq!(hook.metric("last_epoch"), Some(0.0));
}

#[tokio::test]
async fn startup_reports_and_keeps_an_unreadable_checkpoint() {
    let node = Node::new();
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    fs::remove_file(node.path("checkpoint_epoch_7/CURRENT")).expect("removed");
    let hook = node.hook(Mode::Snapshot);
    hook.start().await;
    assert_eq!(hook.failures_in("start"), 1.0);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    // Until there is a newer one.
    assert_eq!(hook.boundary(8).await, Outcome::Taken);
    assert_eq!(node.names(), written(8));
}

#[tokio::test]
async fn hook_does_nothing_at_startup_if_the_snapshot_directory_does_not_exist() {
    let node = Node::new();
    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
    hook.start().await;
    assert_eq!(
        probe.steps(),
        [(Step::ReadDirectory, "blob_info_snapshots".to_owned())]
    );
    assert!(!node.directory().exists());
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn boundary_does_not_wait_for_startup_cleanup() {
    let node = Node::new();
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(6).await,
        Outcome::Taken
    );
    fs::create_dir(node.path("checkpoint_epoch_5")).expect("made");
    let (gate, keeper) = Gate::at(Step::RenameOld);
    let hook = node.hook_with_probe(Mode::Checkpoint, gate);
    hook.hook.start();
    keeper.wait();
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    assert_eq!(
        node.names(),
        [
            "checkpoint_epoch_5",
            "checkpoint_epoch_6",
            "checkpoint_epoch_7"
        ]
    );
    keeper.open();
    hook.hook.idle().await;
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_still_unwritten_at_the_next_epoch_boundary_counts_as_a_failure() {
    for (mode, failures) in [(Mode::Checkpoint, 0.0), (Mode::Snapshot, 1.0)] {
        let node = Node::new();
        let (gate, keeper) = Gate::at(Step::ReadDirectory);
        let hook = node.hook_with_probe(mode, gate);
        hook.hook.start();
        keeper.wait();
        for epoch in [7, 8] {
            let outcome = hook.capture(boundary(epoch)).await;
            assert_eq!(outcome, Outcome::Taken);
        }
        keeper.open();
        hook.hook.idle().await;
        assert_eq!(hook.failures_in("serialize"), failures, "{mode:?}");
        assert_eq!(hook.failures(), failures, "{mode:?}");
        assert_eq!(node.names(), artifact_names(mode, 8));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn epoch_boundary_does_not_wait_for_startup_to_finish_an_interrupted_snapshot() {
    let node = Node::new();
    assert_eq!(
        node.hook(Mode::Checkpoint).boundary(7).await,
        Outcome::Taken
    );
    let (gate, keeper) = Gate::at(Step::AppendSnapshot);
    let hook = node.hook_with_probe(Mode::Snapshot, gate);
    hook.hook.start();
    keeper.wait();
    write_rows(&node.db, 400, 420);
    let expected = node.snapshot_now(&boundary(8));
    let outcome = hook.capture(boundary(8)).await;
    assert_eq!(outcome, Outcome::Taken);
    assert_eq!(
        node.names(),
        [
            "checkpoint_epoch_7",
            "checkpoint_epoch_8",
            &marker(7),
            "snapshot_epoch_7.bin.unfinished"
        ]
    );
    keeper.open();
    hook.hook.idle().await;
    assert_eq!(node.names(), written(8));
    assert!(fs::read(node.path("snapshot_epoch_8.bin")).expect("there") == expected);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_handles_a_replayed_boundary_while_finishing_an_interrupted_snapshot() {
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    for step in [
        Step::AppendSnapshot,
        Step::SnapshotDone,
        Step::RenameOld,
        Step::Remove,
    ] {
        let _ = fs::remove_dir_all(node.directory());
        assert_eq!(
            node.hook(Mode::Checkpoint).boundary(7).await,
            Outcome::Taken
        );
        let (gate, keeper) = Gate::at(step);
        let hook = node.hook_with_probe(Mode::Snapshot, gate);
        hook.hook.start();
        keeper.wait();
        let at_boundary = hook.capture(boundary(7));
        let opened = async {
            if matches!(step, Step::RenameOld | Step::Remove) {
                // Its own checkpoint is being removed, so this one has to wait.
                tokio::task::yield_now().await;
            }
            keeper.open();
        };
        let (outcome, ()) = tokio::join!(at_boundary, opened);
        assert_eq!(outcome, Outcome::Taken, "{step:?}");
        hook.hook.idle().await;
        assert_eq!(node.names(), written(7), "{step:?}");
        assert!(fs::read(node.path("snapshot_epoch_7.bin")).expect("there") == expected);
        assert_eq!(hook.failures(), 0.0, "{step:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_removes_a_temporary_snapshot_even_while_a_checkpoint_is_being_taken() {
    let node = Node::new();
    fs::create_dir(node.directory()).expect("made");
    fs::write(node.path("snapshot_epoch_7.bin.tmp"), "half").expect("written");
    let (gate, keeper) = Gate::at(Step::MakeCheckpoint);
    let hook = node.hook_with_probe(Mode::Checkpoint, gate);
    let mut at_boundary = pin!(hook.capture(boundary(7)));
    begin(at_boundary.as_mut()).await;
    keeper.wait();
    hook.hook.start();
    keeper.wait_for(Step::Removed);
    assert_eq!(node.names(), [marker(7)]);
    keeper.open();
    assert_eq!(at_boundary.await, Outcome::Taken);
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_cleanup_removes_temporary_files_even_if_an_epoch_boundary_ran_first() {
    let node = Node::new();
    fs::create_dir_all(node.path("checkpoint_epoch_7.tmp")).expect("made");
    fs::write(node.path("checkpoint_epoch_7.tmp/999999.sst"), "half").expect("written");
    fs::write(node.path("snapshot_epoch_6.bin.tmp"), "half").expect("written");
    let hook = node.hook(Mode::Checkpoint);
    // A node that calls in the wrong order.
    assert_eq!(hook.capture(boundary(7)).await, Outcome::Taken);
    hook.start().await;
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    assert!(!names(&node.path("checkpoint_epoch_7")).contains(&"999999.sst".to_owned()));
}
