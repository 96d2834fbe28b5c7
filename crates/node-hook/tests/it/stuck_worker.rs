//! A worker of mode `live` that hangs must not stall later boundaries, or make workers pile up.
//!
//! These tests pause tokio's clock, so time passes only where a test advances it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use node_hook::{Mode, Outcome, SnapshotFileError, Stage, Step};
use tokio::time::advance;

use crate::common::probe::{Gate, GateKeeper};
use crate::common::{Hook, Node, begin, boundary, poll_once, written};
use crate::in_front::{errors, hook, reached, settings, write};

const ALMOST_A_SECOND: Duration = Duration::from_millis(900);

fn views(node: &Node) -> u64 {
    let views = node.db.property_int_value("rocksdb.num-snapshots");
    views.expect("readable").expect("a known property")
}

/// A hook that has returned the file of epoch 7, and whose worker then hangs in its cleanup.
async fn hook_with_late_worker(node: &Node) -> (Hook, GateKeeper) {
    let (gate, keeper) = Gate::at(Step::ReadDirectory);
    let hook = hook(node, Mode::Live, gate);
    write(&hook, 7).await.expect("a file");
    (hook, reached(keeper).await)
}

#[tokio::test(start_paused = true)]
async fn later_epoch_boundaries_fail_immediately_while_a_snapshot_thread_is_stuck() {
    let node = Node::new();
    let store = node.store();
    let (gate, keeper) = Gate::at(Step::SyncSnapshot);
    let hook = node.hook_on(settings(Mode::Live), Arc::clone(&store), Some(gate));
    let keeper = tokio::select! {
        keeper = reached(keeper) => keeper,
        result = write(&hook, 7) => panic!("{result:?}"),
    };
    advance(ALMOST_A_SECOND).await;

    // Each worker holds the store, so this also counts their threads.
    let holders = Arc::strong_count(&store);
    for epoch in 8..18 {
        let result = poll_once(pin!(write(&hook, epoch))).await;
        let Some(Err(SnapshotFileError::Failed { cause, .. })) = result else {
            panic!("epoch {epoch} did not fall back at once: {result:?}");
        };
        assert!(cause.contains("epoch 7 is still running"), "{cause}");
        assert_eq!(views(&node), 1);
        assert_eq!(Arc::strong_count(&store), holders);
    }
    assert_eq!(errors(&hook), 10.0);

    keeper.open();
    hook.hook.idle().await;
    write(&hook, 18).await.expect("the hook works again");
    hook.hook.idle().await;
    assert_eq!(node.names(), written(18));
    assert_eq!(views(&node), 0);
}

#[tokio::test(start_paused = true)]
async fn stuck_snapshot_thread_delays_the_next_epoch_boundary_by_less_than_a_second() {
    let node = Node::new();
    let (hook, keeper) = hook_with_late_worker(&node).await;

    let mut next = pin!(write(&hook, 8));
    begin(next.as_mut()).await;
    advance(ALMOST_A_SECOND).await;
    let result = poll_once(next).await;
    assert!(matches!(result, Some(Err(_))), "{result:?}");
    assert_eq!(views(&node), 1);

    keeper.open();
    hook.hook.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn hook_does_not_mistake_a_slow_snapshot_thread_for_a_stuck_one() {
    // Repeating the boundary of epoch 7 does not cancel its worker.
    for (epoch, delay) in [
        (8, Duration::from_millis(500)),
        (7, Duration::from_secs(30)),
    ] {
        let node = Node::new();
        let (hook, keeper) = hook_with_late_worker(&node).await;
        advance(Duration::from_secs(3600)).await;

        let mut next = pin!(write(&hook, epoch));
        begin(next.as_mut()).await;
        advance(delay).await;
        begin(next.as_mut()).await;
        keeper.open();
        next.await.expect("a file");

        hook.hook.idle().await;
        assert_eq!(node.names(), written(epoch));
        assert_eq!(errors(&hook), 0.0);
    }
}

#[tokio::test(start_paused = true)]
async fn hook_holds_at_most_two_database_read_views_while_a_snapshot_thread_is_stuck() {
    let node = Node::new();
    let (hook, keeper) = hook_with_late_worker(&node).await;
    assert_eq!(hook.capture(boundary(8)).await, Outcome::Taken);

    for epoch in 9..19 {
        let (outcome, ()) = tokio::join!(hook.capture(boundary(epoch)), advance(ALMOST_A_SECOND));
        assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint));
        assert_eq!(views(&node), 2);

        let file = hook
            .hook
            .snapshot_file(boundary(epoch).epoch, ALMOST_A_SECOND);
        let cause = file.await.expect_err("no file").to_string();
        assert!(cause.contains("epoch 7 is still running"), "{cause}");
    }

    keeper.open();
    hook.hook.idle().await;
    assert_eq!(hook.boundary(19).await, Outcome::Taken);
    assert_eq!(node.names(), written(19));
}

#[tokio::test(start_paused = true)]
async fn snapshot_thread_that_is_cancelled_while_it_waits_does_not_start_a_file() {
    let node = Node::new();
    let (hook, keeper) = hook_with_late_worker(&node).await;

    // The worker of epoch 8 waits for the worker of epoch 7, until boundary 9 cancels it.
    assert_eq!(hook.capture(boundary(8)).await, Outcome::Taken);
    let (outcome, ()) = tokio::join!(hook.capture(boundary(9)), advance(ALMOST_A_SECOND));
    assert_eq!(outcome, Outcome::Failed(Stage::Checkpoint));

    keeper.open();
    hook.hook.idle().await;
    let steps = keeper.later_steps();
    assert!(!steps.contains(&Step::WriteSnapshot), "{steps:?}");
    assert_eq!(views(&node), 0);
}

#[tokio::test(start_paused = true)]
async fn stuck_snapshot_thread_is_not_counted_as_a_failure_during_shutdown() {
    let node = Node::new();
    let (hook, keeper) = hook_with_late_worker(&node).await;

    let mut next = pin!(write(&hook, 8));
    begin(next.as_mut()).await;
    let mut shutdown = pin!(hook.hook.shutdown());
    assert!(poll_once(shutdown.as_mut()).await.is_none());
    advance(ALMOST_A_SECOND).await;
    next.await.expect_err("no file");

    keeper.open();
    shutdown.await;
    assert_eq!(errors(&hook), 0.0);
}
