//! Mode `live`: the snapshot is written from a view of the tables at the boundary, while the node continues.
//!
//! The boundary waits only until the view is taken, for microseconds. The view is not durable. If writing is
//! interrupted, for example by the next boundary, the epoch has no snapshot.

use std::sync::Arc;
use std::time::Instant;

use snapshot_file::BoundaryRecord;
use snapshot_format::FormatVersion;
use snapshot_store::node::{NodeStore, NodeView};

use crate::artifacts::Rows;
use crate::boundary::{EpochBoundary, Outcome, decide};
use crate::coordination::Claim;
use crate::error::{HookError, Stage};
use crate::panics;
use crate::work::Work;

impl Work {
    /// Takes a view and writes the snapshot from it. Calls `answer` in between, which lets the boundary continue.
    pub(crate) fn live(
        self: &Arc<Self>,
        store: &dyn NodeStore,
        boundary: &EpochBoundary,
        version: FormatVersion,
        claim: &Claim,
        answer: &dyn Fn(Outcome),
    ) -> Outcome {
        let record = BoundaryRecord::from(boundary);
        let stop = self.views.begin(record.epoch, &self.background.stop);
        let mut outcome = Outcome::Failed(Stage::Checkpoint);
        let mut writing = None;
        let mut use_view = |view: &dyn NodeView| {
            // If the boundary no longer waits, the tables may have changed before the view was taken.
            if !claim.take() {
                return Ok(None);
            }
            let taken = Instant::now();
            let latest_handled = view.latest_handled_event_index()?;
            if let Err(reason) = decide(self.config.enabled, boundary, latest_handled) {
                outcome = Outcome::skipped(record.epoch, reason);
                return Ok(None);
            }
            outcome = Outcome::Taken;
            answer(outcome);
            // Waits for the job of the previous view, which may still be writing.
            writing = Some(self.writing());
            let snapshot = self.snapshot(&record, version, Rows::Viewed(view), &stop);
            self.metrics.view_held(taken.elapsed());
            snapshot.map(Some)
        };
        let written = panics::caught(|| {
            let mut written = Ok(None);
            store.with_view(&mut |view| written = use_view(view))?;
            written
        });
        match written {
            Ok(Some(snapshot)) => self.after_snapshot(&snapshot),
            Ok(None) => {}
            Err(error) if outcome == Outcome::Taken => {
                self.failed(Stage::Serialize, &self.ended_early(&record, error));
            }
            Err(error) => return self.boundary_failed(Stage::Checkpoint, &error),
        }
        drop(writing);
        outcome
    }

    /// Converts the error with which writing ended. If it was stopped, the epoch gets no snapshot, which is a failure
    /// in this mode.
    fn ended_early(&self, boundary: &BoundaryRecord, error: HookError) -> HookError {
        let epoch = boundary.epoch;
        match error {
            HookError::Stopped => match self.views.latest().filter(|latest| *latest != epoch) {
                Some(by) => HookError::Overtaken { epoch, by },
                None => HookError::GivenUp { epoch },
            },
            error => error,
        }
    }
}
