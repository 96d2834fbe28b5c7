//! Tests that `diff` names the mistake of a node that went wrong, on databases which real merge
//! operands and garbage collection made.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use lab::event::{BlobObject, Event, EventKind};
use lab::node::ReferenceNode;
use lab::node::gc::phase_one;
use lab::node::tables::Tables;
use node_tables::merge::ChangeType::{Certify, Extend, Register};
use serde_json::Value;
use snapshot_format::{Epoch, ObjectId};
use snapshot_store::node::create_checkpoint;

use super::{blob_snapshot, run};
use crate::support::{self, dir, handle_all, tables};

/// Events of one epoch.
const EVENTS: usize = 1500;

/// The events of some epochs up to and including a boundary, and those of the epoch after it.
fn stream() -> (Vec<Event>, Vec<Event>) {
    let mut events = support::stream(7, 6, EVENTS);
    let mut behind = events.split_off(5 * (EVENTS + 1));
    behind.truncate(200);
    (events, behind)
}

/// A node that has handled `events`.
fn node(dir: &Path, events: &[Event]) -> ReferenceNode {
    let mut node = support::node(&dir.join("db"));
    handle_all(&mut node, events);
    node
}

/// A checkpoint of a node that made no mistake, and its epoch.
fn sound(dir: &Path, events: &[Event]) -> (PathBuf, Epoch) {
    let (boundary, before) = events.split_last().expect("events");
    let mut node = node(dir, before);
    let boundary = node.reach_boundary(boundary).expect("a boundary");
    (
        checkpoint(node.tables(), dir, boundary.at.epoch),
        boundary.at.epoch,
    )
}

fn checkpoint(tables: &Tables, dir: &Path, epoch: Epoch) -> PathBuf {
    let path = dir.join(format!("checkpoint_epoch_{epoch}"));
    create_checkpoint(&**tables.database(), &path).expect("a checkpoint");
    path
}

/// The summary of what two checkpoints differ in.
fn diff(a: &Path, b: &Path) -> Value {
    let mut command = blob_snapshot();
    command
        .arg("diff")
        .args([a, b])
        .args(["--json", "--limit=0"]);
    let (summary, _) = run(&mut command, 1);
    let summary = serde_json::from_slice(&summary).expect("JSON");
    let (text, _) = run(blob_snapshot().arg("diff").args([a, b]), 1);
    let text = String::from_utf8_lossy(&text);
    assert!(text.contains("\nlikely cause of "), "{text}");
    summary
}

/// The cause of all differences.
fn only_cause(summary: &Value) -> &Value {
    let [cause] = summary["causes"].as_array().expect("causes").as_slice() else {
        panic!("one cause: {summary}");
    };
    assert_eq!(cause["side"], "b");
    assert_eq!(cause["rows"], summary["differences"]);
    assert_eq!(summary["unexplained"], 0);
    cause
}

#[test]
fn diff_and_compare_report_no_difference_between_two_correct_nodes() {
    let (one, other) = (dir(), dir());
    let (events, _) = stream();
    let (a, _) = sound(one.path(), &events);
    let (b, _) = sound(other.path(), &events);
    run(blob_snapshot().arg("diff").args([&a, &b]), 0);
    run(blob_snapshot().arg("compare").args([&a, &b]), 0);
}

#[test]
fn diff_diagnoses_a_skipped_garbage_collection() {
    let (one, other) = (dir(), dir());
    let (events, _) = stream();
    let (a, epoch) = sound(one.path(), &events);
    let (_, before) = events.split_last().expect("events");
    let b = checkpoint(node(other.path(), before).tables(), other.path(), epoch);
    let summary = diff(&a, &b);
    let cause = only_cause(&summary);
    assert_eq!(cause["cause"], "garbage_not_collected");
    let pooled = &summary["tables"]["per_object_pooled_blob_info"]["only"]["b"];
    assert!(pooled.as_u64() > Some(0), "pools ended too: {summary}");
}

#[test]
fn diff_points_to_the_garbage_collection_setting_if_a_node_keeps_all_expired_rows() {
    let (one, other) = (dir(), dir());
    let (events, _) = stream();
    let (a, epoch) = sound(one.path(), &events);
    let mut tables = tables(&other.path().join("db"));
    for event in &events {
        tables.apply(event).expect("a valid event");
    }
    let b = checkpoint(&tables, other.path(), epoch);
    let summary = diff(&a, &b);
    let cause = only_cause(&summary);
    // Scripts know this name, and the other field tells the case from an unfinished collection.
    assert_eq!(cause["cause"], "garbage_not_collected");
    let earlier = cause["ended_earlier"].as_u64().expect("a number");
    assert!(
        earlier > 0 && cause["rows"].as_u64() > Some(earlier),
        "{cause}"
    );
    let text = cause["text"].as_str().expect("a text");
    assert!(
        text.contains("`garbage_collection.enable_blob_info_cleanup`"),
        "{text}"
    );
}

#[test]
fn diff_diagnoses_a_node_that_missed_the_first_events() {
    let (one, other) = (dir(), dir());
    let (events, _) = stream();
    let (a, epoch) = sound(one.path(), &events);
    let mut tables = tables(&other.path().join("db"));
    follow_without_first_events(&mut tables, &events);
    let b = checkpoint(&tables, other.path(), epoch);
    let summary = diff(&a, &b);
    let cause = only_cause(&summary);
    assert_eq!(cause["cause"], "registrations_missing");
    assert!(cause["rows"].as_u64() > Some(4), "{cause}");
}

/// Handles `events` like a node that catches up after the events of the first two epochs have
/// expired. Such a node learns of a blob of these epochs when the blob is extended. It then
/// registers and certifies the blob with the epoch in the event, which is that of the first
/// certification. In a real network, blobs of these epochs that were never extended have ended by
/// then. Here they are kept.
fn follow_without_first_events(tables: &mut Tables, events: &[Event]) {
    let (first, later) = events.split_at(2 * (EVENTS + 1));
    let extended: HashSet<ObjectId> = later.iter().filter_map(extended_object).collect();
    let mut certified = HashMap::new();
    for event in first {
        if let EventKind::Object(Certify, blob) = event.kind
            && extended.contains(&blob.object_id)
        {
            certified.insert(blob.object_id, blob.epoch);
        }
    }
    let unseen = |event: &&Event| match event.kind {
        EventKind::Object(Register | Certify | Extend, blob) => {
            !certified.contains_key(&blob.object_id)
        }
        _ => true,
    };
    let mut handled: Vec<Event> = first.iter().filter(unseen).copied().collect();
    for event in later {
        let first_seen = extended_object(event).and_then(|object| certified.remove(&object));
        if let (Some(epoch), EventKind::Object(_, blob)) = (first_seen, event.kind) {
            let kind = |change| EventKind::Object(change, BlobObject { epoch, ..blob });
            handled.extend(
                [Register, Certify]
                    .map(kind)
                    .map(|kind| Event { kind, ..*event }),
            );
        } else {
            handled.push(*event);
        }
    }
    for (index, event) in (0..).zip(handled) {
        tables
            .apply(&Event { index, ..event })
            .expect("a valid event");
        if let EventKind::EpochChangeStart(epoch) = event.kind {
            phase_one(tables, epoch, &|_| Ok(())).expect("garbage collection");
        }
    }
}

/// The object that the event extends.
fn extended_object(event: &Event) -> Option<ObjectId> {
    match event.kind {
        EventKind::Object(Extend, blob) => Some(blob.object_id),
        _ => None,
    }
}

#[test]
fn diff_diagnoses_a_checkpoint_taken_after_the_boundary() {
    let (one, other) = (dir(), dir());
    let (events, behind) = stream();
    let (a, epoch) = sound(one.path(), &events);
    let mut late = node(other.path(), &events);
    handle_all(&mut late, &behind);
    let b = checkpoint(late.tables(), other.path(), epoch);
    let summary = diff(&a, &b);
    assert_eq!(
        summary["causes"][0]["cause"], "taken_after_boundary",
        "{summary}"
    );
    assert_eq!(summary["causes"][0]["side"], "b");
    assert_eq!(summary["unexplained"], 0, "{summary}");
}

#[test]
fn diff_diagnoses_a_node_that_lost_its_last_events() {
    let (one, other) = (dir(), dir());
    let (events, _) = stream();
    let (a, epoch) = sound(one.path(), &events);
    let kept = &events[..events.len() - 1 - 300];
    let behind = node(other.path(), kept);
    phase_one(behind.tables(), epoch, &|_| Ok(())).expect("garbage collection");
    let b = checkpoint(behind.tables(), other.path(), epoch);
    let summary = diff(&a, &b);
    let causes = summary["causes"].as_array().expect("causes");
    let is_named = causes
        .iter()
        .any(|cause| cause["cause"] == "events_missing" && cause["side"] == "b");
    assert!(is_named, "{summary}");
    assert_eq!(summary["unexplained"], 0, "{summary}");
}
