//! After a rollback, the directory has files of epochs that the node has not reached. The node
//! would vote for such a file without checking it.

use std::fs;
use std::os::unix::fs::symlink;

use node_hook::{Mode, SnapshotHook, Step};
use prometheus::Registry;

use crate::common::probe::{Gate, Recorder};
use crate::common::{Hook, Node, boundary, set_latest_handled, written};
use crate::in_front::{FILE_MODES, errors, hook, settings, write};
use crate::writers::counted;

fn plant(node: &Node, epoch: u32, bytes: &[u8]) {
    fs::create_dir_all(node.directory()).expect("created");
    fs::write(node.path(&written(epoch)[0]), bytes).expect("written");
}

#[tokio::test]
async fn hook_removes_snapshots_of_future_epochs_after_a_database_rollback() {
    for mode in FILE_MODES {
        let node = Node::new();
        node.hook(Mode::Live).boundary(8).await;
        node.hook(Mode::Checkpoint).boundary(9).await;
        fs::write(node.path("snapshot_epoch_8.attestation.json"), "{}").expect("written");
        plant(&node, 10, b"corrupt");
        let mut of_newer_version = counted(&node, 11);
        of_newer_version[7] = 99;
        plant(&node, 11, &of_newer_version);
        let target = node.storage().join("linked");
        fs::write(&target, "linked").expect("written");
        symlink(&target, node.path("snapshot_epoch_12.bin")).expect("linked");

        let hook = hook(&node, mode, Recorder::new());
        write(&hook, 7).await.expect("a file");
        for epoch in 8..=12 {
            assert!(!node.path(&written(epoch)[0]).exists(), "{mode}, {epoch}");
        }

        hook.hook.idle().await;
        assert_eq!(node.names(), written(7), "{mode}");
        assert!(target.exists());
        assert_eq!(errors(&hook), 0.0, "{mode}");
    }
}

#[tokio::test]
async fn hook_returns_an_error_if_it_cannot_remove_a_stale_snapshot_of_a_future_epoch() {
    let node = Node::new();
    plant(&node, 9, b"stale");
    let hook = hook(&node, Mode::Live, Recorder::failing(Step::Remove, 1));
    write(&hook, 7).await.expect_err("the later file stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_ignore_a_stale_snapshot_of_a_future_epoch_even_if_startup_is_slow() {
    let node = Node::new();
    plant(&node, 9, &counted(&node, 9));
    let (gate, keeper) = Gate::at(Step::ReadSnapshot);
    let hook = hook(&node, Mode::Live, gate);
    hook.hook.start();
    keeper.wait();
    write(&hook, 7).await.expect("a file");

    keeper.open();
    hook.hook.idle().await;
    assert_eq!(node.names(), written(7));
    assert_eq!(hook.metric("last_epoch"), Some(7.0));
    assert_eq!(errors(&hook), 0.0);
}

#[tokio::test]
async fn hook_removes_an_old_snapshot_only_once_the_database_has_reached_a_newer_one() {
    let node = Node::new();
    for epoch in [6, 7, 9] {
        plant(&node, epoch, &counted(&node, epoch));
    }

    for (latest_handled, kept) in [(690, &[6, 7, 9][..]), (898, &[7, 9]), (899, &[9])] {
        set_latest_handled(&node.db, latest_handled);
        let registry = Registry::new();
        let settings = settings(Mode::Live);
        let builder = SnapshotHook::builder(settings, node.storage(), &registry, node.store());
        let hook = builder.node_encodes().build().expect("a new registry");
        let hook = Hook { hook, registry };
        hook.start().await;

        let name = |epoch| format!("snapshot_epoch_{epoch}.bin");
        assert_eq!(node.names(), kept.iter().map(name).collect::<Vec<_>>());
        assert_eq!(errors(&hook), 0.0);
    }
}

/// Takes the checkpoint of `epoch`, some events after the last one that changed the tables.
async fn take_checkpoint(node: &Node, epoch: u32) {
    set_latest_handled(&node.db, boundary(epoch).event_index - 10);
    node.hook(Mode::Checkpoint).boundary(epoch).await;
}

#[tokio::test]
async fn startup_keeps_the_current_and_the_later_checkpoint_after_a_rollback() {
    let node = Node::new();
    take_checkpoint(&node, 7).await;
    take_checkpoint(&node, 6).await;

    // The node is at its boundary, after it, and one change before the later checkpoint.
    for latest_handled in [590, 650, 689] {
        set_latest_handled(&node.db, latest_handled);
        let hook = node.hook(Mode::Checkpoint);
        hook.start().await;
        assert_eq!(node.names(), ["checkpoint_epoch_6", "checkpoint_epoch_7"]);
        assert_eq!(hook.metric("last_epoch"), Some(6.0));
        assert_eq!(hook.failures_in("start"), 1.0);
    }

    // A healthy node is in this state if it crashes before it has removed the older checkpoint.
    set_latest_handled(&node.db, 690);
    let hook = node.hook(Mode::Checkpoint);
    hook.start().await;
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn startup_writes_no_snapshot_from_a_checkpoint_that_is_ahead_of_the_database() {
    for mode in FILE_MODES {
        let node = Node::new();
        take_checkpoint(&node, 7).await;
        set_latest_handled(&node.db, 450);
        node.hook(mode).start().await;
        assert_eq!(node.names(), ["checkpoint_epoch_7"], "{mode}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_does_not_take_a_concurrent_boundary_for_a_rollback() {
    let node = Node::new();
    take_checkpoint(&node, 6).await;
    let (gate, keeper) = Gate::at(Step::ReadDirectory);
    let hook = node.hook_with_probe(Mode::Checkpoint, gate);
    hook.hook.start();
    keeper.wait();

    set_latest_handled(&node.db, 690);
    hook.capture(boundary(7)).await;
    keeper.open();
    hook.hook.idle().await;
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    assert_eq!(hook.failures(), 0.0);
}
