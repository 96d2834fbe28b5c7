//! Checks whether a node can start on a database, by examining the database's files.

use std::fs::{self, File};
use std::path::Path;

use serde::Serialize;
use snapshot_file::BoundaryRecord;
use snapshot_store::restore::{Condition, Inspection, RestoreError, unfinished_wipe};
use snapshot_store::{OpenError, OpenWarning};

use crate::advice::file_kind::{FileKind, WrongKind};
use crate::error::{CliError, Result};
use crate::output::{Meter, one_line};

/// The state of a database's files, as `--json` names it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FilesCondition {
    Complete,
    Damaged,
    Missing,
    /// A restore is running.
    Restoring,
    /// Walrus's `db-tool` has not finished wiping the database.
    Wiping,
    /// A restore was killed before it finished.
    Interrupted,
}

pub(crate) struct FilesCheck {
    pub(crate) condition: FilesCondition,
    /// A description of the condition. It equals `problem` if there is a problem.
    pub(crate) text: String,
    /// Details about the damage, the unfinished wipe, or the files that were found in place of a
    /// database.
    pub(crate) problem: Option<String>,
    /// The error that caused the `problem` of a damaged database.
    pub(crate) damage: Option<OpenError>,
    pub(crate) warnings: Vec<OpenWarning>,
    /// `Some` if the database is complete.
    pub(crate) complete: Option<Inspection>,
}

/// Examines the database `db` without opening it.
pub(crate) fn check_files(db: &Path, meter: Meter) -> Result<FilesCheck> {
    let inspection = match meter.stages(|progress| Inspection::of(db, progress)) {
        Ok(inspection) => inspection,
        // This error proves that the database is corrupt or incomplete.
        Err(RestoreError::Open(error)) if error.is_verdict() => {
            let problem = Some(one_line(&error));
            return Ok(FilesCheck {
                damage: Some(error),
                ..FilesCheck::with_problem(FilesCondition::Damaged, problem)
            });
        }
        Err(error) => {
            // Do not suggest `--allow-live`. This check cannot examine a running node even with
            // that option, because the node keeps creating and deleting files.
            let mut error = CliError::from(error);
            error.advice.omit("allow-live");
            return Err(error);
        }
    };

    Ok(match &inspection.condition {
        Condition::Whole { warnings } => {
            require_readable(db)?;
            // The hook may take its checkpoint while the node is appending to the WAL, so an
            // incomplete last record is normal there. Worse damage would have been an error.
            let mut warnings = warnings.clone();
            let is_from_hook =
                rocksdb_logs::is_checkpoint(db) && db.join(BoundaryRecord::FILE).exists();
            if is_from_hook {
                warnings.retain(|warning| !matches!(warning, OpenWarning::DamagedWal { .. }));
            }
            FilesCheck {
                warnings,
                complete: Some(inspection),
                ..FilesCheck::new(FilesCondition::Complete, "complete")
            }
        }
        Condition::Absent => {
            let problem = match inspection.unusual_contents() {
                Some(contents) => Some(contents.to_string()),
                None => file_in_place_of(db).map(|wrong| wrong.to_string()),
            };
            if problem.is_some() {
                FilesCheck::with_problem(FilesCondition::Missing, problem)
            } else {
                FilesCheck::new(FilesCondition::Missing, "there is no database")
            }
        }
        Condition::Restoring => {
            let text = "a restore is running: wait until it has finished";
            FilesCheck::new(FilesCondition::Restoring, text)
        }
        Condition::Wiping => {
            let problem = unfinished_wipe(db).map(|finding| finding.to_string());
            FilesCheck::with_problem(FilesCondition::Wiping, problem)
        }
        // Only `Condition::Unnamed`, an interrupted restore, remains. The wildcard is needed
        // because the enum is non-exhaustive.
        _ => {
            let text = "a restore was interrupted: run the same command again";
            FilesCheck::new(FilesCondition::Interrupted, text)
        }
    })
}

/// Describes the file at `db`, if there is a file where the database should be.
fn file_in_place_of(db: &Path) -> Option<WrongKind> {
    if !db.is_file() {
        return None;
    }
    WrongKind::new(db, FileKind::of(db), FileKind::Database)
}

impl FilesCheck {
    fn new(condition: FilesCondition, text: &str) -> Self {
        Self {
            condition,
            text: text.to_owned(),
            problem: None,
            damage: None,
            warnings: Vec::new(),
            complete: None,
        }
    }

    /// Replaces the result, because the caller has found a `problem` that the files do not show.
    pub(crate) fn set_damaged(&mut self, problem: String) {
        *self = Self::with_problem(FilesCondition::Damaged, Some(problem));
    }

    fn with_problem(condition: FilesCondition, problem: Option<String>) -> Self {
        let check = Self::new(condition, problem.as_deref().unwrap_or_default());
        Self { problem, ..check }
    }
}

/// Rejects a database with data files that this user may not read. Their names and sizes alone do
/// not show that a node can read them.
fn require_readable(db: &Path) -> Result<()> {
    let Ok(files) = fs::read_dir(db) else {
        return Ok(());
    };
    for file in files.flatten() {
        let path = file.path();
        let extension = path.extension().unwrap_or_default();
        if extension == "sst" || extension == "blob" {
            File::open(&path).map_err(|source| OpenError::Unreadable { path, source })?;
        }
    }
    Ok(())
}
