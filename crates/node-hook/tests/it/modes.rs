//! Both modes from the boundary to the files, on every kind of database a node may have.

use std::fs;
use std::sync::Arc;

use crate::common::probe::{Gate, Recorder};
use crate::common::{
    Node, boundary, config, database_options, families, header, marker, set_latest_handled,
    write_rows, written,
};
use node_hook::{DIRECTORY, FormatVersion, Mode, Outcome, SkipReason, SnapshotHook, Step};
use prometheus::Registry;
use rocksdb::{DBWithThreadMode, MultiThreaded, OptimisticTransactionDB, SingleThreaded};
use snapshot_file::{Progress, verify_file_versioned};
use snapshot_store::Db;
use snapshot_store::node::RocksDbStore;

#[tokio::test]
async fn hook_in_checkpoint_mode_replaces_the_previous_checkpoint_at_each_epoch() {
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    let expected = node.snapshot_now(&boundary(7));
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    let checkpoint = node.path("checkpoint_epoch_7");
    assert!(Node::snapshot_of(&checkpoint, &boundary(7)) == expected);
    // It is a database of its own, with everything in it.
    let other = Db::open_cf_descriptors(&database_options(), &checkpoint, families());
    let other = other.expect("opened");
    let slivers = other.cf_handle("slivers").expect("there");
    assert!(
        other
            .get_cf(slivers, crate::common::key(399))
            .expect("read")
            .is_some()
    );
    drop(other);

    write_rows(&node.db, 400, 500);
    let expected = node.snapshot_now(&boundary(8));
    assert_eq!(hook.boundary(8).await, Outcome::Taken);
    assert_eq!(node.names(), ["checkpoint_epoch_8"]);
    let checkpoint = node.path("checkpoint_epoch_8");
    assert!(Node::snapshot_of(&checkpoint, &boundary(8)) == expected);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn snapshot_is_synced_and_read_back_before_its_rename() {
    let node = Node::new();
    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    let steps = probe.steps().into_iter();
    let of_snapshot = steps.filter(|(_, name)| name == "snapshot_epoch_7.bin");
    let mut steps: Vec<Step> = of_snapshot.map(|(step, _)| step).collect();
    // It is written in pieces.
    steps.dedup();
    assert_eq!(
        steps,
        [
            Step::WriteSnapshot,
            Step::AppendSnapshot,
            Step::SyncSnapshot,
            Step::ReadSnapshot,
            Step::RenameSnapshot,
            Step::SyncSnapshotName,
            Step::SnapshotDone,
            // For its content digest.
            Step::ReadRows,
        ]
    );
}

#[tokio::test]
async fn snapshot_mode_writes_the_same_bytes_as_a_snapshot_created_from_a_checkpoint() {
    let node = Node::new();
    // The same tables, by way of a checkpoint that stays.
    let other = node.hook(Mode::Checkpoint);
    assert_eq!(other.boundary(7).await, Outcome::Taken);
    let expected = Node::snapshot_of(&node.path("checkpoint_epoch_7"), &boundary(7));
    fs::remove_dir_all(node.directory()).expect("removed");

    let hook = node.hook(Mode::Snapshot);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(node.names(), written(7));
    let path = node.path("snapshot_epoch_7.bin");
    assert!(fs::read(&path).expect("there") == expected);
    let summary = verify_file_versioned(&path, &Progress::new()).expect("sound");
    assert_eq!(summary.header, header(&boundary(7)));

    write_rows(&node.db, 400, 450);
    let expected = node.snapshot_now(&boundary(8));
    assert_eq!(hook.boundary(8).await, Outcome::Taken);
    assert_eq!(node.names(), written(8));
    assert!(fs::read(node.path("snapshot_epoch_8.bin")).expect("there") == expected);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_in_snapshot_mode_omits_rows_written_after_the_epoch_boundary() {
    let node = Node::new();
    let expected = node.snapshot_now(&boundary(7));
    let (gate, keeper) = Gate::at(Step::WriteSnapshot);
    let hook = node.hook_with_probe(Mode::Snapshot, gate);
    // The boundary is through, and the snapshot is not even begun.
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    keeper.wait();
    assert_eq!(node.names(), ["checkpoint_epoch_7", &marker(7)]);
    write_rows(&node.db, 350, 600);
    for name in ["per_object_blob_info", "storage_pool_info"] {
        let family = node.db.cf_handle(name).expect("there");
        node.db.flush_cf(family).expect("flushed");
        node.db
            .compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
    }
    keeper.open();
    hook.hook.idle().await;
    assert_eq!(node.names(), written(7));
    assert!(fs::read(node.path("snapshot_epoch_7.bin")).expect("there") == expected);
}

/// The hook on a database of some kind.
macro_rules! on {
    ($name:ident, $database:ty) => {
        #[tokio::test]
        async fn $name() {
            let node = Node::new();
            let expected = node.snapshot_now(&boundary(7));
            set_latest_handled(&node.db, 699);
            let storage = node.close();

            let path = storage.path().join("db");
            let database = <$database>::open_cf_descriptors(&database_options(), path, families());
            let store = Arc::new(RocksDbStore::new(Arc::new(database.expect("opened"))));
            let registry = Registry::new();
            let hook =
                SnapshotHook::builder(config(Mode::Snapshot), storage.path(), &registry, store);
            let hook = hook.build().expect("a new registry");
            assert!(matches!(
                hook.on_epoch_boundary_versioned(boundary(6), FormatVersion::V1)
                    .await,
                Outcome::Skipped(SkipReason::Reprocessing {
                    latest_handled: 699,
                    ..
                })
            ));
            assert_eq!(
                hook.on_epoch_boundary_versioned(boundary(7), FormatVersion::V1)
                    .await,
                Outcome::Taken
            );
            hook.idle().await;
            let path = storage.path().join(DIRECTORY).join("snapshot_epoch_7.bin");
            assert!(fs::read(path).expect("there") == expected);
        }
    };
}

on!(
    hook_works_on_a_single_threaded_database,
    DBWithThreadMode<SingleThreaded>
);
on!(
    hook_works_on_a_multi_threaded_database,
    DBWithThreadMode<MultiThreaded>
);
on!(
    hook_works_on_a_single_threaded_transaction_database,
    OptimisticTransactionDB<SingleThreaded>
);
on!(
    hook_works_on_a_multi_threaded_transaction_database,
    OptimisticTransactionDB<MultiThreaded>
);

#[test]
fn hook_and_its_epoch_boundary_future_can_be_sent_between_threads() {
    fn is_shared<T: Send + Sync + 'static>(_: &T) {}
    fn is_spawned<T: Send>(_: &T) {}
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    is_shared(&hook.hook);
    let handler = hook
        .hook
        .on_epoch_boundary_versioned(boundary(7), FormatVersion::V1);
    is_spawned(&handler);
    assert!(
        node.names().is_empty(),
        "nothing is done before it is awaited"
    );
}
