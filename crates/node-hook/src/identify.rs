//! Computes the Walrus blob ID of each snapshot file, and has the node sign an attestation (`docs/lifecycle.md`, "The
//! blob ID").
//!
//! Nothing waits for this work. Encoding and signing run on threads of their own. These are abandoned when a newer file
//! exists or the hook ends, so a signer that hangs delays nothing.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use snapshot_file::{Progress, statement_versioned};
use snapshot_trust::{Attestation, BlobMetadata, ShardCount, Statement};

use crate::artifacts::{Summary, snapshot_name};
use crate::blob_id::{Attester, BlobIds};
use crate::error::{BlobIdError, HookError, Result, Stage};
use crate::panics;
use crate::work::{ASK_EVERY, Work};

/// How long a signer may take. Its key may be in a device or behind a network, which answers within seconds or never.
const SIGNER_LIMIT: Duration = Duration::from_secs(60);

impl Work {
    /// Begins to compute the blob ID of an existing snapshot, if it is configured. A blob ID of another snapshot that
    /// is being computed is given up.
    pub(crate) fn identify(self: &Arc<Self>, snapshot: &Summary) {
        if self.blob_ids.is_none() {
            return;
        }
        let snapshot = *snapshot;
        self.push(&self.blob_id_jobs, Stage::BlobId, move |work| {
            let Some(BlobIds { shards, attester }) = &work.blob_ids else {
                return;
            };
            let (stage, done) = match work.encode(snapshot, *shards) {
                Err(error) => (Stage::BlobId, Err(error)),
                Ok(metadata) => match attester {
                    Some(attester) => (Stage::Attest, work.attest(attester, &snapshot, &metadata)),
                    None => return,
                },
            };
            match done {
                Ok(()) => {}
                Err(error) if matches!(error, HookError::Stopped) || work.is_outdated() => {
                    let epoch = snapshot.header.epoch();
                    tracing::info!(%epoch, "the blob ID was given up for a newer snapshot, or as the node stops");
                }
                // The writer of released nodes replaces the hook's file if it began before that existed.
                Err(HookError::OtherWriter { .. }) => work.look_for_other_writer(),
                Err(error) => work.failed(stage, &error),
            }
        });
    }

    /// Whether a newer snapshot waits for its blob ID, or the hook was dropped.
    fn is_outdated(&self) -> bool {
        self.blob_id_jobs.stop.is_set() || self.blob_id_jobs.is_awaited()
    }

    /// Computes the blob ID of a snapshot, and exports it as a metric.
    fn encode(self: &Arc<Self>, snapshot: Summary, shards: ShardCount) -> Result<BlobMetadata> {
        let started = Instant::now();
        let stop = self.blob_id_jobs.stop.part();
        let (pausing, is_stopped) = (Arc::clone(self), stop.clone());
        let progress = Progress::cancelled_when(move || {
            !pausing.lets_boundary_pass(|| false, || !is_stopped.is_set())
        });
        let work = Arc::clone(self);
        let encode = move || work.artifacts.encode(&snapshot, shards, &progress);
        let encoded = run_or_abandon(encode, || !self.is_outdated());
        // An abandoned thread ends soon after this.
        stop.set();
        let metadata = encoded?;
        let (epoch, took) = (snapshot.header.epoch(), started.elapsed());
        let (blob_id, file) = (
            metadata.blob_id(),
            self.artifacts.path_of(snapshot_name(epoch)),
        );
        tracing::info!(%epoch, %blob_id, file = %file.display(), ?took, "blob ID");
        // An older file may have another framing, and so another blob ID than the files of other nodes.
        if snapshot.header.framing() == self.config.framing {
            self.metrics.blob_id(epoch, &blob_id, took);
        }
        Ok(metadata)
    }

    fn attest(
        &self,
        attester: &Attester,
        snapshot: &Summary,
        metadata: &BlobMetadata,
    ) -> Result<()> {
        let statement = statement_versioned(attester.network, snapshot, metadata);
        let attestation = signed(attester, statement, SIGNER_LIMIT, || !self.is_outdated())?;
        let epoch = snapshot.header.epoch();
        // Without this lock, the attestation could appear after its snapshot was removed.
        let _writing = self.writing();
        if self.is_outdated() {
            return Err(HookError::Stopped);
        }
        self.artifacts
            .publish_attestation(epoch, &attestation.to_json())?;
        tracing::info!(%epoch, public_key = %attestation.public_key, "attestation");
        Ok(())
    }
}

fn signed(
    attester: &Attester,
    statement: Statement,
    limit: Duration,
    is_wanted: impl Fn() -> bool,
) -> Result<Attestation> {
    let (started, sign) = (Instant::now(), Arc::clone(&attester.sign));
    let sign = move || Ok(sign(statement).map_err(BlobIdError::Sign)?);
    match run_or_abandon(sign, || is_wanted() && started.elapsed() < limit) {
        Err(HookError::Stopped) if is_wanted() => Err(BlobIdError::SignerHangs { limit }.into()),
        other => other,
    }
}

/// Runs `work` on a thread of its own, and abandons that thread once `is_wanted` returns `false`.
fn run_or_abandon<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
    is_wanted: impl Fn() -> bool,
) -> Result<T> {
    let (done, is_done) = mpsc::channel();
    let worker = thread::Builder::new().spawn(move || {
        // Sending fails if this thread was abandoned.
        let _ = done.send(panics::caught(work));
    });
    worker.map_err(HookError::NoThread)?;
    loop {
        match is_done.recv_timeout(ASK_EVERY) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) if is_wanted() => {}
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                return Err(HookError::Stopped);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use snapshot_format::{Digest, Epoch, Framing};
    use snapshot_trust::{EncodingType, Network, RootHash};

    use super::*;

    #[test]
    fn a_signer_that_does_not_answer_is_an_error_and_left_behind() {
        let (hold, held) = mpsc::channel::<()>();
        let held = std::sync::Mutex::new(held);
        let attester = Attester {
            network: Network::MAINNET,
            sign: Arc::new(move |_| {
                let _ = held.lock().expect("no panic").recv();
                Err("let go".into())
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
        let limit = Duration::from_millis(1);
        let late = signed(&attester, statement, limit, || true);
        let is_late = matches!(
            late,
            Err(HookError::BlobId(BlobIdError::SignerHangs { .. }))
        );
        assert!(is_late, "{late:?}");
        let stopped = signed(&attester, statement, SIGNER_LIMIT, || false);
        assert!(matches!(stopped, Err(HookError::Stopped)), "{stopped:?}");
        drop(hold);
    }
}
