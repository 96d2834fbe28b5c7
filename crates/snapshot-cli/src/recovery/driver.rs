//! The steps of a recovery, in order. Each step of the library returns the input of the next one.
//!
//! 1. `Destination`: lock and examine the database's directory.
//! 2. `Plan`: read the snapshot's header, from files or from a download, and add the list of
//!    invalid blobs.
//! 3. `Tables`: verify the snapshot, and meanwhile build its tables apart from the database. A dry
//!    run ends here: it only verifies a file, and reads just the header of a download.
//! 4. Run the checks that need the rows, build the aggregate table, and switch the database to the
//!    new tables. Only this step changes what the node sees.
//! 5. Keep the snapshot, so that the node can publish it.

use std::mem;
use std::path::{Path, PathBuf};
use std::time::Instant;

use snapshot_file::{BoundaryRecord, Progress, SnapshotSummary, filesystem};
use snapshot_format::{FormatVersion, Versioned};
use snapshot_store::restore::{
    self, BlobCounts, Destination, Plan, RestoreError, RestoreReport, RestoreWarning, Source,
    Tables, TargetLock,
};

use super::keep::{self, Restored};
use super::list::{self, Marks};
use super::warning::Warning;
use super::{
    Notice, Outcome, Reporter, Request, RestoreInput, Times, Wal, checks, target, wording,
};
use crate::error::{CliError, Result};
use crate::input::{Blob, InputPath, RequiredBlob, Summary};
use crate::interrupt;
use crate::output::{Escaped, OUTPUT_DISK, bytes, one_line};

/// Restores a snapshot as `request` says. The node's tables change only at the switch, and only if
/// every check has passed.
pub(crate) fn run(request: &Request<'_>, reporter: Reporter<'_>) -> Result<Outcome> {
    let mut recovery = Recovery::new(request, reporter);
    if let Some(other) = &request.other_storage_path {
        other.report(reporter);
    }
    if request.dry_run {
        target::require_mounted(request.db)?;
    } else if request.reservation.is_none() {
        target::prepare(
            request.db,
            request.origin.files(),
            &request.options,
            reporter,
        )?;
    }

    let destination = reporter
        .meter
        .stages(|progress| examine(request, progress))?;
    match &request.origin {
        RestoreInput::Files(files, requirement) => {
            let requirement = requirement.as_ref().map(|(_, requirement)| &**requirement);
            recovery.restore_files(destination, files, requirement)?;
        }
        RestoreInput::Mirrors(mirrors) => recovery.restore_download(destination, mirrors)?,
    }
    Ok(recovery.outcome)
}

fn examine(request: &Request<'_>, progress: &Progress) -> Result<Destination, RestoreError> {
    match &request.reservation {
        Some(reservation) => reservation.examine(&request.options, progress),
        None => Destination::examine_with(request.db, &request.options, progress),
    }
}

struct Recovery<'a> {
    request: &'a Request<'a>,
    reporter: Reporter<'a>,
    /// When the current stage began.
    start: Instant,
    marks: Marks,
    /// The library's warnings up to the last time that its losses were printed.
    early_warnings: Vec<RestoreWarning>,
    outcome: Outcome,
}

impl<'a> Recovery<'a> {
    fn new(request: &'a Request<'a>, reporter: Reporter<'a>) -> Self {
        let outcome = Outcome {
            action: restore::Action::Nothing,
            report: None,
            blobs: BlobCounts::default(),
            check: None,
            found: None,
            disputed_marks: Vec::new(),
            proof: match &request.origin {
                RestoreInput::Files(_, Some((proof, _))) => Some(*proof),
                _ => None,
            },
            needed: 0,
            free: None,
            backup: None,
            wal: Wal::default(),
            metadata_size: 0,
            seconds: Times::default(),
            obstacles: None,
            actions: Vec::new(),
        };
        Self {
            request,
            reporter,
            start: Instant::now(),
            marks: Marks::default(),
            early_warnings: Vec::new(),
            outcome,
        }
    }

    fn restore_files(
        &mut self,
        destination: Destination,
        files: &[PathBuf],
        requirement: Option<&RequiredBlob>,
    ) -> Result<()> {
        let proven = requirement
            .map(|requirement| self.prove(files, requirement))
            .transpose()?;
        let source = match (&proven, files) {
            // The path may name another file by now, so this reads the open file that was checked.
            (Some((blob, _)), _) => Source::from_file(blob.source.path(), blob.rewound()?)?,
            (None, [stream]) if stream.as_os_str() == "-" => Source::stdin()?,
            (None, files) => Source::open(files)?,
        };
        let version = source.version();
        let plan = self.plan(destination, source, version)?;
        if self.request.dry_run {
            return self.verify(plan);
        }

        interrupt::clean_up_on_signals();
        let tables = self.stage(|progress| plan.build(progress))?;
        self.outcome.seconds.build = self.lap();
        // The builder has hashed the bytes that it read. The file may have changed since its blob
        // ID was computed.
        if let Some((blob, summary)) = &proven
            && summary != tables.snapshot_versioned()
        {
            return Err(blob.source.changed("it was written to"));
        }

        let snapshot = tables.snapshot_versioned().base;
        let lock = tables.lock();
        self.install(tables)?;

        // No other node can resume from a snapshot without an event cursor.
        let has_cursor = snapshot.header.event_cursor().event_id.is_some();
        let restored = match files {
            [file] if has_cursor && is_regular_file(file) => Restored::File(file),
            _ => Restored::NotKept,
        };
        self.keep(&lock, &snapshot, &restored);
        Ok(())
    }

    /// Keeps the snapshot for `publish --config`, if the database was restored from it.
    fn keep(&self, lock: &TargetLock, snapshot: &SnapshotSummary, restored: &Restored<'_>) {
        if self.has_violations() {
            return;
        }
        let may_change_directory =
            self.outcome.action == restore::Action::Create || self.request.options.replace_tables;
        keep::keep_if_recorded(
            lock,
            snapshot,
            restored,
            may_change_directory,
            self.reporter,
        );
    }

    /// Whether the new tables have failed their consistency check, and so were not installed.
    fn has_violations(&self) -> bool {
        self.outcome.check.is_some_and(|check| check.violations > 0)
    }

    /// Checks `files` against `requirement`. Returns the bytes that were checked, and their
    /// digests. A temporary copy of the bytes may be next to the database.
    fn prove(&self, files: &[PathBuf], requirement: &RequiredBlob) -> Result<(Blob, Summary)> {
        let db = self.request.db;
        let disk = if db.is_dir() {
            db
        } else {
            filesystem::parent(db)
        };
        OUTPUT_DISK.get_or_init(|| disk.to_path_buf());

        let meter = self.reporter.meter;
        let mut blob = match files {
            [file] => Blob::open(&InputPath::of(file.clone()), requirement.shards, meter)?,
            chunks => Blob::join(chunks, meter)?,
        };
        let summary = blob.verify(meter)?;
        let metadata = blob.encode(requirement.shards, meter)?;

        // Only one difference is reported, and any of them rejects the snapshot.
        let differences = requirement.differences(&blob.source.name(), &summary, &metadata);
        if let Some(difference) = differences.into_iter().next_back() {
            return Err(difference);
        }
        Ok((blob, summary))
    }

    fn restore_download(
        &mut self,
        mut destination: Destination,
        mirrors: &super::Mirrors,
    ) -> Result<()> {
        let request = self.request;
        let reporter = self.reporter;
        let download = super::download::Download::of(request.db);
        destination.require_clear()?;
        super::require_resumable(&download.path)?;
        if request.dry_run {
            return self.preview_download(destination, mirrors);
        }

        let lock = &destination.lock()?;
        let mut examined = Some(destination);
        let tables = download.build(lock, mirrors, reporter, |source, found| {
            let destination = match examined.take() {
                Some(destination) => destination,
                // The download has fallen back to an older snapshot.
                None => examine(request, &Progress::new())?,
            };
            self.plan_download(destination, source, found, mirrors)
        });
        self.outcome.seconds.build = self.lap();

        let installed = tables.and_then(|tables| {
            let snapshot = tables.snapshot_versioned().base;
            self.install(tables)?;
            self.keep(lock, &snapshot, &download.as_restored(snapshot.digest));
            Ok(())
        });
        download.clean_up(lock, installed.as_ref().err(), reporter);
        installed
    }

    /// The dry run of a download, which reads only the snapshot's header.
    fn preview_download(
        &mut self,
        destination: Destination,
        mirrors: &super::Mirrors,
    ) -> Result<()> {
        let found = mirrors.find(self.reporter)?;
        let source = Source::announced(found.header, found.size);
        let plan = self.plan_download(destination, source, found, mirrors)?;
        target::require_space(self.request.db, self.outcome.needed)?;

        let warnings = wording::before_download(self.request, plan.preflight(), &self.marks);
        self.warn(warnings);
        self.warn(target::unwritable_snapshots(plan.preflight()));
        self.warn(target::earlier_database(plan.preflight()));
        Ok(())
    }

    fn plan_download(
        &mut self,
        destination: Destination,
        source: Source,
        found: snapshot_transport::Found,
        mirrors: &super::Mirrors,
    ) -> Result<Plan> {
        self.reporter.note(format_args!(
            "found the snapshot of epoch {}: {} bytes, blob ID {}",
            found.header.epoch(),
            found.size,
            found.blob_id
        ));
        mirrors.warn_of_peers(&found, self.reporter);
        self.outcome.found = Some(found);
        self.outcome.proof = Some(mirrors.proof_of(&found));

        let mut plan = self.plan(destination, source, found.version)?;
        plan.require_clear()?;
        self.outcome.needed += found.size;
        self.outcome.disputed_marks = mem::take(&mut self.marks.disputed);
        Ok(plan)
    }

    /// Runs the checks that need only the header, and adds the list of invalid blobs. A restore
    /// that continues verifies this header with the rest of the snapshot.
    fn plan(
        &mut self,
        destination: Destination,
        source: Source,
        version: FormatVersion,
    ) -> Result<Plan> {
        let request = self.request;
        let epoch = source.header().epoch();
        let age = checks::age(request, epoch)?;

        let chain_epoch = request.origin.chain().map(|(window, _)| window.current);
        let mut plan = destination.plan(source, chain_epoch);
        if request.allow_other_blobs {
            plan = plan.allowing_other_blobs();
        }
        let (plan, marks) = list::add(plan, request, epoch, version, self.reporter)?;
        let preflight = plan.preflight();
        self.marks = marks;

        // Earlier actions were for a snapshot that the download has abandoned.
        self.outcome.actions.clear();
        self.warn(age);
        self.warn(wording::before_change(preflight, &self.marks));
        self.early_warnings.clone_from(&preflight.warnings);
        self.warn(target::owned_by_root(request.db, preflight));

        self.outcome.action = preflight.action;
        self.outcome.needed = preflight.needed;
        self.outcome.backup = preflight.kept().map(Path::to_path_buf);
        self.outcome.free = preflight.available;
        self.outcome.wal = Wal {
            size: preflight.wal_bytes(),
            read_time: preflight.wal_time(),
        };
        self.outcome.metadata_size = preflight.metadata_bytes();
        self.outcome.seconds.preflight += self.lap();
        Ok(plan)
    }

    /// Reads the snapshot and runs the remaining checks, for a dry run.
    fn verify(&mut self, plan: Plan) -> Result<()> {
        let mut verified = self.stage(|progress| plan.verify(progress))?;
        self.outcome.seconds.verify = self.lap();
        // `map` puts the report in place of the summary, and keeps the format version.
        let report = verified.snapshot_versioned().map(|_| verified.report());
        self.outcome.proof = checks::proof(self.request, self.outcome.proof, &report);
        let rejections = checks::rejections(self.request, self.outcome.proof, &report);

        let preflight = verified.preflight();
        let mut obstacles = Vec::new();
        obstacles.extend(preflight.findings.iter().map(|finding| one_line(finding)));
        obstacles.extend(rejections.iter().map(|rejection| one_line(rejection)));
        self.outcome.action = preflight.action;
        self.conclude(report, obstacles.is_empty());

        // The real run would end with this error.
        let first_obstacle = match verified.require_clear() {
            Err(error) => Some(error.into()),
            Ok(()) => rejections.into_iter().next(),
        };
        self.outcome.obstacles = first_obstacle.map(|error| (obstacles, error));
        Ok(())
    }

    /// Runs the checks on the verified rows, builds the remaining tables, and switches the database
    /// to them.
    fn install(&mut self, tables: Tables) -> Result<()> {
        let snapshot = *tables.snapshot_versioned();

        // The database is still untouched. A rejection must come before the switch below.
        let report = snapshot.map(|_| tables.report());
        self.outcome.proof = checks::proof(self.request, self.outcome.proof, &report);
        let rejections = checks::rejections(self.request, self.outcome.proof, &report);
        if let Some(rejection) = rejections.into_iter().next() {
            return Err(rejection);
        }

        let built = self.stage(|progress| tables.build_aggregate(progress))?;
        self.outcome.seconds.aggregate = self.lap();
        self.outcome.blobs = built.blobs();
        // A run that is killed after its switch must have said what is lost. Its rerun cannot tell.
        self.warn_of_new_losses(built.warnings());

        let on_notice = self.reporter.on_notice;
        let report = if matches!(self.request.origin, RestoreInput::Files(..)) {
            // `restore` is the way to install a snapshot in spite of its violations.
            self.stage(|progress| built.install(progress))?
        } else {
            let print = |violation: &_| on_notice(Notice::Line(Escaped(violation).to_string()));
            let (report, check) = self.stage(|progress| built.install_checked(progress, print))?;
            self.outcome.check = Some(check);
            report
        };
        self.outcome.seconds.install = self.lap();
        self.outcome.action = report.action;

        let report = snapshot.map(|_| report);
        if self.has_violations() {
            self.outcome.report = Some(report);
        } else {
            self.conclude(report, true);
        }
        Ok(())
    }

    /// Warns about the database and the snapshot. `is_possible` is false if the restore has
    /// obstacles.
    fn conclude(&mut self, report: Versioned<RestoreReport>, is_possible: bool) {
        let is_proven = self.outcome.proof.is_some();
        self.warn_of_new_losses(&report.warnings);
        let mut warnings =
            wording::after_reading(self.request, &report, &self.marks, is_proven, is_possible);
        let boundary = self.request.db.join(BoundaryRecord::FILE);
        if is_possible && boundary.exists() {
            warnings.push(Warning::from(format!(
                "{} stays, and commands take the header from it instead of from this snapshot: \
                 delete it, unless the two agree",
                Escaped(boundary.display())
            )));
        }
        self.warn(warnings);

        if is_possible && self.outcome.action == restore::Action::Nothing {
            keep::warn_of_other_files(self.request, &report.snapshot, self.reporter);
        }
        self.outcome.report = Some(report);
    }

    /// Prints the losses in `warnings` that the restore has found since it last printed any.
    fn warn_of_new_losses(&mut self, warnings: &[RestoreWarning]) {
        let is_new = |warning: &&RestoreWarning| !self.early_warnings.contains(warning);
        self.warn(wording::of_losses(warnings.iter().filter(is_new)));
        self.early_warnings = warnings.to_vec();
    }

    fn warn(&mut self, warnings: impl IntoIterator<Item = Warning>) {
        for Warning { problem, action } in warnings {
            match &action {
                Some(action) if !self.request.prints_next_steps => {
                    self.reporter.warn(format_args!("{problem}; {action}"));
                }
                _ => self.reporter.warn(problem),
            }
            self.outcome.actions.extend(action);
        }
    }

    /// Runs a step of the library, and shows its progress.
    fn stage<T>(&self, job: impl FnOnce(&Progress) -> Result<T, RestoreError>) -> Result<T> {
        let done = self.reporter.meter.stages(job);
        done.map_err(|error| CliError::restoring(error, bytes(self.outcome.needed)))
    }

    /// Ends the current stage, and returns its seconds.
    fn lap(&mut self) -> f64 {
        mem::replace(&mut self.start, Instant::now())
            .elapsed()
            .as_secs_f64()
    }
}

/// Whether `path` can be read again. Standard input and pipes cannot.
fn is_regular_file(path: &Path) -> bool {
    path.as_os_str() != "-" && path.is_file()
}
