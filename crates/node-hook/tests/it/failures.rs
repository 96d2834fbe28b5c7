//! Whatever fails, the boundary goes on, the failure is counted, and the next boundary is as good
//! as ever.

use std::fs;
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::common::probe::{FnProbe, Gate, Recorder};
use crate::common::store::{Act, FaultyStore, HangControl};
use crate::common::{Node, artifact_names, boundary, marker, names, set_latest_handled, written};
use node_hook::{Mode, Outcome, Stage, Step};

/// The modes that begin with a checkpoint.
const MODES: [Mode; 2] = [Mode::Checkpoint, Mode::Snapshot];

#[tokio::test]
async fn hook_counts_database_errors_and_panics_in_its_error_metric() {
    for mode in MODES {
        let node = Node::new();
        let (store, _hanging) = FaultyStore::new(node.store());
        let hook = node.hook_with_store(mode, store.clone());
        for (count, act) in [(1.0, Act::Fail), (2.0, Act::Panic)] {
            store.on_index(act);
            assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Decide));
            assert_eq!(hook.failures_in("decide"), count);
            assert!(!node.directory().exists());
        }
        store.on_index(Act::Pass);
        for (count, act) in [(1.0, Act::Fail), (2.0, Act::Panic), (3.0, Act::FailHalfway)] {
            store.on_checkpoint(act);
            assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Checkpoint));
            assert_eq!(hook.failures_in("checkpoint"), count);
            assert!(node.names().is_empty(), "{:?}", node.names());
        }
        store.on_checkpoint(Act::Pass);
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(node.names(), artifact_names(mode, 7));
        assert_eq!(hook.failures(), 5.0);
    }
}

#[tokio::test]
async fn hook_still_takes_a_checkpoint_if_a_row_is_corrupt() {
    let node = Node::new();
    let objects = node.db.cf_handle("per_object_blob_info").expect("there");
    node.db
        .put_cf(objects, crate::common::key(7), "no value")
        .expect("written");
    let hook = node.hook(Mode::Checkpoint);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!((hook.failures(), hook.failures_in("content")), (1.0, 1.0));
    assert_eq!(hook.metric("last_epoch"), Some(7.0));
    assert_eq!(node.names(), artifact_names(Mode::Checkpoint, 7));
}

#[tokio::test]
async fn hook_keeps_the_files_of_the_previous_epoch_if_it_fails_to_take_a_checkpoint() {
    for mode in MODES {
        let node = Node::new();
        let (store, _hanging) = FaultyStore::new(node.store());
        let hook = node.hook_with_store(mode, store.clone());
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        store.on_checkpoint(Act::FailHalfway);
        assert_eq!(hook.boundary(8).await, Outcome::Failed(Stage::Checkpoint));
        assert_eq!(node.names(), artifact_names(mode, 7));
        assert_eq!(hook.metric("last_epoch"), Some(7.0));
    }
}

/// Lets the time limit of a boundary pass while the store hangs.
async fn timed_out(
    hook: &crate::common::Hook,
    epoch: u32,
    hanging: HangControl,
) -> (Outcome, HangControl) {
    let limit_passes = async {
        let hanging = tokio::task::spawn_blocking(move || {
            hanging.wait();
            hanging
        });
        let hanging = hanging.await.expect("no panic");
        tokio::time::advance(Duration::from_secs(59)).await;
        tokio::task::yield_now().await;
        tokio::time::advance(Duration::from_secs(2)).await;
        hanging
    };
    tokio::join!(hook.capture(boundary(epoch)), limit_passes)
}

#[tokio::test(start_paused = true)]
async fn epoch_boundary_times_out_if_creating_the_checkpoint_hangs() {
    for mode in MODES {
        let node = Node::new();
        let (store, hanging) = FaultyStore::new(node.store());
        let hook = node.hook_with_store(mode, store.clone());
        assert_eq!(hook.boundary(6).await, Outcome::Taken);

        store.on_checkpoint(Act::Hang);
        let (outcome, hanging) = timed_out(&hook, 7, hanging).await;
        assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint));
        assert_eq!(hook.failures_in("checkpoint"), 1.0);
        // The node has waited for that long, whatever came of it.
        let pause = hook.metric("checkpoint_duration_seconds");
        assert!(pause.is_some_and(|pause| pause >= 60.0), "{pause:?}");
        assert_eq!(
            node.names(),
            match mode {
                Mode::Checkpoint => &[
                    "checkpoint_epoch_6",
                    "checkpoint_epoch_7.tmp",
                    "snapshot_epoch_7.attempt-1"
                ][..],
                _ => &[
                    "checkpoint_epoch_7.tmp",
                    "snapshot_epoch_6.bin",
                    "snapshot_epoch_6.invalid-blobs",
                    "snapshot_epoch_7.attempt-1"
                ],
            }
        );

        // The next boundary does not even try, as long as that hangs.
        assert_eq!(hook.boundary(8).await, Outcome::Failed(Stage::Checkpoint));
        assert_eq!(hook.failures_in("checkpoint"), 2.0);

        // The late checkpoint may be past the boundary, so nothing of it stays.
        hanging.resume(Act::Pass);
        let outcome = until_free(&hook, 9).await;
        assert_eq!(outcome, Outcome::Taken);
        assert_eq!(node.names(), artifact_names(mode, 9));
        assert_eq!(hook.metric("last_epoch"), Some(9.0));
    }
}

/// Comes with boundaries until the one that hung has ended.
async fn until_free(hook: &crate::common::Hook, epoch: u32) -> Outcome {
    loop {
        let outcome = hook.boundary(epoch).await;
        if outcome == Outcome::Taken {
            return outcome;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn checkpoint_creation_that_times_out_and_then_panics_counts_as_one_failure() {
    let node = Node::new();
    let (store, hanging) = FaultyStore::new(node.store());
    let hook = node.hook_with_store(Mode::Checkpoint, store.clone());
    store.on_checkpoint(Act::Hang);
    let (outcome, hanging) = timed_out(&hook, 7, hanging).await;
    assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint));
    hanging.resume(Act::Panic);
    let mut refused = 0.0;
    while hook.boundary(8).await != Outcome::Taken {
        refused += 1.0;
    }
    assert_eq!(hook.failures(), 1.0 + refused);
    assert_eq!(node.names(), ["checkpoint_epoch_8"]);
}

#[tokio::test(start_paused = true)]
async fn hook_recovers_at_the_next_epoch_after_a_database_read_times_out() {
    let node = Node::new();
    let (store, hanging) = FaultyStore::new(node.store());
    let hook = node.hook_with_store(Mode::Checkpoint, store.clone());
    store.on_index(Act::Hang);
    let (outcome, hanging) = timed_out(&hook, 7, hanging).await;
    assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint));
    hanging.resume(Act::Pass);
    // The hung thread would make a checkpoint of epoch 7 now.
    assert_eq!(until_free(&hook, 8).await, Outcome::Taken);
    assert_eq!(node.names(), ["checkpoint_epoch_8"]);
    assert_eq!(hook.failures(), 1.0);
}

#[tokio::test(start_paused = true)]
async fn hook_keeps_a_checkpoint_if_the_time_limit_expires_while_it_is_being_synced() {
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    let (gate, keeper) = Gate::at(Step::SyncRecord);
    let hook = node.hook_with_probe(Mode::Checkpoint, gate);
    let limit_passes = async {
        let keeper = tokio::task::spawn_blocking(move || {
            keeper.wait();
            keeper
        });
        let keeper = keeper.await.expect("no panic");
        tokio::time::advance(Duration::from_secs(61)).await;
        keeper
    };
    let at_boundary = hook.capture(boundary(7));
    let (outcome, keeper) = tokio::join!(at_boundary, limit_passes);
    assert_eq!(outcome, Outcome::Taken);
    assert_eq!(node.names(), ["checkpoint_epoch_7.tmp", &marker(7)]);
    crate::common::write_rows(&node.db, 400, 500);
    keeper.open();
    let keeper = tokio::task::spawn_blocking(move || keeper.wait_for(Step::CheckpointDone));
    keeper.await.expect("no panic");
    hook.hook.shutdown().await;
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    assert!(Node::snapshot_of(&node.path("checkpoint_epoch_7"), &boundary(7)) == expected);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_takes_the_next_epochs_checkpoint_after_a_boundary_call_is_cancelled() {
    let node = Node::new();
    let (store, hanging) = FaultyStore::new(node.store());
    let hook = node.hook_with_store(Mode::Checkpoint, store.clone());
    store.on_checkpoint(Act::Hang);
    {
        let mut at_boundary = pin!(hook.capture(boundary(7)));
        let mut context = Context::from_waker(Waker::noop());
        assert!(at_boundary.as_mut().poll(&mut context).is_pending());
        hanging.wait();
    }
    hanging.resume(Act::Pass);
    // Whoever dropped it may have gone on, so the tables may be past the boundary.
    assert_eq!(until_free(&hook, 8).await, Outcome::Taken);
    assert_eq!(node.names(), ["checkpoint_epoch_8"]);
}

#[tokio::test]
async fn hook_recreates_a_checkpoint_or_snapshot_once_if_syncing_it_to_disk_fails() {
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    let of_checkpoint = [
        Step::SyncRecord,
        Step::SyncCheckpoint,
        Step::SyncCheckpointName,
    ];
    let of_snapshot = [Step::SyncSnapshot, Step::SyncSnapshotName];
    let cases = of_checkpoint.map(|step| (step, Step::MakeCheckpoint, "checkpoint"));
    let cases = cases
        .into_iter()
        .chain(of_snapshot.map(|step| (step, Step::WriteSnapshot, "serialize")));
    for (step, begin, stage) in cases {
        let _ = fs::remove_dir_all(node.directory());
        let probe = Recorder::failing(step, 1);
        let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
        assert_eq!(hook.boundary(7).await, Outcome::Taken, "{step:?}");
        // The list of invalid blobs is written in the same steps as the snapshot, once.
        let [_, list] = written(7);
        let of_list = |step| usize::from(probe.steps().contains(&(step, list.clone())));
        let counts = [step, begin].map(|step| probe.count(step) - of_list(step));
        assert_eq!(counts, [2, 2], "{step:?}");
        assert_eq!(node.names(), written(7), "{step:?}");
        assert!(fs::read(node.path("snapshot_epoch_7.bin")).expect("there") == expected);
        assert_eq!(hook.failures(), 0.0);

        // Once only.
        let _ = fs::remove_dir_all(node.directory());
        let probe = Recorder::failing(step, 2);
        let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
        let outcome = hook.boundary(7).await;
        assert_eq!(probe.count(begin), 2, "{step:?}");
        assert_eq!(hook.failures_in(stage), 1.0, "{step:?}");
        if stage == "checkpoint" {
            assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint));
            assert!(node.names().is_empty(), "{step:?}: {:?}", node.names());
        } else {
            assert_eq!(outcome, Outcome::Taken);
            // The next start tries again.
            assert_eq!(node.names(), ["checkpoint_epoch_7"], "{step:?}");
            node.hook(Mode::Snapshot).start().await;
            assert_eq!(node.names(), written(7), "{step:?}");
        }
    }
}

#[tokio::test]
async fn hook_keeps_the_checkpoint_without_retrying_if_writing_its_snapshot_fails() {
    let node = Node::new();
    let probe = Recorder::failing(Step::AppendSnapshot, 1);
    let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(probe.count(Step::WriteSnapshot), 1);
    assert_eq!(hook.failures_in("serialize"), 1.0);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
}

#[tokio::test]
async fn hook_retries_at_the_next_epoch_if_it_cannot_create_its_directory_durably() {
    let node = Node::new();
    let probe = Recorder::failing(Step::SyncStorage, 1);
    let hook = node.hook_with_probe(Mode::Checkpoint, probe.clone());
    assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Checkpoint));
    assert!(!node.directory().exists());
    assert_eq!(hook.boundary(8).await, Outcome::Taken);
    assert_eq!(hook.boundary(9).await, Outcome::Taken);
    assert_eq!(
        (
            probe.count(Step::MakeDirectory),
            probe.count(Step::SyncStorage)
        ),
        (2, 2)
    );
    assert_eq!(node.names(), ["checkpoint_epoch_9"]);
}

#[tokio::test]
async fn hook_recovers_from_one_failure_at_any_step() {
    for mode in MODES {
        for step in Step::ALL {
            let node = Node::new();
            assert_eq!(
                node.hook(Mode::Checkpoint).boundary(6).await,
                Outcome::Taken
            );
            fs::create_dir(node.path("checkpoint_epoch_7.tmp")).expect("made");
            // Its name is needed, so it is moved out of the way.
            fs::create_dir(node.path("checkpoint_epoch_8")).expect("made");
            let probe = Recorder::failing(step, 1);
            let hook = node.hook_with_probe(mode, probe.clone());
            hook.start().await;
            let outcome = hook.boundary(7).await;
            assert!(
                matches!(outcome, Outcome::Taken | Outcome::Failed(_)),
                "{step:?}"
            );

            // It is back on its feet with the next boundary, or the next start at the latest.
            if step == Step::SetAside {
                let outcome = hook.boundary(8).await;
                assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint), "{mode:?}");
            }
            assert_eq!(hook.boundary(8).await, Outcome::Taken, "{mode:?} {step:?}");
            node.hook(mode).start().await;
            let mut left = artifact_names(mode, 8);
            left.push("checkpoint_epoch_8.unsound".to_owned());
            left.sort();
            assert_eq!(node.names(), left, "{mode:?} {step:?}");
            let told = probe.count(step) > 0;
            let ends_in_a_snapshot = mode == Mode::Snapshot;
            assert!(told || !ends_in_a_snapshot, "{step:?} was never told");
        }
    }
}

#[tokio::test]
async fn hook_recovers_from_a_crash_at_any_step() {
    for mode in [Mode::Checkpoint, Mode::Snapshot, Mode::Live] {
        let node = Node::new();
        let expected = node.snapshot_now(&boundary(7));
        for at in 0.. {
            let _ = fs::remove_dir_all(node.directory());
            assert_eq!(node.hook(mode).boundary(6).await, Outcome::Taken);
            let probe = Recorder::crashing_at(at);
            let hook = node.hook_with_probe(mode, probe.clone());
            hook.start().await;
            let _ = hook.boundary(7).await;
            let survived = probe.recorded().len() <= at;
            drop(hook);
            let durable = node.names().contains(&artifact_names(mode, 7)[0]);
            let older = node.names().contains(&artifact_names(mode, 6)[0]);
            let checkpoint = node
                .names()
                .contains(&artifact_names(Mode::Checkpoint, 7)[0]);
            assert!(
                durable || older || checkpoint,
                "{mode:?}, step {at}, {:?}: nothing is left",
                probe.recorded().get(at)
            );

            // The event comes again, as the crash was before the cursor moved on.
            let hook = node.hook(mode);
            hook.start().await;
            assert!(
                names(&node.directory())
                    .iter()
                    .all(|name| !name.ends_with(".tmp") && !name.ends_with(".unfinished"))
            );
            assert_eq!(hook.boundary(7).await, Outcome::Taken);
            assert_eq!(node.names(), artifact_names(mode, 7), "{mode:?}, step {at}");
            let snapshot = match mode {
                Mode::Checkpoint => {
                    Node::snapshot_of(&node.path(&artifact_names(mode, 7)[0]), &boundary(7))
                }
                _ => fs::read(node.path(&artifact_names(mode, 7)[0])).expect("there"),
            };
            assert!(snapshot == expected, "{mode:?}, step {at}");
            if survived {
                assert!(at > 15, "{at} steps are too few to be all");
                break;
            }
        }
    }
}

#[tokio::test]
async fn hook_counts_a_panic_during_a_disk_operation_as_a_recoverable_failure() {
    for step in [
        Step::ReadDirectory,
        Step::SyncRecord,
        Step::AppendSnapshot,
        Step::Removed,
    ] {
        let node = Node::new();
        let probe = FnProbe(move |told, _: &std::path::Path| {
            assert!(told != step, "the probe panics");
            Ok(())
        });
        let hook = node.hook_with_probe(Mode::Snapshot, std::sync::Arc::new(probe));
        hook.start().await;
        let _ = hook.boundary(7).await;
        assert!(hook.failures() > 0.0, "{step:?}");
        let hook = node.hook(Mode::Snapshot);
        hook.start().await;
        assert_eq!(hook.boundary(8).await, Outcome::Taken);
        assert_eq!(node.names(), written(8), "{step:?}");
    }
}

#[tokio::test]
async fn hook_refuses_to_replace_a_regular_file_at_the_path_of_its_snapshot_directory() {
    let node = Node::new();
    let hook = node.hook(Mode::Snapshot);
    // Not even root reads a file as a directory.
    fs::write(node.directory(), "a file").expect("written");
    hook.start().await;
    assert_eq!(hook.failures_in("start"), 1.0);
    assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Checkpoint));
    assert_eq!(hook.failures_in("checkpoint"), 1.0);
    assert_eq!(fs::read(node.directory()).expect("there"), b"a file");
}

#[test]
fn hook_fails_without_panicking_if_there_is_no_tokio_runtime() {
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    hook.hook.start();
    assert_eq!(hook.failures_in("start"), 1.0);
    let mut at_boundary = pin!(hook.capture(boundary(7)));
    let polled = at_boundary
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()));
    assert_eq!(polled, Poll::Ready(Outcome::Failed(Stage::Checkpoint)));
    assert_eq!(hook.failures_in("checkpoint"), 1.0);
}

#[test]
fn hook_fails_without_panicking_if_the_tokio_runtime_has_no_timer() {
    let node = Node::new();
    set_latest_handled(&node.db, 1);
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.build().expect("a runtime");
    let hook = node.hook(Mode::Checkpoint);
    runtime.block_on(hook.start());
    assert_eq!(hook.failures_in("start"), 1.0);
    let outcome = runtime.block_on(hook.capture(boundary(7)));
    assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint));
    assert_eq!(hook.failures_in("checkpoint"), 1.0);
    drop(runtime);
    assert!(node.names().is_empty(), "{:?}", node.names());
}
