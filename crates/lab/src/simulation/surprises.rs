//! Draws the *surprises* of a node with the guide's set-up: stalls of the hook's worker, work that
//! overlaps the node's writer, and changes of the hook's switch.
//!
//! These events depend on the node's mode and restarts, so they are drawn while the node runs.

use node_hook::{Mode, Step};
use rand::Rng;

use super::plan::{Trigger, pick};
use crate::node::point::Point;

/// An operation of the hook that hangs for a time, as on a faulty disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stall {
    /// The kind of operation, or `None` for any kind.
    pub(super) place: Option<Trigger>,
    /// How many such operations pass first.
    pub(super) passes: u32,
    /// Whether the operation fails in the end.
    pub(super) fails: bool,
    /// Whether `ending` applies only after one more boundary.
    pub(super) outlasts_boundary: bool,
    pub(super) ending: Ending,
}

/// The occasion on which a stall ends. A restart of the node ends any stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// A boundary's handler waits for the worker, and has not timed out yet.
    WhenAwaited,
    /// The node's writer is running.
    InWriter,
    /// An event has changed the tables.
    AfterEvent,
    /// The node shuts down while a boundary's handler waits for the worker.
    Shutdown,
}

/// Sometimes draws a stall for the work of a boundary.
pub(super) fn stall_at_boundary(rng: &mut impl Rng, mode: Mode) -> Option<Stall> {
    const MAX_PASSES: u32 = 16;

    // Late work is most dangerous at the capture, around a rename, and at a removal.
    let [rename, sync] = match mode {
        Mode::Checkpoint => [Step::RenameCheckpoint, Step::SyncCheckpointName],
        Mode::Live | Mode::Snapshot => [Step::RenameSnapshot, Step::SyncSnapshotName],
    };
    let (place, passes) = match rng.random_range(0..20) {
        0..2 => (Some(Trigger::CreateCheckpoint), 0),
        2 => (Some(Trigger::Step(rename)), 0),
        3..5 => (Some(Trigger::Step(sync)), 0),
        5 => (Some(Trigger::Step(Step::Remove)), 0),
        6..9 => (None, rng.random_range(0..MAX_PASSES)),
        _ => return None,
    };
    Some(draw_stall(rng, place, passes))
}

/// Sometimes draws a stall for the hook's startup, for which the node does not wait.
pub(super) fn stall_at_start(rng: &mut impl Rng) -> Option<Stall> {
    let passes = match rng.random_range(0..8) {
        0 => 0,
        1 => rng.random_range(1..5),
        _ => return None,
    };
    let any_place = None;
    Some(draw_stall(rng, any_place, passes))
}

fn draw_stall(rng: &mut impl Rng, place: Option<Trigger>, passes: u32) -> Stall {
    let ending = match rng.random_range(0..8) {
        0 => Ending::WhenAwaited,
        1..5 => Ending::InWriter,
        5..7 => Ending::AfterEvent,
        _ => Ending::Shutdown,
    };
    Stall {
        place,
        passes,
        fails: rng.random_ratio(1, 3),
        outlasts_boundary: rng.random_ratio(1, 4),
        ending,
    }
}

/// Draws the point of the node's writer at which the hook's background work runs, if any.
pub(super) fn overlap(rng: &mut impl Rng) -> Option<Point> {
    match rng.random_range(0..4) {
        0..2 => Some(Point::FileStaged),
        2 => Some(Point::FileWritten),
        _ => None,
    }
}

/// Draws the position of the switch for a restart. `None` stands for a hook that is off.
pub(super) fn switch(rng: &mut impl Rng, current: Option<Mode>) -> Option<Mode> {
    // A hook that is off tests little, so it seldom stays off.
    if current.is_some() && rng.random_ratio(3, 4) {
        return current;
    }
    pick(rng, &[Some(Mode::Live), Some(Mode::Checkpoint), None])
}
