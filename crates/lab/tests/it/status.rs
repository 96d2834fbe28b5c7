//! Tests how a node's status and shards change with the database that it finds: each row of the
//! table that describes real nodes, and the two states that stop them.

use std::path::Path;
use std::sync::Arc;

use lab::node::chain::Chain;
use lab::node::point::{Point, Stopped};
use lab::node::{Instruments, NodeConfig, ReferenceNode};
use node_tables::NodeStatus::{
    self, Active, RecoverMetadata, RecoveryCatchUp, RecoveryInProgress, Standby,
};
use snapshot_format::Epoch;

use crate::support::{self, dir, handle_all, stream};

/// Events of each epoch before the one that ends it.
const EVENTS: usize = 150;

/// Opens a node that fetches no data until the test asks for it.
fn open(path: &Path, chain: &Arc<Chain>) -> anyhow::Result<ReferenceNode> {
    let config = NodeConfig {
        sync_delay: 10_000,
        ..NodeConfig::default()
    };
    let instruments = Instruments {
        chain: Some(Arc::clone(chain)),
        ..Instruments::default()
    };
    ReferenceNode::open_with(path, config, instruments)
}

fn status(node: &ReferenceNode) -> NodeStatus {
    node.tables().status().expect("a status")
}

/// Returns a node's status after the boundary to epoch 4 and after all its work, and the epoch that
/// it attested. It owns `shards` in epochs 1 to 4, and the chain was in epoch `seen` when the node
/// came to the boundary to epoch 2.
fn life(shards: [&[u16]; 4], seen: u32) -> (NodeStatus, NodeStatus, Epoch) {
    let dir = dir();
    let [one, two, three, four] = shards.map(<[u16]>::to_vec);
    let chain = Arc::new(Chain::new(vec![Vec::new(), one, two, three, four]));
    let events = stream(3, 3, EVENTS);
    let mut node = open(dir.path(), &chain).expect("the node starts");
    handle_all(&mut node, &events[..EVENTS]);
    chain.reach(Epoch(seen));
    handle_all(&mut node, &events[EVENTS..]);
    let before = status(&node);
    node.finish_jobs().expect("all blobs can be had");
    let synced = chain.lock().synced;
    (before, status(&node), synced)
}

#[test]
fn simulated_node_chooses_between_active_standby_and_recovery_at_an_epoch_change() {
    let (none, one, two): (&[u16], &[u16], &[u16]) = (&[], &[0], &[0, 1]);
    let recovers = RecoveryInProgress(Epoch(4));
    for (shards, seen, expected) in [
        // The node is not behind the chain.
        ([one, one, one, one], 2, (Active, Active, Epoch(4))),
        ([one, one, one, two], 2, (Active, Active, Epoch(4))),
        ([one, one, one, none], 2, (Standby, Standby, Epoch(3))),
        (
            [none, none, none, one],
            2,
            (RecoverMetadata, Active, Epoch(4)),
        ),
        ([none, none, none, none], 2, (Standby, Standby, Epoch(0))),
        // The node is behind the chain.
        ([one, one, one, two], 4, (recovers, Active, Epoch(4))),
        (
            [one, one, none, two],
            4,
            (RecoverMetadata, Active, Epoch(4)),
        ),
        ([one, one, one, none], 4, (Standby, Standby, Epoch(0))),
        (
            [one, one, one, one],
            5,
            (RecoveryCatchUp, RecoveryCatchUp, Epoch(0)),
        ),
    ] {
        assert_eq!(life(shards, seen), expected, "{shards:?}, {seen}");
    }
}

#[test]
fn simulated_node_fails_after_each_start_if_it_has_no_storage_for_its_shard() {
    let dir = dir();
    let chain = Arc::new(Chain::new(vec![Vec::new(), Vec::new(), vec![0]]));
    let events = stream(3, 2, EVENTS);
    let mut node = open(dir.path(), &chain).expect("the node starts");
    handle_all(&mut node, &events[..EVENTS]);
    drop(node);

    // A database without a status counts as that of a node that owned its shards before.
    let chain = Arc::new(Chain::new(vec![vec![0]]));
    for _ in 0..2 {
        let mut node = open(dir.path(), &chain).expect("the node starts");
        let next = usize::try_from(node.next_event_index()).expect("small");
        handle_all(&mut node, &events[next..2 * EVENTS]);
        assert_eq!((status(&node), chain.lock().synced), (Standby, Epoch(2)));
        let stopped = node.finish_jobs().expect_err("no storage");
        assert_eq!(stopped.to_string(), "no storage for shard 0");
    }
}

/// Stops a node in its first garbage collection.
fn stop(point: Point) -> anyhow::Result<()> {
    anyhow::ensure!(point != Point::PoolsCollected, Stopped);
    Ok(())
}

#[test]
fn garbage_collection_resumes_at_startup_if_interrupted() {
    let (stopped, whole) = (dir(), dir());
    let events = stream(3, 1, EVENTS);
    let instruments = Instruments {
        watch: Some(Box::new(stop)),
        ..Instruments::default()
    };
    let node = ReferenceNode::open_with(stopped.path(), NodeConfig::default(), instruments);
    let mut node = node.expect("the node starts");
    handle_all(&mut node, &events[..EVENTS]);
    let before = node.tables().count_rows().expect("readable");
    let stop = node.handle_now(&events[EVENTS]).expect_err("stopped");
    assert!(stop.is::<Stopped>(), "{stop:?}");
    drop(node);

    let mut twin = support::node(whole.path());
    handle_all(&mut twin, &events);
    let collected = twin.tables().count_rows().expect("readable");
    assert_ne!(before, collected);
    let node = support::node(stopped.path());
    assert_eq!(node.next_event_index(), EVENTS as u64);
    assert_eq!(node.tables().count_rows().expect("readable"), collected);
}
