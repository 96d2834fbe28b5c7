//! A node goes on with what the hook of a released commit left: the directories in
//! `golden-vectors/stored`.

use node_hook::{EpochBoundary, Mode, Outcome};
use snapshot_format::{Epoch, EventId, TransactionDigest};

use crate::common::{Node, artifact_names, identity, names};

/// The boundary that they are of.
fn boundary() -> EpochBoundary {
    EpochBoundary {
        epoch: Epoch(11),
        event_id: EventId {
            tx_digest: TransactionDigest::new([5; 32]),
            event_seq: 1,
        },
        event_index: 35938,
        catching_up: false,
    }
}

#[tokio::test]
async fn hook_reuses_checkpoints_and_snapshots_written_by_earlier_released_versions() {
    let root = test_support::golden::path("stored");
    // No directory of the hook was recorded for release 0.4.0.
    for commit in names(&root).into_iter().filter(|name| name != "2cb26754") {
        for (mode, file) in [
            (Mode::Checkpoint, "checkpoint_epoch_11/BOUNDARY"),
            (Mode::Snapshot, "snapshot_epoch_11.bin"),
        ] {
            let node = Node::new();
            let packed = root.join(&commit).join(format!("{mode}.tar.zst"));
            test_support::unpack(&packed, &node.directory());
            let before = identity(&node.path(file));

            let hook = node.hook(mode);
            hook.start().await;
            assert_eq!(hook.metric("last_epoch"), Some(11.0), "{commit}, {mode}");
            assert_eq!(hook.failures(), 0.0, "{commit}, {mode}");
            // The same boundary comes again after a crash.
            assert_eq!(hook.capture(boundary()).await, Outcome::Taken);
            hook.hook.idle().await;
            assert_eq!(identity(&node.path(file)), before, "{commit}, {mode}");
            // With the list of invalid blobs, which earlier commits did not write.
            assert_eq!(node.names(), artifact_names(mode, 11), "{commit}");
        }
    }
}
