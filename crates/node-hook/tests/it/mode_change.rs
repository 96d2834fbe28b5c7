//! The first boundary after a change of mode, while startup still works on the old mode's files.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use node_hook::{Mode, Probe, Step};

use crate::common::probe::{Gate, Recorder};
use crate::common::{Node, written};
use crate::in_front::{errors, hook, write};
use crate::writers::{counted, writer};

/// Stops at the gate before one change of an attempt's marker. Startup makes change 0 before it
/// verifies a checkpoint, and change 1 afterwards.
struct MarkerGate {
    gate: Arc<Gate>,
    stop_at: usize,
    changes: AtomicUsize,
}

impl Probe for MarkerGate {
    fn step(&self, step: Step, path: &Path) -> io::Result<()> {
        self.gate.step(step, path)
    }

    fn attempt(&self) -> io::Result<()> {
        if self.changes.fetch_add(1, Ordering::SeqCst) == self.stop_at {
            self.gate.step(UNUSED_STEP, Path::new(""))?;
        }
        Ok(())
    }
}

/// Mode `live` never takes this step, so it can stand for the change of a marker.
const UNUSED_STEP: Step = Step::MakeCheckpoint;

#[tokio::test(flavor = "multi_thread")]
async fn hook_handles_an_epoch_boundary_during_its_first_startup_in_live_mode() {
    // The node was rolled back, replays its boundary, or reaches the next one.
    for epoch in [6, 7, 8] {
        for stop_at in [0, 1] {
            let node = Node::new();
            node.hook(Mode::Checkpoint).boundary(7).await;
            let (gate, keeper) = Gate::at(UNUSED_STEP);
            let probe = MarkerGate {
                gate,
                stop_at,
                changes: AtomicUsize::new(0),
            };
            let hook = hook(&node, Mode::Live, Arc::new(probe));

            hook.hook.start();
            keeper.wait();
            write(&hook, epoch).await.expect("a file");
            keeper.wait_for(Step::SyncOldName);
            keeper.open();
            hook.hook.idle().await;

            assert_eq!(errors(&hook), 0.0, "epoch {epoch}, change {stop_at}");
            assert_eq!(node.names(), written(epoch));
            assert_eq!(hook.metric("last_epoch"), Some(f64::from(epoch)));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_restarts_in_a_different_mode_without_an_error() {
    use Mode::{Checkpoint, Live, Snapshot};

    let node = Node::new();
    let modes = [
        Checkpoint, Live, Snapshot, Checkpoint, Snapshot, Live, Checkpoint,
    ];
    for (epoch, mode) in (1..).zip(modes) {
        let hook = hook(&node, mode, Recorder::new());
        hook.hook.start();
        if write(&hook, epoch).await.is_err() {
            writer(&node).write(epoch, &counted(&node, epoch));
        }
        hook.hook.idle().await;

        assert_eq!(errors(&hook), 0.0, "epoch {epoch}, {mode}");
        assert_eq!(hook.metric("last_epoch"), Some(f64::from(epoch)));
    }
}
