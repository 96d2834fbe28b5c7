//! Mode `live`: the file has the rows of the boundary, whatever the node writes meanwhile, and
//! costs it nothing.

use std::fs;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use crate::common::probe::{FnProbe, Gate};
use crate::common::store::{Act, FaultyStore};
use crate::common::{
    Node, begin, boundary, database_options, families, flip, identity, marker, set_latest_handled,
    write_rows, written,
};
use crate::logs::logged;
use node_hook::{Mode, Outcome, SkipReason, Stage, Step};

#[tokio::test(flavor = "multi_thread")]
async fn hook_in_live_mode_omits_rows_written_after_the_epoch_boundary() {
    let node = Node::new();
    set_latest_handled(&node.db, 699);
    let expected = node.snapshot_now(&boundary(7));
    let (gate, keeper) = Gate::at(Step::WriteSnapshot);
    let hook = node.hook_with_probe(Mode::Live, gate);
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    keeper.wait();
    // No checkpoint is there, and events go on.
    assert_eq!(node.names(), [marker(7)]);
    set_latest_handled(&node.db, 701);
    write_rows(&node.db, 100, 500);
    let objects = node.db.cf_handle("per_object_blob_info").expect("there");
    node.db.flush_cf(objects).expect("flushed");
    node.db
        .compact_range_cf(objects, None::<&[u8]>, None::<&[u8]>);
    keeper.open();
    hook.hook.idle().await;
    assert_eq!(node.names(), written(7));
    let path = node.path("snapshot_epoch_7.bin");
    assert!(fs::read(&path).expect("there") == expected);
    assert_eq!(hook.metric("last_epoch"), Some(7.0));
    assert!(hook.metric("view_held_seconds") > Some(0.0));
    assert!(hook.metric("boundary_pause_seconds") < hook.metric("view_held_seconds"));

    // The same boundary again, as after a crash: what is there stays.
    let before = identity(&path);
    set_latest_handled(&node.db, 699);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(identity(&path), before);

    set_latest_handled(&node.db, 799);
    let expected = node.snapshot_now(&boundary(8));
    assert_eq!(hook.boundary(8).await, Outcome::Taken);
    assert_eq!(node.names(), written(8));
    assert!(fs::read(node.path("snapshot_epoch_8.bin")).expect("there") == expected);
    assert_eq!(hook.failures(), 0.0);
}

#[test]
fn hook_in_live_mode_cancels_an_unfinished_snapshot_at_the_next_epoch_boundary() {
    let node = Node::new();
    let (gate, keeper) = Gate::at(Step::AppendSnapshot);
    let hook = node.hook_with_probe(Mode::Live, gate);
    let log = logged(async {
        let outcome = hook.capture(boundary(7)).await;
        assert_eq!(outcome, Outcome::Taken);
        keeper.wait();
        write_rows(&node.db, 400, 500);
        let expected = node.snapshot_now(&boundary(8));
        // It does not wait for the file of epoch 7, which is still being written.
        let outcome = hook.capture(boundary(8)).await;
        assert_eq!(outcome, Outcome::Taken);
        keeper.open();
        hook.hook.idle().await;
        assert_eq!(node.names(), written(8));
        assert!(fs::read(node.path("snapshot_epoch_8.bin")).expect("there") == expected);
        assert_eq!((hook.failures(), hook.failures_in("serialize")), (1.0, 1.0));
    });
    let told = "epoch 7 has no snapshot: epoch 8 started before the file was complete";
    assert!(log.iter().any(|line| line.contains(told)), "{log:?}");
}

#[tokio::test]
async fn hook_in_live_mode_counts_a_panic_in_the_snapshot_writer_as_an_error() {
    let node = Node::new();
    let probe = FnProbe(|step, _: &Path| {
        assert!(step != Step::AppendSnapshot, "the probe panics");
        Ok(())
    });
    let hook = node.hook_with_probe(Mode::Live, Arc::new(probe));
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!((hook.failures(), hook.failures_in("serialize")), (1.0, 1.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_in_live_mode_releases_the_database_if_shut_down_during_a_snapshot() {
    let node = Node::new();
    let (gate, keeper) = Gate::at(Step::AppendSnapshot);
    let hook = node.hook_with_probe(Mode::Live, gate);
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    keeper.wait();
    {
        let mut shutdown = pin!(hook.hook.shutdown());
        begin(shutdown.as_mut()).await;
        keeper.open();
        shutdown.await;
    }
    // The file is given up, and the view with it.
    assert!(node.names().is_empty());
    assert_eq!(hook.failures(), 0.0);
    drop(hook);
    let storage = node.close();
    let path = storage.path().join("db");
    let reopened = snapshot_store::Db::open_cf_descriptors(&database_options(), path, families());
    write_rows(&reopened.expect("nobody has it open"), 400, 410);
}

/// What a crash leaves of the file of epoch 7.
fn begun(node: &Node) {
    let whole = node.snapshot_now(&boundary(7));
    fs::create_dir_all(node.directory()).expect("made");
    let path = node.path("snapshot_epoch_7.bin.unfinished");
    fs::write(path, &whole[..whole.len() / 2]).expect("written");
}

#[tokio::test]
async fn hook_in_live_mode_reports_at_startup_that_a_snapshot_was_lost_in_a_crash() {
    let node = Node::new();
    set_latest_handled(&node.db, 701);
    begun(&node);
    let hook = node.hook(Mode::Live);
    hook.start().await;
    assert!(node.names().is_empty());
    assert_eq!((hook.failures(), hook.failures_in("serialize")), (1.0, 1.0));

    // Nothing is lost where the file is there, nor if it is damaged.
    set_latest_handled(&node.db, 699);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    set_latest_handled(&node.db, 701);
    begun(&node);
    let hook = node.hook(Mode::Live);
    hook.start().await;
    assert_eq!(hook.failures(), 0.0);
    flip(&node.path("snapshot_epoch_7.bin"), 200);
    let hook = node.hook(Mode::Live);
    hook.start().await;
    assert_eq!((hook.failures(), hook.failures_in("start")), (1.0, 1.0));
}

#[tokio::test]
async fn hook_does_not_report_an_interrupted_snapshot_as_lost_if_it_can_still_retry() {
    for (epoch, lost) in [(7, 0.0), (8, 1.0)] {
        let node = Node::new();
        set_latest_handled(&node.db, 699);
        begun(&node);
        let hook = node.hook(Mode::Live);
        hook.start().await;
        assert!(node.names().is_empty());
        assert_eq!(hook.failures(), 0.0);
        assert_eq!(hook.boundary(epoch).await, Outcome::Taken);
        assert_eq!(node.names(), written(epoch));
        assert_eq!(hook.failures_in("serialize"), lost, "{epoch}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_exports_the_content_digest_of_a_snapshot_written_during_its_startup() {
    let node = Node::new();
    assert_eq!(node.hook(Mode::Live).boundary(6).await, Outcome::Taken);
    let (gate, keeper) = Gate::at(Step::ReadRows);
    let hook = node.hook_with_probe(Mode::Live, gate);
    hook.hook.start();
    keeper.wait();
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    // The older file goes once the newer one is there.
    keeper.wait_for(Step::Removed);
    keeper.open();
    hook.hook.idle().await;
    assert!(hook.metric("content_digest{epoch_bucket=\"7\"}").is_some());
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn hook_in_live_mode_writes_no_snapshot_if_the_tables_are_past_the_boundary() {
    let node = Node::new();
    set_latest_handled(&node.db, 700);
    let hook = node.hook(Mode::Live);
    let skipped = SkipReason::Reprocessing {
        latest_handled: 700,
        boundary: 700,
    };
    assert_eq!(hook.boundary(7).await, Outcome::Skipped(skipped));
    assert!(node.names().is_empty());
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn hook_in_live_mode_can_retry_an_epoch_boundary_after_a_database_error() {
    let node = Node::new();
    let (store, _hanging) = FaultyStore::new(node.store());
    store.on_view(Act::Fail);
    let hook = node.hook_with_store(Mode::Live, Arc::clone(&store) as _);
    assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Checkpoint));
    store.on_view(Act::Panic);
    assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Checkpoint));
    assert_eq!(hook.failures_in("checkpoint"), 2.0);
    store.on_view(Act::Pass);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(node.names(), written(7));
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_in_live_mode_writes_nothing_if_cancelled_while_waiting_for_the_database() {
    let node = Node::new();
    let (store, hanging) = FaultyStore::new(node.store());
    store.on_view(Act::Hang);
    let hook = node.hook_with_store(Mode::Live, store);
    {
        let mut waiting = std::pin::pin!(hook.capture(boundary(7)));
        std::future::poll_fn(|context| {
            assert!(waiting.as_mut().poll(context).is_pending());
            std::task::Poll::Ready(())
        })
        .await;
        hanging.wait();
        // The node goes on without it.
    }
    write_rows(&node.db, 400, 500);
    hanging.resume(Act::Pass);
    hook.hook.idle().await;
    assert!(node.names().is_empty());
}
