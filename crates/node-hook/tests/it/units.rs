//! Durations are exported in seconds.
//!
//! A duration is compared only with periods that contain it or lie inside it, so the bounds hold
//! on a machine of any speed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use node_hook::{Mode, Outcome, Step};

use crate::common::probe::{FnProbe, Recorder};
use crate::common::signer::with_blob_ids;
use crate::common::{Hook, Node};
use crate::in_front;

#[track_caller]
fn assert_seconds(hook: &Hook, name: &str, more_than: f64, test_start: Instant) {
    let seconds = hook.metric(name).expect("exported");
    let at_most = test_start.elapsed().as_secs_f64();
    assert!(
        more_than < seconds && seconds <= at_most,
        "{name} is {seconds}, not between {more_than} and {at_most}"
    );
}

#[tokio::test]
async fn duration_metrics_of_an_epoch_boundary_are_in_seconds() {
    let node = Node::new();
    let times = Arc::new(Mutex::new(BTreeMap::new()));
    let recorded = Arc::clone(&times);
    let probe = FnProbe(move |step, _: &Path| {
        let mut times = recorded.lock().expect("no panic");
        times.entry(step).or_insert_with(Instant::now);
        Ok(())
    });
    let config = with_blob_ids(Mode::Snapshot);
    let hook = node.hook_on(config, node.store(), Some(Arc::new(probe)));

    let start = Instant::now();
    assert_eq!(hook.boundary(7).await, Outcome::Taken);

    let times = times.lock().expect("no panic").clone();
    let between = |first: Step, last: Step| (times[&last] - times[&first]).as_secs_f64();
    let checkpoint = between(Step::MakeCheckpoint, Step::WriteRecord);
    let writing = between(Step::WriteSnapshot, Step::ReadSnapshot);
    assert_seconds(&hook, "boundary_pause_seconds", checkpoint, start);
    assert_seconds(&hook, "checkpoint_duration_seconds", checkpoint, start);
    assert_seconds(&hook, "serialize_duration_seconds", writing, start);
    assert_seconds(&hook, "encode_duration_seconds", 0.0, start);
}

#[tokio::test]
async fn duration_metrics_of_writing_a_snapshot_in_live_mode_are_in_seconds() {
    let node = Node::new();
    let hook = in_front::hook(&node, Mode::Live, Recorder::new());

    let start = Instant::now();
    in_front::write(&hook, 7).await.expect("a file");
    hook.hook.idle().await;

    assert_seconds(&hook, "boundary_pause_seconds", 0.0, start);
    assert_seconds(&hook, "view_held_seconds", 0.0, start);
}
