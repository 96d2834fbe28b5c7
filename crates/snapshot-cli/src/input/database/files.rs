//! Whether a node can start on a database, as far as its files show.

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
    Restoring,
    Wiping,
    Interrupted,
}

pub(crate) struct FilesCheck {
    pub(crate) condition: FilesCondition,
    /// The condition for people: `problem`, if there is one.
    pub(crate) text: String,
    pub(crate) problem: Option<String>,
    /// The error behind the `problem` of a damaged database.
    pub(crate) damage: Option<OpenError>,
    pub(crate) warnings: Vec<OpenWarning>,
    /// `Some` if the database is complete.
    pub(crate) complete: Option<Inspection>,
}

/// Examines the database `db` without opening it.
pub(crate) fn check_files(db: &Path, meter: Meter) -> Result<FilesCheck> {
    let inspection = match meter.stages(|progress| Inspection::of(db, progress)) {
        Ok(inspection) => inspection,
        Err(RestoreError::Open(error)) if error.is_verdict() => {
            let problem = Some(one_line(&error));
            return Ok(FilesCheck {
                damage: Some(error),
                ..FilesCheck::new(FilesCondition::Damaged, "", problem)
            });
        }
        Err(error) => {
            // The files of a running node come and go, so no option lets this check run on them.
            let mut error = CliError::from(error);
            error.advice.omit("allow-live");
            return Err(error);
        }
    };

    Ok(match &inspection.condition {
        Condition::Whole { warnings } => {
            require_readable(db)?;
            // A checkpoint's WAL may end within the next write, which is all that was tolerated.
            let mut warnings = warnings.clone();
            if rocksdb_logs::is_checkpoint(db) && db.join(BoundaryRecord::FILE).exists() {
                warnings.retain(|warning| !matches!(warning, OpenWarning::DamagedWal { .. }));
            }
            FilesCheck {
                warnings,
                complete: Some(inspection),
                ..FilesCheck::new(FilesCondition::Complete, "complete", None)
            }
        }
        Condition::Absent => {
            let problem = match inspection.unusual_contents() {
                Some(contents) => Some(contents.to_string()),
                None => file_in_place_of(db).map(|wrong| wrong.to_string()),
            };
            FilesCheck::new(FilesCondition::Missing, "there is no database", problem)
        }
        Condition::Restoring => {
            let text = "a restore is running: wait until it has finished";
            FilesCheck::new(FilesCondition::Restoring, text, None)
        }
        Condition::Wiping => {
            let problem = unfinished_wipe(db).map(|finding| finding.to_string());
            FilesCheck::new(FilesCondition::Wiping, "", problem)
        }
        // `Condition::Unnamed`. The enum is non-exhaustive.
        _ => {
            let text = "a restore was interrupted: run the same command again";
            FilesCheck::new(FilesCondition::Interrupted, text, None)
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
    /// `text` describes the condition if there is no `problem`.
    fn new(condition: FilesCondition, text: &str, problem: Option<String>) -> Self {
        Self {
            condition,
            text: problem.clone().unwrap_or_else(|| text.to_owned()),
            problem,
            damage: None,
            warnings: Vec::new(),
            complete: None,
        }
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
