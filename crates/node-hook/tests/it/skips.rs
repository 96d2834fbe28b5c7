//! Every reason to do nothing, and that nothing is then done.

use std::fs;
use std::sync::Arc;

use crate::common::probe::Recorder;
use crate::common::store::{Act, FaultyStore};
use crate::common::{Node, boundary, config, scraped, set_latest_handled};
use node_hook::{
    BlobInfoSnapshotConfig, EpochBoundary, Mode, Outcome, SkipReason, SnapshotHookConfig,
};

#[tokio::test]
async fn disabled_hook_uses_neither_the_store_nor_the_disk() {
    let node = Node::new();
    // A store that panics whenever it is asked.
    let (store, _hanging) = FaultyStore::new(node.store());
    store.on_index(Act::Panic);
    store.on_checkpoint(Act::Panic);
    let off = SnapshotHookConfig::default().for_node(false, 1000);
    let hook = node.hook_on(off, store, None);
    hook.start().await;
    assert_eq!(
        hook.boundary(7).await,
        Outcome::Skipped(SkipReason::Disabled)
    );
    assert!(!node.directory().exists());
    assert_eq!(scraped(&hook.registry), "", "no metrics either");
}

#[tokio::test]
async fn boundary_is_skipped_at_genesis_and_while_catching_up() {
    for mode in [Mode::Checkpoint, Mode::Snapshot, Mode::Live] {
        let node = Node::new();
        let (store, _hanging) = FaultyStore::new(node.store());
        store.on_index(Act::Panic);
        let hook = node.hook_with_store(mode, store);
        assert_eq!(
            hook.boundary(0).await,
            Outcome::Skipped(SkipReason::Genesis)
        );
        let behind = EpochBoundary {
            catching_up: true,
            ..boundary(7)
        };
        assert_eq!(
            hook.capture(behind).await,
            Outcome::Skipped(SkipReason::CatchingUp)
        );
        assert!(!node.directory().exists());
        assert_eq!(hook.failures(), 0.0);
    }
}

#[tokio::test]
async fn boundary_is_skipped_if_its_event_was_already_handled() {
    let node = Node::new();
    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Checkpoint, probe.clone());
    for latest_handled in [700, 701, u64::MAX] {
        set_latest_handled(&node.db, latest_handled);
        let reason = SkipReason::Reprocessing {
            latest_handled,
            boundary: 700,
        };
        assert_eq!(hook.boundary(7).await, Outcome::Skipped(reason));
    }
    assert!(probe.recorded().is_empty(), "{:?}", probe.recorded());
    assert!(!node.directory().exists());

    set_latest_handled(&node.db, 699);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(hook.failures(), 0.0);
}

#[tokio::test]
async fn skipped_boundary_keeps_the_existing_checkpoint() {
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    set_latest_handled(&node.db, 900);
    assert!(matches!(hook.boundary(8).await, Outcome::Skipped(_)));
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
}

#[tokio::test]
async fn disabled_hook_keeps_leftover_files() {
    let node = Node::new();
    let names = ["checkpoint_epoch_4.tmp", "snapshot_epoch_3.bin"];
    fs::create_dir_all(node.path(names[0])).expect("made");
    fs::write(node.path(names[1]), "old").expect("written");
    let off = BlobInfoSnapshotConfig {
        enabled: false,
        ..config(Mode::Snapshot)
    };
    let probe = Recorder::new();
    let hook = node.hook_on(off, node.store(), Some(Arc::clone(&probe) as _));
    hook.start().await;
    assert_eq!(
        hook.boundary(7).await,
        Outcome::Skipped(SkipReason::Disabled)
    );
    assert_eq!(node.names(), names);
}
