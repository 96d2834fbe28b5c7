//! The interface that the node calls. It hands each boundary to `pipeline` on a blocking thread, and waits for a limited
//! time. No error or panic reaches the node.

#[cfg(feature = "blob-id")]
use std::error::Error;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus::Registry;
use prometheus::core::Collector;
use snapshot_format::FormatVersion;
use snapshot_store::node::NodeStore;
#[cfg(feature = "blob-id")]
use snapshot_trust::{Network, Signer};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{Instant, sleep, timeout};

use crate::artifacts::Artifacts;
#[cfg(feature = "blob-id")]
use crate::blob_id::{Attester, BlobIds};
use crate::boundary::{EpochBoundary, Outcome};
use crate::config::{BlobInfoSnapshotConfig, Mode};
use crate::error::{BuildError, HookError, Stage};
use crate::locks::{ArtifactLocks, Claim, Waiting};
use crate::metrics::{Group, Metrics};
use crate::panics;
use crate::pipeline::{Pipeline, Request};
use crate::probe::{NoProbe, Probe};
use crate::report::{self, Report};
use crate::scheduler::{self, Queue, Scheduler};
use crate::startup::{self, Interrupted};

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
    #[cfg(feature = "blob-id")]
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
        self.misconfigurations()
            .into_iter()
            .next()
            .map_or(Ok(()), Err)
    }

    fn misconfigurations(&self) -> Vec<BuildError> {
        let config = &self.config;
        if !config.enabled {
            return Vec::new();
        }
        let storage = Artifacts::check(self.storage_path, config.mode, &*self.store).err();
        #[cfg(feature = "blob-id")]
        let blob_ids = BlobIds::new(config, None).err();
        #[cfg(not(feature = "blob-id"))]
        let blob_ids = config.blob_id.then_some(BuildError::BlobIdNotBuilt);
        storage.into_iter().chain(blob_ids).collect()
    }

    /// Makes the hook. Errors of [`check`](Self::check) are logged and counted, and do not keep the node from starting.
    /// If the feature is off, no metrics are registered.
    ///
    /// # Errors
    ///
    /// If the metrics are registered already.
    pub fn build(self) -> Result<SnapshotHook, BuildError> {
        let config = self.config;
        let (metrics, group) = Metrics::new(&config, self.namespace)?;
        let mut registered = None;
        if config.enabled {
            (self.register)(Box::new(group.clone()))?;
            registered = self.registry.map(|registry| (registry.clone(), group));
        }
        let report = Report { metrics, config };
        for error in self.misconfigurations() {
            report.failed(Stage::Start, &HookError::Misconfigured(Box::new(error)));
        }
        let pipeline = Pipeline {
            config,
            artifacts: Arc::new(Artifacts::new(self.storage_path, Arc::clone(&self.probe))),
            report,
            scheduler: Scheduler::new(self.probe),
            #[cfg(feature = "blob-id")]
            blob_ids: BlobIds::new(&config, self.attester).unwrap_or_default(),
            locks: ArtifactLocks::default(),
            writing: Mutex::default(),
            exported: Mutex::default(),
            has_reported_other_writer: AtomicBool::default(),
        };
        Ok(SnapshotHook {
            pipeline: Arc::new(pipeline),
            store: self.store,
            registered,
            interrupted: Arc::default(),
            is_flushing: Arc::default(),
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
    pipeline: Arc<Pipeline>,
    store: Arc<dyn NodeStore>,
    /// The metrics to unregister when the hook is dropped.
    registered: Option<(Registry, Group)>,
    interrupted: Arc<Interrupted>,
    /// Whether `prepare` is flushing. A store that hangs is not asked again.
    is_flushing: Arc<AtomicBool>,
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
            #[cfg(feature = "blob-id")]
            attester: None,
        }
    }

    /// Finishes in the background what a crash interrupted. To be called once when the node starts,
    /// on its tokio runtime, before it handles events; it returns at once.
    ///
    /// If the feature is off, this only warns of files from the time when it was on.
    pub fn start(&self) {
        let pipeline = &self.pipeline;
        if !pipeline.config.enabled {
            return pipeline.enqueue(Queue::Files, Stage::Start, |pipeline| {
                startup::warn_of_leftovers(pipeline);
                Ok(())
            });
        }
        // A runtime without a timer panics. If that aborts the node, it should happen now and not at a boundary.
        let timer = panics::caught(|| scheduler::runtime().map(|_| drop(sleep(Duration::ZERO))));
        if let Err(error) = timer {
            return pipeline.report.failed(Stage::Start, &error);
        }
        let (store, interrupted) = (Arc::clone(&self.store), Arc::clone(&self.interrupted));
        pipeline.enqueue(Queue::Files, Stage::Start, move |pipeline| {
            startup::run(pipeline, store, &interrupted)
        });
    }

    /// Shortens the pause of a checkpoint: the database begins to write to disk what it has in memory. To be called, if
    /// at all, when the node reaches `EpochChangeStart`, before it waits for earlier events and collects garbage.
    ///
    /// It returns at once and cannot fail. In mode `live`, and for a boundary that will be skipped, it does nothing.
    pub fn prepare(&self, boundary: EpochBoundary) {
        let (pipeline, store) = (Arc::clone(&self.pipeline), Arc::clone(&self.store));
        let is_flushing = Arc::clone(&self.is_flushing);
        // If there is no runtime, the boundary reports that.
        if pipeline.config.mode != Mode::Live
            && pipeline.decide(&boundary, None).is_ok()
            && let Ok(runtime) = scheduler::runtime()
            && !is_flushing.swap(true, Ordering::AcqRel)
        {
            self.pipeline.scheduler.spawn(&runtime, move || {
                let flushed = panics::caught(|| pipeline.flush(&*store, &boundary));
                report::flushed(boundary.epoch, flushed);
                is_flushing.store(false, Ordering::Release);
            });
        }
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
        let pipeline = &self.pipeline;
        let started = Instant::now();
        let request = Arc::new(Request {
            boundary,
            version,
            claim: Claim::default(),
        });
        let outcome = match pipeline.decide(&boundary, None) {
            Ok(()) => panics::caught_async(self.capture(&request))
                .await
                .unwrap_or_else(|error| pipeline.fail(Stage::Checkpoint, &error)),
            Err(reason) => report::skipped(boundary.epoch, reason),
        };
        if !matches!(outcome, Outcome::Skipped(_)) {
            pipeline.report.paused(started.elapsed());
        }
        if let Some(epoch) = self.interrupted.on_boundary(boundary.epoch, outcome) {
            pipeline
                .report
                .failed(Stage::Serialize, &HookError::GivenUp { epoch });
        }
        outcome
    }

    /// Starts the pipeline, and waits until the checkpoint or view is taken or the time limit expires.
    async fn capture(&self, request: &Arc<Request>) -> Result<Outcome, HookError> {
        let runtime = scheduler::runtime()?;
        let config = &self.pipeline.config;
        let limit = Duration::from_secs(config.checkpoint_timeout_secs.get());
        let (answer, mut answers) = unbounded_channel();
        // A runtime without a timer panics here, before any work starts.
        let first_answer = timeout(limit, answers.recv());
        let _waiting = Waiting(&request.claim);
        let (pipeline, store) = (Arc::clone(&self.pipeline), Arc::clone(&self.store));
        let job_request = Arc::clone(request);
        // Sending fails if the handler no longer waits.
        let job = move || {
            let outcome = pipeline.run(&*store, &job_request, &|| _ = answer.send(Outcome::Taken));
            // Drop the store before answering: the caller may close the database at once.
            drop(store);
            _ = answer.send(outcome);
        };
        match config.mode {
            Mode::Live => self.pipeline.scheduler.spawn(&runtime, job),
            // A checkpoint cannot be cancelled, so `shutdown` does not wait for it.
            Mode::Checkpoint | Mode::Snapshot => drop(runtime.spawn_blocking(job)),
        }
        let epoch = request.boundary.epoch;
        match first_answer.await {
            // The job always answers, unless the runtime shuts down before it starts.
            Ok(outcome) => outcome.ok_or(HookError::NoRuntime),
            Err(_) if request.claim.leave() => Ok(Outcome::Taken),
            Err(_) => Err(HookError::Timeout { epoch, limit }),
        }
    }

    /// Waits until all background work asked for so far is done. For an orderly shutdown, and tests.
    pub async fn idle(&self) {
        self.pipeline.scheduler.idle().await;
    }

    /// Ends all work early and waits for its end, which takes milliseconds. To be awaited before the node closes its
    /// database: in mode `live`, a snapshot that is being written keeps the database open.
    pub async fn shutdown(&self) {
        self.pipeline.scheduler.stop();
        self.idle().await;
    }
}

impl Drop for SnapshotHook {
    fn drop(&mut self) {
        self.pipeline.scheduler.stop();
        if let Some((registry, group)) = self.registered.take() {
            // This fails only if the metrics are not registered.
            let _ = registry.unregister(Box::new(group));
        }
    }
}

impl std::fmt::Debug for SnapshotHook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotHook")
            .field("config", &self.pipeline.config)
            .field("directory", &self.pipeline.artifacts.path)
            .finish_non_exhaustive()
    }
}
