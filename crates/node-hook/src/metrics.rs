//! Defines the Prometheus metrics (`docs/hook.md`, "Metrics"). Only `report` sets them.
//!
//! Some metrics are *shared*: Walrus's own snapshot writer has a metric of the same name. The hook
//! exports a shared metric only if the node has not registered that name.

use std::sync::Arc;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Gauge, GaugeVec, IntCounter, IntCounterVec, IntGaugeVec, Opts, Result};
use snapshot_format::Framing;

use crate::boundary::Stage;

pub(crate) const NO_LABELS: &[&str] = &[];

#[cfg_attr(not(feature = "blob-id"), expect(dead_code))]
pub(crate) struct Metrics {
    pub(crate) checkpoint_duration: Gauge,
    pub(crate) boundary_pause: Gauge,
    pub(crate) view_held: Gauge,
    /// The failure counters, in the order of [`Stage::ALL`]. With framing `counted`, all stages
    /// share one.
    pub(crate) errors: [IntCounter; Stage::ALL.len()],
    /// Counts the same failures, and is exported only if the node has taken the name of `errors`.
    pub(crate) hook_errors: IntCounterVec,
    pub(crate) serialize_duration: Gauge,
    pub(crate) size: Gauge,
    pub(crate) entries: GaugeVec,
    /// This gauge and `last_success` have no labels. They are vectors so that they can be absent.
    pub(crate) last_epoch: GaugeVec,
    pub(crate) digest: GaugeVec,
    pub(crate) content_digest: GaugeVec,
    pub(crate) last_success: GaugeVec,
    /// The file digest, under the name and in the form that Walrus exports it.
    pub(crate) upstream_digest: IntGaugeVec,
    pub(crate) blob_id: IntGaugeVec,
    pub(crate) encode_duration: Gauge,
    pub(crate) encode_errors: IntCounter,
    /// The exported metrics that only the hook has.
    hook_only: Group,
    /// The shared metric that contains the counters in `errors`.
    shared_errors: Group,
    /// The other shared metrics that this configuration exports.
    shared: Group,
}

impl Metrics {
    /// Creates the metrics. Their names start with `namespace`, if any.
    pub(crate) fn new(framing: Framing, exports_blob_ids: bool, namespace: &str) -> Result<Self> {
        let options = |name: &str, help: &str| {
            Opts::new(format!("blob_info_snapshot_{name}"), help).namespace(namespace)
        };
        let gauge = |name, help| Gauge::with_opts(options(name, help));
        // Such a gauge starts at 0, and disappears when it is reset.
        let optional_gauge = |name, help| {
            let gauge = GaugeVec::new(options(name, help), NO_LABELS);
            gauge.inspect(|gauge| gauge.with_label_values(NO_LABELS).set(0.0))
        };
        let labeled_gauge = |name, help, label| GaugeVec::new(options(name, help), &[label]);

        let upstream_digest_options = Opts::new(
            "per_object_blob_info_snapshot_digest",
            "The snapshot file's 64-bit digest as a signed integer, by epoch modulo 10",
        );
        let blob_id_options = options(
            "blob_id",
            "First 8 bytes of the latest snapshot's blob ID, big-endian, as a signed integer, by \
             epoch modulo 100",
        );
        let encode_errors_options =
            options("encode_error_total", "Blob IDs that could not be computed");

        let mut shared_errors = Group::default();
        // Every counter exists from the start, so that a missing series is not mistaken for zero
        // failures.
        let errors = match framing {
            Framing::Sealed => {
                let options = options("error_total", "Failures, by the stage that failed");
                let counters = shared_errors.add(IntCounterVec::new(options, &["stage"]))?;
                Stage::ALL.map(|stage| counters.with_label_values(&[stage.name()]))
            }
            // With Walrus's framing, the counter matches Walrus's, which has no labels.
            Framing::Counted => {
                let options = options("error_total", "Failures");
                let counters = shared_errors.add(IntCounterVec::new(options, NO_LABELS))?;
                Stage::ALL.map(|_| counters.with_label_values(NO_LABELS))
            }
        };

        let mut hook_only = Group::default();
        let mut shared = Group::default();
        // These two groups join `shared` below, if the configuration exports them.
        let mut counted_metrics = Group::default();
        let mut blob_id_metrics = Group::default();
        let mut metrics = Self {
            checkpoint_duration: hook_only.add(gauge(
                "checkpoint_duration_seconds",
                "How long the latest checkpoint blocked event processing, even if it failed",
            ))?,
            boundary_pause: hook_only.add(gauge(
                "boundary_pause_seconds",
                "How long the latest boundary blocked event processing, in any mode",
            ))?,
            view_held: hook_only.add(gauge(
                "view_held_seconds",
                "Time the latest view of the database was held, in mode `live`",
            ))?,
            errors,
            hook_errors: IntCounterVec::new(
                options("hook_error_total", "Failures of the hook"),
                &["stage"],
            )?,
            serialize_duration: shared.add(gauge(
                "serialize_duration_seconds",
                "Time the latest snapshot took to write, in the background",
            ))?,
            size: shared.add(gauge("size_bytes", "Size of the latest snapshot"))?,
            entries: hook_only.add(labeled_gauge(
                "entries",
                "Rows in the latest snapshot, by table",
                "table",
            ))?,
            last_epoch: hook_only.add(optional_gauge(
                "last_epoch",
                "Epoch of the latest snapshot or, in mode `checkpoint`, the latest checkpoint",
            ))?,
            digest: hook_only.add(labeled_gauge(
                "digest",
                "Top 53 bits of the latest snapshot's digest, by epoch modulo 100",
                "epoch_bucket",
            ))?,
            content_digest: hook_only.add(labeled_gauge(
                "content_digest",
                "First 13 hex digits of the latest content digest, as a number, by epoch modulo \
                 100",
                "epoch_bucket",
            ))?,
            last_success: hook_only.add(optional_gauge(
                "last_success_timestamp_seconds",
                "Unix time of the latest snapshot or, in mode `checkpoint`, the latest checkpoint",
            ))?,
            upstream_digest: counted_metrics.add(IntGaugeVec::new(
                upstream_digest_options.namespace(namespace),
                &["epoch"],
            ))?,
            blob_id: blob_id_metrics.add(IntGaugeVec::new(blob_id_options, &["epoch"]))?,
            encode_duration: blob_id_metrics.add(gauge(
                "encode_duration_seconds",
                "Time the latest blob ID took to compute, in the background",
            ))?,
            encode_errors: blob_id_metrics.add(IntCounter::with_opts(encode_errors_options))?,
            hook_only,
            shared_errors,
            shared,
        };

        if framing == Framing::Counted {
            metrics.shared.include(&counted_metrics);
        }
        if exports_blob_ids {
            metrics.shared.include(&blob_id_metrics);
        }
        Ok(metrics)
    }

    /// Registers the metrics, except for the shared names that the node has taken. Returns the
    /// registered groups.
    pub(crate) fn register(
        &self,
        register: impl Fn(Box<dyn Collector>) -> Result<()>,
    ) -> Result<Vec<Group>> {
        let register_group = |group: Group| register(Box::new(group.clone())).map(|()| group);

        let mut all = self.hook_only.clone();
        all.include(&self.shared_errors);
        all.include(&self.shared);
        if let Ok(group) = register_group(all) {
            return Ok(vec![group]);
        }

        // A name is taken. Only a conflict over one of the hook's own names is an error.
        let mut registered = vec![register_group(self.hook_only.clone())?];

        if let Ok(group) = register_group(self.shared_errors.clone()) {
            registered.push(group);
        } else {
            // Export `hook_errors` instead. Looking up each counter creates it with the value 0.
            for stage in Stage::ALL {
                self.hook_errors.with_label_values(&[stage.name()]);
            }
            if let Ok(group) = register_group(Group(vec![Arc::new(self.hook_errors.clone())])) {
                registered.push(group);
            }
        }

        for metric in &self.shared.0 {
            if let Ok(group) = register_group(Group(vec![Arc::clone(metric)])) {
                registered.push(group);
            }
        }
        Ok(registered)
    }
}

/// Several metrics as one collector, so that a registry accepts all of them or none.
#[derive(Clone, Default)]
pub(crate) struct Group(Vec<Arc<dyn Collector>>);

impl Group {
    /// Adds a newly created metric to the group, and returns the metric.
    fn add<M: Collector + Clone + 'static>(&mut self, metric: Result<M>) -> Result<M> {
        let metric = metric?;
        self.0.push(Arc::new(metric.clone()));
        Ok(metric)
    }

    fn include(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }
}

impl Collector for Group {
    fn desc(&self) -> Vec<&Desc> {
        self.0.iter().flat_map(|metric| metric.desc()).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.0.iter().flat_map(|metric| metric.collect()).collect()
    }
}
