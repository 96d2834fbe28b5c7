//! Computes the Walrus blob ID of a snapshot, and has the node sign a statement about the snapshot,
//! called an *attestation* (`docs/hook.md`, "The content digest and the blob ID").
//!
//! Each of the two steps runs on its own thread. A cancelled job does not wait for that thread, so
//! a signer that hangs delays nothing.

use std::error::Error;
use std::fs::File;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use snapshot_file::{Hashing, Progress, encode_blob, space, statement_versioned};
use snapshot_trust::{Attestation, BlobMetadata, Network, ShardCount, Signer, Statement};

use crate::artifacts::snapshot::read;
use crate::artifacts::{Artifacts, ROOM_FOR_THE_NODE, Summary, if_exists, snapshot_name};
use crate::config::{BlobInfoSnapshotConfig, Mode};
use crate::error::{BlobIdError, BuildError, HookError, Result};
use crate::probe::Step;
use crate::scheduler::Token;

/// How long a signer may take. Even a hardware or remote signer answers within seconds, if at all.
const SIGNER_LIMIT: Duration = Duration::from_secs(60);

type SignFn = dyn Fn(Statement) -> Result<Attestation, Box<dyn Error + Send + Sync>> + Send + Sync;

/// The node's signer and network.
pub(crate) struct Attester {
    network: Network,
    sign_fn: Arc<SignFn>,
}

impl Attester {
    pub(crate) fn new<S>(network: Network, signer: S) -> Self
    where
        S: Signer<Error: Into<Box<dyn Error + Send + Sync>>> + Send + Sync + 'static,
    {
        let sign = move |statement| Attestation::sign(statement, &signer).map_err(Into::into);
        Self {
            network,
            sign_fn: Arc::new(sign),
        }
    }

    /// Signs `statement` on a new thread. Gives up after `limit`, or once `token` is cancelled.
    fn sign(&self, statement: Statement, limit: Duration, token: &Token) -> Result<Attestation> {
        let sign_fn = Arc::clone(&self.sign_fn);
        let work = move || Ok(sign_fn(statement).map_err(BlobIdError::Sign)?);
        match token.run_detached(limit, work)? {
            Some(attestation) => Ok(attestation),
            None if token.is_cancelled() => Err(HookError::Stopped),
            None => Err(BlobIdError::SignerHangs { limit }.into()),
        }
    }
}

/// Computes blob IDs and, if the node has a signer, signs attestations.
pub(crate) struct BlobIds {
    shards: ShardCount,
    attester: Option<Attester>,
}

impl BlobIds {
    /// Returns `None` if the configuration disables blob IDs.
    pub(crate) fn new(
        config: &BlobInfoSnapshotConfig,
        attester: Option<Attester>,
    ) -> Result<Option<Self>, BuildError> {
        if !config.blob_id {
            return Ok(None);
        }
        if config.mode == Mode::Checkpoint {
            return Err(BuildError::NoFileForBlobId);
        }
        let n_shards = config.n_shards;
        let shards = ShardCount::new(n_shards).map_err(|source| BuildError::Shards {
            n_shards,
            source: source.into(),
        })?;
        Ok(Some(Self { shards, attester }))
    }

    /// Erasure-codes the file of `snapshot`. The blob ID is derived from the returned metadata.
    pub(crate) fn encode(
        &self,
        artifacts: &Arc<Artifacts>,
        snapshot: Summary,
        token: &Token,
    ) -> Result<BlobMetadata> {
        let artifacts = Arc::clone(artifacts);
        let shards = self.shards;
        let progress = token.progress();
        token.at_lowest_priority(move || encode_file(&artifacts, &snapshot, shards, &progress))
    }

    /// Signs an attestation of `snapshot`. Returns `None` if the node has no signer.
    pub(crate) fn sign(
        &self,
        snapshot: &Summary,
        metadata: &BlobMetadata,
        token: &Token,
    ) -> Result<Option<Attestation>> {
        let Some(attester) = &self.attester else {
            return Ok(None);
        };
        let statement = statement_versioned(attester.network, snapshot, metadata);
        attester.sign(statement, SIGNER_LIMIT, token).map(Some)
    }
}

/// Encodes a snapshot as a Walrus blob, which needs temporary disk space for half the file. The
/// file must still match `snapshot`, because the node may sign the result.
fn encode_file(
    artifacts: &Artifacts,
    snapshot: &Summary,
    shards: ShardCount,
    progress: &Progress,
) -> Result<BlobMetadata> {
    let path = artifacts.path_of(snapshot_name(snapshot.header.epoch()));
    artifacts.step(Step::ReadRows, "read", &path)?;
    // If the file is gone, a newer snapshot has replaced it.
    let file = if_exists(File::open(&path))
        .map_err(HookError::io("open", &path))?
        .ok_or(HookError::Stopped)?;
    space::require(&path, (snapshot.size / 2).saturating_add(ROOM_FOR_THE_NODE))?;

    let on_disk = read(&path, &file, Hashing::File, progress)?;
    if !on_disk.is_same(snapshot) {
        let is_from_other_writer = artifacts.foreign_snapshot().as_ref() == Some(&path);
        if is_from_other_writer {
            return Err(HookError::OtherWriter(path));
        }
        return Err(BlobIdError::Changed(path).into());
    }

    let one_thread = NonZeroUsize::MIN;
    encode_blob(&file, shards, &artifacts.path, one_thread, progress)
        .map_err(|source| BlobIdError::Encode { path, source }.into())
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use snapshot_format::{Digest, Epoch, Framing};
    use snapshot_trust::{EncodingType, RootHash};

    use super::*;
    use crate::scheduler::Scheduler;

    #[test]
    fn hook_stops_waiting_for_an_attestation_signer_that_hangs() {
        let (_hold, held) = mpsc::channel::<()>();
        let held = Mutex::new(held);
        let attester = Attester {
            network: Network::MAINNET,
            sign_fn: Arc::new(move |_| {
                let _ = held.lock().expect("no panic").recv();
                Err("released".into())
            }),
        };
        let statement = Statement {
            network: Network::MAINNET,
            epoch: Epoch(7),
            framing: Framing::Counted,
            version: 1,
            size: 1,
            digest: Digest(1),
            encoding_type: EncodingType::Rs2,
            n_shards: 4,
            root_hash: RootHash::new([1; 32]),
        };
        let scheduler = Arc::new(Scheduler::default());
        let late = attester.sign(statement, Duration::from_millis(1), &scheduler.token());
        assert!(matches!(
            late,
            Err(HookError::BlobId(BlobIdError::SignerHangs { .. }))
        ));
        scheduler.stop();
        let stopped = attester.sign(statement, SIGNER_LIMIT, &scheduler.token());
        assert!(matches!(stopped, Err(HookError::Stopped)), "{stopped:?}");
    }
}
