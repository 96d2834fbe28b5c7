//! Turns the events of one transfer into warnings, without repeating what its error lists.
//!
//! A mirror that is lost deserves a warning if the transfer continues with another mirror. If the
//! transfer fails, its error lists the mirrors itself. So such warnings wait until one of the two
//! is clear.

use std::cell::RefCell;
use std::collections::BTreeSet;

use snapshot_file::with_causes;
use snapshot_transport::{Event, FetchError, Refusal, SourceFailure};

use super::Reporter;
use crate::output::Escaped;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Lost,
    Delayed,
}

/// The troubles that earlier transfers of this run have reported, each with its mirror.
#[derive(Default)]
pub(super) struct ReportedTroubles(RefCell<BTreeSet<(Trouble, String)>>);

impl ReportedTroubles {
    /// Whether `failure` deserves a warning. Wrong bytes deserve one each time.
    fn is_new(&self, trouble: Trouble, failure: &SourceFailure) -> bool {
        let is_first = self
            .0
            .borrow_mut()
            .insert((trouble, failure.source_name.clone()));
        is_first || failure.reason.is_wrong()
    }
}

/// Holds warnings back until it is clear that the transfer continues.
pub(super) struct TransferWarnings<'a> {
    reporter: Reporter<'a>,
    reported: &'a ReportedTroubles,
    has_several_mirrors: bool,
    has_found_snapshot: bool,
    unusable_snapshots: Vec<String>,
    lost_mirrors: Vec<String>,
}

impl<'a> TransferWarnings<'a> {
    pub(super) const fn new(
        reporter: Reporter<'a>,
        reported: &'a ReportedTroubles,
        mirrors: usize,
    ) -> Self {
        Self {
            reporter,
            reported,
            has_several_mirrors: mirrors > 1,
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
                if self.reported.is_new(Trouble::Lost, failure) {
                    self.lost_mirrors.push(with_causes(*failure));
                }
                if self.has_found_snapshot && self.has_several_mirrors {
                    self.flush();
                }
            }
            Event::Delayed(failure) if self.reported.is_new(Trouble::Delayed, failure) => {
                let cause = Escaped(with_causes(*failure));
                self.reporter.warn(format_args!("trying again: {cause}"));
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

    /// Gives the remaining warnings, except for those that the transfer's `error` lists.
    pub(super) fn finish(mut self, error: Option<&FetchError>) {
        if let Some(error) = error {
            if matches!(error, FetchError::Refused(_)) {
                self.unusable_snapshots.clear();
            }
            let listed = failures_in(error);
            self.lost_mirrors.retain(|lost| {
                let is_same = |failure: &&SourceFailure| with_causes(*failure) == *lost;
                !listed.iter().any(is_same)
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
fn failures_in(error: &FetchError) -> Vec<&SourceFailure> {
    match error {
        FetchError::Nothing { sources } | FetchError::Sources { sources, .. } => {
            sources.iter().collect()
        }
        FetchError::Unfit(refusal) => failures_behind(refusal).iter().collect(),
        FetchError::Refused(refusals) => refusals
            .iter()
            .flat_map(|(_, refusal)| failures_behind(refusal))
            .collect(),
        _ => Vec::new(),
    }
}

fn failures_behind(refusal: &Refusal) -> &[SourceFailure] {
    match refusal {
        Refusal::Certificate(sources) | Refusal::Sources(sources) => sources,
        _ => &[],
    }
}
