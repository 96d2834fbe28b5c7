//! Tests what newer nodes add: the activation epoch of format version 2, and two column families.

use std::collections::HashSet;
use std::fs;

use lab::event::EventKind;
use lab::node::families::{PENDING_RECOVER_BLOBS, SNAPSHOT_PUBLICATION};
use lab::node::{Handled, NodeConfig, ReferenceNode};
use lab::simulation::{EventStream, Oracle};
use rocksdb::IteratorMode;
use snapshot_format::Epoch;

use crate::support::{dir, handle_all, stream};

fn rows(node: &ReferenceNode, family: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let database = node.tables().database();
    let family = database.cf_handle(family).expect("the column family");
    let rows = database.iterator_cf(&family, IteratorMode::Start);
    let rows = rows.map(|row| row.expect("a row"));
    rows.map(|(key, value)| (key.into(), value.into()))
        .collect()
}

#[test]
fn simulated_released_node_switches_to_format_version_2_at_the_configured_epoch() {
    let dir = dir();
    let stream = EventStream {
        seed: 1,
        epochs: 4,
        events_per_epoch: 300,
        activation_epoch: Some(4),
    };
    let config = NodeConfig {
        activation_epoch: Some(Epoch(4)),
        released_writer: true,
        ..NodeConfig::default()
    };
    let oracle = Oracle::new(stream).expect("valid rows");
    let mut node = ReferenceNode::open(dir.path(), config).expect("the node starts");
    let (mut versions, mut invalid, mut repeated) = (Vec::new(), HashSet::new(), 0);
    for event in stream.events() {
        if let EventKind::InvalidBlobId(blob_id, _) = event.kind {
            repeated += usize::from(!invalid.insert(blob_id));
        }
        if let Handled::Boundary(..) = node.handle_now(&event).expect("a valid event") {
            let names = oracle.check(dir.path()).expect("the expected bytes");
            let path = dir.path().join(node_hook::DIRECTORY);
            let file = fs::read(path.join(names[0].to_string())).expect("a snapshot");
            versions.push(file[7]);
            // The last 80 bytes of version 2 are the mark with the greatest blob ID.
            let last = invalid.iter().max().expect("an invalid blob");
            let key = &file[file.len() - 79..][..32];
            assert_eq!(key == last.as_bytes(), file[7] == 2);
        }
    }
    assert_eq!(versions, [1, 1, 2, 2]);
    assert!(repeated > 0, "no blob was declared invalid twice");
}

#[test]
fn simulated_node_clears_its_list_of_missing_blobs_after_a_fetch_or_a_restart() {
    let config = NodeConfig {
        sync_delay: 10_000,
        ..NodeConfig::default()
    };
    for restarts in [false, true] {
        let dir = dir();
        let mut node = ReferenceNode::open(dir.path(), config).expect("the node starts");
        handle_all(&mut node, &stream(3, 1, 150));
        let pending = rows(&node, PENDING_RECOVER_BLOBS);
        assert!(!pending.is_empty());
        assert!(
            pending
                .iter()
                .all(|(key, value)| (key.len(), value.len()) == (32, 13))
        );
        if restarts {
            drop(node);
            node = ReferenceNode::open(dir.path(), config).expect("the node starts");
        } else {
            node.finish_jobs().expect("all blobs are available");
        }
        assert_eq!(rows(&node, PENDING_RECOVER_BLOBS), []);
    }
}

#[test]
fn simulated_node_records_only_its_latest_snapshot_in_its_database() {
    let dir = dir();
    let mut node = crate::support::node(dir.path());
    handle_all(&mut node, &stream(3, 2, 20));
    let [(key, value)] = &rows(&node, SNAPSHOT_PUBLICATION)[..] else {
        panic!("expected one row");
    };
    assert_eq!((key.len(), value.len()), (0, 37));
    assert_eq!(value[..5], [0, 3, 0, 0, 0]);
}
