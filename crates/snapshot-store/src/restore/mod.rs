//! Restores the tables of a node from a snapshot, which is verified while it is read
//! (`docs/recovery.md`).
//!
//! [`restore`] runs these stages, and this file has them in that order. A caller can also run them
//! one by one. Each ends soon after its [`Progress`] is cancelled.
//!
//! 1. [`recover`] finishes an interrupted restore.
//! 2. [`Plan::new`] locks and examines the target. A caller that has no snapshot yet begins with a
//!    [`Destination`].
//! 3. [`Plan::build`] writes the snapshot's tables while it verifies the snapshot. If the target
//!    already has these tables, the remaining stages write none.
//! 4. [`Tables::build_aggregate`] writes the derived tables.
//! 5. [`Built::install`] reads the tables back and switches the database to them. Only this stage
//!    changes the target.
//!
//! A node that links this crate calls [`condition`] before it opens its database, and passes the
//! options of column families with a custom comparator as [`RestoreOptions::other_families`].

mod aggregate;
mod build;
mod condition;
mod error;
mod install;
mod legacy;
mod logs;
mod missing_marks;
mod options;
mod preflight;
mod previous;
mod read_back;
mod renames;
mod report;
mod sample;
mod source;
mod sst;
mod staging;
mod stale;
mod state;
mod target;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

/// Released under these names, before they moved to `node_tables`.
#[doc(hidden)]
pub use node_tables::{BlobObject, Doubts, PermanentObject, Tally, TooManyObjects};
use snapshot_file::{Hashing, Progress, RestoreRecord, SnapshotSummary, lock};
use snapshot_format::{Epoch, Framing, InvalidBlob, InvalidBlobs, Versioned, marks_size};

use self::aggregate::Rebuilt;
pub use self::aggregate::{AggregateSummary, BlobCounts};
use self::build::{Marks, Scope, Written};
#[doc(hidden)]
pub use self::condition::Inspection;
pub use self::condition::{Condition, condition};
use self::error::cannot;
pub use self::error::{Finding, Obstacle, RestoreError};
use self::install::WorkingCopy;
pub use self::missing_marks::lacks_marks;
pub use self::options::{CursorError, MAX_THREADS, OtherFamilies, RestoreOptions, ToldCursor};
pub use self::preflight::{Preflight, needed_space};
pub use self::previous::KeptMarks;
use self::previous::Previous;
pub use self::report::{Action, FamilySummary, RestoreReport, RestoreWarning};
use self::report::{CHECKING, INSTALLING, READING};
use self::sample::BlobSample;
pub use self::source::Source;
use self::source::{Counts, Row};
pub use self::staging::kept;
use self::staging::{OLD, Staging};
use self::target::Target;
pub use self::target::unfinished_wipe;
use crate::Database;
use crate::check::{CheckOptions, CheckReport, Violation, check_versioned};
use crate::database::REPLAYING_WAL;

/// Restores a snapshot to the database directory `target`. `files` is one file or pipe, or all
/// chunks of one snapshot.
///
/// A directory that does not exist, or is empty, becomes a new database. With
/// [`RestoreOptions::replace_tables`] the blob info tables of the database there are replaced; the
/// database must be closed. If the target holds exactly these tables already, nothing is done.
///
/// `progress` names each stage, and starts over with it.
///
/// # Errors
///
/// If the snapshot is damaged or not the expected one, if there is an obstacle, or if something
/// cannot be written. The database is then as it was, except after [`RestoreError::NotDurable`]. A
/// second call finishes a restore that was interrupted.
pub fn restore(
    files: &[PathBuf],
    target: &Path,
    options: &RestoreOptions,
    progress: &Progress,
) -> Result<RestoreReport, RestoreError> {
    recover(files, target, options)?;
    let source = Source::open(files)?;
    Destination::examine_with(target, options, progress)?
        .plan(source, None)
        .build(progress)?
        .build_aggregate(progress)?
        .install(progress)
}

/// Finishes what a killed run left at `target`. A database that lost its name gets it back, and the
/// old database is kept if that run or `options` ask for it. A caller of the single stages calls
/// this first. It does nothing if it would remove one of `files`, or while a node has the database
/// open.
///
/// # Errors
///
/// If another run is working on `target`, or something cannot be renamed, synced or removed.
pub fn recover(
    files: &[PathBuf],
    target: &Path,
    options: &RestoreOptions,
) -> Result<(), RestoreError> {
    let target = target::resolve(target)?;
    if files.iter().any(|file| staging::contains(&target, file)) {
        return Ok(());
    }
    legacy::finish(&target, options.keep_old)?;
    // The preflight reports a database that cannot be locked.
    if staging::is_left(&target).map_err(cannot("read", &target))?
        && !staging::is_held(&target)?
        && let Ok(Ok(_held)) = lock::hold(&target)
    {
        staging::clear(&target)?;
    }
    Ok(())
}

/// A target that is locked and examined, before the snapshot is known.
#[derive(Debug)]
pub struct Destination(Run);

impl Destination {
    /// Locks and examines `target`. Nothing is written.
    ///
    /// # Errors
    ///
    /// If something cannot be examined. Obstacles are no errors yet.
    pub fn examine(target: &Path, options: &RestoreOptions) -> Result<Self, RestoreError> {
        Self::examine_with(target, options, &Progress::new())
    }

    /// As [`Self::examine`]. `progress` advances in bytes of the target's WAL.
    ///
    /// # Errors
    ///
    /// As [`Self::examine`].
    pub fn examine_with(
        target: &Path,
        options: &RestoreOptions,
        progress: &Progress,
    ) -> Result<Self, RestoreError> {
        let mut preflight = Preflight::new(target::resolve(target)?);
        preflight
            .findings
            .extend(legacy::obstacle(&preflight.target)?);
        Ok(Self(Run {
            target: Target::examine(options, &mut preflight, progress)?,
            list: None,
            chain_epoch: None,
            lacks_marks: false,
            preflight,
        }))
    }

    /// Fails if an obstacle prevents the restore of any snapshot.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Refused`].
    pub fn require_clear(&mut self) -> Result<(), RestoreError> {
        let Run {
            target, preflight, ..
        } = &mut self.0;
        if !(target.previous.as_ref()).is_some_and(Previous::is_catching_up) {
            preflight.findings.append(&mut preflight.work_findings);
        }
        preflight.require_clear()
    }

    /// Examines the header of `source`. `chain_epoch` is the network's current epoch, for the
    /// [`RestoreRecord`].
    #[must_use]
    pub fn plan(self, source: Source, chain_epoch: Option<Epoch>) -> Plan {
        let mut run = Run {
            chain_epoch,
            ..self.0
        };
        let (target, preflight) = (&mut run.target, &mut run.preflight);
        let (epoch, length) = (source.header().epoch(), source.length().unwrap_or_default());
        preflight.check_header(&source, &target.options);
        preflight.check_size(0, length);
        preflight.check_work(&target.options, length);
        // Without the state that a restore writes, the database cannot have these tables already.
        if target.restored_at(preflight.resume).is_none() {
            preflight.findings.append(&mut preflight.work_findings);
        }
        run.lacks_marks = !source.version().has_marks();
        if let Some(previous) = &target.previous {
            run.lacks_marks &= !previous.has_all_marks(preflight.resume);
            target.sample = BlobSample::of(previous, epoch);
            preflight.warnings.extend(previous.goes_back(epoch));
        }
        Plan { source, run }
    }
}

/// The restore of a snapshot to a target. Only the header of the snapshot was read yet.
#[derive(Debug)]
pub struct Plan {
    source: Source,
    run: Run,
}

/// The state that all stages share.
#[derive(Debug)]
struct Run {
    target: Target,
    list: Option<InvalidBlobs>,
    chain_epoch: Option<Epoch>,
    lacks_marks: bool,
    preflight: Preflight,
}

impl Plan {
    /// Examines the header and the target. Nothing is written.
    ///
    /// # Errors
    ///
    /// If something cannot be examined. Obstacles are no errors yet: see [`Preflight::findings`].
    pub fn new(
        source: Source,
        target: &Path,
        options: &RestoreOptions,
    ) -> Result<Self, RestoreError> {
        Ok(Destination::examine(target, options)?.plan(source, None))
    }

    /// The marks of invalid blobs that the target keeps if the snapshot has version 1. This may
    /// scan `aggregate_blob_info`.
    #[must_use]
    pub fn kept_marks(&self) -> KeptMarks {
        let previous = self.run.target.previous.as_ref();
        previous.map_or(KeptMarks::None, |it| {
            it.kept_marks(self.run.preflight.resume)
        })
    }

    /// The marks that the target has now, as far as they can be read, ordered by blob ID. This
    /// scans `aggregate_blob_info`.
    #[must_use]
    pub fn previous_marks(&self) -> Vec<InvalidBlob> {
        let previous = self.run.target.previous.as_ref();
        previous.map(Previous::marks).unwrap_or_default()
    }

    /// Restores these blobs as invalid, for a snapshot of version 1. Without a list, a node keeps
    /// requesting the slivers of invalid blobs, and may not become active as long as such blobs
    /// exist. Without a [complete](InvalidBlobs::is_complete) list, its version 2 snapshots will
    /// differ from other nodes' snapshots.
    ///
    /// A snapshot of version 2 has all marks itself, so the list is ignored.
    #[must_use]
    pub fn with_invalid_blobs(mut self, blobs: InvalidBlobs) -> Self {
        if self.source.version().has_marks() {
            return self;
        }
        if blobs.is_complete() {
            let size = marks_size(Framing::Counted, blobs.blobs().len() as u64);
            self.run.preflight.check_size(0, size);
            self.run.lacks_marks = false;
        }
        let (list, snapshot) = (blobs.epoch(), self.source.header().epoch());
        if list != snapshot {
            let finding = Finding::InvalidBlobsEpoch { list, snapshot };
            self.run.preflight.findings.push(finding);
        }
        self.run.list = Some(blobs);
        self
    }

    /// The obstacles, and what will be done.
    #[must_use]
    pub const fn preflight(&self) -> &Preflight {
        &self.run.preflight
    }

    /// Fails if there are obstacles.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Refused`].
    pub fn require_clear(&mut self) -> Result<(), RestoreError> {
        self.run.preflight.require_clear()
    }

    /// Reads and verifies the snapshot, and writes nothing. This shows what a restore would do.
    /// `progress` advances in bytes of the snapshot's files.
    ///
    /// # Errors
    ///
    /// If the snapshot cannot be read, or is damaged.
    pub fn verify(self, progress: &Progress) -> Result<Verified, RestoreError> {
        let Self { source, mut run } = self;
        let epoch = source.header().epoch();
        let length = source.length().unwrap_or_default();
        let mut counts = Counts::default();
        progress.enter(READING, length);
        let snapshot = source.read(Hashing::FileAndContent, progress, |row| {
            if let Row::Entry(entry) = row
                && let Some((blob_id, _)) = counts.row(epoch, entry)
            {
                run.target.sample.mark_found(&blob_id);
            }
            ControlFlow::Continue(())
        })?;
        // A compressed file or a stream has more bytes than its length shows.
        run.preflight.check_size(length, snapshot.size);
        run.decide(snapshot, counts, progress)
    }

    /// Reads and verifies the snapshot, and meanwhile builds its three tables as SST files beside
    /// the target, and sorts the objects. `progress` advances in bytes of the snapshot's files.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Refused`] if there is an obstacle, or another error if the snapshot cannot
    /// be read or is damaged, or something cannot be written. The target is not changed.
    pub fn build(self, progress: &Progress) -> Result<Tables, RestoreError> {
        self.build_scope(Scope::AllTables, progress)
    }

    fn build_scope(mut self, scope: Scope, progress: &Progress) -> Result<Tables, RestoreError> {
        self.require_clear()?;
        if !self.run.preflight.work_findings.is_empty() {
            // No table can be written, which is an error unless the target has these tables
            // already.
            let mut verified = self.verify(progress)?;
            verified.require_clear()?;
            return Ok(Tables {
                verified,
                work: Work::Unneeded,
            });
        }
        let Self { source, mut run } = self;
        let target = &mut run.target;
        let staging = Staging::make(&target.path, target.lock.take())?;
        if target.options.keep_old {
            staging::keep(&target.path, &staging.path.join(OLD), progress)?;
        }
        let (snapshot, written) =
            build::write_tables(source, scope, target, &staging.path, progress)?;
        let mut verified = run.decide(snapshot, written.counts, progress)?;
        verified.require_clear()?;
        let work = match verified.preflight().action {
            Action::Nothing => Work::Unneeded,
            _ => Work::Staged(staging, written),
        };
        Ok(Tables { verified, work })
    }

    /// Builds and installs only the rows of the snapshot.
    pub(crate) fn load(self, progress: &Progress) -> Result<RestoreReport, RestoreError> {
        let scope = Scope::SnapshotTablesOnly;
        let Tables { verified, work } = self.build_scope(scope, progress)?;
        let work = work.then(|_, Written { files, .. }| {
            Ok(Rebuilt {
                files,
                ..Rebuilt::default()
            })
        })?;
        Built {
            verified,
            work,
            scope,
        }
        .install(progress)
    }
}

impl Run {
    /// Decides what to do with `snapshot`, which was read to its end.
    fn decide(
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

fn marks<'a>(snapshot: &Versioned<SnapshotSummary>, list: Option<&'a InvalidBlobs>) -> Marks<'a> {
    if snapshot.version.has_marks() {
        return Marks::Snapshot;
    }
    Marks::ListAndPrevious(list.map(InvalidBlobs::blobs).unwrap_or_default())
}

/// The restore of a snapshot that was read to its end and is valid, with all obstacles.
#[derive(Debug)]
pub struct Verified {
    snapshot: Versioned<SnapshotSummary>,
    counts: Counts,
    run: Run,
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
    fn record(&self) -> Option<RestoreRecord> {
        let preflight = &self.run.preflight;
        let epoch = self.snapshot.header.epoch();
        let keeps_snapshot = renames::keeps_snapshot(&preflight.target, epoch, &preflight.warnings);

        let mut record = RestoreRecord::now(epoch, self.snapshot.content?, self.run.chain_epoch);
        record.lacks_marks = self.run.lacks_marks;
        record.awaits_snapshot = !keeps_snapshot;
        Some(record)
    }

    /// Notes whether the installed tables lack marks, in a place that survives the node's backup.
    fn note_missing_marks(&self) -> Result<(), RestoreError> {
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
    fn report_of(&self, action: Action, has_owner: bool) -> RestoreReport {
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

/// The files that a stage has written into the working directory.
#[derive(Debug)]
enum Work<T> {
    /// The target has these tables already.
    Unneeded,
    Staged(Staging, T),
}

impl<T> Work<T> {
    /// Runs the next stage in the working directory, if there is work.
    fn then<U>(
        self,
        stage: impl FnOnce(&Path, T) -> Result<U, RestoreError>,
    ) -> Result<Work<U>, RestoreError> {
        let Self::Staged(staging, files) = self else {
            return Ok(Work::Unneeded);
        };
        let files = stage(&staging.path, files)?;
        Ok(Work::Staged(staging, files))
    }
}

/// A verified snapshot whose three tables are SST files, and whose objects are sorted. Dropping
/// this removes the files.
#[derive(Debug)]
pub struct Tables {
    verified: Verified,
    work: Work<Written>,
}

impl Tables {
    /// The snapshot with its format version and number of marks.
    #[must_use]
    pub const fn snapshot_versioned(&self) -> &Versioned<SnapshotSummary> {
        &self.verified.snapshot
    }

    /// The report of this restore as far as it is known before anything is installed.
    #[must_use]
    pub fn report(&self) -> RestoreReport {
        self.verified.report()
    }

    /// Rebuilds `aggregate_blob_info` from the sorted objects, and writes the state with which a
    /// node resumes. `progress` advances in objects.
    ///
    /// # Errors
    ///
    /// If something cannot be written. The target is not changed.
    pub fn build_aggregate(self, progress: &Progress) -> Result<Built, RestoreError> {
        let Self { mut verified, work } = self;
        let Run {
            target,
            list,
            preflight,
            ..
        } = &mut verified.run;
        let marks = marks(&verified.snapshot, list.as_ref());
        let work = work.then(|dir, written| {
            build::write_derived_tables(written, marks, target, preflight, dir, progress)
        })?;
        Ok(Built {
            verified,
            work,
            scope: Scope::AllTables,
        })
    }
}

/// All tables as SST files beside the target. Dropping this removes the files.
#[derive(Debug)]
pub struct Built {
    verified: Verified,
    work: Work<Rebuilt>,
    scope: Scope,
}

impl Built {
    /// Numbers of blobs: those whose data a node will fetch, and those whose data it will delete.
    #[must_use]
    pub const fn blobs(&self) -> BlobCounts {
        match &self.work {
            Work::Unneeded => BlobCounts::NONE,
            Work::Staged(_, rebuilt) => rebuilt.blobs,
        }
    }

    /// Installs the tables, and checks what was installed. `progress` advances in rows.
    ///
    /// # Errors
    ///
    /// If something cannot be written, or the installed tables are not those of the snapshot. A new
    /// database then does not appear, and an existing one is as it was. After
    /// [`RestoreError::NotDurable`] and [`RestoreError::Unfinished`] the tables are there.
    pub fn install(self, progress: &Progress) -> Result<RestoreReport, RestoreError> {
        self.install_if(progress, |_, _| Ok(true))
    }

    /// As [`Self::install`], but first checks the tables as [`check_versioned`] does for the
    /// snapshot's epoch, at a fraction of the cost. If there are violations, they are passed to
    /// `on_violation`, and nothing is installed.
    ///
    /// # Errors
    ///
    /// As [`Self::install`]. Violations are not errors.
    pub fn install_checked(
        self,
        progress: &Progress,
        mut on_violation: impl FnMut(&Violation),
    ) -> Result<(RestoreReport, CheckReport), RestoreError> {
        let mut checked = CheckReport::default();
        let report = self.install_if(progress, |verified, staged| {
            let snapshot = &verified.snapshot;
            let options = CheckOptions {
                epoch: Some(snapshot.header.epoch()),
                scratch: verified.run.target.path.clone(),
            };
            checked = if let Some((database, rebuilt)) = staged {
                let written = (&verified.counts, rebuilt);
                read_back::check(
                    database,
                    snapshot,
                    written,
                    &options,
                    progress,
                    &mut on_violation,
                )?
            } else {
                progress.enter(CHECKING, 0);
                let database = verified.run.target.open_restored()?;
                check_versioned(
                    &database,
                    &options,
                    snapshot.version,
                    progress,
                    on_violation,
                )?
            };
            Ok(checked.violations == 0)
        })?;
        Ok((report, checked))
    }

    /// Reads the new tables back, and installs them if `approve` returns `true`. `approve` gets the
    /// open working copy, unless the target already has these tables.
    fn install_if<F>(self, progress: &Progress, approve: F) -> Result<RestoreReport, RestoreError>
    where
        F: FnOnce(&Verified, Option<(&Database, &Rebuilt)>) -> Result<bool, RestoreError>,
    {
        let verified = &self.verified;
        let target = &verified.run.target;
        let action = verified.preflight().action;
        let warnings = &verified.preflight().warnings;
        let report = match self.work {
            Work::Unneeded => {
                let is_approved = approve(verified, None)?;
                if is_approved && target.may_change(action) {
                    renames::record(&target.path, warnings, verified.record())?;
                    renames::rename(&target.path, warnings)?;
                    verified.note_missing_marks()?;
                } else if is_approved && verified.run.lacks_marks && lacks_marks(&target.path) {
                    // The restore that created this database may have ended before its last step.
                    verified.note_missing_marks()?;
                }
                verified.report()
            }
            Work::Staged(staging, rebuilt) => {
                progress.enter(INSTALLING, 0);
                let copy = WorkingCopy::ingest(target, action, &staging, &rebuilt.files, progress)?;
                if self.scope == Scope::AllTables {
                    progress.enter(REPLAYING_WAL, 0);
                    let database = copy.open()?;
                    let threads = target.options.threads();
                    progress.enter(INSTALLING, 0);
                    read_back::require_written(
                        &database,
                        &verified.snapshot,
                        rebuilt.checksum,
                        threads,
                        progress,
                    )?;
                    if !approve(verified, Some((&database, &rebuilt)))? {
                        return Ok(verified.report());
                    }
                }
                let has_owner = copy.switch(staging, verified.record(), warnings, progress)?;
                if self.scope == Scope::AllTables {
                    verified.note_missing_marks()?;
                }
                RestoreReport {
                    families: report::families(&rebuilt.files),
                    aggregate: rebuilt.summary,
                    ..verified.report_of(action, has_owner)
                }
            }
        };
        // Also without work: an earlier run may have been killed between its switch and this step.
        legacy::remove_markers(&target.path)?;
        Ok(report)
    }
}
