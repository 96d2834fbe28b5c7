//! The interface that the node calls.
//!
//! [`SnapshotHook::on_epoch_boundary`] returns no error, does not panic, and waits for a limited time. Blocking threads
//! do the work on disk, which is in `checkpoint`, `live` and `work`.

#[cfg(feature = "blob-id")]
use std::error::Error;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use prometheus::Registry;
use prometheus::core::Collector;
use snapshot_format::FormatVersion;
use snapshot_store::node::NodeStore;
#[cfg(feature = "blob-id")]
use snapshot_trust::{Network, Signer};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::Instant;

use crate::artifacts::Artifacts;
use crate::blob_id::{Attester, BlobIds};
use crate::boundary::{EpochBoundary, Outcome, decide};
use crate::config::{BlobInfoSnapshotConfig, Mode};
use crate::coordination::{Claim, Waiting};
use crate::error::{BuildError, HookError, Stage};
use crate::metrics::Metrics;
use crate::panics;
use crate::probe::{NoProbe, Probe};
use crate::work::Work;

/// Registers the hook's metrics, which are one collector.
type Register<'a> = Box<dyn Fn(Box<dyn Collector>) -> Result<(), prometheus::Error> + 'a>;

/// Makes a [`SnapshotHook`].
#[must_use = "it does nothing until `build`"]
pub struct SnapshotHookBuilder<'a> {
    config: BlobInfoSnapshotConfig,
    storage_path: &'a Path,
    register: Register<'a>,
    /// The registry in which `register` puts the metrics; `None` if the hook cannot unregister them.
    registry: Option<&'a Registry>,
    namespace: &'a str,
    store: Arc<dyn NodeStore>,
    probe: Arc<dyn Probe>,
    attester: Option<Attester>,
}

impl<'a> SnapshotHookBuilder<'a> {
    /// Puts `<namespace>_` in front of the names of all metrics, as in the node's own ones. By default, names begin
    /// with `blob_info_snapshot_`. The alerts and the dashboard in `ops/` work with the default and with the namespace
    /// `walrus`.
    pub fn namespace(mut self, namespace: &'a str) -> Self {
        self.namespace = namespace;
        self
    }
}

impl SnapshotHookBuilder<'_> {
    /// Signs an attestation for each snapshot with the node's key, for `network`, and writes it beside the snapshot as
    /// `snapshot_epoch_<N>.attestation.json` (`docs/trust.md`, "For a node"). Nothing is signed unless the
    /// configuration says `blob_id: true`.
    ///
    /// The signer is called once for each snapshot and each start of the node, on a thread of its own outside the
    /// runtime, and may block. One that fails, panics or takes longer than a minute costs the attestation, and nothing
    /// else.
    ///
    /// ```
    /// # use std::{path::Path, sync::Arc};
    /// # use node_hook::{BlobInfoSnapshotConfig, BuildError, NodeStore, SnapshotHook};
    /// use node_hook::{Network, PublicKey, Signature, Signer};
    ///
    /// /// The node's protocol key, as the node has it loaded.
    /// struct ProtocolKey {
    ///     public_key: [u8; 48],
    ///     sign: fn(&[u8]) -> std::io::Result<[u8; 96]>,
    /// }
    ///
    /// impl Signer for ProtocolKey {
    ///     type Error = std::io::Error;
    ///
    ///     fn public_key(&self) -> PublicKey {
    ///         PublicKey::new(self.public_key)
    ///     }
    ///
    ///     fn sign(&self, message: &[u8]) -> Result<Signature, Self::Error> {
    ///         (self.sign)(message).map(Signature::new)
    ///     }
    /// }
    ///
    /// # fn start(
    /// #     config: BlobInfoSnapshotConfig,
    /// #     storage_path: &Path,
    /// #     registry: &prometheus::Registry,
    /// #     store: Arc<dyn NodeStore>,
    /// #     key: ProtocolKey,
    /// # ) -> Result<SnapshotHook, BuildError> {
    /// SnapshotHook::builder(config, storage_path, registry, store)
    ///     .signer(Network::MAINNET, key)
    ///     .build()
    /// # }
    /// ```
    #[cfg(feature = "blob-id")]
    pub fn signer<S>(mut self, network: Network, signer: S) -> Self
    where
        S: Signer<Error: Into<Box<dyn Error + Send + Sync>>> + Send + Sync + 'static,
    {
        self.attester = Some(Attester::new(network, signer));
        self
    }

    /// Watches, fails or crashes the steps of the work on disk. For tests.
    #[doc(hidden)]
    pub fn probe(mut self, probe: Arc<dyn Probe>) -> Self {
        self.probe = probe;
        self
    }

    /// Checks what would otherwise fail at each boundary. If the feature is off, nothing is checked.
    ///
    /// # Errors
    ///
    /// If the storage path is no directory to write in, the store cannot do what the mode needs, or blob IDs cannot be
    /// computed as configured.
    pub fn check(&self) -> Result<(), BuildError> {
        if !self.config.enabled {
            return Ok(());
        }
        let artifacts = Artifacts::new(self.storage_path, Arc::clone(&self.probe));
        artifacts.check(self.config.mode, &*self.store)?;
        BlobIds::new(&self.config, None).map(drop)
    }

    /// Makes the hook. Errors of [`check`](Self::check) are logged and counted, and do not keep the node from starting.
    /// If the feature is off, no metrics are registered.
    ///
    /// # Errors
    ///
    /// If the metrics are registered already.
    pub fn build(self) -> Result<SnapshotHook, BuildError> {
        let artifacts = Artifacts::new(self.storage_path, self.probe);
        let metrics = Metrics::new(&self.config, self.namespace)?;
        let (mut registry, mut blob_ids, mut misconfigured) = (None, None, Vec::new());
        if self.config.enabled {
            (self.register)(Box::new(metrics.exported.clone()))?;
            registry = self.registry.cloned();
            misconfigured.extend(artifacts.check(self.config.mode, &*self.store).err());
            match BlobIds::new(&self.config, self.attester) {
                Ok(configured) => blob_ids = configured,
                Err(error) => misconfigured.push(error),
            }
        }
        let work = Work::new(self.config, artifacts, metrics, blob_ids);
        for error in misconfigured {
            work.failed(Stage::Start, &HookError::Misconfigured(Box::new(error)));
        }
        Ok(SnapshotHook {
            work: Arc::new(work),
            store: self.store,
            registry,
        })
    }
}

/// Takes blob info snapshots at epoch boundaries (`docs/lifecycle.md`).
///
/// A hook belongs to one tokio runtime, with time enabled. When it is dropped, or its runtime shuts
/// down, a snapshot that is being written is given up; the next [`start`](Self::start) makes it, except in mode `live`.
///
/// Dropping it takes its metrics out of the registry. A node that starts again within its process awaits
/// [`shutdown`](Self::shutdown) before it drops the hook, and then builds another.
pub struct SnapshotHook {
    work: Arc<Work>,
    store: Arc<dyn NodeStore>,
    /// The registry with the hook's metrics, if it has any there.
    registry: Option<Registry>,
}

impl SnapshotHook {
    /// Begins to make the hook of a node.
    ///
    /// `storage_path` is the node's storage directory, on the database's own file system: checkpoints
    /// consist of hard links.
    pub fn builder<'a>(
        config: BlobInfoSnapshotConfig,
        storage_path: &'a Path,
        registry: &'a Registry,
        store: Arc<dyn NodeStore>,
    ) -> SnapshotHookBuilder<'a> {
        let register = move |metric| registry.register(metric);
        SnapshotHookBuilder {
            registry: Some(registry),
            ..Self::builder_with(config, storage_path, register, store)
        }
    }

    /// As [`builder`](Self::builder), for a node whose registry is in a wrapper: `register` is called with the metrics.
    /// They stay where it puts them when the hook is dropped, so a node that starts again within its process takes a
    /// new registry for that.
    pub fn builder_with<'a>(
        config: BlobInfoSnapshotConfig,
        storage_path: &'a Path,
        register: impl Fn(Box<dyn Collector>) -> Result<(), prometheus::Error> + 'a,
        store: Arc<dyn NodeStore>,
    ) -> SnapshotHookBuilder<'a> {
        SnapshotHookBuilder {
            config,
            storage_path,
            register: Box::new(register),
            registry: None,
            namespace: "",
            store,
            probe: Arc::new(NoProbe),
            attester: None,
        }
    }

    /// Finishes in the background what a crash interrupted. To be called once when the node starts,
    /// on its tokio runtime, before it handles events; it returns at once.
    ///
    /// If the feature is off, this only warns of files from the time when it was on.
    pub fn start(&self) {
        let work = &self.work;
        if !work.config.enabled {
            work.push(&work.background, Stage::Start, |work| {
                work.warn_of_leftovers();
            });
            return;
        }
        // A runtime without a timer panics, which ends a node that is built to abort. That must happen now, and not at
        // a boundary.
        let timer = panics::caught(|| {
            runtime()?;
            drop(tokio::time::sleep(Duration::ZERO));
            Ok(())
        });
        if let Err(error) = timer {
            return work.failed(Stage::Start, &error);
        }
        let store = Arc::clone(&self.store);
        work.push(&work.background, Stage::Start, |work| {
            work.clean_and_resume(store);
        });
    }

    /// Shortens the pause of a checkpoint: the database begins to write to disk what it has in memory. To be called, if
    /// at all, when the node reaches `EpochChangeStart`, before it waits for earlier events and collects garbage.
    ///
    /// It returns at once and cannot fail. In mode `live`, and for a boundary that will be skipped, it does nothing.
    pub fn prepare(&self, boundary: EpochBoundary) {
        self.work.prepare(&self.store, boundary);
    }

    /// Acts at an epoch boundary: to be awaited in the handler of `EpochChangeStart`, after the first phase of garbage
    /// collection and before the epoch change is executed, with event processing blocked.
    ///
    /// The call returns when the checkpoint or view is taken or the time limit is over. Failures are logged and counted,
    /// and the epoch continues. The snapshot has format version 1.
    pub async fn on_epoch_boundary(&self, boundary: EpochBoundary) -> Outcome {
        let version = FormatVersion::V1;
        self.on_epoch_boundary_versioned(boundary, version).await
    }

    /// As [`on_epoch_boundary`](Self::on_epoch_boundary), with the format version of the boundary's snapshot. If the
    /// boundary is replayed, an existing checkpoint or snapshot keeps its version.
    pub async fn on_epoch_boundary_versioned(
        &self,
        boundary: EpochBoundary,
        version: FormatVersion,
    ) -> Outcome {
        let mut work = pin!(self.boundary(boundary, version));
        let outcome = poll_fn(|context| {
            // Catches panics of the polled future itself; tokio panics if the runtime has no timer.
            let polled = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context)));
            polled.unwrap_or_else(|panic| {
                let error = panics::error_of(&*panic);
                Poll::Ready(self.work.boundary_failed(Stage::Checkpoint, &error))
            })
        })
        .await;
        // A crash interrupted the snapshot of `epoch`, and no boundary can make it again.
        if let Some(epoch) = self.work.views.came(boundary.epoch, outcome) {
            let error = HookError::GivenUp { epoch };
            self.work.failed(Stage::Serialize, &error);
        }
        outcome
    }

    /// Waits until all background work asked for so far is done. For an orderly shutdown, and tests.
    pub async fn idle(&self) {
        self.work.background.idle().await;
        self.work.blob_id_jobs.idle().await;
        self.work.digest_jobs.idle().await;
    }

    /// Ends all work early and waits for its end, which takes milliseconds. To be awaited before the node closes its
    /// database: in mode `live`, a snapshot that is being written keeps the database open.
    pub async fn shutdown(&self) {
        self.work.background.stop.set();
        self.idle().await;
    }

    /// Acts at a boundary, and counts for how long event processing waited.
    async fn boundary(&self, boundary: EpochBoundary, version: FormatVersion) -> Outcome {
        let work = &self.work;
        // If the boundary is skipped without asking the store, no thread is needed.
        if let Err(reason) = decide(work.config.enabled, &boundary, None) {
            return Outcome::skipped(boundary.epoch, reason);
        }
        let started = Instant::now();
        let outcome = self.wait_until_taken(boundary, version).await;
        let outcome =
            outcome.unwrap_or_else(|error| work.boundary_failed(Stage::Checkpoint, &error));
        if !matches!(outcome, Outcome::Skipped(_)) {
            work.metrics.paused(started.elapsed(), work.config.mode);
        }
        outcome
    }

    /// Waits until the checkpoint or view is taken, or the time limit is over.
    async fn wait_until_taken(
        &self,
        boundary: EpochBoundary,
        version: FormatVersion,
    ) -> Result<Outcome, HookError> {
        let runtime = runtime()?;
        let limit = Duration::from_secs(self.work.config.checkpoint_timeout_secs.get());
        // A runtime without a timer panics here, before the checkpoint is begun. `start` has reported that.
        drop(tokio::time::sleep(limit));
        let claim = Arc::new(Claim::default());
        let _waiting = Waiting(&claim);
        let mut answers = self.take(boundary, version, Arc::clone(&claim), &runtime);
        match tokio::time::timeout(limit, answers.recv()).await {
            Ok(Some(outcome)) => Ok(outcome),
            // The thread always answers, even after a panic. So it was never begun.
            Ok(None) => Err(HookError::NoRuntime("it shuts down".to_owned())),
            Err(_) if claim.leave() => Ok(Outcome::Taken),
            Err(_) => Err(HookError::Timeout {
                epoch: boundary.epoch,
                limit,
            }),
        }
    }

    /// Takes the checkpoint or view on a thread that may block. The first value from the returned channel is the
    /// outcome of the boundary. Others may follow.
    fn take(
        &self,
        boundary: EpochBoundary,
        version: FormatVersion,
        claim: Arc<Claim>,
        runtime: &Handle,
    ) -> UnboundedReceiver<Outcome> {
        let (answer, answers) = unbounded_channel();
        let (work, store) = (Arc::clone(&self.work), Arc::clone(&self.store));
        let mode = work.config.mode;
        // In mode `live`, the thread continues after the boundary, so it counts as a background job.
        let running = (mode == Mode::Live).then(|| work.background.running(runtime));
        runtime.spawn_blocking(move || {
            let answer = |outcome| {
                // Sending fails if the boundary no longer waits.
                let _ = answer.send(outcome);
            };
            let outcome = panics::caught(|| {
                Ok(match mode {
                    Mode::Live => work.live(&*store, &boundary, version, &claim, &answer),
                    Mode::Checkpoint | Mode::Snapshot => {
                        work.take_checkpoint(&*store, &boundary, version, &claim)
                    }
                })
            });
            let outcome =
                outcome.unwrap_or_else(|error| work.boundary_failed(Stage::Checkpoint, &error));
            // Drop the store before answering: the caller may close the database at once.
            drop(store);
            drop(running);
            answer(outcome);
        });
        answers
    }
}

/// The tokio runtime that the hook was called on.
fn runtime() -> Result<Handle, HookError> {
    Handle::try_current().map_err(|error| HookError::NoRuntime(error.to_string()))
}

impl Drop for SnapshotHook {
    fn drop(&mut self) {
        self.work.background.stop.set();
        if let Some(registry) = &self.registry {
            // Jobs that still run may continue to set the metrics. Unregistering fails only if they are not registered.
            let _ = registry.unregister(Box::new(self.work.metrics.exported.clone()));
        }
    }
}

impl std::fmt::Debug for SnapshotHook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotHook")
            .field("config", &self.work.config)
            .field("directory", &self.work.artifacts.path)
            .finish_non_exhaustive()
    }
}
