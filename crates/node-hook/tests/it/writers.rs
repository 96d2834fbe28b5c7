//! Tests the hook while the node's own snapshot writer is still enabled, and writes to the same
//! directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::common::probe::FnProbe;
use crate::common::signer::with_blob_ids;
use crate::common::store::{Act, FaultyStore};
use crate::common::{Hook, Node, boundary, config, identity, written};
use node_hook::{BlobInfoSnapshotConfig, Mode, Outcome, Step};
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{CountedHeader, Framing, Header};

/// The modes that write a file.
const MODES: [Mode; 2] = [Mode::Snapshot, Mode::Live];

/// A mock of the snapshot writer of a released Walrus node.
pub(crate) struct Writer {
    directory: PathBuf,
}

impl Writer {
    fn unfinished(&self, epoch: u32) -> PathBuf {
        self.directory
            .join(format!("snapshot_epoch_{epoch}.bin.tmp"))
    }

    fn finished(&self, epoch: u32) -> PathBuf {
        self.directory.join(format!("snapshot_epoch_{epoch}.bin"))
    }

    /// Writes the snapshot of `epoch` unless it exists, and removes the snapshots of other epochs.
    pub(crate) fn write(&self, epoch: u32, bytes: &[u8]) {
        fs::create_dir_all(&self.directory).expect("made");
        if !self.finished(epoch).exists() {
            self.replace(epoch, bytes);
        }
        for entry in fs::read_dir(&self.directory).expect("there").flatten() {
            let name = entry.file_name().to_str().and_then(ArtifactName::parse);
            if name.is_some_and(|name| name.kind == ArtifactKind::Snapshot && name.epoch.0 != epoch)
            {
                fs::remove_file(entry.path()).expect("removed");
            }
        }
    }

    /// Writes the snapshot of `epoch` over any existing file. The real writer does this if that
    /// file appears after the writer has checked for it.
    pub(crate) fn replace(&self, epoch: u32, bytes: &[u8]) {
        self.begin(epoch, bytes);
        fs::rename(self.unfinished(epoch), self.finished(epoch)).expect("renamed");
    }

    /// Writes only the temporary file, without renaming it into place.
    pub(crate) fn begin(&self, epoch: u32, bytes: &[u8]) {
        let unfinished = self.unfinished(epoch);
        if unfinished.exists() {
            fs::remove_file(&unfinished).expect("removed");
        }
        fs::write(unfinished, bytes).expect("written");
    }
}

pub(crate) fn writer(node: &Node) -> Writer {
    let directory = node.directory();
    Writer { directory }
}

/// Returns the counted snapshot that the node's writer would write from the current tables.
pub(crate) fn counted(node: &Node, epoch: u32) -> Vec<u8> {
    let boundary = boundary(epoch);
    node.file_now(&Header::Counted(CountedHeader {
        epoch: boundary.epoch,
        event_id: boundary.event_id,
        next_event_index: boundary.event_index + 1,
    }))
}

fn hook(node: &Node, mode: Mode, at_work: impl Fn(&Path) + Send + Sync + 'static) -> Hook {
    let probe = FnProbe(move |step, path: &Path| {
        if step == Step::AppendSnapshot {
            at_work(path);
        }
        Ok(())
    });
    node.hook_with_probe(mode, Arc::new(probe))
}

#[tokio::test]
async fn hook_does_not_overwrite_a_temporary_snapshot_file_that_the_node_is_writing() {
    for mode in MODES {
        let node = Node::new();
        let expected = node.snapshot_now(&boundary(7));
        let other = writer(&node);
        let hook = hook(&node, mode, move |_| other.begin(7, b"theirs"));
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        let names = [
            "snapshot_epoch_7.bin",
            "snapshot_epoch_7.bin.tmp",
            "snapshot_epoch_7.invalid-blobs",
        ];
        assert_eq!(node.names(), names, "{mode:?}");
        assert!(fs::read(node.path(names[0])).expect("there") == expected);
        assert_eq!(fs::read(node.path(names[1])).expect("there"), b"theirs");
        assert_eq!(hook.failures(), 0.0);
        // What is left of it after a crash goes.
        node.hook(mode).start().await;
        assert_eq!(node.names(), written(7));
    }
}

#[tokio::test]
async fn hook_keeps_the_nodes_snapshot_if_both_write_one_and_the_node_finishes_first() {
    for mode in MODES {
        let node = Node::new();
        let files: Vec<_> = (0..10).map(|epoch| counted(&node, epoch)).collect();
        let (other, theirs) = (writer(&node), files.clone());
        let hook = hook(&node, mode, move |path| {
            let name = path.file_name().and_then(|name| name.to_str());
            let name = name.and_then(ArtifactName::parse).expect("a snapshot");
            other.write(name.epoch.0, &theirs[name.epoch.0 as usize]);
        });
        for epoch in 7..10 {
            assert_eq!(hook.boundary(epoch).await, Outcome::Taken);
            let name = format!("snapshot_epoch_{epoch}.bin");
            // Also of the epoch before, whose file the other writer removed.
            assert_eq!(node.names(), written(epoch), "{mode:?}");
            let file = fs::read(node.path(&name)).expect("there");
            assert!(file == files[epoch as usize], "{mode:?} {epoch}");
            assert_eq!((hook.failures(), hook.failures_in("decide")), (1.0, 1.0));
            assert_eq!(hook.metric("last_epoch"), Some(f64::from(epoch)));
        }
    }
}

#[tokio::test]
async fn hook_reports_a_failure_if_the_node_also_writes_snapshots_itself() {
    for mode in MODES {
        let node = Node::new();
        let expected = counted(&node, 7);
        let hook = node.hook(mode);
        writer(&node).write(7, &expected);
        let path = node.path("snapshot_epoch_7.bin");
        let before = identity(&path);
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(identity(&path), before);
        // The other writer makes no list of invalid blobs.
        assert_eq!(node.names(), written(7), "{mode:?}");
        assert_eq!(hook.failures_in("decide"), 1.0);

        // A file that was there when the node started may be of a time before the hook.
        let hook = node.hook(mode);
        hook.start().await;
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(hook.boundary(8).await, Outcome::Taken);
        assert_eq!(hook.failures(), 0.0);
        writer(&node).replace(8, &counted(&node, 8));
        assert_eq!(hook.boundary(9).await, Outcome::Taken);
        assert_eq!((hook.failures(), hook.failures_in("decide")), (1.0, 1.0));
        assert_eq!(node.names(), written(9));
    }
}

#[tokio::test]
async fn hook_reports_only_one_failure_if_the_node_keeps_overwriting_its_snapshots() {
    for mode in MODES {
        let node = Node::new();
        let files: Vec<_> = (0..10).map(|epoch| counted(&node, epoch)).collect();
        let (other, theirs) = (writer(&node), files.clone());
        let probe = FnProbe(move |step, path: &Path| {
            let name = path.file_name().and_then(|name| name.to_str());
            let name = name.and_then(ArtifactName::parse);
            let is_snapshot = |name: &ArtifactName| name.kind == ArtifactKind::Snapshot;
            if let (Step::SnapshotDone, Some(name)) = (step, name.filter(is_snapshot)) {
                other.replace(name.epoch.0, &theirs[name.epoch.0 as usize]);
            }
            Ok(())
        });
        let hook = node.hook_on(with_blob_ids(mode), node.store(), Some(Arc::new(probe)));
        for epoch in 7..10 {
            assert_eq!(hook.boundary(epoch).await, Outcome::Taken);
            let file = fs::read(writer(&node).finished(epoch)).expect("there");
            assert!(file == files[epoch as usize], "{mode:?} {epoch}");
            assert_eq!((hook.failures(), hook.failures_in("decide")), (1.0, 1.0));
        }
    }
}

#[tokio::test]
async fn hook_and_node_write_identical_snapshots_in_the_counted_framing() {
    for mode in MODES {
        let node = Node::new();
        let config = BlobInfoSnapshotConfig {
            framing: Framing::Counted,
            ..config(mode)
        };
        let hook = node.hook_on(config, node.store(), None);
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        let path = node.path("snapshot_epoch_7.bin");
        let before = identity(&path);
        assert!(fs::read(&path).expect("there") == counted(&node, 7));
        writer(&node).write(7, b"not needed");
        assert_eq!(identity(&path), before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_cleanup_at_startup_does_not_delete_a_snapshot_that_the_node_is_writing() {
    for mode in [Mode::Checkpoint, Mode::Snapshot, Mode::Live] {
        for capture_fails in [false, true] {
            let node = Node::new();
            fs::create_dir(node.directory()).expect("created");
            writer(&node).begin(6, b"left by a crash");
            let (store, hanging) = FaultyStore::new(node.store());
            let hook = node.hook_with_store(mode, store.clone());
            store.on_index(Act::Hang);
            hook.hook.start();
            hanging.wait();

            if capture_fails {
                store.on_view(Act::Fail);
                store.on_checkpoint(Act::Fail);
            }
            hook.capture(boundary(7)).await;
            writer(&node).begin(7, b"being written");
            hanging.resume(Act::Pass);
            hook.hook.idle().await;

            assert!(writer(&node).unfinished(7).exists(), "{mode}");
            assert!(!writer(&node).unfinished(6).exists(), "{mode}");
        }
    }
}
