//! Finds out what a restore will do and which obstacles there are, before anything is written.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::{fs, io, mem};

use snapshot_format::InvalidBlobs;

use super::aggregate::AggregateSummary;
use super::error::{Finding, Obstacle, RestoreError, cannot};
use super::options::{CursorError, RestoreOptions};
use super::report::{Action, READING, RestoreReport, RestoreWarning};
use super::source::{Counts, Source};
use super::state::{self, BYTEWISE, BlobSample, Previous, REVERSE};
use super::{legacy, logs, staging};
use crate::files::{exists, if_exists};
use crate::limits;
use crate::open::{self, OpenError, OpenOptions, WalRecovery};
use crate::rocks::MAX_OPEN_FILES;
use node_tables::StoredEventCursor;
use snapshot_file::filesystem::is_immutable;
use snapshot_file::lock::HeldLock;
use snapshot_file::space::SpaceError;
use snapshot_file::{Hashing, Progress, SnapshotSummary, filesystem, lock, space};

/// The restore of a snapshot to a target. Only the header of the snapshot was read yet.
#[derive(Debug)]
pub struct Plan {
    pub(super) source: Source,
    pub(super) preflight: Preflight,
}

/// The restore of a snapshot that was read to its end and is valid, with all obstacles.
#[derive(Debug)]
pub struct Verified {
    pub(super) snapshot: SnapshotSummary,
    pub(super) counts: Counts,
    pub(super) preflight: Preflight,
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
        let target = resolve(target)?;
        let length = source.length().unwrap_or_default();
        let mut preflight = Preflight {
            action: Action::Create,
            needed: needed(length),
            available: space::available(&target).ok(),
            findings: Vec::new(),
            invalid: None,
            resume: None,
            warnings: Vec::new(),
            lock: None,
            previous: None,
            sample: BlobSample::default(),
            work_findings: Vec::new(),
            options: options.clone(),
            target,
        };
        preflight.check_header(&source);
        let leftover = legacy::obstacle(&preflight.target)?;
        preflight.findings.extend(leftover);
        preflight.check_target()?;
        let space = too_little_space(&preflight.target, preflight.needed);
        preflight.findings.extend(space);
        if preflight.action == Action::Replace && preflight.findings.is_empty() {
            let previous = Previous::open(&preflight.target, &mut preflight.warnings);
            preflight.previous = preflight.note(previous);
            let sample = preflight.previous.as_ref().map(Previous::sample);
            preflight.sample = sample.unwrap_or_default();
        }
        preflight.check_work(length);
        let previous = preflight.previous.as_ref();
        // Without the state that a restore writes, the database cannot have these tables already.
        if !previous.is_some_and(|it| it.has_state(preflight.resume)) {
            preflight.findings.append(&mut preflight.work_findings);
        }
        Ok(Self { source, preflight })
    }

    /// Restores these blobs as invalid. Without this list, a node asks for the slivers of invalid blobs without end,
    /// and may not become active as long as such blobs exist.
    #[must_use]
    pub fn with_invalid_blobs(mut self, blobs: InvalidBlobs) -> Self {
        let (list, snapshot) = (blobs.epoch(), self.source.header().epoch());
        if list != snapshot {
            let finding = Finding::InvalidBlobsEpoch { list, snapshot };
            self.preflight.findings.push(finding);
        }
        self.preflight.invalid = Some(blobs);
        self
    }

    /// The obstacles, and what will be done.
    #[must_use]
    pub const fn preflight(&self) -> &Preflight {
        &self.preflight
    }

    /// Fails if there are obstacles.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Refused`].
    pub fn require_clear(&mut self) -> Result<(), RestoreError> {
        self.preflight.require_clear()
    }

    /// Reads and verifies the snapshot, and writes nothing. This shows what a restore would do. `progress` advances in
    /// bytes of the snapshot's files.
    ///
    /// # Errors
    ///
    /// If the snapshot cannot be read, or is damaged.
    pub fn verify(self, progress: &Progress) -> Result<Verified, RestoreError> {
        let (source, mut preflight) = (self.source, self.preflight);
        let (epoch, length) = (source.header().epoch(), source.length());
        let mut counts = Counts::default();
        progress.enter(READING, length.unwrap_or_default());
        let snapshot = source.read(Hashing::FileAndContent, progress, |entry| {
            if let Some((blob_id, _)) = counts.row(epoch, entry) {
                preflight.sample.mark_found(&blob_id);
            }
            ControlFlow::Continue(())
        })?;
        preflight.check_size(length, snapshot.size);
        preflight.check_snapshot(&snapshot, progress)?;
        Ok(Verified {
            snapshot,
            counts,
            preflight,
        })
    }
}

impl Verified {
    /// The snapshot.
    #[must_use]
    pub const fn snapshot(&self) -> &SnapshotSummary {
        &self.snapshot
    }

    /// The obstacles, and what will be done.
    #[must_use]
    pub const fn preflight(&self) -> &Preflight {
        &self.preflight
    }

    /// The report of this restore as far as it is known before anything is installed.
    #[must_use]
    pub fn report(&self) -> RestoreReport {
        let preflight = &self.preflight;
        let has_owner =
            preflight.action == Action::Nothing || staging::may_give_owner(&preflight.target);
        self.report_of(Action::Nothing, has_owner)
    }

    /// The report of a restore that did `action`. `has_owner` says whether all files could be given their owner.
    pub(super) fn report_of(&self, action: Action, has_owner: bool) -> RestoreReport {
        let (preflight, counts) = (&self.preflight, &self.counts);
        let resume = preflight.resume;
        let mut warnings = preflight.warnings.clone();
        warnings.extend(preflight.sample.warning());
        if !has_owner {
            let path = preflight.target.clone();
            warnings.push(RestoreWarning::Owner { path });
        }
        if counts.later > 0 && resume.is_some() {
            warnings.push(RestoreWarning::TakenLate {
                objects: counts.later,
            });
        }
        if preflight.invalid.is_none() && preflight.action != Action::Nothing {
            warnings.push(RestoreWarning::NoInvalidBlobs);
        }
        RestoreReport {
            target: preflight.target.clone(),
            action,
            snapshot: self.snapshot,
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
        self.preflight.require_clear()
    }
}

/// The results of examining a snapshot and a target.
#[derive(Debug)]
pub struct Preflight {
    /// The target, without links.
    pub target: PathBuf,
    /// What will be done with the target.
    pub action: Action,
    /// The disk space that the restore needs in bytes. The estimate is rather too high.
    pub needed: u64,
    /// The free disk space in bytes, if the file system reports it.
    pub available: Option<u64>,
    /// All obstacles.
    pub findings: Vec<Finding>,
    /// What the user should know about the database in the target.
    pub warnings: Vec<RestoreWarning>,
    pub(super) options: RestoreOptions,
    pub(super) invalid: Option<InvalidBlobs>,
    /// The position at which a node resumes.
    pub(super) resume: Option<StoredEventCursor>,
    /// The lock of the database in the target. It was taken before the database was examined.
    pub(super) lock: Option<HeldLock>,
    /// The database in the target, if its tables can be replaced.
    pub(super) previous: Option<Previous>,
    pub(super) sample: BlobSample,
    /// Obstacles that do not matter if the database has these tables already. That is known once the snapshot was read.
    pub(super) work_findings: Vec<Finding>,
}

/// Resolves the links in the path of the target, so that files made beside the target are on its file system.
pub(super) fn resolve(target: &Path) -> Result<PathBuf, RestoreError> {
    match target.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let parent = filesystem::parent(target).canonicalize();
            Ok(match (parent, target.file_name()) {
                (Ok(parent), Some(name)) => parent.join(name),
                // `check_target` reports a missing parent as an obstacle.
                _ => target.to_path_buf(),
            })
        }
        other => other.map_err(|error| {
            // The deepest directory whose metadata can be read is the one that may not be entered.
            let closed = target.ancestors().find(|it| fs::metadata(it).is_ok());
            cannot("enter", closed.unwrap_or(target))(error)
        }),
    }
}

/// The obstacle if fewer than `needed` bytes are free. There is none if the file system does not report its free space.
pub(super) fn too_little_space(target: &Path, needed: u64) -> Option<Finding> {
    let error = space::require(target, needed).err()?;
    matches!(error, SpaceError::TooLittle { .. }).then_some(Finding::Space(error))
}

/// An upper estimate of the number of objects in a snapshot of `length` bytes: all have the shortest row, of about 110
/// bytes.
const fn objects(length: u64) -> u64 {
    length / 110
}

/// The size of the sorted objects in bytes.
const fn sorted(length: u64) -> u64 {
    objects(length).saturating_mul(125)
}

/// An upper estimate of the disk space in bytes that the restore of a snapshot of `length` bytes needs: for the tables
/// as SST files, which are hardly larger than the snapshot, for the sorted objects, and for the tables that follow from
/// them.
fn needed(length: u64) -> u64 {
    let tables = length.saturating_add(sorted(length));
    tables.saturating_add(yet_needed(length))
}

/// The part of that space for what is written after the snapshot's own rows, with 16 MiB for the database's own files.
pub(super) fn yet_needed(length: u64) -> u64 {
    // 170 bytes are a row of `aggregate_blob_info` with its key, and its share of index and filter.
    let aggregate = objects(length).saturating_mul(170);
    (length / 16)
        .saturating_add(aggregate)
        .saturating_add(16 << 20)
}

impl Preflight {
    pub(super) fn require_clear(&mut self) -> Result<(), RestoreError> {
        match mem::take(&mut self.findings) {
            findings if findings.is_empty() => Ok(()),
            findings => Err(RestoreError::Refused { findings }),
        }
    }

    /// Adds an error to the findings, so that the user learns of all obstacles at once.
    fn note<T, E: Into<Finding>>(&mut self, found: Result<T, E>) -> Option<T> {
        found.map_err(|error| self.findings.push(error.into())).ok()
    }

    /// Adds a finding if `what` of the snapshot is not the `expected` one.
    fn compare<T: PartialEq + ToString>(
        &mut self,
        what: &'static str,
        expected: Option<T>,
        got: &T,
    ) {
        let expected = expected.filter(|expected| expected != got);
        let wrong = expected.map(|expected| Finding::Unexpected {
            what,
            expected: expected.to_string(),
            got: got.to_string(),
        });
        self.findings.extend(wrong);
    }

    /// Checks that the header is the expected one, and that a node can resume from it.
    fn check_header(&mut self, source: &Source) {
        self.compare("epoch", self.options.expect_epoch, &source.header().epoch());
        let resume = self.options.cursor.resume(source.header());
        self.resume = self.note(resume).flatten();
        if let Some(next) = self.resume.map(|cursor| cursor.next_event_index())
            && let Some(first) = self.options.first_available_event.filter(|it| *it > next)
        {
            self.findings.push(Finding::EventsGone { first, next });
        }
        let files = source.files.iter();
        let inside = files.filter(|file| staging::contains(&self.target, file));
        self.findings
            .extend(inside.map(|file| Obstacle::Temporary.at(file)));
    }

    /// Checks that the snapshot, which was read to its end, is the expected one, and whether there is anything to do.
    pub(super) fn check_snapshot(
        &mut self,
        summary: &SnapshotSummary,
        progress: &Progress,
    ) -> Result<(), RestoreError> {
        // Wrong digests come first in the list of findings.
        let earlier = mem::take(&mut self.findings);
        if let Some(got) = summary.content {
            self.compare("content digest", self.options.expect_content, &got);
        }
        self.compare("digest", self.options.expect_digest, &summary.digest);
        self.findings.extend(earlier);
        let listed = self.invalid.iter().flat_map(InvalidBlobs::blobs);
        let mut has_state = self.previous.iter().filter(|it| it.has_state(self.resume));
        if self.findings.is_empty()
            && has_state.any(|it| it.are_invalid(listed.clone().map(|blob| blob.blob_id)))
            && state::holds_tables(&self.target, summary, progress)
        {
            self.action = Action::Nothing;
            self.work_findings.clear();
        }
        self.findings.append(&mut self.work_findings);
        if self.findings.is_empty() && self.action == Action::Replace {
            let previous = self.previous.iter();
            let goes_back = previous.filter_map(|it| it.goes_back(summary.header.epoch()));
            self.warnings.extend(goes_back);
        }
        progress.check().map_err(cannot("read", &self.target))
    }

    /// Checks the free space again if the snapshot has more bytes than its files have, as it is compressed or a stream.
    pub(super) fn check_size(&mut self, files: Option<u64>, snapshot: u64) {
        let more = needed(snapshot).saturating_sub(needed(files.unwrap_or_default()));
        if more > 0 {
            self.needed += more;
            self.findings.retain(|it| !matches!(it, Finding::Space(_)));
            self.findings
                .extend(too_little_space(&self.target, self.needed));
        }
    }

    /// Checks that the target can take a new database, or that its tables can be replaced.
    fn check_target(&mut self) -> Result<(), RestoreError> {
        let target = self.target.clone();
        let parent = filesystem::parent(&target);
        let found = &mut self.findings;
        let unreadable = cannot("read", &target);
        let metadata = |path: &Path| if_exists(fs::metadata(path)).map_err(&unreadable);
        for above in parent.ancestors() {
            if metadata(&above.join("CURRENT"))?.is_some_and(|it| it.is_file()) {
                found.push(Obstacle::IsDatabase.at(above));
                break;
            }
        }
        if target.to_str().is_none() {
            found.push(Obstacle::NotUtf8.at(&target));
            return Ok(());
        }
        let has_current = exists(&target.join("CURRENT"));
        if matches!(has_current, Ok(true)) {
            self.action = Action::Replace;
        }
        // The directory in which the restore makes its first file or directory.
        let dir = match exists(&target).map_err(&unreadable)? {
            true => target.as_path(),
            false => parent,
        };
        let obstacle = match metadata(dir)?.map(|it| it.is_dir()) {
            None if dir == target => Some(Obstacle::Dangling),
            Some(false) if dir == target => Some(Obstacle::NotADirectory),
            None | Some(false) => Some(Obstacle::NoParent),
            Some(true) if is_immutable(dir) => Some(Obstacle::Immutable),
            Some(true) => match filesystem::require_writable_dir(dir).map_err(|it| it.kind()) {
                Err(io::ErrorKind::ReadOnlyFilesystem) => Some(Obstacle::ReadOnly),
                Err(_) => Some(Obstacle::NoPermission),
                Ok(()) => staging::is_held(&target)?.then_some(Obstacle::Busy),
            },
        };
        if let Some(obstacle) = obstacle {
            found.push(obstacle.at(dir));
        } else if has_current.map_err(&unreadable)? {
            let checked = self.check_database();
            self.note(checked);
        } else {
            let other = staging::find_obstacle(&target).map_err(&unreadable)?;
            found.extend(match other {
                None
                | Some(Finding::Path {
                    what: Obstacle::NotEmpty,
                    ..
                }) if self.options.replace_tables => Some(Obstacle::NothingToReplace.at(&target)),
                other => other,
            });
        }
        Ok(())
    }

    /// Checks the database in the target, after taking its lock.
    fn check_database(&mut self) -> Result<(), OpenError> {
        let path = self.target.clone();
        match lock::hold(&path)? {
            Ok(held) => self.lock = Some(held),
            Err(pid) => return Err(OpenError::InUse { path, pid }),
        }
        let reading = OpenOptions {
            wal_recovery: self.options.wal_recovery,
            ..OpenOptions::default()
        };
        let mut warnings = Vec::new();
        let damage = open::examine(&path, &reading, &mut warnings)?;
        if damage.is_torn_tail && self.options.wal_recovery == WalRecovery::Absolute {
            // The node was killed in the midst of a write. The restore cuts the incomplete record off, which the node drops.
            self.options.wal_recovery = WalRecovery::TolerateTornTail;
        }
        let warnings = warnings.into_iter().map(RestoreWarning::Database);
        self.warnings.extend(warnings);
        if self.options.replace_tables {
            self.check_replacement(&path)?;
        }
        Ok(())
    }

    fn check_replacement(&mut self, path: &Path) -> Result<(), OpenError> {
        let current = path.join("CURRENT");
        if is_immutable(&current) {
            self.findings.push(Obstacle::Immutable.at(&current));
        }
        if self.options.keep_old {
            let copied = staging::bytes_to_keep(path, &mut self.work_findings);
            self.needed += copied.map_err(open::unreadable(path))?;
        }
        let manifest = rocksdb_logs::read_manifest(path)?;
        if self.options.wal_recovery == WalRecovery::PointInTime {
            self.findings.extend(logs::examine(path, &manifest)?);
        }
        let families = manifest.families;
        let tables: usize = families.values().map(|family| family.tables.len()).sum();
        let files = tables.min(MAX_OPEN_FILES.into()) as u64;
        self.note(open::require_open_files(path, files));
        for family in families.into_values() {
            match open::require_family_files(path, &family) {
                // The restore replaces this column family, so its files are not needed.
                Err(
                    OpenError::MissingFile { .. }
                    | OpenError::WrongSize { .. }
                    | OpenError::CutTable { .. },
                ) if state::is_replaced(&family.name) => {}
                found => drop(self.note(found)),
            }
            self.note(open::require_known_format(path, &family));
            let known = ["", BYTEWISE, REVERSE].contains(&family.comparator.as_str())
                || state::is_replaced(&family.name);
            if !known && self.options.other_families.of(&family.name).is_none() {
                self.findings.push(Finding::Comparator {
                    path: path.to_path_buf(),
                    family: family.name,
                    comparator: family.comparator,
                });
            }
        }
        Ok(())
    }

    /// Finds the obstacles that do not matter if the target already has the tables of this snapshot of `length` bytes.
    fn check_work(&mut self, length: u64) {
        let replaces = self.action == Action::Replace;
        if replaces && !self.options.replace_tables {
            self.work_findings.push(Obstacle::Exists.at(&self.target));
        } else if replaces
            && self.resume.is_none()
            && !self.options.without_cursor
            && !(self.findings.iter()).any(|it| matches!(it, Finding::Cursor(_)))
        {
            self.work_findings.push(CursorError::Unknown.into());
        }
        // The largest file holds the sorted objects. For a small snapshot, it is one of the database's own.
        let largest = sorted(length).saturating_add(1 << 20);
        let limited = limits::require_for_writing(largest).map_err(OpenError::from);
        self.work_findings.extend(limited.err().map(Finding::from));
    }
}
