//! Tests an epoch boundary while a background job hangs in a rename.
//!
//! Jobs move unwanted snapshot files away inside `NodeFiles::unless_needed`. A boundary must wait
//! for such a rename in its epoch, which could otherwise take away the file that the node uses.
//! The fault injection of `Probe` cannot pause a job there, so these tests call `unless_needed`
//! themselves.
//!
//! The runtime has one thread. If a boundary blocked that thread, its test would never end.

use std::pin::{Pin, pin};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use prometheus::Registry;
use snapshot_format::{Epoch, FormatVersion};
use snapshot_store::Db;
use snapshot_store::node::RocksDbStore;
use tempfile::TempDir;
use test_support::example::{EVENT_ID, EVENT_INDEX};
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::boundary::EpochBoundary;
use crate::config::{Mode, SnapshotHookConfig};
use crate::coordination::node_files::Reason;
use crate::hook::SnapshotHook;

const MODES: [Mode; 3] = [Mode::Live, Mode::Snapshot, Mode::Checkpoint];
const VERSION: FormatVersion = FormatVersion::V1;
const BOUNDARY: EpochBoundary = EpochBoundary {
    epoch: Epoch(7),
    event_id: EVENT_ID,
    event_index: EVENT_INDEX,
    catching_up: false,
};

/// A hook whose boundaries fail, because its database has no tables.
fn failing_hook(mode: Mode) -> (TempDir, SnapshotHook) {
    let storage = tempfile::tempdir().expect("a directory");
    let database = Db::open_default(storage.path()).expect("opened");
    let store = Arc::new(RocksDbStore::new(Arc::new(database)));
    let is_enabled = true;
    let n_shards = 10;
    let settings = SnapshotHookConfig::new(mode).for_node(is_enabled, n_shards);
    let hook = SnapshotHook::builder(settings, storage.path(), &Registry::new(), store).build();
    (storage, hook.expect("a new registry"))
}

/// Starts a rename of a file of `epoch`, which hangs until the returned sender is dropped.
fn hang_in_rename(hook: &SnapshotHook, epoch: Epoch) -> mpsc::Sender<()> {
    let node_files = Arc::clone(&hook.handler.pipeline.node_files);
    let (begin, begun) = mpsc::channel();
    let (end, ended) = mpsc::channel();
    thread::spawn(move || {
        node_files.unless_needed(epoch, Reason::Unusable, || {
            begin.send(()).expect("the test waits");
            let _ = ended.recv();
        })
    });
    begun.recv().expect("the node does not need the file yet");
    end
}

/// Asserts that `boundary` does not finish. The hour takes no real time: tokio's paused clock jumps
/// ahead once the runtime and its blocking threads have nothing to do.
async fn assert_waits(boundary: Pin<&mut impl Future>) {
    let waited = timeout(Duration::from_secs(3600), boundary).await;
    assert!(waited.is_err(), "the node continued during the rename");
}

#[tokio::test(start_paused = true)]
async fn hook_makes_the_node_wait_while_the_current_snapshot_is_being_renamed() {
    for mode in MODES {
        let (_storage, hook) = failing_hook(mode);
        let rename = hang_in_rename(&hook, BOUNDARY.epoch);

        let mut first_boundary = pin!(hook.on_epoch_boundary_versioned(BOUNDARY, VERSION));
        assert_waits(first_boundary.as_mut()).await;
        // This future is dropped while it waits, as at a shutdown.
        assert_waits(pin!(hook.handle_boundary(BOUNDARY, VERSION))).await;

        drop(rename);
        first_boundary.await;
    }
}

#[tokio::test]
async fn hook_does_not_make_the_node_wait_while_an_older_snapshot_is_being_renamed() {
    for mode in MODES {
        let (_storage, hook) = failing_hook(mode);
        let _rename = hang_in_rename(&hook, Epoch(6));
        let result = hook.handle_boundary(BOUNDARY, VERSION).await;
        result.expect_err("the database has no tables");
    }
}

#[test]
fn hook_waits_for_a_snapshot_rename_to_finish_even_if_the_epoch_boundary_fails() {
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .max_blocking_threads(1)
        .build()
        .expect("a runtime");

    // In mode `checkpoint`, `handle_boundary` forbids renames as soon as it is called, so none can
    // begin later. That mode is therefore tested with the other entry point.
    for (mode, uses_handle_boundary) in [
        (Mode::Live, true),
        (Mode::Snapshot, true),
        (Mode::Checkpoint, false),
    ] {
        let (_storage, hook) = failing_hook(mode);
        runtime.block_on(async {
            // Occupy the only blocking thread, so that the worker fails after the rename has begun.
            let (blocker, ended) = mpsc::channel::<()>();
            spawn_blocking(move || ended.recv());
            let mut boundary = pin!(async {
                if uses_handle_boundary {
                    let result = hook.handle_boundary(BOUNDARY, VERSION).await;
                    result.expect_err("the database has no tables");
                } else {
                    hook.on_epoch_boundary_versioned(BOUNDARY, VERSION).await;
                }
            });

            // Poll the boundary once, so that it waits for its worker. Then start the rename.
            let rename = tokio::select! {
                biased;
                () = &mut boundary => panic!("the boundary did not wait for its worker"),
                rename = async { hang_in_rename(&hook, BOUNDARY.epoch) } => rename,
            };

            drop(blocker);
            assert_waits(boundary.as_mut()).await;
            drop(rename);
            boundary.await;
        });
    }
}
