//! What the node signs about its snapshot: good for a certificate, whole or not there, and gone
//! with its file.

use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::{env, fs};

use crate::common::probe::{FnProbe, Recorder};
use crate::common::signer::{
    MockSigner, SHARDS, key, only_blob_ids, signing, signing_as, signing_in, with_blob_ids,
};
use crate::common::{
    Hook, Node, begin, boundary, database_options, families, identity, names, names_while_hashing,
    write_rows,
};
use node_hook::{BlobInfoSnapshotConfig, DIRECTORY, Mode, Network, Outcome, Step};
use rustix::process::{Signal, getpid, kill_process};
use snapshot_file::{Progress, verify_file_versioned};
use snapshot_format::{Epoch, Framing};
use snapshot_store::Db;
use snapshot_store::node::RocksDbStore;
use snapshot_trust::{
    Attestation, BlobEncoder, Certificate, Committee, EncodingType, Member, ShardCount,
    Signer as _, Statement, Threshold, judge,
};

const MODES: [Mode; 2] = [Mode::Snapshot, Mode::Live];

const SNAPSHOT: &str = "snapshot_epoch_7.bin";
const ATTESTATION: &str = "snapshot_epoch_7.attestation.json";
const LIST: &str = "snapshot_epoch_7.invalid-blobs";

/// What is to be said of the snapshot at `path`.
fn statement(path: &Path) -> Statement {
    let summary = verify_file_versioned(path, &Progress::new()).expect("sound");
    let bytes = fs::read(path).expect("there");
    let shards = ShardCount::new(SHARDS).expect("enough");
    let spill = Mutex::new(Vec::new());
    let encoded = BlobEncoder::new(shards).encode(&bytes.as_slice(), bytes.len() as u64, &spill);
    Statement {
        network: Network::TESTNET,
        epoch: summary.header.epoch(),
        framing: summary.header.framing(),
        version: 1,
        size: bytes.len() as u64,
        digest: summary.digest,
        encoding_type: EncodingType::Rs2,
        n_shards: SHARDS,
        root_hash: *encoded.expect("it fits").root_hash(),
    }
}

/// The document that `blob-snapshot attest` writes about the snapshot at `path` with the node's
/// key.
fn attested(path: &Path) -> Vec<u8> {
    let Ok(attestation) = Attestation::sign(statement(path), &key());
    attestation.to_json()
}

/// Checks that the snapshot of epoch 7, its list of invalid blobs and the right attestation are all
/// there is.
fn require_attested(directory: &Path) {
    assert_eq!(names(directory), [ATTESTATION, SNAPSHOT, LIST]);
    let written = fs::read(directory.join(ATTESTATION)).expect("there");
    assert!(written == attested(&directory.join(SNAPSHOT)));
}

#[tokio::test]
async fn hook_writes_an_attestation_that_can_be_verified_with_the_nodes_public_key() {
    let member = Member {
        name: "a node".into(),
        public_key: key().public_key(),
        weight: SHARDS,
    };
    let committee = Committee::new(Network::TESTNET, Epoch(7), SHARDS, vec![member]);
    let committee = committee.expect("one member");
    for mode in MODES {
        for framing in [Framing::Sealed, Framing::Counted] {
            let node = Node::new();
            let config = BlobInfoSnapshotConfig {
                framing,
                ..with_blob_ids(mode)
            };
            let hook = signing_as(config, &node, MockSigner::Signs, None);
            assert_eq!(hook.boundary(7).await, Outcome::Taken);
            require_attested(&node.directory());
            let document = fs::read(node.path(ATTESTATION)).expect("there");
            let certificate = Certificate::from_json(&document).expect("an attestation");
            let tally = judge(&committee, Threshold::Quorum, &[certificate]).expect("a quorum");
            let proven = tally.support.statement;
            assert_eq!(proven.framing, framing);
            assert_eq!(proven.differences(&statement(&node.path(SNAPSHOT))), []);
        }
    }
}

#[tokio::test]
async fn attestation_with_an_unknown_field_is_not_overwritten() {
    let node = Node::new();
    signing(&node, Mode::Live, MockSigner::Signs)
        .boundary(7)
        .await;
    let path = node.path(ATTESTATION);
    let written = fs::read_to_string(&path).expect("written");
    let newer = written.replacen('{', r#"{"future": 1,"#, 1);
    fs::write(&path, &newer).expect("written");

    signing(&node, Mode::Live, MockSigner::Signs).start().await;
    assert_eq!(fs::read_to_string(&path).expect("still there"), newer);
}

/// The failures of signing, while the snapshot and its blob ID are there.
fn failures(hook: &Hook) -> f64 {
    assert_eq!(hook.metric("last_epoch"), Some(7.0));
    assert!(hook.metric("blob_id{epoch=\"7\"}").is_some());
    assert_eq!(hook.failures(), hook.failures_in("attest"));
    hook.failures_in("attest")
}

#[tokio::test]
async fn attestation_is_retried_at_startup_after_a_signer_failure() {
    for mode in MODES {
        for signer in [MockSigner::Fails, MockSigner::Panics] {
            let node = Node::new();
            let hook = signing(&node, mode, signer);
            assert_eq!(hook.boundary(7).await, Outcome::Taken);
            assert_eq!(failures(&hook), 1.0);
            assert_eq!(node.names(), [SNAPSHOT, LIST]);
            let hook = signing(&node, mode, MockSigner::Signs);
            hook.start().await;
            assert_eq!(failures(&hook), 0.0);
            require_attested(&node.directory());

            // Once it is there it stays.
            let first = identity(&node.path(ATTESTATION));
            signing(&node, mode, MockSigner::Signs).start().await;
            assert_eq!(identity(&node.path(ATTESTATION)), first);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_attestation_signer_blocks_neither_epoch_boundaries_nor_shutdown() {
    for mode in MODES {
        let node = Node::new();
        let (signer, hangs, let_go) = MockSigner::hanging();
        let hook = signing(&node, mode, signer);
        for epoch in [7, 8] {
            let outcome = hook.capture(boundary(epoch)).await;
            assert_eq!(outcome, Outcome::Taken);
            // It is never let go, and asked for the next snapshot all the same.
            hangs.recv().expect("asked to sign");
            assert_eq!(node.names(), names_while_hashing(epoch));
        }
        hook.hook.shutdown().await;
        assert_eq!(hook.failures(), 0.0);
        drop(let_go);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn attestation_write_that_fails_during_shutdown_is_not_counted_as_an_error() {
    let node = Node::new();
    let ((reached, is_reached), (fail, told)) = (mpsc::channel(), mpsc::channel::<()>());
    let told = Mutex::new(told);
    let probe = FnProbe(move |step, path: &Path| {
        if step != Step::WriteSnapshot || !path.ends_with(ATTESTATION) {
            return Ok(());
        }
        reached.send(()).expect("somebody waits");
        let _ = told.lock().expect("no panic").recv();
        Err(std::io::Error::other("injected"))
    });
    let config = with_blob_ids(Mode::Snapshot);
    let hook = signing_as(config, &node, MockSigner::Signs, Some(Arc::new(probe)));
    let outcome = hook.capture(boundary(7)).await;
    assert_eq!(outcome, Outcome::Taken);
    is_reached.recv().expect("it is signed");
    let mut shutdown = pin!(hook.hook.shutdown());
    begin(shutdown.as_mut()).await;
    drop(fail);
    shutdown.await;
    assert_eq!(failures(&hook), 0.0);
    signing(&node, Mode::Snapshot, MockSigner::Signs)
        .start()
        .await;
    require_attested(&node.directory());
}

#[tokio::test]
async fn hook_removes_old_attestations_and_rewrites_a_corrupt_one() {
    for mode in MODES {
        let node = Node::new();
        let hook = signing(&node, mode, MockSigner::Signs);
        assert_eq!(hook.boundary(6).await, Outcome::Taken);
        write_rows(&node.db, 400, 410);
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
        require_attested(&node.directory());

        // What crashes leave, also without a key and without blob IDs, and what is somebody else's.
        for name in [
            "snapshot_epoch_6.attestation.json",
            "snapshot_epoch_7.attestation.json.tmp",
            "snapshot_epoch_06.attestation.json",
        ] {
            fs::write(node.path(name), "{}").expect("written");
        }
        node.hook(mode).start().await;
        let foreign = node.path("snapshot_epoch_06.attestation.json");
        assert_eq!(fs::read(&foreign).expect("there"), b"{}");
        fs::remove_file(foreign).expect("there");
        require_attested(&node.directory());

        // One that is damaged is written again.
        crate::common::flip(&node.path(ATTESTATION), 100);
        signing(&node, mode, MockSigner::Signs).start().await;
        require_attested(&node.directory());
    }
}

#[tokio::test]
async fn hook_refuses_to_replace_a_directory_at_the_path_of_an_attestation() {
    let node = Node::new();
    fs::create_dir_all(node.path(ATTESTATION)).expect("made");
    let hook = signing(&node, Mode::Live, MockSigner::Signs);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);
    assert_eq!(failures(&hook), 1.0);
    assert!(node.path(ATTESTATION).is_dir());
}

#[tokio::test]
async fn hook_writes_the_attestation_at_startup_after_a_write_error_or_a_crash() {
    const STEPS: [Step; 5] = [
        Step::WriteSnapshot,
        Step::SyncSnapshot,
        Step::RenameSnapshot,
        Step::SyncSnapshotName,
        Step::SnapshotDone,
    ];
    for at in STEPS {
        for is_last in [false, true] {
            let node = Node::new();
            let failed = Arc::new(AtomicU32::new(0));
            let (count, died) = (Arc::clone(&failed), Mutex::new(false));
            let probe = FnProbe(move |step, path: &Path| {
                let mut died = died.lock().expect("no panic");
                if *died || (step == at && path.ends_with(ATTESTATION)) {
                    *died = is_last;
                    count.fetch_add(1, Ordering::Relaxed);
                    return Err(std::io::Error::other("injected"));
                }
                Ok(())
            });
            let config = only_blob_ids(Mode::Snapshot);
            let hook = signing_as(config, &node, MockSigner::Signs, Some(Arc::new(probe)));
            assert_eq!(hook.boundary(7).await, Outcome::Taken);
            assert!(node.names().contains(&SNAPSHOT.to_owned()));
            assert_eq!(failures(&hook), 1.0, "{at:?}");
            if !is_last {
                // What was not synced is written again, and nothing else.
                let is_sync = matches!(at, Step::SyncSnapshot | Step::SyncSnapshotName);
                let tries = 1 + u32::from(is_sync);
                assert_eq!(failed.load(Ordering::Relaxed), tries, "{at:?}");
                // What is durable stays.
                let is_there = node.names().contains(&ATTESTATION.to_owned());
                assert_eq!(is_there, at == Step::SnapshotDone, "{at:?}");
            }
            let hook = signing(&node, Mode::Snapshot, MockSigner::Signs);
            hook.start().await;
            assert_eq!(failures(&hook), 0.0);
            require_attested(&node.directory());
        }
    }
    // A sync that fails once is no failure: the file is written again.
    let node = Node::new();
    assert_eq!(node.hook(Mode::Snapshot).boundary(7).await, Outcome::Taken);
    let probe = Recorder::failing(Step::SyncSnapshot, 1);
    let config = with_blob_ids(Mode::Snapshot);
    let hook = signing_as(config, &node, MockSigner::Signs, Some(probe.clone()));
    hook.start().await;
    assert_eq!((probe.count(Step::SyncSnapshot), failures(&hook)), (2, 0.0));
    require_attested(&node.directory());
}

const CHILD: &str = "NODE_HOOK_TEST_STORAGE";

/// The child's life: it dies by SIGKILL once the snapshot is there, before the attestation has a
/// name.
async fn die(mode: Mode, at: Step, dir: &Path) {
    let node = Node::new_in(dir);
    let probe = FnProbe(move |step, path: &Path| {
        if step == at && path.ends_with(ATTESTATION) {
            kill_process(getpid(), Signal::KILL)?;
        }
        Ok(())
    });
    let hook = signing_as(
        with_blob_ids(mode),
        &node,
        MockSigner::Signs,
        Some(Arc::new(probe)),
    );
    hook.boundary(7).await;
}

#[tokio::test]
async fn attestation_is_written_at_startup_after_the_node_was_killed() {
    let cases = MODES.map(|mode| [Step::WriteSnapshot, Step::RenameSnapshot].map(|at| (mode, at)));
    let cases = cases.concat();
    if let Ok(child) = env::var(CHILD) {
        let (case, dir) = child.split_once(' ').expect("two words");
        let (mode, at) = cases[case.parse::<usize>().expect("a number")];
        return die(mode, at, dir.as_ref()).await;
    }
    let test = "attestation::attestation_is_written_at_startup_after_the_node_was_killed";
    for (case, (mode, at)) in cases.iter().enumerate() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut child = test_support::child(test);
        child.env(CHILD, format!("{case} {}", dir.path().display()));
        let status = child.output().expect("it runs").status;
        assert_eq!(status.signal(), Some(9), "{status}");

        let storage = dir.path().join(&names(dir.path())[0]);
        let artifacts = storage.join(DIRECTORY);
        assert!(artifacts.join(SNAPSHOT).exists() && !artifacts.join(ATTESTATION).exists());
        let path = storage.join("db");
        let db = Db::open_cf_descriptors(&database_options(), path, families()).expect("opened");
        let store = Arc::new(RocksDbStore::new(Arc::new(db)));
        let hook = signing_in(
            &storage,
            store,
            with_blob_ids(*mode),
            MockSigner::Signs,
            None,
        );
        hook.start().await;
        assert_eq!(failures(&hook), 0.0, "{mode:?} {at:?}");
        require_attested(&artifacts);
    }
}
