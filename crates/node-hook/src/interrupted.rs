//! Decides when to report the loss of a snapshot that a crash interrupted in mode `live`.
//!
//! Mode `live` writes from the running database, so it cannot resume a partial file. But the
//! restarted node may handle the same boundary again (a *replay*), which writes a new file. The
//! snapshot is lost only if the hook skips that replay, or if the node reaches a later boundary.

use std::sync::Mutex;

use snapshot_format::Epoch;

use crate::boundary::Outcome;
use crate::panics::lock;

#[derive(Debug, Default)]
pub(crate) struct Interrupted(Mutex<Epochs>);

#[derive(Debug, Default)]
struct Epochs {
    /// The epoch of the partial file that startup found.
    interrupted: Option<Epoch>,
    /// The latest boundary of this run that was not skipped.
    reached: Option<Epoch>,
}

impl Interrupted {
    /// Records that startup found a partial snapshot of `epoch`.
    pub(crate) fn set(&self, epoch: Epoch) {
        let mut epochs = lock(&self.0);
        // Startup runs in the background, so the node may have reached the boundary already.
        let is_reached = epochs.reached.is_some_and(|reached| reached >= epoch);
        if !is_reached {
            epochs.interrupted = Some(epoch);
        }
    }

    /// Records the boundary of `epoch`. Returns the interrupted epoch if its snapshot is now lost.
    pub(crate) fn on_boundary(&self, epoch: Epoch, outcome: Outcome) -> Option<Epoch> {
        let mut epochs = lock(&self.0);
        let is_skipped = matches!(outcome, Outcome::Skipped(_));
        if !is_skipped {
            epochs.reached = epochs.reached.max(Some(epoch));
        }

        let interrupted = epochs.interrupted?;
        if epoch < interrupted {
            // The replay may still come.
            return None;
        }
        epochs.interrupted = None;
        let is_replayed = epoch == interrupted && !is_skipped;
        if is_replayed { None } else { Some(interrupted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boundary::SkipReason;

    #[test]
    fn hook_reports_an_interrupted_snapshot_as_lost_once_the_node_moves_on_without_it() {
        let skipped = Outcome::Skipped(SkipReason::CatchingUp);
        for (epoch, outcome, lost) in [
            (7, Outcome::Taken, None),
            (7, skipped, Some(Epoch(7))),
            (8, Outcome::Taken, Some(Epoch(7))),
            (8, skipped, Some(Epoch(7))),
        ] {
            let interrupted = Interrupted::default();
            interrupted.set(Epoch(7));
            // A node that was rolled back reaches earlier boundaries first.
            assert_eq!(interrupted.on_boundary(Epoch(6), Outcome::Taken), None);
            assert_eq!(interrupted.on_boundary(Epoch(epoch), outcome), lost);
            // The boundary was replayed before startup found the file.
            interrupted.set(Epoch(6));
            assert_eq!(interrupted.on_boundary(Epoch(9), Outcome::Taken), None);
        }
    }
}
