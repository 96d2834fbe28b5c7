//! The flush before a boundary: it shortens the pause, and whatever becomes of it, the boundary is
//! as good as ever.

use std::path::Path;
use std::pin::pin;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};

use crate::common::probe::Gate;
use crate::common::store::{Act, FaultyStore};
use crate::common::{Node, begin, boundary, config, set_latest_handled};
use node_hook::{
    BlobInfoSnapshotConfig, EpochBoundary, Mode, NodeStore, Outcome, Step, StoreError,
};

const MODES: [Mode; 2] = [Mode::Checkpoint, Mode::Snapshot];

/// Rows in memory that nothing has begun to write to disk.
fn unflushed(node: &Node) -> u64 {
    let of = |family| {
        let family = node.db.cf_handle(family).expect("there");
        let name = "rocksdb.num-entries-active-mem-table";
        let rows = node.db.property_int_value_cf(family, name);
        rows.expect("told").expect("known")
    };
    // One of this project, and one that is not.
    of("per_object_blob_info") + of("slivers")
}

#[tokio::test]
async fn hook_flushes_all_column_families_to_prepare_for_an_epoch_boundary() {
    for mode in MODES {
        let node = Node::new();
        let hook = node.hook(mode);
        assert!(unflushed(&node) > 0);
        hook.hook.prepare(boundary(7));
        hook.hook.idle().await;
        assert_eq!(unflushed(&node), 0);
        assert!(node.names().is_empty());
        let expected = node.snapshot_now(&boundary(7));
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        if mode == Mode::Snapshot {
            let written = std::fs::read(node.path("snapshot_epoch_7.bin")).expect("there");
            assert!(written == expected);
        }
        assert_eq!(hook.failures(), 0.0);
    }
}

#[tokio::test]
async fn hook_flushes_the_database_in_advance_only_if_it_will_take_a_checkpoint() {
    let node = Node::new();
    set_latest_handled(&node.db, 700);
    let off = BlobInfoSnapshotConfig {
        enabled: false,
        ..config(Mode::Checkpoint)
    };
    let behind = EpochBoundary {
        catching_up: true,
        ..boundary(8)
    };
    for (config, boundary, flushes) in [
        (config(Mode::Live), boundary(8), 0),
        (off, boundary(8), 0),
        (config(Mode::Checkpoint), behind, 0),
        // Events after it are handled already.
        (config(Mode::Checkpoint), boundary(7), 0),
        (config(Mode::Checkpoint), boundary(8), 1),
    ] {
        let (store, _hanging) = FaultyStore::new(node.store());
        let hook = node.hook_on(config, Arc::clone(&store) as _, None);
        hook.hook.prepare(boundary);
        hook.hook.idle().await;
        assert_eq!(store.flushes(), flushes, "{config:?} {boundary:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn epoch_boundary_succeeds_even_if_the_database_flush_before_it_fails_or_hangs() {
    let node = Node::new();
    let (store, hanging) = FaultyStore::new(node.store());
    let hook = node.hook_with_store(Mode::Checkpoint, Arc::clone(&store) as _);
    for act in [Act::Fail, Act::Panic] {
        store.on_flush(act);
        hook.hook.prepare(boundary(7));
        hook.hook.idle().await;
    }
    assert_eq!(store.flushes(), 2);
    store.on_flush(Act::Hang);
    hook.hook.prepare(boundary(7));
    hanging.wait();
    // One at a time.
    hook.hook.prepare(boundary(7));
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    hanging.resume(Act::Pass);
    hook.hook.idle().await;
    assert_eq!(store.flushes(), 3);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    assert_eq!(hook.failures(), 1.0, "only the panic is counted");

    hook.hook.prepare(boundary(8));
    hook.hook.idle().await;
    assert_eq!(store.flushes(), 4);
}

/// A store that is asked to flush, and passes on whether it still should.
struct Asking {
    real: Arc<dyn NodeStore>,
    asked: Mutex<Receiver<()>>,
    answers: Sender<bool>,
}

impl NodeStore for Asking {
    fn begin_flush(&self, go_on: &dyn Fn() -> bool) -> Result<(), StoreError> {
        for () in &*self.asked.lock().expect("no panic") {
            self.answers.send(go_on()).expect("somebody waits");
        }
        Ok(())
    }

    fn create_checkpoint(&self, path: &Path) -> Result<(), StoreError> {
        self.real.create_checkpoint(path)
    }

    fn latest_handled_event_index(&self) -> Result<Option<u64>, StoreError> {
        self.real.latest_handled_event_index()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_stops_flushing_the_database_when_the_epoch_boundary_arrives() {
    let node = Node::new();
    let ((ask, asked), (answers, answered)) = (mpsc::channel(), mpsc::channel());
    let store = Asking {
        real: node.store(),
        asked: Mutex::new(asked),
        answers,
    };
    let (gate, keeper) = Gate::at(Step::MakeCheckpoint);
    let hook = node.hook_on(config(Mode::Checkpoint), Arc::new(store), Some(gate));
    let goes_on = || {
        ask.send(()).expect("it flushes");
        answered.recv().expect("it answers")
    };
    hook.hook.prepare(boundary(7));
    assert!(goes_on());
    {
        let mut at_boundary = pin!(hook.capture(boundary(7)));
        begin(at_boundary.as_mut()).await;
        keeper.wait();
        assert!(!goes_on());
        keeper.open();
        assert_eq!(at_boundary.await, Outcome::Taken);
    }
    assert!(goes_on());
    drop(hook);
    assert!(!goes_on());
}

#[test]
fn hook_skips_the_database_flush_before_a_boundary_if_there_is_no_tokio_runtime() {
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    hook.hook.prepare(boundary(7));
    assert!(unflushed(&node) > 0);
    assert_eq!(hook.failures(), 0.0);
}
