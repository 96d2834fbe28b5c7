//! The blob ID of the file that a boundary left: the right one, and nobody waits for it.

use std::fs;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Mutex, mpsc};

use crate::common::probe::{FnProbe, Gate};
use crate::common::signer::{MockSigner, SHARDS, only_blob_ids, with_blob_ids};
use crate::common::store::{Act, FaultyStore};
use crate::common::{
    Hook, Node, begin, boundary, build, config, metric, names_while_hashing, scraped, write_rows,
    written,
};
use crate::logs::logged;
use crate::misconfigured::config_error;
use node_hook::{BlobInfoSnapshotConfig, Mode, Network, Outcome, Probe, SnapshotHook, Stage, Step};
use snapshot_format::{BlobId, Framing};
use snapshot_trust::{BlobEncoder, ShardCount};

/// The modes that write a file.
const MODES: [Mode; 2] = [Mode::Snapshot, Mode::Live];

/// What `snapshot-trust` says of the file at `path`.
fn blob_id(path: &Path, shards: u16) -> BlobId {
    let bytes = fs::read(path).expect("there");
    let shards = ShardCount::new(shards).expect("enough");
    let spill = Mutex::new(Vec::new());
    let encoded = BlobEncoder::new(shards).encode(&bytes.as_slice(), bytes.len() as u64, &spill);
    encoded.expect("it fits").blob_id()
}

/// As Prometheus has it.
fn exported(blob_id: &BlobId) -> Option<f64> {
    let first = blob_id.as_bytes().first_chunk().expect("32 bytes");
    Some(i64::from_be_bytes(*first) as f64)
}

/// The blob IDs in the registry, by epoch modulo 100.
fn shown(hook: &Hook) -> Vec<String> {
    let text = scraped(&hook.registry);
    let lines = text.lines();
    let shown = lines.filter_map(|line| line.strip_prefix("blob_info_snapshot_blob_id{epoch="));
    shown.map(str::to_owned).collect()
}

#[test]
fn hook_reports_the_correct_blob_id_of_its_snapshot_in_both_framings() {
    for mode in MODES {
        for framing in [Framing::Sealed, Framing::Counted] {
            let node = Node::new();
            // More take long on a busy machine, which leaves little to the lowest priority.
            let n_shards = 100;
            let config = BlobInfoSnapshotConfig {
                framing,
                n_shards,
                ..with_blob_ids(mode)
            };
            let hook = node.hook_on(config, node.store(), None);
            let log = logged(async {
                assert_eq!(hook.boundary(107).await, Outcome::Taken);
            });
            let path = node.path("snapshot_epoch_107.bin");
            let expected = blob_id(&path, n_shards);
            assert_eq!(hook.metric("blob_id{epoch=\"7\"}"), exported(&expected));
            assert!(hook.metric("encode_duration_seconds") > Some(0.0));
            assert_eq!(hook.metric("encode_error_total"), Some(0.0));
            let line = format!(
                "INFO message=blob ID epoch=107 blob_id={expected} file={} took=",
                path.display()
            );
            assert!(log.iter().any(|told| told.starts_with(&line)), "{log:?}");
            // Nothing is left of computing it, and nobody signs.
            assert_eq!(node.names(), written(107));
        }
    }
}

#[tokio::test]
async fn blob_id_metric_shows_only_the_latest_epoch_before_and_after_a_restart() {
    for mode in MODES {
        let node = Node::new();
        let hook = node.hook_on(with_blob_ids(mode), node.store(), None);
        for epoch in [99, 100] {
            write_rows(&node.db, 400, 400 + epoch);
            assert_eq!(hook.boundary(epoch).await, Outcome::Taken);
            let path = node.path(&format!("snapshot_epoch_{epoch}.bin"));
            let expected = exported(&blob_id(&path, SHARDS));
            let restarted = node.hook_on(with_blob_ids(mode), node.store(), None);
            restarted.start().await;
            for hook in [&hook, &restarted] {
                let name = format!("blob_id{{epoch=\"{}\"}}", epoch % 100);
                assert_eq!(hook.metric(&name), expected, "{mode:?}");
                assert_eq!(shown(hook).len(), 1, "{:?}", shown(hook));
                assert_eq!(hook.failures(), 0.0);
            }
        }
    }
}

#[tokio::test]
async fn blob_id_metric_is_omitted_for_a_snapshot_that_is_not_in_the_configured_framing() {
    let node = Node::new();
    let hook = node.hook_on(with_blob_ids(Mode::Live), node.store(), None);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(shown(&hook).len(), 1);
    let counted = BlobInfoSnapshotConfig {
        framing: Framing::Counted,
        ..with_blob_ids(Mode::Live)
    };
    let hook = node.hook_on(counted, node.store(), None);
    hook.start().await;
    assert!(shown(&hook).is_empty(), "other nodes have another");
    assert_eq!(hook.boundary(8).await, Outcome::Taken);
    let expected = exported(&blob_id(&node.path("snapshot_epoch_8.bin"), SHARDS));
    assert_eq!(hook.metric("blob_id{epoch=\"8\"}"), expected);
}

#[tokio::test]
async fn hook_exports_no_blob_id_metrics_by_default() {
    let node = Node::new();
    let hook = node.hook(Mode::Live);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    let text = scraped(&hook.registry);
    assert!(
        !text.contains("blob_info_snapshot_blob_id") && !text.contains("_encode_"),
        "{text}"
    );
}

#[tokio::test]
async fn hook_reports_invalid_blob_id_settings_but_still_writes_snapshots() {
    let node = Node::new();
    let refused = |config| config_error(config, node.storage(), &node.store());
    let text = refused(with_blob_ids(Mode::Checkpoint));
    assert!(
        text.contains("set mode to live, or blob_id to false"),
        "{text}"
    );
    for mode in MODES {
        let too_few = BlobInfoSnapshotConfig {
            n_shards: 3,
            ..with_blob_ids(mode)
        };
        let text = refused(too_few);
        assert_eq!(
            text,
            "n_shards is 3; set it to the number of shards of the Walrus network: blobs are \
             encoded for 4 to 49155 shards, not for 3"
        );
        // Nobody asks for blob IDs.
        let unused = BlobInfoSnapshotConfig {
            n_shards: 3,
            ..config(mode)
        };
        build(unused, node.storage(), node.store()).expect("all is well");
        let node = Node::new();
        let hook = node.hook_on(too_few, node.store(), None);
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(node.names(), written(7));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blob_id_computation_blocks_neither_the_next_epoch_boundary_nor_shutdown() {
    for mode in MODES {
        let node = Node::new();
        let (gate, keeper) = Gate::at(Step::ReadRows);
        let hook = node.hook_on(only_blob_ids(mode), node.store(), Some(gate));
        let outcome = hook.capture(boundary(7)).await;
        assert_eq!(outcome, Outcome::Taken);
        keeper.wait();
        // The file is there and counted, and the one who computes its ID does not move until the
        // gate opens.
        assert_eq!(node.names(), names_while_hashing(7));
        assert_eq!(hook.metric("last_epoch"), Some(7.0));

        assert_eq!(hook.boundary(8).await, Outcome::Taken);
        assert_eq!(node.names(), written(8));
        let expected = exported(&blob_id(&node.path("snapshot_epoch_8.bin"), SHARDS));
        assert_eq!(hook.metric("blob_id{epoch=\"8\"}"), expected);
        keeper.open();
        assert_eq!((shown(&hook).len(), hook.failures()), (1, 0.0));

        let (gate, keeper) = Gate::at(Step::ReadRows);
        let hook = node.hook_on(only_blob_ids(mode), node.store(), Some(gate));
        hook.hook.start();
        keeper.wait();
        hook.hook.shutdown().await;
        assert!(shown(&hook).is_empty());
        assert_eq!(hook.failures(), 0.0);

        // Its metrics are gone with it, though somebody still computes.
        let Hook { hook, registry } = hook;
        drop(hook);
        assert_eq!(scraped(&registry), "");
        let next =
            SnapshotHook::builder(only_blob_ids(mode), node.storage(), &registry, node.store());
        let next = next.build().expect("the names are free");
        next.start();
        next.idle().await;
        let name = "blob_info_snapshot_blob_id{epoch=\"8\"}";
        assert_eq!(metric(&registry, name), expected);
        keeper.open();
    }
}

/// Stops the blob ID job at its first step. Then reports its next action: a pause, or writing the
/// attestation.
struct PauseWatch(Arc<Gate>, mpsc::Sender<&'static str>);

impl Probe for PauseWatch {
    fn step(&self, step: Step, path: &Path) -> std::io::Result<()> {
        if path.ends_with("snapshot_epoch_7.attestation.json") {
            let _ = self.1.send("finished");
        }
        self.0.step(step, path)
    }

    fn paused(&self) {
        let _ = self.1.send("paused");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blob_id_computation_pauses_while_the_hook_takes_a_checkpoint() {
    let node = Node::new();
    let (store, hanging) = FaultyStore::new(node.store());
    let (gate, keeper) = Gate::at(Step::ReadRows);
    let (action, actions) = mpsc::channel();
    let (config, registry) = (only_blob_ids(Mode::Snapshot), prometheus::Registry::new());
    let hook = SnapshotHook::builder(config, node.storage(), &registry, store.clone())
        .signer(Network::MAINNET, MockSigner::Signs)
        .probe(Arc::new(PauseWatch(gate, action)))
        .build()
        .expect("a new registry");
    let hook = Hook { hook, registry };
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    keeper.wait();
    // The job may have paused before, for the snapshot's own work.
    actions.try_iter().for_each(drop);
    store.on_checkpoint(Act::Hang);
    let mut at_boundary = pin!(hook.capture(boundary(8)));
    begin(at_boundary.as_mut()).await;
    hanging.wait();
    keeper.open();
    let action = actions.recv();
    let exported = shown(&hook);
    // The checkpoint fails, so no newer file cancels the job, which resumes.
    hanging.resume(Act::Fail);
    assert_eq!((action, exported), (Ok("paused"), vec![]));
    assert_eq!(at_boundary.await, Outcome::Failed(Stage::Checkpoint));
    hook.hook.idle().await;
    assert!(hook.metric("blob_id{epoch=\"7\"}").is_some());
}

#[tokio::test]
async fn blob_id_computation_fails_if_the_snapshot_changed_after_it_was_written() {
    let node = Node::new();
    let change = |step, path: &Path| {
        if step == Step::ReadRows {
            let mut bytes = fs::read(path).expect("there");
            bytes[200] ^= 1;
            // In place: another file of this name would be that of another writer.
            fs::write(path, bytes).expect("written");
        }
        Ok(())
    };
    let counted = BlobInfoSnapshotConfig {
        // It has no checksum of its own.
        framing: Framing::Counted,
        ..only_blob_ids(Mode::Live)
    };
    for (config, errors) in [
        (counted, "error_total"),
        (only_blob_ids(Mode::Live), "error_total{stage=\"blob_id\"}"),
    ] {
        let probe = Arc::new(FnProbe(change));
        let hook = node.hook_on(config, node.store(), Some(probe));
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        assert_eq!(hook.metric("encode_error_total"), Some(1.0));
        assert_eq!(hook.metric(errors), Some(1.0));
        assert!(shown(&hook).is_empty());
        fs::remove_file(node.path("snapshot_epoch_7.bin")).expect("there");
    }
}
