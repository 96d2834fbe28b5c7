//! A minimal storage node that handles epoch boundaries in the order of Walrus v1.58, and votes for
//! each snapshot.
//!
//! `docs/lifecycle.md` shows the parts between `// hook` and `// end`. The rest stands in for code
//! that a node already has. The program runs two nodes, one for each database engine and each way
//! to wait for the file, and compares their votes.

// Without the hook, some stand-ins are unused.
#![cfg_attr(not(all(target_os = "linux", not(msim))), allow(unused))]

mod node;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use tokio::task::JoinHandle;

use self::node::{
    BlobInfoSnapshotWriterConfig, Digest, EventID, EventStreamCursor, NodeMetricSet, Registry,
    Result, RocksDB, Storage, get_epoch_bucket, snapshot_file_path,
};

#[cfg(all(target_os = "linux", not(msim)))]
mod snapshot_hook {
    use std::time::Duration;

    use node_hook::{
        Epoch, EpochBoundary, EventId, FormatVersion, SnapshotFileError, StoreWithOptions,
        TransactionDigest, WrappedStore,
    };
    pub use node_hook::{SnapshotHook, SnapshotHookConfig};

    use super::*;

    // hook
    pub fn start(
        config: &StorageNodeConfig,
        storage: &Storage,
        n_shards: u16,
        registry: &Registry,
    ) -> Result<SnapshotHook> {
        let store = WrappedStore::new(storage.get_db(), |db| match db {
            RocksDB::DB(db) => &db.underlying,
            RocksDB::OptimisticTransactionDB(db) => &db.underlying,
        });
        let store = StoreWithOptions::new(store, storage.blob_info_options());
        let own = &config.blob_info_snapshot;
        let section = config.blob_info_snapshot_hook;
        let settings = section.for_node(own.enabled, n_shards);
        let (path, register) = (&config.storage_path, |metric| registry.register(metric));
        let hook = SnapshotHook::builder_with(settings, path, register, Arc::new(store))
            .namespace("walrus")
            .node_encodes()
            .node_votes(own.certify)
            .build()?;
        hook.start();
        Ok(hook)
    }

    pub async fn capture(node: &Arc<StorageNodeInner>, epoch: u32, id: EventID, index: u64) {
        let boundary = EpochBoundary {
            epoch: Epoch(epoch),
            event_id: EventId {
                tx_digest: TransactionDigest::new(id.tx_digest.into_inner()),
                event_seq: id.event_seq,
            },
            event_index: index,
            catching_up: false, // `should_serialize` has checked this
        };
        let own = &node.blob_info_snapshot_config;
        let version = match own.include_invalid_blobs_from_epoch {
            Some(first) if epoch >= first => FormatVersion::V2,
            _ => FormatVersion::V1,
        };
        let hook = &node.snapshot_hook;
        hook.on_epoch_boundary_versioned(boundary, version).await;
    }

    /// Pass `paused_at` only while the tables are still those of the boundary.
    pub async fn wait_for_file(
        node: &Arc<StorageNodeInner>,
        epoch: u32,
        paused_at: Option<EventStreamCursor>,
    ) -> bool {
        let metrics = &node.metrics;
        let no_file = |error: String| {
            metrics.blob_info_snapshot_error_total.inc();
            tracing::warn!(error, epoch, "no blob info snapshot to publish");
            false
        };
        let limit = Duration::from_secs(600);
        let file = node.snapshot_hook.snapshot_file(Epoch(epoch), limit).await;
        let file = match (file, paused_at) {
            (Ok(file), _) => file,
            (Err(SnapshotFileError::UnknownVariant { .. }), Some(cursor)) => {
                match serialize_snapshot_at_epoch_boundary(node.clone(), epoch, cursor).await {
                    Ok(_) => return true,
                    Err(error) => return no_file(format!("{error:#}")),
                }
            }
            (Err(error), _) => return no_file(error.to_string()),
        };
        let digests = &metrics.per_object_blob_info_snapshot_digest;
        let digest = digests.with_label_values(&[&get_epoch_bucket(epoch)]);
        digest.set(file.digest as i64);
        metrics.blob_info_snapshot_size_bytes.set(file.size as i64);
        let duration = &metrics.blob_info_snapshot_serialize_duration_seconds;
        duration.set(file.took.unwrap_or_default().as_secs_f64());
        true
    }
    // end
}

/// The same interface for macOS, Windows and simulation tests, where the node's own serializer
/// stays in use.
#[cfg(not(all(target_os = "linux", not(msim))))]
mod snapshot_hook {
    use super::*;

    #[derive(Default)]
    pub struct SnapshotHookConfig {}

    pub struct SnapshotHook;

    impl SnapshotHook {
        pub async fn shutdown(&self) {}
    }

    pub fn start(_: &StorageNodeConfig, _: &Storage, _: u16, _: &Registry) -> Result<SnapshotHook> {
        Ok(SnapshotHook)
    }

    pub async fn capture(_: &Arc<StorageNodeInner>, _: u32, _: EventID, _: u64) {
        // A real node calls its `serialize_snapshot_at_epoch_boundary` here, and counts its error.
    }

    pub async fn wait_for_file(
        node: &Arc<StorageNodeInner>,
        epoch: u32,
        _: Option<EventStreamCursor>,
    ) -> bool {
        snapshot_file_path(&node.storage_path, epoch).exists()
    }
}

struct StorageNodeConfig {
    storage_path: PathBuf,
    blob_info_snapshot: BlobInfoSnapshotWriterConfig,
    blob_info_snapshot_hook: snapshot_hook::SnapshotHookConfig,
}

struct StorageNodeInner {
    storage: Storage,
    storage_path: PathBuf,
    metrics: NodeMetricSet,
    blob_info_snapshot_config: BlobInfoSnapshotWriterConfig,
    snapshot_hook: snapshot_hook::SnapshotHook,
    /// Stands in for the chain.
    votes: Mutex<Vec<(u32, u64)>>,
}

struct StorageNode {
    inner: Arc<StorageNodeInner>,
    /// The task that encodes and votes, if the handler does not do so itself.
    publication: tokio::sync::Mutex<Option<JoinHandle<()>>>,
}

impl StorageNode {
    fn new(config: StorageNodeConfig, storage: Storage) -> Result<Self> {
        let registry = Registry::default();
        let inner = Arc::new(StorageNodeInner {
            metrics: NodeMetricSet::new(&registry)?,
            snapshot_hook: snapshot_hook::start(&config, &storage, 1000, &registry)?,
            storage,
            storage_path: config.storage_path,
            blob_info_snapshot_config: config.blob_info_snapshot,
            votes: Mutex::default(),
        });
        let publication = Default::default();
        Ok(Self { inner, publication })
    }

    /// Handles `EpochChangeStart`, after earlier events and phase 1 of garbage collection.
    async fn wait_in_handler(&self, epoch: u32, event_id: EventID, event_index: u64) {
        let should_serialize = self.inner.blob_info_snapshot_config.enabled;
        reconcile_previous_publication().await;
        // hook
        let mut has_file = false;
        if should_serialize {
            snapshot_hook::capture(&self.inner, epoch, event_id, event_index).await;
            let cursor = EventStreamCursor::new(Some(event_id), event_index + 1);
            has_file = snapshot_hook::wait_for_file(&self.inner, epoch, Some(cursor)).await;
        }
        execute_epoch_change().await;
        if has_file {
            publish_snapshot_after_epoch_change(&self.inner, epoch).await;
        }
        // end
    }

    /// The same, but event processing waits only for the capture.
    async fn wait_in_task(&self, epoch: u32, event_id: EventID, event_index: u64) {
        let should_serialize = self.inner.blob_info_snapshot_config.enabled;
        // hook
        let mut publication = self.publication.lock().await;
        if let Some(previous) = publication.take() {
            let _ = previous.await;
        }
        reconcile_previous_publication().await;
        if should_serialize {
            snapshot_hook::capture(&self.inner, epoch, event_id, event_index).await;
        }
        execute_epoch_change().await;
        let node = Arc::clone(&self.inner);
        *publication = Some(tokio::spawn(async move {
            if should_serialize && snapshot_hook::wait_for_file(&node, epoch, None).await {
                publish_snapshot_after_epoch_change(&node, epoch).await;
            }
        }));
        // end
    }
}

async fn reconcile_previous_publication() {}

/// Stands in for the node's own serializer.
async fn serialize_snapshot_at_epoch_boundary(
    node: Arc<StorageNodeInner>,
    epoch: u32,
    _: EventStreamCursor,
) -> Result<()> {
    let path = snapshot_file_path(&node.storage_path, epoch);
    Ok(std::fs::write(path, "the node's own snapshot")?)
}

async fn execute_epoch_change() {}

/// Reads the file and votes. A hash stands in for the node's erasure coding.
async fn publish_snapshot_after_epoch_change(node: &StorageNodeInner, epoch: u32) {
    if let Ok(file) = std::fs::read(snapshot_file_path(&node.storage_path, epoch)) {
        let blob_id = BuildHasherDefault::<DefaultHasher>::default().hash_one(file);
        node.votes.lock().expect("no panic").push((epoch, blob_id));
    }
}

/// Runs a node for four epochs, with format version 2 from the second, and returns its votes.
async fn run(storage_path: &Path, db: RocksDB, uses_task: bool) -> Result<Vec<(u32, u64)>> {
    let config = StorageNodeConfig {
        storage_path: storage_path.to_path_buf(),
        blob_info_snapshot: BlobInfoSnapshotWriterConfig {
            enabled: true,
            certify: true,
            include_invalid_blobs_from_epoch: Some(2),
        },
        blob_info_snapshot_hook: Default::default(),
    };
    let node = StorageNode::new(config, Storage::new(db))?;
    for epoch in 1..=4 {
        let (index, tx_digest) = (u64::from(epoch) * 100, Digest([epoch as u8; 32]));
        let event_id = EventID {
            tx_digest,
            event_seq: 0,
        };
        // In the last epoch, the node writes a row that the hook does not know.
        let variant = if epoch == 4 { 127 } else { 0 };
        node.inner.storage.handle_event(epoch, variant, index - 1)?;
        if uses_task {
            node.wait_in_task(epoch, event_id, index).await;
        } else {
            node.wait_in_handler(epoch, event_id, index).await;
        }
    }
    if let Some(task) = node.publication.lock().await.take() {
        task.await?;
    }
    node.inner.snapshot_hook.shutdown().await;
    let votes = node.inner.votes.lock().expect("no panic").clone();
    println!("{}: votes {votes:x?}", storage_path.display());
    Ok(votes)
}

#[tokio::main]
async fn main() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (a, b) = (dir.path().join("node-a"), dir.path().join("node-b"));
    let votes_a = run(&a, RocksDB::open_plain(&a)?, false).await?;
    let votes_b = run(&b, RocksDB::open_optimistic(&b)?, true).await?;
    // Only the node that waits in its handler can use its own serializer for the last epoch.
    if votes_a.len() != 4 || votes_a[..3] != votes_b {
        return Err("a node missed a vote, or the nodes voted differently".into());
    }
    Ok(())
}
