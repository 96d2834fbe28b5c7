//! The listing of the metrics, `api/metrics.txt`, which dashboards and alerts rely on: names,
//! labels and types as Prometheus scrapes them after a boundary.

use std::collections::BTreeSet;

use crate::common::signer::with_blob_ids;
use crate::common::{Node, scraped};
use node_hook::{BlobInfoSnapshotConfig, Mode, Outcome, SnapshotHook};
use prometheus::{IntCounter, Registry};
use snapshot_format::{FormatVersion, Framing};

#[tokio::test]
async fn hook_metrics_match_the_listing_in_the_api_directory() {
    let mut lines = BTreeSet::new();
    for framing in [Framing::Sealed, Framing::Counted] {
        let node = Node::new();
        let config = BlobInfoSnapshotConfig {
            framing,
            ..with_blob_ids(Mode::Snapshot)
        };
        let hook = node.hook_on(config, node.store(), None);
        let mut text = String::new();
        for &version in FormatVersion::ALL {
            // Without the files of the previous version, the same epoch is written again.
            let _ = std::fs::remove_dir_all(node.directory());
            assert_eq!(hook.boundary_versioned(7, version).await, Outcome::Taken);
            assert!(node.path("snapshot_epoch_7.bin").exists(), "{version}");
            text += &scraped(&hook.registry);
        }
        // The hook adds a counter if the node owns the usual one.
        let registry = Registry::new();
        let taken = IntCounter::new("blob_info_snapshot_error_total", "the node's own");
        registry
            .register(Box::new(taken.expect("valid")))
            .expect("a free name");
        let builder = SnapshotHook::builder(config, node.storage(), &registry, node.store());
        let _hook = builder.build().expect("the name is skipped");
        let fallback = scraped(&registry);
        text.extend(
            fallback
                .split_inclusive('\n')
                .filter(|line| line.contains("_hook_")),
        );
        let mut kind = String::new();
        for line in text.lines() {
            if let Some(comment) = line.strip_prefix('#') {
                kind = comment.rsplit(' ').next().unwrap_or_default().to_owned();
            } else if let Some((series, _)) = line.rsplit_once(' ') {
                lines.insert(format!("framing {framing}: {series} {kind}\n"));
            }
        }
    }
    let listing: String = lines.into_iter().collect();
    test_support::released::hold("metrics", &listing);
}
