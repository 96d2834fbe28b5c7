//! The plan of a restore, and its obstacles. The checks of the snapshot and the estimate of disk
//! space are here; the checks of the database are in `target`.

use std::mem;
use std::path::{Path, PathBuf};
use std::time::Duration;

use node_tables::StoredEventCursor;
use snapshot_file::SnapshotSummary;
use snapshot_file::space::{self, SpaceError};

use crate::database::OpenError;
use crate::limits;
use crate::restore::error::{Finding, Obstacle, RestoreError};
use crate::restore::options::{CursorError, RestoreOptions};
use crate::restore::report::{Action, RestoreWarning};
use crate::restore::source::Source;
use crate::restore::workdir::staging;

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
    pub(super) wal_bytes: u64,
    pub(super) wal_time: Duration,
    pub(super) metadata_bytes: u64,
    pub(super) backup: Option<PathBuf>,
    /// All obstacles.
    pub findings: Vec<Finding>,
    /// What the user should know about the database in the target.
    pub warnings: Vec<RestoreWarning>,
    /// The position at which a node resumes.
    pub(in crate::restore) resume: Option<StoredEventCursor>,
    /// Obstacles that do not matter if the database has these tables already. That is known once
    /// the snapshot was read.
    pub(in crate::restore) work_findings: Vec<Finding>,
}

impl Preflight {
    pub(in crate::restore) fn new(target: PathBuf) -> Self {
        Self {
            action: Action::Create,
            needed: needed_space(0),
            available: space::available(&target).ok(),
            wal_bytes: 0,
            wal_time: Duration::ZERO,
            metadata_bytes: 0,
            backup: None,
            findings: Vec::new(),
            warnings: Vec::new(),
            resume: None,
            work_findings: Vec::new(),
            target,
        }
    }

    /// The size of the target's WAL in bytes.
    #[must_use]
    pub const fn wal_bytes(&self) -> u64 {
        self.wal_bytes
    }

    /// The time that one pass over the WAL took.
    #[must_use]
    pub const fn wal_time(&self) -> Duration {
        self.wal_time
    }

    /// The size of the target's blob metadata in bytes if the restore has to read it, and else 0.
    #[doc(hidden)]
    #[must_use]
    pub const fn metadata_bytes(&self) -> u64 {
        self.metadata_bytes
    }

    /// Where the old database will be, if it is kept.
    #[must_use]
    pub fn kept(&self) -> Option<&Path> {
        self.backup.as_deref()
    }

    pub(in crate::restore) fn require_clear(&mut self) -> Result<(), RestoreError> {
        if self.findings.is_empty() {
            return Ok(());
        }
        let findings = mem::take(&mut self.findings);
        Err(RestoreError::Refused { findings })
    }

    /// Turns the `work_findings` into obstacles, once it is certain that tables must be written.
    pub(in crate::restore) fn add_work_findings(&mut self) {
        self.findings.append(&mut self.work_findings);
    }

    /// Returns the value of `result`. An error is added to the findings instead, so that the user
    /// learns of all obstacles at once.
    pub(super) fn note<T, E: Into<Finding>>(&mut self, result: Result<T, E>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.findings.push(error.into());
                None
            }
        }
    }

    /// Adds a finding if `what` of the snapshot is not the `expected` one.
    fn compare<T: PartialEq + ToString>(
        &mut self,
        what: &'static str,
        expected: Option<T>,
        got: &T,
    ) {
        if let Some(expected) = expected
            && expected != *got
        {
            self.findings.push(Finding::Unexpected {
                what,
                expected: expected.to_string(),
                got: got.to_string(),
            });
        }
    }

    /// Checks that the header is the expected one, and that a node can resume from it.
    pub(in crate::restore) fn check_header(&mut self, source: &Source, options: &RestoreOptions) {
        // These findings come before the findings about the target.
        let earlier = mem::take(&mut self.findings);
        self.compare("epoch", options.expect_epoch, &source.header().epoch());

        let resume = options.cursor.resume(source.header());
        self.resume = self.note(resume).flatten();
        if let Some(next) = self.resume.map(|cursor| cursor.next_event_index())
            && let Some(first) = options.first_available_event
            && first > next
        {
            self.findings.push(Finding::EventsGone { first, next });
        }

        for file in &source.files {
            if staging::contains(&self.target, file) {
                self.findings.push(Obstacle::Temporary.at(file));
            }
        }

        self.findings.extend(earlier);
    }

    /// Checks that the snapshot, which was read to its end, is the expected one.
    pub(in crate::restore) fn check_digests(
        &mut self,
        summary: &SnapshotSummary,
        options: &RestoreOptions,
    ) {
        // Wrong digests come first in the list of findings.
        let earlier = mem::take(&mut self.findings);
        if let Some(got) = summary.content {
            self.compare("content digest", options.expect_content, &got);
        }
        self.compare("digest", options.expect_digest, &summary.digest);
        self.findings.extend(earlier);
    }

    /// Checks that `needed` bytes are free. The result replaces any earlier one.
    pub(super) fn check_space(&mut self) {
        self.findings
            .retain(|finding| !matches!(finding, Finding::Space(_)));
        if let Some(finding) = too_little_space(&self.target, self.needed) {
            self.findings.push(finding);
        }
    }

    /// Adds the space for `size` more bytes of rows to what is needed, and checks the free space.
    pub(in crate::restore) fn add_space_for(&mut self, size: u64) {
        self.correct_space(0, size);
    }

    /// Checks the free space again if `actual` bytes of rows are restored, and only `estimated`
    /// bytes were known before.
    pub(in crate::restore) fn correct_space(&mut self, estimated: u64, actual: u64) {
        let more = needed_space(actual).saturating_sub(needed_space(estimated));
        if more > 0 {
            self.needed += more;
            self.check_space();
        }
    }

    /// Finds the obstacles that do not matter if the target already has the tables of this snapshot
    /// of `length` bytes.
    pub(in crate::restore) fn check_work(&mut self, options: &RestoreOptions, length: u64) {
        let replaces_tables = self.action == Action::Replace && options.replace_tables;
        let loses_cursor = replaces_tables && self.resume.is_none();
        let has_cursor_finding = self
            .findings
            .iter()
            .any(|finding| matches!(finding, Finding::Cursor(_)));
        if loses_cursor && !options.without_cursor && !has_cursor_finding {
            self.work_findings.push(CursorError::Unknown.into());
        }

        // The largest file holds the sorted objects. For a small snapshot, it is one of the
        // database's own.
        let largest_file = sorted(length).saturating_add(1 << 20);
        if let Err(error) = limits::require_for_writing(largest_file) {
            self.work_findings.push(OpenError::from(error).into());
        }
    }
}

/// The obstacle if fewer than `needed` bytes are free. There is none if the file system does not
/// report its free space.
pub(in crate::restore) fn too_little_space(target: &Path, needed: u64) -> Option<Finding> {
    match space::require(target, needed) {
        Err(error @ SpaceError::TooLittle { .. }) => Some(Finding::Space(error)),
        _ => None,
    }
}

/// An upper estimate of the number of objects in a snapshot of `length` bytes: all have the
/// shortest row, of about 110 bytes.
const fn objects(length: u64) -> u64 {
    length / 110
}

/// The size of the sorted objects in bytes.
const fn sorted(length: u64) -> u64 {
    objects(length).saturating_mul(125)
}

/// An upper estimate of the disk space in bytes that the restore of a snapshot of `length` bytes
/// needs: for the tables as SST files, which are hardly larger than the snapshot, for the sorted
/// objects, and for the tables that follow from them. A mark of 80 bytes needs less than its share:
/// 77 bytes when it is sorted, and a row of about 100 bytes.
#[must_use]
pub fn needed_space(length: u64) -> u64 {
    let tables = length.saturating_add(sorted(length));
    tables.saturating_add(yet_needed(length))
}

/// The part of that space for what is written after the snapshot's own rows, with 16 MiB for the
/// database's own files.
pub(in crate::restore) fn yet_needed(length: u64) -> u64 {
    // 170 bytes are a row of `aggregate_blob_info` with its key, and its share of index and filter.
    let aggregate = objects(length).saturating_mul(170);
    (length / 16)
        .saturating_add(aggregate)
        .saturating_add(16 << 20)
}
