//! Decides what a restore does once its snapshot is verified, and builds its report.

use snapshot_file::{Progress, RestoreRecord, SnapshotSummary};
use snapshot_format::{Epoch, InvalidBlobs, Versioned};

use super::aggregate::AggregateSummary;
use super::build::Marks;
use super::error::{RestoreError, cannot};
use super::preflight::Preflight;
use super::report::{Action, RestoreReport, RestoreWarning};
use super::source::Counts;
use super::target::Target;
use super::{missing_marks, renames, staging, stale};

/// The state that all stages share.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) target: Target,
    pub(super) list: Option<InvalidBlobs>,
    pub(super) chain_epoch: Option<Epoch>,
    pub(super) lacks_marks: bool,
    pub(super) preflight: Preflight,
}

impl Run {
    /// Decides what to do with `snapshot`, which was read to its end.
    pub(super) fn decide(
        mut self,
        snapshot: Versioned<SnapshotSummary>,
        counts: Counts,
        progress: &Progress,
    ) -> Result<Verified, RestoreError> {
        let Self {
            target,
            list,
            preflight,
            ..
        } = &mut self;
        preflight.check_digests(&snapshot, &target.options);
        if preflight.findings.is_empty()
            && target.holds(
                &snapshot,
                marks(&snapshot, list.as_ref()).listed(),
                preflight.resume,
                progress,
            )
        {
            preflight.action = Action::Nothing;
            preflight.work_findings.clear();
        }
        preflight.findings.append(&mut preflight.work_findings);
        if !preflight.findings.is_empty() || preflight.action != Action::Replace {
            (preflight.warnings).retain(|it| !matches!(it, RestoreWarning::GoesBack { .. }));
        }
        if preflight.findings.is_empty() && target.may_change(preflight.action) {
            stale::find(target, &snapshot, list.as_ref(), preflight, progress)?;
        }
        progress.check().map_err(cannot("read", &target.path))?;
        Ok(Verified {
            snapshot,
            counts,
            run: self,
        })
    }
}

pub(super) fn marks<'a>(
    snapshot: &Versioned<SnapshotSummary>,
    list: Option<&'a InvalidBlobs>,
) -> Marks<'a> {
    if snapshot.version.has_marks() {
        return Marks::Snapshot;
    }
    Marks::ListAndPrevious(list.map(InvalidBlobs::blobs).unwrap_or_default())
}

/// The restore of a snapshot that was read to its end and is valid, with all obstacles.
#[derive(Debug)]
pub struct Verified {
    pub(super) snapshot: Versioned<SnapshotSummary>,
    pub(super) counts: Counts,
    pub(super) run: Run,
}

impl Verified {
    /// As [`Self::snapshot_versioned`], without the format version and the marks.
    #[deprecated = "use `snapshot_versioned`, which supports every format version"]
    #[must_use]
    pub const fn snapshot(&self) -> &SnapshotSummary {
        &self.snapshot.base
    }

    /// The snapshot with its format version and number of marks.
    #[must_use]
    pub const fn snapshot_versioned(&self) -> &Versioned<SnapshotSummary> {
        &self.snapshot
    }

    /// The obstacles, and what will be done.
    #[must_use]
    pub const fn preflight(&self) -> &Preflight {
        &self.run.preflight
    }

    /// The report of this restore as far as it is known before anything is installed.
    #[must_use]
    pub fn report(&self) -> RestoreReport {
        let preflight = &self.run.preflight;
        let has_owner =
            preflight.action == Action::Nothing || staging::may_give_owner(&preflight.target);
        self.report_of(Action::Nothing, has_owner)
    }

    /// The record of this restore, if it happens now.
    pub(super) fn record(&self) -> Option<RestoreRecord> {
        let preflight = &self.run.preflight;
        let epoch = self.snapshot.header.epoch();
        let keeps_snapshot = renames::keeps_snapshot(&preflight.target, epoch, &preflight.warnings);

        let mut record = RestoreRecord::now(epoch, self.snapshot.content?, self.run.chain_epoch);
        record.lacks_marks = self.run.lacks_marks;
        record.awaits_snapshot = !keeps_snapshot;
        Some(record)
    }

    /// Notes whether the installed tables lack marks, in a place that survives the node's backup.
    pub(super) fn note_missing_marks(&self) -> Result<(), RestoreError> {
        let preflight = &self.run.preflight;
        // Without an event cursor, no node runs on the tables.
        let lacks_marks = self.run.lacks_marks && preflight.resume.is_some();
        missing_marks::note(&preflight.target, lacks_marks).map_err(|source| {
            RestoreError::Unfinished {
                path: preflight.target.clone(),
                source: Box::new(source),
            }
        })
    }

    /// The report of a restore that did `action`. `has_owner` says whether all files could be given
    /// their owner.
    pub(super) fn report_of(&self, action: Action, has_owner: bool) -> RestoreReport {
        let preflight = &self.run.preflight;
        let counts = &self.counts;
        let resume = preflight.resume;
        let mut warnings = preflight.warnings.clone();
        warnings.extend(self.run.target.sample.warning());
        if !has_owner {
            let path = preflight.target.clone();
            warnings.push(RestoreWarning::Owner { path });
        }
        if counts.later > 0 && resume.is_some() {
            warnings.push(RestoreWarning::TakenLate {
                objects: counts.later,
            });
        }
        let has_marks = self.snapshot.version.has_marks() || self.run.list.is_some();
        if !has_marks && preflight.action != Action::Nothing {
            warnings.push(RestoreWarning::NoInvalidBlobs);
        }
        RestoreReport {
            target: preflight.target.clone(),
            action,
            snapshot: self.snapshot.base,
            families: Vec::new(),
            aggregate: AggregateSummary::default(),
            next_event_index: resume.map(|cursor| cursor.next_event_index()),
            event_id: resume.map(|cursor| cursor.event_id()),
            ended_objects: counts.ended,
            deleted_objects: counts.deleted,
            contradictory_objects: counts.contradictory,
            warnings,
        }
    }

    /// Fails if there are obstacles, as a restore would.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Refused`].
    pub fn require_clear(&mut self) -> Result<(), RestoreError> {
        self.run.preflight.require_clear()
    }
}
