//! Defines the Prometheus metrics (`docs/lifecycle.md`, "Metrics"). Only `report` sets them.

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
    pub(crate) upstream_digest: IntGaugeVec,
    pub(crate) blob_id: IntGaugeVec,
    pub(crate) encode_duration: Gauge,
    pub(crate) encode_errors: IntCounter,
    /// The exported metrics that only the hook has.
    own: Group,
    /// The exported metrics that a Walrus node may register itself. The first is `errors`.
    shared: Group,
}

impl Metrics {
    /// Creates the metrics. Their names start with `namespace`, if any.
    pub(crate) fn new(framing: Framing, has_blob_ids: bool, namespace: &str) -> Result<Self> {
        let options = |name: &str, help: &str| {
            Opts::new(format!("blob_info_snapshot_{name}"), help).namespace(namespace)
        };
        let gauge = |name, help| Gauge::with_opts(options(name, help));
        let optional_gauge = |name, help| {
            let gauge = GaugeVec::new(options(name, help), &[]);
            gauge.inspect(|gauge| gauge.with_label_values(NO_LABELS).set(0.0))
        };
        let gauges = |name, help, label| GaugeVec::new(options(name, help), &[label]);
        // Walrus has the same counter, without labels.
        let (failures, labels): (&str, &[&str]) = match framing {
            Framing::Sealed => ("Failures, by the stage that failed", &["stage"]),
            Framing::Counted => ("Failures", &[]),
        };
        let upstream_digest = Opts::new(
            "per_object_blob_info_snapshot_digest",
            "The snapshot file's 64-bit digest as a signed integer, by epoch modulo 10",
        );
        let blob_id = options(
            "blob_id",
            "First 8 bytes of the latest snapshot's blob ID, big-endian, as a signed integer, by \
             epoch modulo 100",
        );
        let encode_errors = options("encode_error_total", "Blob IDs that could not be computed");
        let [mut own, mut shared, mut counted, mut encoding] = <[Group; 4]>::default();
        let errors = shared.add(IntCounterVec::new(options("error_total", failures), labels))?;
        let mut metrics = Self {
            checkpoint_duration: own.add(gauge(
                "checkpoint_duration_seconds",
                "How long the latest checkpoint blocked event processing, even if it failed",
            ))?,
            boundary_pause: own.add(gauge(
                "boundary_pause_seconds",
                "How long the latest boundary blocked event processing, in any mode",
            ))?,
            view_held: own.add(gauge(
                "view_held_seconds",
                "Time the latest view of the database was held, in mode `live`",
            ))?,
            // Every counter exists from the start, so that a missing series is not mistaken for
            // zero failures.
            errors: Stage::ALL
                .map(|stage| errors.with_label_values(&[stage.name()][..labels.len()])),
            hook_errors: IntCounterVec::new(
                options("hook_error_total", "Failures of the hook"),
                &["stage"],
            )?,
            serialize_duration: shared.add(gauge(
                "serialize_duration_seconds",
                "Time the latest snapshot took to write, in the background",
            ))?,
            size: shared.add(gauge("size_bytes", "Size of the latest snapshot"))?,
            entries: own.add(gauges(
                "entries",
                "Rows in the latest snapshot, by table",
                "table",
            ))?,
            last_epoch: own.add(optional_gauge(
                "last_epoch",
                "Epoch of the latest snapshot or, in mode `checkpoint`, the latest checkpoint",
            ))?,
            digest: own.add(gauges(
                "digest",
                "Top 53 bits of the latest snapshot's digest, by epoch modulo 100",
                "epoch_bucket",
            ))?,
            content_digest: own.add(gauges(
                "content_digest",
                "First 13 hex digits of the latest content digest, as a number, by epoch modulo \
                 100",
                "epoch_bucket",
            ))?,
            last_success: own.add(optional_gauge(
                "last_success_timestamp_seconds",
                "Unix time of the latest snapshot or, in mode `checkpoint`, the latest checkpoint",
            ))?,
            upstream_digest: counted.add(IntGaugeVec::new(
                upstream_digest.namespace(namespace),
                &["epoch"],
            ))?,
            blob_id: encoding.add(IntGaugeVec::new(blob_id, &["epoch"]))?,
            encode_duration: encoding.add(gauge(
                "encode_duration_seconds",
                "Time the latest blob ID took to compute, in the background",
            ))?,
            encode_errors: encoding.add(IntCounter::with_opts(encode_errors))?,
            own,
            shared,
        };
        if framing == Framing::Counted {
            metrics.shared.0.extend(counted.0);
        }
        if has_blob_ids {
            metrics.shared.0.extend(encoding.0);
        }
        Ok(metrics)
    }

    /// Registers the metrics, except for the shared names that the node has taken. Returns the
    /// registered groups.
    pub(crate) fn register(
        &self,
        register: impl Fn(Box<dyn Collector>) -> Result<()>,
    ) -> Result<Vec<Group>> {
        let register = |group: Group| register(Box::new(group.clone())).map(|()| group);
        if let Ok(all) = register(Group([&*self.own.0, &self.shared.0].concat())) {
            return Ok(vec![all]);
        }
        let mut registered = vec![register(self.own.clone())?];
        for (index, metric) in self.shared.0.iter().enumerate() {
            match register(Group(vec![Arc::clone(metric)])) {
                Err(_) if index == 0 => {
                    _ = Stage::ALL.map(|stage| self.hook_errors.with_label_values(&[stage.name()]));
                    registered.extend(register(Group(vec![Arc::new(self.hook_errors.clone())])));
                }
                result => registered.extend(result),
            }
        }
        Ok(registered)
    }
}

/// Several metrics as one collector, so that a registry accepts all of them or none.
#[derive(Clone, Default)]
pub(crate) struct Group(Vec<Arc<dyn Collector>>);

impl Group {
    fn add<M: Collector + Clone + 'static>(&mut self, metric: Result<M>) -> Result<M> {
        metric.inspect(|metric| self.0.push(Arc::new(metric.clone())))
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
