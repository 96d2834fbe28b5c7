//! The notes with which `status` follows a recovery.

use std::fs;

use node_tables::{
    ColumnFamily, EVENT_CURSOR_KEY, NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus,
    StoredEventCursor,
};
use snapshot_format::Epoch;
use snapshot_store::Db;

use super::Node;
use crate::support::databases::make_database;

const PEERS: &str = "--peer b --peer c";

/// An event long after the restored snapshot.
const LATER_EVENT: u64 = 99_000;

impl Node {
    /// Opens the database, as a running node does.
    fn start(&self) -> Db {
        make_database(&self.dir().join("db"), &ColumnFamily::REQUIRED)
    }

    /// Makes the node and its peers write the same snapshot of epoch 12.
    fn pass_boundary(&self) {
        let own = self
            .dir()
            .join("db/blob_info_snapshots/snapshot_epoch_12.bin");
        fs::copy(self.dir().join("12.bin"), own).expect("copied");
        self.run("publish 12.bin --to b --to c").exits(0);
    }

    /// Runs `status`, which must succeed with this `verdict`, and returns its notes.
    #[track_caller]
    fn notes(&self, verdict: &str) -> Vec<String> {
        self.is(verdict, PEERS);
        let outcome = self.status(PEERS).exits(0);
        let lines = outcome.stderr.lines();
        let notes = lines.filter_map(|line| line.strip_prefix("note: "));
        notes.map(str::to_owned).collect()
    }
}

/// Stores `status`, and moves the event cursor to [`LATER_EVENT`].
fn advance(db: &Db, status: NodeStatus) {
    let statuses = db.cf_handle(NODE_STATUS_FAMILY).expect("a column family");
    db.put_cf(statuses, NODE_STATUS_KEY, status.encode())
        .expect("written");

    let cursors = db.cf_handle(ColumnFamily::EventCursor.name());
    let cursors = cursors.expect("a column family");
    let stored = db.get_cf(cursors, EVENT_CURSOR_KEY).expect("read");
    let stored = StoredEventCursor::decode(&stored.expect("a cursor")).expect("valid");
    let cursor = StoredEventCursor::V1 {
        event_id: stored.event_id(),
        next_event_index: LATER_EVENT,
    };
    db.put_cf(cursors, EVENT_CURSOR_KEY, cursor.encode())
        .expect("written");
}

#[test]
fn recovery_notes_say_that_a_restored_node_has_not_started() {
    let node = Node::restored_from("11.bin");
    assert_eq!(
        node.notes("pending"),
        [
            "the recovery has not started yet: the node is not running, and has handled no event \
             since its restore"
        ]
    );

    let _running = node.start();
    assert_eq!(
        node.notes("pending"),
        ["the node has handled no event since its restore"]
    );
}

#[test]
fn recovery_notes_name_each_stage_of_a_running_or_stopped_node() {
    let node = Node::restored_from("11.bin");
    for (status, activity) in [
        (NodeStatus::RecoveryCatchUp, "catching up"),
        (NodeStatus::RecoverMetadata, "recovering its shards"),
        (
            NodeStatus::RecoveryInProgress(Epoch(11)),
            "recovering its shards",
        ),
        (
            NodeStatus::Active,
            "Active and waiting for its next epoch boundary",
        ),
        (
            NodeStatus::Standby,
            "in Standby and waiting for its next epoch boundary",
        ),
    ] {
        let running = node.start();
        advance(&running, status);
        let notes = node.notes("pending");
        let expected = format!("the node is {activity}; its next event is {LATER_EVENT}");
        assert_eq!(notes.len(), 1, "{notes:?}");
        assert!(notes[0].starts_with(&expected), "{notes:?}");

        drop(running);
        let expected = format!(
            "the node is not running; it was {activity}, and its next event is {LATER_EVENT}"
        );
        assert_eq!(node.notes("pending"), [expected]);
    }
}

#[test]
fn recovery_notes_do_not_guess_the_start_if_the_restored_snapshot_was_not_kept() {
    let node = Node::restored_through_pipe("11.bin");
    assert_eq!(
        node.notes("pending"),
        ["the node is not running, and has not caught up since its restore"]
    );
}

#[test]
fn recovery_notes_end_once_the_node_has_passed_a_boundary() {
    let node = Node::restored_from("11.bin");
    let running = node.start();
    advance(&running, NodeStatus::Active);
    node.pass_boundary();
    assert_eq!(node.notes("agrees"), [""; 0]);

    drop(running);
    assert_eq!(node.notes("agrees"), ["the node is not running"]);

    // The file may have been deleted under a node that this user cannot see.
    fs::remove_file(node.dir().join("db/LOCK")).expect("removed");
    assert_eq!(node.notes("agrees"), [""; 0]);
}

#[test]
fn recovery_notes_name_leftovers_only_after_the_node_has_recovered_and_agrees() {
    const LEFTOVERS: [&str; 7] = [
        "db/db.old",
        "db.old",
        "db/broken-1790000000",
        "db/discarded",
        "db/000004.log.before-restore",
        "db/blob_info_snapshots/checkpoint_epoch_11.before-restore",
        "db/blob_info_snapshots/snapshot_epoch_11.bin.before-restore-2",
    ];
    let node = Node::restored_from("11.bin");
    for name in LEFTOVERS {
        fs::create_dir(node.dir().join(name)).expect("created");
    }
    let names_leftovers = |notes: Vec<String>| notes.concat().contains("disk space");

    let running = node.start();
    advance(&running, NodeStatus::Active);
    assert!(!names_leftovers(node.notes("pending")));

    // A node writes snapshots while it still fetches slivers.
    advance(&running, NodeStatus::RecoveryInProgress(Epoch(12)));
    node.pass_boundary();
    assert!(!names_leftovers(node.notes("pending")));

    // A later release of the node may have further stages.
    let statuses = running
        .cf_handle(NODE_STATUS_FAMILY)
        .expect("a column family");
    running
        .put_cf(statuses, NODE_STATUS_KEY, [99])
        .expect("written");
    assert!(!names_leftovers(node.notes("agrees")));

    advance(&running, NodeStatus::Active);
    for name in LEFTOVERS {
        let path = format!("/{name}");
        let is_named = || {
            let notes = node.notes("agrees").concat();
            notes.split([' ', ',']).any(|word| word.ends_with(&path))
        };
        assert!(is_named(), "{name}");
        fs::remove_dir(node.dir().join(name)).expect("removed");
        assert!(!is_named(), "{name}");
    }
    assert_eq!(node.notes("agrees"), [""; 0]);
}

#[test]
fn recovery_notes_do_not_take_a_copied_snapshot_for_progress() {
    let node = Node::restored_from("11.bin");
    let copies = node.dir().join("copies");
    fs::create_dir(&copies).expect("created");
    fs::copy(
        node.dir().join("12.bin"),
        copies.join("snapshot_epoch_12.bin"),
    )
    .expect("copied");

    let stderr = node
        .status(&format!("{PEERS} --snapshot-dir copies"))
        .stderr;
    assert!(stderr.contains("has not started yet"), "{stderr}");
}
