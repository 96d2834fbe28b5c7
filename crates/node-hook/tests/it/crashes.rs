//! Work that ends the process is tried twice for each epoch. Here a probe simulates the end of the
//! process; `examples/node/src/bin/aborts.rs` really aborts.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use std::{fs, io};

use node_hook::{Epoch, Mode, Outcome, Probe, Step};

use crate::common::probe::Recorder;
use crate::common::{Hook, Node, artifact_names, boundary, marker, written};
use crate::in_front;
use crate::logs::logged;

const MODES: [Mode; 3] = [Mode::Checkpoint, Mode::Snapshot, Mode::Live];

/// Ends the process at a step on a path whose name ends in `suffix`. Nothing changes the disk
/// afterwards.
struct Fatal {
    step: Step,
    suffix: &'static str,
    has_crashed: AtomicBool,
}

impl Probe for Fatal {
    fn step(&self, step: Step, path: &Path) -> io::Result<()> {
        if step == self.step && path.to_string_lossy().ends_with(self.suffix) {
            self.has_crashed.store(true, SeqCst);
        }
        self.attempt()
    }

    fn attempt(&self) -> io::Result<()> {
        if self.has_crashed.load(SeqCst) {
            return Err(io::Error::other("the process has ended"));
        }
        Ok(())
    }
}

/// Starts the node and replays the boundary of epoch 7. Returns the hook unless it has crashed.
async fn run(node: &Node, mode: Mode, step: Step, suffix: &'static str) -> Option<Hook> {
    let probe = Arc::new(Fatal {
        step,
        suffix,
        has_crashed: AtomicBool::new(false),
    });
    let hook = node.hook_with_probe(mode, probe.clone());
    hook.start().await;
    hook.boundary(7).await;
    (!probe.has_crashed.load(SeqCst)).then_some(hook)
}

/// Runs the node until it stays up, and returns the number of crashes with the last hook.
async fn supervise(node: &Node, mode: Mode, step: Step, suffix: &'static str) -> (u32, Hook) {
    for crashes in 0..8 {
        if let Some(hook) = run(node, mode, step, suffix).await {
            return (crashes, hook);
        }
    }
    panic!("mode {mode} crashes at {step:?} in every run");
}

#[tokio::test]
async fn hook_gives_up_on_an_epoch_after_two_crashes_and_resumes_at_the_next_epoch() {
    let of_checkpoint = [
        (Step::MakeCheckpoint, ""),
        (Step::SyncRecord, ""),
        (Step::RenameCheckpoint, ""),
    ];
    let of_snapshot = [
        (Step::WriteSnapshot, ".bin"),
        (Step::AppendSnapshot, ".bin"),
        (Step::ReadSnapshot, ".bin"),
        (Step::WriteSnapshot, ".invalid-blobs"),
    ];
    for mode in MODES {
        let mut places = vec![(Step::ReadRows, "")];
        if mode != Mode::Live {
            places.extend(of_checkpoint);
        }
        if mode != Mode::Checkpoint {
            places.extend(of_snapshot);
        }

        let node = Node::new();
        for (step, suffix) in places {
            let (crashes, hook) = supervise(&node, mode, step, suffix).await;
            assert_eq!(crashes, 2, "{mode}, {step:?} {suffix}");
            assert_eq!(hook.failures(), 1.0, "{mode}, {step:?} {suffix}");

            let next = node.hook(mode);
            assert_eq!(next.boundary(8).await, Outcome::Taken);
            assert_eq!(
                node.names(),
                artifact_names(mode, 8),
                "{mode}, {step:?} {suffix}"
            );
            fs::remove_dir_all(node.directory()).expect("removed");
        }
    }
}

#[test]
fn hook_skips_an_epoch_in_which_it_crashed_twice_until_the_crash_marker_is_deleted() {
    let node = Node::new();
    logged(async {
        supervise(&node, Mode::Snapshot, Step::AppendSnapshot, "").await;
    });
    fs::remove_dir_all(node.path("checkpoint_epoch_7")).expect("a checkpoint");
    let second_marker = node.path("snapshot_epoch_7.attempt-2");

    for mode in MODES {
        let probe = Recorder::new();
        let hook = node.hook_with_probe(mode, probe.clone());
        let log = logged(async {
            hook.start().await;
            hook.boundary(7).await;
        });
        assert_eq!(probe.count(Step::ReadDirectory), probe.recorded().len());
        let [line] = &log[..] else {
            panic!("{log:?}");
        };
        assert!(line.contains("the process ended twice"), "{line}");
        assert!(line.contains(&*second_marker.to_string_lossy()), "{line}");
    }

    fs::remove_file(second_marker).expect("a marker");
    let hook = node.hook(Mode::Live);
    logged(async { assert_eq!(hook.boundary(7).await, Outcome::Taken) });
    assert!(node.path("snapshot_epoch_7.bin").exists());
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn hook_keeps_a_finished_snapshot_if_later_background_work_crashes() {
    for mode in [Mode::Snapshot, Mode::Live] {
        for (step, suffix) in [(Step::WriteSnapshot, "-blobs"), (Step::ReadRows, "")] {
            let node = Node::new();
            let expected = node.snapshot_now(&boundary(7));
            let (_, hook) = supervise(&node, mode, step, suffix).await;

            let file = hook.hook.snapshot_file(Epoch(7), Duration::MAX).await;
            assert!(fs::read(file.expect("a file").path).expect("readable") == expected);
            assert_eq!(hook.metric("last_epoch"), Some(7.0));
        }
    }
}

#[tokio::test]
async fn crash_loop_in_snapshot_verification_ends_after_two_attempts() {
    let node = Node::new();
    node.hook(Mode::Live).boundary(7).await;
    let (crashes, hook) = supervise(&node, Mode::Live, Step::ReadSnapshot, "").await;
    assert_eq!(crashes, 2);
    assert_eq!(hook.failures(), 1.0);
    assert!(node.path("snapshot_epoch_7.bin").exists());
}

#[tokio::test]
async fn hook_still_retries_a_snapshot_after_one_crash_and_several_write_errors() {
    for mode in [Mode::Snapshot, Mode::Live] {
        let node = Node::new();
        assert!(run(&node, mode, Step::AppendSnapshot, "").await.is_none());
        for _ in 0..3 {
            let probe = Recorder::failing(Step::AppendSnapshot, u32::MAX);
            let hook = node.hook_with_probe(mode, probe.clone());
            hook.boundary(7).await;
            assert_eq!(probe.count(Step::AppendSnapshot), 1);
        }

        let hook = node.hook(mode);
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(hook.failures(), 0.0);
        assert_eq!(node.names(), written(7));
    }
}

/// Blocks the first change of a marker until it is told to continue.
struct SlowMarker(std::sync::Mutex<std::sync::mpsc::Receiver<()>>);

impl Probe for SlowMarker {
    fn step(&self, _: Step, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn attempt(&self) -> io::Result<()> {
        let _ = self.0.lock().expect("no panic").recv();
        Ok(())
    }
}

#[tokio::test]
async fn hook_in_live_mode_does_not_block_the_node_while_writing_a_crash_marker_file() {
    let node = Node::new();
    let (hold, held) = std::sync::mpsc::channel();
    let hook = node.hook_with_probe(Mode::Live, Arc::new(SlowMarker(held.into())));
    assert_eq!(hook.capture(boundary(7)).await, Outcome::Taken);
    assert!(node.names().is_empty());

    drop(hold);
    hook.hook.idle().await;
    assert_eq!(node.names(), written(7));
}

#[tokio::test]
async fn hook_resets_its_crash_count_after_a_successful_startup() {
    let node = Node::new();
    node.hook(Mode::Live).boundary(7).await;
    for step in [Step::ReadSnapshot, Step::ReadRows].repeat(2) {
        let killed = run(&node, Mode::Live, step, "").await;
        assert!(killed.is_none());
        let hook = node.hook(Mode::Live);
        hook.start().await;
        assert_eq!(hook.metric("last_epoch"), Some(7.0));
        assert_eq!(node.names(), written(7));
    }
}

#[tokio::test]
async fn hook_still_remembers_a_crash_after_a_failed_retry() {
    let node = Node::new();
    assert!(run(&node, Mode::Live, Step::ReadRows, "").await.is_none());
    let hook = node.hook_with_probe(Mode::Live, Recorder::failing(Step::ReadRows, 1));
    hook.start().await;
    assert!(node.path(&marker(7)).exists());
}

#[tokio::test]
async fn hook_counts_no_error_for_crashes_that_lost_no_snapshot_or_checkpoint() {
    let node = Node::new();
    for (mode, step) in [
        (Mode::Live, Step::ReadSnapshot),
        (Mode::Live, Step::ReadRows),
        (Mode::Snapshot, Step::ReadRows),
        (Mode::Checkpoint, Step::ReadRows),
    ] {
        node.hook(mode).boundary(7).await;
        for _ in 0..2 {
            assert!(run(&node, mode, step, "").await.is_none());
        }

        let hook = node.hook(mode);
        hook.start().await;
        assert_eq!(hook.failures(), 0.0, "{mode}, {step:?}");
        assert_eq!(hook.metric("last_epoch"), Some(7.0), "{mode}, {step:?}");
        fs::remove_dir_all(node.directory()).expect("removed");
    }
}

/// Leaves the marker that a crash in the list of `epoch` leaves.
fn crash_in_list(node: &Node, epoch: u32) {
    fs::create_dir_all(node.directory()).expect("created");
    let marker = format!("snapshot_epoch_{epoch}.list-attempt-1");
    fs::write(node.path(&marker), "").expect("written");
}

#[tokio::test]
async fn hook_writes_the_invalid_blob_list_synchronously_if_the_last_attempt_crashed() {
    let node = Node::new();
    crash_in_list(&node, 6);
    let hook = in_front::hook(&node, Mode::Live, Recorder::new());
    in_front::write(&hook, 7).await.expect("a file");
    assert!(node.path("snapshot_epoch_7.invalid-blobs").exists());

    hook.hook.idle().await;
    assert_eq!(node.names(), written(7));
    assert_eq!(in_front::errors(&hook), 0.0);
}

#[test]
fn hook_stops_writing_invalid_blob_lists_for_ten_epochs_after_two_attempts_crash() {
    let node = Node::new();
    crash_in_list(&node, 5);
    crash_in_list(&node, 6);
    let hook = node.hook(Mode::Live);
    for epoch in [7, 15] {
        let log = logged(async { _ = hook.boundary(epoch).await });
        let is_warning = |line: &String| {
            line.starts_with("WARN")
                && line.contains("a panic or a kill")
                && line.contains("in epoch 16")
        };
        assert!(log.iter().any(is_warning), "{log:?}");
        let exist = written(epoch).map(|name| node.path(&name).exists());
        assert_eq!(exist, [true, false]);
    }

    logged(async { _ = hook.boundary(16).await });
    assert_eq!(node.names(), written(16));
    // Kills leave the same markers, and must not raise an alert in every epoch.
    assert_eq!(hook.failures(), 0.0);
}

/// A directory in which no file can be created.
struct NoMarkers;

impl Probe for NoMarkers {
    fn step(&self, _: Step, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn attempt(&self) -> io::Result<()> {
        Err(io::ErrorKind::StorageFull.into())
    }
}

#[tokio::test]
async fn hook_writes_no_new_snapshot_if_it_cannot_create_its_crash_marker_file() {
    let node = Node::new();
    node.hook(Mode::Live).boundary(7).await;
    let hook = node.hook_with_probe(Mode::Live, Arc::new(NoMarkers));
    hook.start().await;
    let file = hook.hook.snapshot_file(Epoch(7), Duration::MAX).await;
    assert!(file.is_ok(), "{file:?}");

    hook.boundary(8).await;
    assert_eq!(hook.failures_in("serialize"), 1.0);
    assert_eq!(node.names(), written(7));
}

#[test]
fn startup_warns_about_an_invalid_blob_list_lost_in_a_crash() {
    let node = Node::new();
    let log = logged(async {
        let crashed = run(&node, Mode::Live, Step::WriteSnapshot, "-blobs").await;
        assert!(crashed.is_none());
    });
    let is_warning = |line: &String| line.starts_with("WARN") && line.contains("has no list");
    assert!(!log.iter().any(is_warning), "{log:?}");

    let hook = node.hook(Mode::Live);
    let log = logged(hook.start());
    assert!(log.iter().any(is_warning), "{log:?}");
}
