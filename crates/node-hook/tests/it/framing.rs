//! The framing of the file, and the metrics of released nodes that go with the counted one.

use std::fs;

use crate::common::probe::Recorder;
use crate::common::{
    Hook, Node, boundary, config, header, identity, metric, scraped, write_rows, written,
};
use node_hook::{BlobInfoSnapshotConfig, EpochBoundary, Mode, Outcome, Step};
use snapshot_file::{Progress, verify_file_versioned};
use snapshot_format::{CountedHeader, Framing, Header};

/// The modes that write a file.
const MODES: [Mode; 2] = [Mode::Snapshot, Mode::Live];

fn hook(node: &Node, mode: Mode, framing: Framing) -> Hook {
    let config = BlobInfoSnapshotConfig {
        framing,
        ..config(mode)
    };
    node.hook_on(config, node.store(), None)
}

/// What a released node writes of the tables as they are now.
fn counted_now(node: &Node, boundary: &EpochBoundary) -> Vec<u8> {
    node.file_now(&Header::Counted(CountedHeader {
        epoch: boundary.epoch,
        event_id: boundary.event_id,
        next_event_index: boundary.event_index + 1,
    }))
}

#[tokio::test]
async fn hook_writes_the_same_snapshot_bytes_as_released_nodes_in_the_counted_framing() {
    for mode in MODES {
        let node = Node::new();
        let expected = counted_now(&node, &boundary(7));
        let at_work = hook(&node, mode, Framing::Counted);
        assert_eq!(at_work.boundary(7).await, Outcome::Taken);
        assert_eq!(node.names(), written(7), "{mode:?}");
        let path = node.path("snapshot_epoch_7.bin");
        assert!(fs::read(&path).expect("there") == expected, "{mode:?}");

        let first = identity(&path);
        let restarted = hook(&node, mode, Framing::Counted);
        restarted.start().await;
        assert_eq!(restarted.metric("last_epoch"), Some(7.0));
        assert_eq!(restarted.boundary(7).await, Outcome::Taken);
        assert_eq!(identity(&path), first);
        assert_eq!(restarted.metric("error_total"), Some(0.0));
    }
}

#[tokio::test]
async fn hook_applies_a_new_framing_setting_only_to_new_snapshots() {
    for mode in MODES {
        for (before, after) in [
            (Framing::Sealed, Framing::Counted),
            (Framing::Counted, Framing::Sealed),
        ] {
            let node = Node::new();
            assert_eq!(hook(&node, mode, before).boundary(7).await, Outcome::Taken);
            let path = node.path("snapshot_epoch_7.bin");
            let first = identity(&path);
            let hook = hook(&node, mode, after);
            hook.start().await;
            assert_eq!(hook.boundary(7).await, Outcome::Taken);
            assert_eq!(identity(&path), first, "{mode:?}");
            assert_eq!(hook.metric("last_epoch"), Some(7.0));

            write_rows(&node.db, 400, 410);
            let expected = match after {
                Framing::Sealed => node.file_now(&header(&boundary(8))),
                Framing::Counted => counted_now(&node, &boundary(8)),
            };
            assert_eq!(hook.boundary(8).await, Outcome::Taken);
            assert_eq!(node.names(), written(8));
            let file = fs::read(node.path("snapshot_epoch_8.bin")).expect("there");
            assert!(file == expected, "{mode:?}");
        }
    }
}

#[tokio::test]
async fn hook_exports_the_same_metrics_as_released_nodes_when_using_the_counted_framing() {
    let node = Node::new();
    let name = "per_object_blob_info_snapshot_digest";
    let sealed = hook(&node, Mode::Live, Framing::Sealed);
    assert_eq!(sealed.boundary(18).await, Outcome::Taken);
    assert!(!scraped(&sealed.registry).contains(name));

    let hook = hook(&node, Mode::Live, Framing::Counted);
    hook.start().await;
    // Of a sealed file, whose digest differs from that of released nodes.
    assert_eq!(
        metric(&hook.registry, &format!("{name}{{epoch=\"8\"}}")),
        None
    );

    let mut digests = Vec::new();
    for epoch in [19, 20] {
        assert_eq!(hook.boundary(epoch).await, Outcome::Taken);
        let path = node.path(&format!("snapshot_epoch_{epoch}.bin"));
        let summary = verify_file_versioned(&path, &Progress::new()).expect("whole");
        digests.push(summary.digest.0.cast_signed() as f64);
        assert_eq!(hook.metric("size_bytes"), Some(summary.size as f64));
    }
    assert_ne!(digests[0], digests[1]);
    // As released nodes do, it keeps the one before.
    for (bucket, digest) in [(9, digests[0]), (0, digests[1])] {
        let name = format!("{name}{{epoch=\"{bucket}\"}}");
        assert_eq!(metric(&hook.registry, &name), Some(digest));
    }

    assert_eq!(hook.metric("error_total"), Some(0.0));
    fs::create_dir(node.path("snapshot_epoch_21.bin")).expect("made");
    assert_eq!(hook.boundary(21).await, Outcome::Taken);
    assert_eq!(hook.metric("error_total"), Some(1.0));
}

#[tokio::test]
async fn hook_replaces_a_truncated_snapshot_in_the_counted_framing() {
    let node = Node::new();
    let expected = counted_now(&node, &boundary(7));
    let first = hook(&node, Mode::Snapshot, Framing::Counted);
    assert_eq!(first.boundary(7).await, Outcome::Taken);
    let path = node.path("snapshot_epoch_7.bin");
    crate::common::truncate(&path, 1);
    let probe = Recorder::new();
    let config = BlobInfoSnapshotConfig {
        framing: Framing::Counted,
        ..config(Mode::Snapshot)
    };
    let hook = node.hook_on(config, node.store(), Some(probe.clone()));
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(probe.count(Step::SnapshotDone), 1);
    assert!(fs::read(&path).expect("there") == expected);
}
