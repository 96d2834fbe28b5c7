//! Tracks a snapshot of mode `live` that a crash interrupted, for as long as its boundary may be
//! replayed.

use std::sync::Mutex;

use snapshot_format::Epoch;

use crate::boundary::Outcome;
use crate::panics::lock;

#[derive(Debug, Default)]
pub(crate) struct Interrupted(Mutex<Epochs>);

#[derive(Debug, Default)]
struct Epochs {
    interrupted: Option<Epoch>,
    /// The latest boundary of this run that was not skipped.
    reached: Option<Epoch>,
}

impl Interrupted {
    /// Startup runs in the background, so the boundary may have been replayed already.
    pub(crate) fn set(&self, epoch: Epoch) {
        let mut epochs = lock(&self.0);
        if epochs.reached < Some(epoch) {
            epochs.interrupted = Some(epoch);
        }
    }

    /// Returns the interrupted epoch once its snapshot is certainly lost.
    pub(crate) fn on_boundary(&self, epoch: Epoch, outcome: Outcome) -> Option<Epoch> {
        let mut epochs = lock(&self.0);
        let is_skipped = matches!(outcome, Outcome::Skipped(_));
        if !is_skipped {
            epochs.reached = epochs.reached.max(Some(epoch));
        }
        let lost = epochs.interrupted.take_if(|lost| *lost <= epoch)?;
        (is_skipped || lost < epoch).then_some(lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boundary::SkipReason;

    #[test]
    fn interrupted_snapshot_is_lost_after_a_skipped_or_later_boundary() {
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
