//! The state of a running check, and its last step, which checks the event cursors.

use std::collections::BTreeMap;
use std::io;

use node_tables::{
    AnyFamily, ColumnFamily, EVENT_CURSOR_KEY, LATEST_HANDLED_EVENT_INDEX_KEY, StoredEventCursor,
};
use snapshot_file::Progress;
use snapshot_format::{ContentHasher, FormatVersion, SectionId, Versioned};

use super::report::{AnyViolation, CheckError, CheckOptions, CheckReport, Problem};
use crate::database::Database;
use crate::plan::KeyRange;
use crate::scan::{RangeScan, RowCursor as _, ScanError};

/// Why a check ended early. The [`CheckError`] names the path as well.
#[derive(Debug, thiserror::Error)]
pub(super) enum Cause {
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error(transparent)]
    Sort(#[from] io::Error),
}

pub(super) struct Checker<'a> {
    pub(super) database: &'a Database,
    pub(super) options: &'a CheckOptions,
    pub(super) progress: &'a Progress,
    pub(super) version: FormatVersion,
    /// Computes the content digest. `None` if no digest is wanted, or after a row that a snapshot
    /// cannot hold.
    pub(super) content: Option<ContentHasher>,
    /// Whether a row of an object cannot be read. It may belong to any blob.
    pub(super) has_unreadable_objects: bool,
    /// The number of rows in each section that was checked.
    pub(super) rows: BTreeMap<SectionId, u64>,
    pub(super) report: CheckReport,
    pub(super) on_violation: &'a mut dyn FnMut(AnyViolation),
}

impl<'a> Checker<'a> {
    pub(super) fn new(
        database: &'a Database,
        options: &'a CheckOptions,
        progress: &'a Progress,
        on_violation: &'a mut dyn FnMut(AnyViolation),
    ) -> Self {
        Self {
            database,
            options,
            progress,
            version: FormatVersion::V1,
            content: None,
            has_unreadable_objects: false,
            rows: BTreeMap::new(),
            report: CheckReport::default(),
            on_violation,
        }
    }

    /// Returns the report, or the error with which the steps of the check have ended.
    pub(super) fn finish(
        mut self,
        checked: Result<(), Cause>,
    ) -> Result<Versioned<CheckReport>, CheckError> {
        self.rows.insert(SectionId::Marks, self.report.invalid_rows);
        let rows_in = |section| self.rows.get(&section).copied().unwrap_or(0);
        let counts = Versioned::from_counts(self.version, rows_in);

        match checked {
            Ok(()) => Ok(counts.map(|rows| CheckReport {
                rows,
                content: self.content.map(ContentHasher::finish),
                ..self.report
            })),
            Err(Cause::Scan(source)) => {
                let path = self.database.path().to_path_buf();
                Err(CheckError::Scan { path, source })
            }
            Err(Cause::Sort(source)) => {
                let dir = self.options.scratch.clone();
                Err(CheckError::Spill { dir, source })
            }
        }
    }

    /// Counts a violation, and passes it to the caller.
    pub(super) fn found(&mut self, family: impl Into<AnyFamily>, key: &[u8], problem: Problem) {
        self.report.violations += 1;
        (self.on_violation)(AnyViolation {
            family: family.into(),
            key: key.to_vec(),
            problem,
        });
    }

    /// Checks the two tables that have a single row.
    pub(super) fn check_cursors(&mut self) -> Result<(), Cause> {
        let family = ColumnFamily::EventCursor;
        let key = EVENT_CURSOR_KEY;
        if let Some(value) = self.single(family, key)? {
            match StoredEventCursor::decode(&value) {
                Ok(cursor) => self.report.next_event_index = Some(cursor.next_event_index()),
                Err(error) => self.found(family, key, Problem::Value(error)),
            }
        }

        let family = ColumnFamily::LatestHandledEventIndex;
        let key = LATEST_HANDLED_EVENT_INDEX_KEY;
        if let Some(value) = self.single(family, key)? {
            match value.as_slice().try_into().map(u64::from_le_bytes) {
                Ok(index) => self.report.latest_handled_event_index = Some(index),
                Err(_) => self.found(family, key, Problem::IndexLength { got: value.len() }),
            }
        }

        // The two indexes are not compared. Either may be ahead: the cursor moves over events in
        // order, and waits for each blob that is still being fetched.
        Ok(())
    }

    /// The value of `key`, the only one that the table should have.
    fn single(&mut self, family: ColumnFamily, key: &[u8]) -> Result<Option<Vec<u8>>, Cause> {
        let mut scan = RangeScan::new(self.database, family, &KeyRange::default())?;
        let mut value = None;
        while let Some((found, row)) = scan.next()? {
            if found == key {
                value = Some(row.to_vec());
            } else {
                self.found(family, found, Problem::UnknownKey);
            }
        }
        Ok(value)
    }
}
