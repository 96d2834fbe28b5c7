//! Tests what a node has after an epoch boundary: the rows that garbage collection leaves, and
//! checkpoints.

use lab::node::families::Tuning;
use lab::node::gc::Collected;
use lab::node::{Handled, NodeConfig, ReferenceNode};
use node_hook::{Mode, SnapshotHookConfig};
use snapshot_store::node::create_checkpoint;

use crate::recount::{assert_aggregate_counts_the_objects, assert_nothing_ended};
use crate::support::{all_tables, dir, handle_all, node, stream, tables};

#[test]
fn simulated_node_removes_expired_rows_at_each_epoch_boundary() {
    let mut recounted = Vec::new();
    let mut collected = Collected::default();
    for seed in 1..=3 {
        let dir = dir();
        let mut node = node(dir.path());
        for event in &stream(seed, 6, 1500) {
            let Handled::Boundary(boundary, _) = node.handle_now(event).expect("a valid event")
            else {
                continue;
            };
            assert!(!boundary.reprocessing);
            assert!(assert_nothing_ended(node.tables(), boundary.at.epoch) > 0);
            recounted.push(assert_aggregate_counts_the_objects(node.tables()));
            for (table, rows) in boundary.collected.iter() {
                collected[table] += rows;
            }
        }
    }
    // The checks mean something only if every case occurred.
    assert!(collected.iter().all(|(_, &rows)| rows > 0), "{collected:?}");
    let sum = |count: fn(&crate::recount::Recounted) -> usize| recounted.iter().map(count).sum();
    let counts: [usize; 4] = [
        sum(|found| found.blobs),
        sum(|found| found.invalid),
        sum(|found| found.version_2),
        sum(|found| found.of_several_objects),
    ];
    assert!(counts.iter().all(|&count| count > 0), "{counts:?}");
}

#[test]
fn checkpoint_creation_copies_all_rows_without_changing_the_source_tables() {
    let dir = dir();
    let mut node = node(&dir.path().join("db"));
    handle_all(&mut node, &stream(5, 3, 800));
    let before = all_tables(node.tables());
    let path = dir.path().join("checkpoint_epoch_4");
    create_checkpoint(&**node.tables().database(), &path).expect("a checkpoint");
    assert_eq!(all_tables(node.tables()), before);
    assert_eq!(all_tables(&tables(&path)), before);
}

/// The content digest that a node exports as a metric, after the metric's label, which stands for
/// the epoch.
fn exported(node: &ReferenceNode) -> Option<(String, f64)> {
    let families = node.registry().gather();
    let name = "blob_info_snapshot_content_digest";
    let family = families.iter().find(|family| family.name() == name)?;
    let metric = family.get_metric().first()?;
    let bucket = metric.get_label().first()?.value().to_owned();
    Some((bucket, metric.get_gauge().get_value()))
}

#[test]
fn nodes_in_checkpoint_mode_and_snapshot_mode_export_equal_content_digests() {
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_time().build().expect("a runtime");
    let dirs = [dir(), dir()];
    let modes = [(Mode::Checkpoint, 64 << 20), (Mode::Snapshot, 64 << 10)];
    let mut nodes: Vec<ReferenceNode> = (dirs.iter().zip(modes))
        .map(|(dir, (mode, write_buffer_bytes))| {
            let config = NodeConfig {
                blob_info_snapshot: SnapshotHookConfig::new(mode).for_node(true, 1000),
                tuning: Tuning {
                    write_buffer_bytes,
                    ..Tuning::default()
                },
                ..NodeConfig::default()
            };
            ReferenceNode::open(&dir.path().join("db"), config).expect("the node starts")
        })
        .collect();
    let mut seen = Vec::new();
    for event in &stream(8, 3, 800) {
        let mut boundary = None;
        for node in &mut nodes {
            let handled = runtime.block_on(node.handle(event)).expect("a valid event");
            if let Handled::Boundary(reached, _) = handled {
                runtime.block_on(node.snapshots().idle());
                boundary = Some(reached.at.epoch);
            }
        }
        if let Some(epoch) = boundary {
            let digests: Vec<_> = nodes.iter().map(exported).collect();
            let (bucket, digest) = digests[0].clone().expect("there in mode `checkpoint`");
            assert_eq!(bucket, epoch.to_string());
            assert_eq!(digests[0], digests[1]);
            assert!(!seen.contains(&digest), "the rows are others than before");
            seen.push(digest);
        }
    }
    assert_eq!(seen.len(), 3);
}
