//! The settings of each mode are one expression, and its success is `Ok`.

use node_hook::{FormatVersion, Mode, SnapshotFileError, SnapshotHookConfig};

use crate::common::store::{Act, FaultyStore};
use crate::common::{Node, artifact_names, boundary};

const MODES: [Mode; 3] = [Mode::Live, Mode::Checkpoint, Mode::Snapshot];

#[tokio::test]
async fn hook_handles_an_epoch_boundary_successfully_in_every_mode() {
    for mode in MODES {
        let node = Node::new();
        let settings = SnapshotHookConfig::new(mode).for_node(true, 1000);
        let hook = node.hook_on(settings, node.store(), None).hook;

        let file = hook.handle_boundary(boundary(7), FormatVersion::V1).await;
        assert_eq!(file.expect("success").is_none(), mode == Mode::Checkpoint);
        hook.idle().await;
        assert_eq!(node.names(), artifact_names(mode, 7));
    }
}

#[tokio::test]
async fn hook_returns_an_error_for_a_failed_or_skipped_epoch_boundary_in_every_mode() {
    let node = Node::new();
    let (store, _hanging) = FaultyStore::new(node.store());
    store.on_view(Act::Fail);
    store.on_checkpoint(Act::Fail);
    for mode in MODES {
        let settings = SnapshotHookConfig::new(mode).for_node(true, 1000);
        let hook = node.hook_on(settings, store.clone(), None).hook;

        let skipped = hook.handle_boundary(boundary(0), FormatVersion::V1).await;
        assert!(matches!(skipped, Err(SnapshotFileError::Skipped(_))));
        let failed = hook.handle_boundary(boundary(7), FormatVersion::V1).await;
        assert!(matches!(failed, Err(SnapshotFileError::Failed { .. })));
    }
}
