//! The Prometheus metrics (`docs/lifecycle.md`, "Metrics").

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prometheus::core::{Atomic, Collector, Desc, GenericGaugeVec};
use prometheus::proto::MetricFamily;
use prometheus::{Gauge, GaugeVec, IntCounter, IntCounterVec, IntGaugeVec, Opts};
use snapshot_format::{BlobId, ContentDigest, Epoch, Framing, InvalidBlob};

use crate::artifacts::SnapshotFile;
use crate::config::{BlobInfoSnapshotConfig, Mode};
use crate::error::Stage;

/// Epochs are labelled modulo this number, so that the label has few values.
const EPOCH_BUCKETS: u32 = 100;

/// Released nodes label epochs modulo this number.
const RELEASED_EPOCH_BUCKETS: u32 = 10;

/// The number of low bits of a digest that a float64 sample cannot hold.
const DIGEST_BITS_DROPPED: u32 = 64 - f64::MANTISSA_DIGITS;

pub(crate) struct Metrics {
    checkpoint_duration_seconds: Gauge,
    boundary_pause_seconds: Gauge,
    view_held_seconds: Gauge,
    /// The counters of failures, in the order of [`Stage::ALL`]. In framing `counted`, all stages share one.
    errors: [IntCounter; Stage::ALL.len()],
    serialize_duration_seconds: Gauge,
    size_bytes: Gauge,
    entries: GaugeVec,
    last_epoch: Gauge,
    digest: GaugeVec,
    content_digest: GaugeVec,
    last_success_timestamp_seconds: Gauge,
    /// The digests of the latest epochs, as released nodes export them.
    released_digest: IntGaugeVec,
    blob_id: IntGaugeVec,
    encode_duration_seconds: Gauge,
    encode_error_total: IntCounter,
    pub(crate) exported: Exported,
}

/// The metrics that the configuration asks for, as one, so that a registry takes all of them or none.
#[derive(Clone)]
pub(crate) struct Exported(Arc<Vec<Box<dyn Collector>>>);

impl Collector for Exported {
    fn desc(&self) -> Vec<&Desc> {
        self.0.iter().flat_map(|metric| metric.desc()).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.0.iter().flat_map(|metric| metric.collect()).collect()
    }
}

impl Metrics {
    /// Makes the metrics for a configuration. Their names begin with `namespace`, unless it is empty.
    pub(crate) fn new(
        config: &BlobInfoSnapshotConfig,
        namespace: &str,
    ) -> Result<Self, prometheus::Error> {
        let (all, hidden) = (RefCell::default(), RefCell::default());
        // Metrics that the configuration does not ask for are set like the others, but nobody sees them.
        let list_if = |is_exported: bool| if is_exported { &all } else { &hidden };
        let (is_counted, has_blob_ids) = (config.framing == Framing::Counted, config.blob_id);
        let options = |name: &str, help: &str| {
            Opts::new(format!("blob_info_snapshot_{name}"), help).namespace(namespace)
        };
        let gauge = |name: &str, help: &str| keep(&all, Gauge::with_opts(options(name, help)));
        let gauges = |name: &str, help: &str, label: &str| {
            keep(&all, GaugeVec::new(options(name, help), &[label]))
        };
        // Released nodes have the same counter, without labels.
        let (failures, labels): (&str, &[&str]) = match config.framing {
            Framing::Sealed => ("Failures, by the stage that failed", &["stage"]),
            Framing::Counted => ("Failures", &[]),
        };
        let errors = IntCounterVec::new(options("error_total", failures), labels);
        let errors = keep(&all, errors)?;
        let released_digest = Opts::new(
            "per_object_blob_info_snapshot_digest",
            "The snapshot file's 64-bit digest as a signed integer, by epoch modulo 10",
        );
        let released_digest = IntGaugeVec::new(released_digest.namespace(namespace), &["epoch"]);
        let blob_id = options(
            "blob_id",
            "First 8 bytes of the latest snapshot's blob ID, big-endian, as a signed integer, by epoch modulo 100",
        );
        let encode_duration = options(
            "encode_duration_seconds",
            "Time the latest blob ID took to compute, in the background",
        );
        let encode_errors = options("encode_error_total", "Blob IDs that could not be computed");
        Ok(Self {
            checkpoint_duration_seconds: gauge(
                "checkpoint_duration_seconds",
                "Time event processing waited at the latest boundary for a checkpoint, or its failure",
            )?,
            boundary_pause_seconds: gauge(
                "boundary_pause_seconds",
                "Time event processing waited at the latest boundary, in every mode",
            )?,
            view_held_seconds: gauge(
                "view_held_seconds",
                "Time the latest view of the database was held, in mode `live`",
            )?,
            // All counters exist from the start, so that a missing counter cannot be mistaken for one without failures.
            errors: Stage::ALL
                .map(|stage| errors.with_label_values(&[stage.name()][..labels.len()])),
            serialize_duration_seconds: gauge(
                "serialize_duration_seconds",
                "Time the latest snapshot took to write, in the background",
            )?,
            size_bytes: gauge("size_bytes", "Size of the latest snapshot")?,
            entries: gauges("entries", "Rows in the latest snapshot, by table", "table")?,
            last_epoch: gauge(
                "last_epoch",
                "Epoch of the latest checkpoint, or snapshot in mode `snapshot`",
            )?,
            digest: gauges(
                "digest",
                "Top 53 bits of the latest snapshot's digest, by epoch modulo 100",
                "epoch_bucket",
            )?,
            content_digest: gauges(
                "content_digest",
                "First 13 hex digits of the latest content digest, as a number, by epoch modulo 100",
                "epoch_bucket",
            )?,
            last_success_timestamp_seconds: gauge(
                "last_success_timestamp_seconds",
                "Unix time of the latest checkpoint, or snapshot in mode `snapshot`",
            )?,
            released_digest: keep(list_if(is_counted), released_digest)?,
            blob_id: keep(list_if(has_blob_ids), IntGaugeVec::new(blob_id, &["epoch"]))?,
            encode_duration_seconds: keep(
                list_if(has_blob_ids),
                Gauge::with_opts(encode_duration),
            )?,
            encode_error_total: keep(list_if(has_blob_ids), IntCounter::with_opts(encode_errors))?,
            exported: Exported(Arc::new(all.take())),
        })
    }

    pub(crate) fn failed(&self, stage: Stage) {
        self.errors[stage as usize].inc();
        if stage == Stage::BlobId {
            self.encode_error_total.inc();
        }
    }

    pub(crate) fn paused(&self, duration: Duration, mode: Mode) {
        self.boundary_pause_seconds.set(duration.as_secs_f64());
        if mode != Mode::Live {
            self.checkpoint_duration_seconds.set(duration.as_secs_f64());
        }
    }

    pub(crate) fn view_held(&self, duration: Duration) {
        self.view_held_seconds.set(duration.as_secs_f64());
    }

    pub(crate) fn succeeded(&self, epoch: Epoch, time: SystemTime) {
        self.last_epoch.set(f64::from(epoch.0));
        let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        self.last_success_timestamp_seconds.set(time.as_secs_f64());
    }

    pub(crate) fn snapshot(&self, snapshot: &SnapshotFile) {
        let summary = &snapshot.summary;
        if let Some(took) = snapshot.took {
            self.serialize_duration_seconds.set(took.as_secs_f64());
        }
        self.size_bytes.set(summary.size as f64);
        for (table, count) in summary.counts.iter() {
            self.entries
                .with_label_values(&[table.name()])
                .set(*count as f64);
        }
        if summary.version.has_marks() {
            let marks = self.entries.with_label_values(&[InvalidBlob::TABLE]);
            marks.set(summary.marks as f64);
        } else {
            // This fails unless the previous snapshot had version 2.
            let _ = self.entries.remove_label_values(&[InvalidBlob::TABLE]);
        }
        let epoch = summary.header.epoch();
        // A float64 holds the top 53 bits exactly.
        let digest = (summary.digest.0 >> DIGEST_BITS_DROPPED) as f64;
        show_latest(&self.digest, epoch, digest);
        // An older snapshot may be a sealed file, whose digest differs from that of released nodes.
        if summary.header.framing() == Framing::Counted {
            let bucket = (epoch.0 % RELEASED_EPOCH_BUCKETS).to_string();
            let gauge = self.released_digest.with_label_values(&[bucket.as_str()]);
            gauge.set(summary.digest.0.cast_signed());
        }
        self.succeeded(epoch, snapshot.time);
    }

    pub(crate) fn content(&self, epoch: Epoch, content: &ContentDigest) {
        show_latest(&self.content_digest, epoch, first_digits(content));
    }

    /// Exports the blob ID of the snapshot of `epoch`, and how long it took to compute.
    #[cfg_attr(not(feature = "blob-id"), expect(dead_code, reason = "there are none"))]
    pub(crate) fn blob_id(&self, epoch: Epoch, blob_id: &BlobId, took: Duration) {
        let first = blob_id.as_bytes().first_chunk().copied();
        let first = i64::from_be_bytes(first.unwrap_or_default());
        show_latest(&self.blob_id, epoch, first);
        self.encode_duration_seconds.set(took.as_secs_f64());
    }
}

/// Adds a new metric to `list`.
fn keep<M: Collector + Clone + 'static>(
    list: &RefCell<Vec<Box<dyn Collector>>>,
    made: prometheus::Result<M>,
) -> prometheus::Result<M> {
    let metric = made?;
    list.borrow_mut().push(Box::new(metric.clone()));
    Ok(metric)
}

/// Exports a value for `epoch` and removes those of other epochs, so that dashboards compare the same epoch across
/// nodes.
fn show_latest<N: Atomic>(gauge: &GenericGaugeVec<N>, epoch: Epoch, value: N::T) {
    gauge.reset();
    let bucket = (epoch.0 % EPOCH_BUCKETS).to_string();
    gauge.with_label_values(&[bucket.as_str()]).set(value);
}

/// The first 13 hex digits of a content digest as a number. A float64 holds these 52 bits exactly, and printed in hex
/// they are the beginning of the digest.
fn first_digits(ContentDigest(bytes): &ContentDigest) -> f64 {
    let first = bytes.first_chunk().copied().unwrap_or_default();
    (u64::from_be_bytes(first) >> 12) as f64
}
