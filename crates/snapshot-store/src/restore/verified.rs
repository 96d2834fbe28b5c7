//! Decides what a restore does once its snapshot is verified, and builds its report.

use snapshot_file::{Progress, RestoreRecord, SnapshotSummary};
use snapshot_format::{Epoch, InvalidBlobs, SectionId, Versioned};

use super::build::writer::MarkSource;
use super::error::{Finding, RestoreError, cannot};
use super::examine::preflight::Preflight;
use super::examine::previous::Previous;
use super::examine::stale;
use super::examine::target::Target;
use super::install::record;
use super::report::{Action, AggregateSummary, RestoreReport, RestoreWarning};
use super::source::Counts;
use super::target_lock::{self, TargetLock};
use super::workdir::renames;

/// The state that all stages share.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) target: Target,
    /// The caller's list of invalid blobs, for a snapshot of format version 1.
    pub(super) list: Option<InvalidBlobs>,
    /// Whether that list replaces the target's marks.
    pub(super) replaces_marks: bool,
    /// Whether the snapshot may lack the target's blobs.
    pub(super) allows_other_blobs: bool,
    /// The network's current epoch, if the caller knows it.
    pub(super) chain_epoch: Option<Epoch>,
    /// Whether the target had all marks of invalid blobs when it was examined.
    pub(super) target_has_all_marks: bool,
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
        let target = &self.target;
        let list = self.list.as_ref();
        let preflight = &mut self.preflight;
        preflight.check_digests(&snapshot, &target.options);

        let marks = MarkSource::of(&snapshot, list, self.replaces_marks);
        let previous = target.previous.as_ref();
        let has_tables_already = preflight.findings.is_empty()
            && target.holds(&snapshot, marks.listed(), preflight.resume, progress)
            && !previous.is_some_and(|previous| marks.removes_marks_of(previous))
            && !stale::was_restored_with_other_header(target, &snapshot, progress);
        if has_tables_already {
            preflight.action = Action::Nothing;
            preflight.work_findings.clear();
        } else {
            preflight.add_work_findings();
        }

        if target.options.replace_tables
            && !self.allows_other_blobs
            && let Some(RestoreWarning::OtherBlobs { known, found }) = target.sample.warning()
        {
            let path = target.path.clone();
            preflight
                .findings
                .push(Finding::OtherBlobs { path, known, found });
        }

        // The node goes back to an earlier epoch, or loses rows, only if its tables are replaced.
        let is_clear = preflight.findings.is_empty();
        if !is_clear || preflight.action != Action::Replace {
            preflight
                .warnings
                .retain(|warning| !matches!(warning, RestoreWarning::GoesBack { .. }));
        } else if let Some(previous) = previous {
            let emptied = emptied_sections(previous, &snapshot, marks);
            preflight.warnings.extend(emptied);
        }
        if is_clear && target.may_change(preflight.action) {
            stale::find(target, &snapshot, list, preflight, progress)?;
        }

        // The comparisons above take a cancellation for a difference, so it is reported here.
        progress.check().map_err(cannot("read", &target.path))?;
        Ok(Verified {
            snapshot,
            counts,
            run: self,
        })
    }
}

/// A warning for each section of which the `previous` database loses all rows, whether or not the
/// version of `snapshot` has that section.
fn emptied_sections(
    previous: &Previous,
    snapshot: &Versioned<SnapshotSummary>,
    marks: MarkSource<'_>,
) -> Vec<RestoreWarning> {
    let counts = snapshot.map(|snapshot| snapshot.counts);
    let loses_rows = |section: SectionId| {
        // Every other section has the name of its column family.
        if section == SectionId::Marks {
            let keeps_none = matches!(marks, MarkSource::Snapshot | MarkSource::OnlyList([]));
            return keeps_none && !previous.marks().is_empty();
        }
        !previous.is_empty(section.name())
    };

    SectionId::ALL
        .iter()
        .filter(|&&section| counts.rows_in(section) == 0 && loses_rows(section))
        .map(|&section| RestoreWarning::Emptied { section })
        .collect()
}

/// The restore of a snapshot that was read to its end and is valid, with all obstacles.
#[derive(Debug)]
pub struct Verified {
    pub(super) snapshot: Versioned<SnapshotSummary>,
    pub(super) counts: Counts,
    pub(super) run: Run,
}

impl Verified {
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
        let lock = self.run.target.lock.as_deref();
        let has_owner = preflight.action == Action::Nothing
            || target_lock::may_give_owner(&preflight.target, lock);
        // The report has what was done, and not what is planned.
        self.report_of(Action::Nothing, has_owner)
    }

    /// Whether neither the snapshot, the list nor the target supplies all marks of invalid blobs.
    fn lacks_marks(&self) -> bool {
        let run = &self.run;
        let has_complete_list = run.list.as_ref().is_some_and(InvalidBlobs::is_complete);
        if self.snapshot.version.has_marks() || has_complete_list {
            return false;
        }

        // The target's marks are read again for the new table, which can fail.
        let aggregate = node_tables::ColumnFamily::AggregateBlobInfo.name();
        let are_unread = run.preflight.warnings.iter().any(|warning| match warning {
            RestoreWarning::Unread { family, .. } => *family == aggregate,
            _ => false,
        });
        let keeps_all_marks = run.target_has_all_marks && !run.replaces_marks && !are_unread;
        !keeps_all_marks
    }

    /// The record of this restore, if it happens now.
    pub(super) fn record(&self) -> Option<RestoreRecord> {
        let preflight = &self.run.preflight;
        let epoch = self.snapshot.header.epoch();
        let keeps_snapshot = renames::keeps_snapshot(&preflight.target, epoch, &preflight.warnings);

        let mut record = RestoreRecord::now(epoch, self.snapshot.content?, self.run.chain_epoch);
        record.digest = Some(self.snapshot.digest);
        record.format_version = Some(self.snapshot.version.number());
        record.lacks_marks = self.lacks_marks();
        record.awaits_snapshot = !keeps_snapshot;
        Some(record)
    }

    /// Copies the record to a place that survives the node's own backup and restore.
    pub(super) fn preserve_record(&self, lock: &TargetLock) -> Result<(), RestoreError> {
        // Without an event cursor, a node cannot use the tables: it erases them or crashes.
        if self.run.preflight.resume.is_none() {
            return Ok(());
        }
        record::preserve(lock)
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
        if counts.contradictory > 0 {
            let objects = counts.contradictory;
            warnings.push(RestoreWarning::ContradictoryObjects { objects });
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
