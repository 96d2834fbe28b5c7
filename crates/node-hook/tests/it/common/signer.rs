//! A node's key, which signs, or errs, panics or hangs on demand, and hooks that have one.

use std::io;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};

use node_hook::{
    BlobInfoSnapshotConfig, Mode, Network, NodeStore, Probe, PublicKey, Signature, Signer,
    SnapshotHook,
};
use prometheus::Registry;
use snapshot_trust::SecretKey;

use super::{Hook, Node, config};

/// Few, so that nobody waits for the blob IDs of small files.
pub(crate) const SHARDS: u16 = 10;

/// The feature, on, with blob IDs.
pub(crate) fn with_blob_ids(mode: Mode) -> BlobInfoSnapshotConfig {
    BlobInfoSnapshotConfig {
        blob_id: true,
        n_shards: SHARDS,
        ..config(mode)
    }
}

/// The same without the content digest, which is derived first: a probe that fails or stops
/// whatever comes next would meet its steps, too.
pub(crate) fn only_blob_ids(mode: Mode) -> BlobInfoSnapshotConfig {
    BlobInfoSnapshotConfig {
        content_digest: false,
        ..with_blob_ids(mode)
    }
}

/// The key of a node.
pub(crate) fn key() -> SecretKey {
    SecretKey::from_key_file(b"BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj").expect("a key")
}

/// What a signer does.
pub(crate) enum Hand {
    Signs,
    Fails,
    Panics,
    /// Says so and waits, until it is told to fail.
    Hangs(Sender<()>, Mutex<Receiver<()>>),
}

impl Hand {
    /// One that hangs, what tells that it does, and what lets it go.
    pub(crate) fn hanging() -> (Self, Receiver<()>, Sender<()>) {
        let ((hangs, it_hangs), (let_go, held)) = (mpsc::channel(), mpsc::channel());
        (Self::Hangs(hangs, Mutex::new(held)), it_hangs, let_go)
    }
}

impl Signer for Hand {
    type Error = io::Error;

    fn public_key(&self) -> PublicKey {
        key().public_key()
    }

    fn sign(&self, message: &[u8]) -> io::Result<Signature> {
        match self {
            Self::Signs => {
                let Ok(signature) = key().sign(message);
                return Ok(signature);
            }
            Self::Fails => {}
            Self::Panics => panic!("the signer panics"),
            Self::Hangs(hangs, held) => {
                // The test may be over.
                let _ = hangs.send(());
                let _ = held.lock().expect("no panic").recv();
            }
        }
        Err(io::Error::other("the device is locked"))
    }
}

/// A hook that computes blob IDs and signs.
pub(crate) fn signing(node: &Node, mode: Mode, hand: Hand) -> Hook {
    signing_as(with_blob_ids(mode), node, hand, None)
}

/// The same with any configuration, and a probe.
pub(crate) fn signing_as(
    config: BlobInfoSnapshotConfig,
    node: &Node,
    hand: Hand,
    probe: Option<Arc<dyn Probe>>,
) -> Hook {
    signing_in(node.storage(), node.store(), config, hand, probe)
}

pub(crate) fn signing_in(
    storage: &Path,
    store: Arc<dyn NodeStore>,
    config: BlobInfoSnapshotConfig,
    hand: Hand,
    probe: Option<Arc<dyn Probe>>,
) -> Hook {
    let registry = Registry::new();
    let mut builder = SnapshotHook::builder(config, storage, &registry, store);
    if let Some(probe) = probe {
        builder = builder.probe(probe);
    }
    let hook = builder.signer(Network::TESTNET, hand).build();
    Hook {
        hook: hook.expect("a new registry"),
        registry,
    }
}
