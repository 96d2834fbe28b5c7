//! Prints warnings about the problems during one download (a *transfer*).
//!
//! A mirror is *lost* if it has failed and the transfer no longer uses it. That deserves a warning
//! if the transfer continues with another mirror. But if the transfer fails, its error already
//! lists the lost mirrors. So these warnings are held back until the transfer continues or fails.

use std::cell::RefCell;
use std::collections::BTreeSet;

use snapshot_file::with_causes;
use snapshot_transport::{Event, FetchError, Refusal, SourceFailure};

use super::Reporter;
use crate::output::Escaped;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    Lost,
    /// The mirror does not answer, and the request is retried.
    Delayed,
}

/// The problems that this run has already reported, each with the mirror's name.
#[derive(Default)]
pub(super) struct ReportedProblems(RefCell<BTreeSet<(Problem, String)>>);

impl ReportedProblems {
    /// Records the problem, and returns whether to warn of it. Each problem is reported once for
    /// each mirror, except that wrong data is reported every time.
    fn record(&self, problem: Problem, failure: &SourceFailure) -> bool {
        let is_first = self
            .0
            .borrow_mut()
            .insert((problem, failure.source_name.clone()));
        is_first || failure.reason.is_wrong()
    }
}

/// Holds warnings back until it is clear that the transfer continues.
pub(super) struct TransferWarnings<'a> {
    reporter: Reporter<'a>,
    reported: &'a ReportedProblems,
    has_several_mirrors: bool,
    has_found_snapshot: bool,
    /// The pending warnings about snapshots that the transfer has skipped.
    unusable_snapshots: Vec<String>,
    /// The pending warnings about lost mirrors.
    lost_mirrors: Vec<String>,
}

impl<'a> TransferWarnings<'a> {
    pub(super) const fn new(
        reporter: Reporter<'a>,
        reported: &'a ReportedProblems,
        mirror_count: usize,
    ) -> Self {
        Self {
            reporter,
            reported,
            has_several_mirrors: mirror_count > 1,
            has_found_snapshot: false,
            unusable_snapshots: Vec::new(),
            lost_mirrors: Vec::new(),
        }
    }

    pub(super) fn on_event(&mut self, event: &Event<'_>) {
        match event {
            Event::Refused { epoch, reason } => self.unusable_snapshots.push(format!(
                "the snapshot of epoch {epoch} is unusable: {}",
                with_causes(*reason)
            )),
            Event::Lost(failure) => {
                let should_warn = self.reported.record(Problem::Lost, failure);
                if should_warn {
                    self.lost_mirrors.push(with_causes(*failure));
                }
                let may_continue = self.has_found_snapshot && self.has_several_mirrors;
                if may_continue {
                    self.flush();
                }
            }
            Event::Delayed(failure) => {
                let should_warn = self.reported.record(Problem::Delayed, failure);
                if should_warn {
                    let cause = Escaped(with_causes(*failure));
                    self.reporter.warn(format_args!("trying again: {cause}"));
                }
            }
            Event::Waiting { source_name } => self.reporter.note(format_args!(
                "waiting for {}: an aggregator can take minutes to start sending a large blob",
                Escaped(source_name)
            )),
            Event::Found { .. } => {
                self.has_found_snapshot = true;
                self.flush();
            }
            _ => {}
        }
    }

    /// Prints the pending warnings, except for those that the transfer's `error` lists.
    pub(super) fn finish(mut self, error: Option<&FetchError>) {
        if let Some(error) = error {
            // This error lists every unusable snapshot.
            if matches!(error, FetchError::Refused(_)) {
                self.unusable_snapshots.clear();
            }
            let listed_in_error = failures_in_error(error);
            self.lost_mirrors.retain(|lost| {
                let is_same = |failure: &&SourceFailure| with_causes(*failure) == *lost;
                !listed_in_error.iter().any(is_same)
            });
        }
        self.flush();
    }

    fn flush(&mut self) {
        for warning in self.unusable_snapshots.drain(..) {
            self.reporter.warn(Escaped(warning));
        }
        for reason in self.lost_mirrors.drain(..) {
            self.reporter.warn(Escaped(format!("gave up on {reason}")));
        }
    }
}

/// The failures of mirrors that `error` shows.
fn failures_in_error(error: &FetchError) -> Vec<&SourceFailure> {
    match error {
        FetchError::Nothing { sources } | FetchError::Sources { sources, .. } => {
            sources.iter().collect()
        }
        FetchError::Unfit(refusal) => failures_in_refusal(refusal).iter().collect(),
        FetchError::Refused(refusals) => refusals
            .iter()
            .flat_map(|(_, refusal)| failures_in_refusal(refusal))
            .collect(),
        _ => Vec::new(),
    }
}

fn failures_in_refusal(refusal: &Refusal) -> &[SourceFailure] {
    match refusal {
        Refusal::Certificate(sources) | Refusal::Sources(sources) => sources,
        _ => &[],
    }
}
