//! Whether a node can start on a database, as far as its files show.

use std::fs::{self, File};
use std::path::Path;

use snapshot_store::restore::{Condition, RestoreError, condition, unfinished_wipe};
use snapshot_store::{OpenError, OpenWarning};

use crate::error::Result;
use crate::file_kind::{FileKind, WrongKind};
use crate::output::one_line;

pub(crate) struct FilesCheck {
    /// The word that `--json` prints.
    pub(crate) condition: &'static str,
    /// The condition for people: `problem`, if there is one.
    pub(crate) text: String,
    pub(crate) problem: Option<String>,
    pub(crate) warnings: Vec<OpenWarning>,
}

/// Examines the database `db` without opening it.
pub(crate) fn check_files(db: &Path) -> Result<FilesCheck> {
    let (mut problem, mut warnings) = (None, Vec::new());
    let (condition, text) = match condition(db) {
        Ok(Condition::Whole { warnings: found }) => {
            require_readable(db)?;
            warnings = found;
            ("complete", "complete")
        }
        Ok(Condition::Absent) => {
            let kind = FileKind::of(db).filter(|_| db.is_file());
            problem = WrongKind::new(db, kind, FileKind::Database).map(|it| it.to_string());
            ("missing", "there is no database")
        }
        Ok(Condition::Restoring) => (
            "restoring",
            "a restore is running: wait until it has finished",
        ),
        Ok(Condition::Wiping) => {
            problem = unfinished_wipe(db).map(|finding| finding.to_string());
            ("wiping", "")
        }
        Ok(_) => (
            "interrupted",
            "a restore was interrupted: run the same command again",
        ),
        Err(RestoreError::Open(error)) if error.is_verdict() => {
            problem = Some(one_line(&error));
            ("damaged", "")
        }
        Err(error) => return Err(error.into()),
    };
    Ok(FilesCheck {
        condition,
        text: problem.clone().unwrap_or_else(|| text.to_owned()),
        problem,
        warnings,
    })
}

/// Refuses a database with tables that this user may not read. Their names and sizes alone do not show that a node can.
fn require_readable(db: &Path) -> Result<()> {
    for file in fs::read_dir(db).into_iter().flatten().flatten() {
        let path = file.path();
        let extension = path.extension().unwrap_or_default();
        if extension == "sst" || extension == "blob" {
            File::open(&path).map_err(|source| OpenError::Unreadable { path, source })?;
        }
    }
    Ok(())
}
