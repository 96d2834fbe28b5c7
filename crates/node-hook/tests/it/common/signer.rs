//! A mock signer, and hooks that use it to attest (sign a statement about) their snapshots.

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

/// A small number of shards, so that blob IDs are quick to compute.
pub(crate) const SHARDS: u16 = 10;

/// Returns a configuration with the hook and blob IDs enabled.
pub(crate) fn with_blob_ids(mode: Mode) -> BlobInfoSnapshotConfig {
    BlobInfoSnapshotConfig {
        blob_id: true,
        n_shards: SHARDS,
        ..config(mode)
    }
}

/// Like [`with_blob_ids`], but disables the content digest. The hook computes that digest first, so
/// its steps would trigger a probe that is meant for the blob ID or the attestation.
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

/// A signer that signs with [`key`], or misbehaves in the chosen way.
pub(crate) enum MockSigner {
    Signs,
    Fails,
    Panics,
    /// Signals on the sender, blocks on the receiver, and then fails.
    Hangs(Sender<()>, Mutex<Receiver<()>>),
}

impl MockSigner {
    /// Returns a signer that hangs, a receiver that signals each hang, and a sender that ends the
    /// hang when it is used or dropped.
    pub(crate) fn hanging() -> (Self, Receiver<()>, Sender<()>) {
        let (reached_sender, reached_receiver) = mpsc::channel();
        let (resume_sender, resume_receiver) = mpsc::channel();
        let signer = Self::Hangs(reached_sender, Mutex::new(resume_receiver));
        (signer, reached_receiver, resume_sender)
    }
}

impl Signer for MockSigner {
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
            Self::Hangs(reached, resume) => {
                // The test may be over.
                let _ = reached.send(());
                let _ = resume.lock().expect("no panic").recv();
            }
        }
        Err(io::Error::other("the device is locked"))
    }
}

/// A hook that computes blob IDs and signs.
pub(crate) fn signing(node: &Node, mode: Mode, signer: MockSigner) -> Hook {
    signing_as(with_blob_ids(mode), node, signer, None)
}

/// Like [`signing`], but with a custom configuration and an optional probe.
pub(crate) fn signing_as(
    config: BlobInfoSnapshotConfig,
    node: &Node,
    signer: MockSigner,
    probe: Option<Arc<dyn Probe>>,
) -> Hook {
    signing_in(node.storage(), node.store(), config, signer, probe)
}

/// Like [`signing_as`], but for a database that does not belong to a [`Node`].
pub(crate) fn signing_in(
    storage: &Path,
    store: Arc<dyn NodeStore>,
    config: BlobInfoSnapshotConfig,
    signer: MockSigner,
    probe: Option<Arc<dyn Probe>>,
) -> Hook {
    let registry = Registry::new();
    let mut builder = SnapshotHook::builder(config, storage, &registry, store);
    if let Some(probe) = probe {
        builder = builder.probe(probe);
    }
    let hook = builder.signer(Network::TESTNET, signer).build();
    Hook {
        hook: hook.expect("a new registry"),
        registry,
    }
}
