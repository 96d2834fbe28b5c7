//! Tests crashes and replays: an event counts once, however often it is handled.

use lab::event::Event;
use lab::node::{Handled, NodeConfig, ReferenceNode};

use crate::support::{
    aggregate, all_tables, dir, handle_all, node, snapshot_tables, stream, tables,
};

#[test]
fn replay_of_handled_events_changes_nothing() {
    let dir = dir();
    let events = stream(2, 3, 700);
    let mut node = node(dir.path());
    assert_eq!(handle_all(&mut node, &events), 0);
    let before = all_tables(node.tables());
    assert_eq!(handle_all(&mut node, &events), events.len());
    assert_eq!(all_tables(node.tables()), before);
}

#[test]
fn tables_skip_events_that_are_already_applied() {
    let dir = dir();
    let events = stream(2, 1, 300);
    let mut tables = tables(dir.path());
    for event in &events {
        assert!(tables.apply(event).expect("a valid event"));
    }
    let before = all_tables(&tables);
    for event in &events[..300] {
        assert!(!tables.apply(event).expect("a valid event"));
    }
    assert_eq!(all_tables(&tables), before);
}

#[test]
fn node_rejects_an_event_out_of_sequence() {
    let dir = dir();
    let events = stream(2, 1, 20);
    let mut node = node(dir.path());
    handle_all(&mut node, &events[..10]);
    let error = node.handle_now(&events[11]).expect_err("a gap");
    assert_eq!(error.to_string(), "event 11 does not follow: 10 is next");
    let error = node.reach_boundary(&events[10]).expect_err("no boundary");
    assert_eq!(error.to_string(), "event 10 is no EpochChangeStart");
    assert_eq!(handle_all(&mut node, &events[10..]), 0);
}

/// Handles all events with a crash (nothing flushed, process state gone) before each of `crashes`.
fn with_crashes(events: &[Event], crashes: &[usize]) -> (tempfile::TempDir, usize) {
    let dir = dir();
    let mut skipped = 0;
    let mut from = 0;
    for &to in crashes.iter().chain([&events.len()]) {
        let config = NodeConfig {
            sync_delay: 40,
            ..NodeConfig::default()
        };
        let mut node = ReferenceNode::open(dir.path(), config).expect("the node starts");
        let next = usize::try_from(node.next_event_index()).expect("small");
        assert!(next <= from, "the cursor is ahead of what was handled");
        skipped += handle_all(&mut node, &events[next..to]);
        if to == events.len() {
            node.finish_jobs().expect("all blobs can be had");
        }
        from = to;
    }
    (dir, skipped)
}

#[test]
fn node_that_crashes_and_replays_events_has_the_same_rows_as_one_that_never_crashed() {
    let events = stream(4, 4, 900);
    let (plain, skipped) = with_crashes(&events, &[]);
    assert_eq!(skipped, 0);
    // The crashes are in the middle of an epoch, right before and after a boundary, and twice at
    // the same event.
    let (crashed, skipped) = with_crashes(&events, &[450, 470, 900, 901, 1801, 1850, 1850, 2707]);
    assert!(
        skipped > 0,
        "no event was replayed, so the test tests nothing"
    );
    let (plain, crashed) = (tables(plain.path()), tables(crashed.path()));
    assert_eq!(snapshot_tables(&plain), snapshot_tables(&crashed));
    assert_eq!(aggregate(&plain), aggregate(&crashed));
    assert_eq!(
        plain.latest_handled_event_index(),
        crashed.latest_handled_event_index()
    );
    assert_eq!(
        plain.event_cursor().expect("readable"),
        crashed.event_cursor().expect("readable")
    );
}

#[test]
fn restarted_node_repeats_an_interrupted_epoch_boundary() {
    let dir = dir();
    let events = stream(6, 3, 600);
    let (last, before) = events.split_last().expect("events");
    let mut first = node(dir.path());
    handle_all(&mut first, before);
    let boundary = first.reach_boundary(last).expect("a boundary");
    assert!(boundary.collected.per_object_blob_info > 0 && !boundary.reprocessing);
    let rows = snapshot_tables(first.tables());
    drop(first);

    let mut second = node(dir.path());
    assert_eq!(second.next_event_index(), last.index);
    let Handled::Boundary(again, _) = second.handle_now(last).expect("a boundary") else {
        panic!("the boundary was skipped");
    };
    assert_eq!((again.collected.total(), again.reprocessing), (0, false));
    assert_eq!(snapshot_tables(second.tables()), rows);
    drop(second);
    assert_eq!(node(dir.path()).next_event_index(), last.index + 1);
}

#[test]
fn simulated_node_detects_that_its_tables_are_already_past_an_epoch_boundary() {
    let dir = dir();
    let events = stream(6, 2, 600);
    let (before, rest) = events.split_at(600);
    let mut first = node(dir.path());
    handle_all(&mut first, before);
    first.reach_boundary(&rest[0]).expect("a boundary");
    drop(first);
    // This is the order in a node that applied later events before it marked the boundary as
    // complete.
    let mut passed = tables(dir.path());
    passed.apply(&rest[1]).expect("a valid event");
    drop(passed);

    let mut second = node(dir.path());
    assert!(
        second
            .reach_boundary(&rest[0])
            .expect("a boundary")
            .reprocessing
    );
}
