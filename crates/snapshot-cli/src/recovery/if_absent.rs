//! `bootstrap --if-absent`: decides whether the node already has a database.
//!
//! This runs before each start of a node. Without a database, the recovery goes ahead. With a
//! database that the node can resume from, nothing is done. Any other database is an error: it may
//! have slivers, so only the operator may replace it.

use std::path::Path;

use snapshot_store::restore::{self, Destination, Diagnosis, Opens, RestoreError, RestoreOptions};
use snapshot_store::{OpenError, WalRecovery};

use super::Reporter;
use super::download::Download;
use super::target::require_mounted;
use crate::advice::procedure::{Evidence, Procedure, remember_node};
use crate::advice::storage_dir::has_database;
use crate::error::{CliError, FailureKind, Result, evidence_in};
use crate::input::history::{
    INCOMPLETE_HISTORY, RISK_IF_INCOMPLETE, advice_if_incomplete, describe_unknown_pool,
};
use crate::input::{FilesCondition, NodeDatabase, check_files};
use crate::interrupt::causing_signal;
use crate::output::one_line;

enum Database {
    /// A running node has it open.
    InUse,
    Resumable {
        next_event: u64,
    },
    /// No node can resume from it, for this cause.
    Unusable(String),
    /// The database fails a check, but RocksDB may open it. A start could make a loss permanent.
    Suspect(String),
}

impl Database {
    fn failing_with(error: &OpenError) -> Self {
        let cause = one_line(error);
        if Diagnosis::of(error).is_some_and(|diagnosis| diagnosis.opens() == Opens::No) {
            return Self::Unusable(cause);
        }
        Self::Suspect(cause)
    }
}

const UNUSABLE: &str = "a node cannot resume from it";
const SUSPECT: &str = "it fails a check";

/// Whether `db` has a database. The advice of an error begins with the command `again`.
pub(crate) fn is_present(
    db: &Path,
    dry_run: bool,
    again: &str,
    reporter: Reporter<'_>,
) -> Result<bool> {
    require_mounted(db)?;
    if !has_database(db) {
        return Ok(false);
    }
    if let Some(finding) = restore::unfinished_wipe(db) {
        return Err(RestoreError::from(finding).into());
    }

    remember_node(db, again);
    let refusal = |verdict: &str, cause: String, evidence| {
        CliError::new(FailureKind::Database, cause)
            .context(format_args!(
                "{} has a database, but {verdict}",
                db.display()
            ))
            .advise(Procedure::choose(db, evidence).to_string())
    };

    match examine(db, reporter)? {
        Database::InUse => match check_running(db, reporter) {
            Ok(None) => Ok(true),
            Ok(Some(cause)) => Err(refusal(UNUSABLE, cause, Evidence::Inconclusive)),
            Err(error) if causing_signal(&error).is_some() => Err(error),
            Err(error) if error.is_checksum_mismatch() => {
                Err(refusal(SUSPECT, one_line(&error), Evidence::Inconclusive))
            }
            // The node has opened this database, so any other failure is no evidence against it.
            Err(error) => {
                let cause = one_line(&error);
                reporter.note(format_args!(
                    "the running node's history is not checked: {cause}"
                ));
                Ok(true)
            }
        },
        Database::Resumable { next_event } => {
            if !dry_run {
                Download::of(db).remove_leftover(db, next_event, reporter);
            }
            Ok(true)
        }
        Database::Unusable(cause) => Err(refusal(UNUSABLE, cause, check_repair(db, reporter))),
        Database::Suspect(cause) => Err(refusal(SUSPECT, cause, check_repair(db, reporter))),
    }
}

fn examine(db: &Path, reporter: Reporter<'_>) -> Result<Database> {
    let files = match check_files(db, reporter.meter) {
        Ok(files) => files,
        Err(error) => {
            return match error.cause() {
                Some(RestoreError::Open(OpenError::InUse { .. })) => Ok(Database::InUse),
                Some(RestoreError::Open(cause)) => Ok(Database::failing_with(cause)),
                _ => Err(error),
            };
        }
    };
    if files.condition == FilesCondition::Restoring {
        return Err(CliError::new(FailureKind::Restore, files.text).context(db.display()));
    }

    if let Some(damage) = &files.damage {
        return Ok(Database::failing_with(damage));
    }
    let Some(database) = files.complete else {
        return Ok(Database::Unusable(files.text));
    };

    let status = match database.node_status() {
        Ok(status) => status,
        Err(error) if error.is_checksum_mismatch() => return Ok(Database::failing_with(&error)),
        // Newer software may have written the status.
        Err(_) => None,
    };
    let is_incomplete = status.is_some_and(|status| status.has_incomplete_history());
    let unknown_pool = match database.unknown_pool() {
        Ok(row) => row.as_ref().map(describe_unknown_pool),
        Err(error) => return Ok(Database::Suspect(one_line(&error))),
    };
    if let Some(cause) = check_history(is_incomplete, unknown_pool, reporter) {
        return Ok(Database::Unusable(cause));
    }

    Ok(match database.next_event_index() {
        Ok(Some(next_event)) => match NodeDatabase::require_tables(db) {
            Ok(()) => Database::Resumable { next_event },
            Err(error) => Database::Suspect(one_line(&error)),
        },
        Ok(None) => Database::Unusable("it has no event cursor".to_owned()),
        Err(error) => Database::Unusable(one_line(&error)),
    })
}

/// As [`check_history`], for a running node. It may be between two panics, because systemd
/// restarts it.
fn check_running(db: &Path, reporter: Reporter<'_>) -> Result<Option<String>> {
    let database = NodeDatabase::read(db, &[], WalRecovery::TolerateTornTail, reporter.meter)?
        .require_intact_status()?;
    Ok(check_history(
        database.position.has_incomplete_history,
        database.unknown_pool()?,
        reporter,
    ))
}

/// Returns the cause if the node panics because it lacks earlier events, and warns if it may fail
/// for that reason.
fn check_history(
    is_incomplete: bool,
    unknown_pool: Option<String>,
    reporter: Reporter<'_>,
) -> Option<String> {
    if let Some(cause) = unknown_pool {
        if is_incomplete {
            return Some(format!("the node {INCOMPLETE_HISTORY}, and {cause}"));
        }
        return Some(cause);
    }

    if is_incomplete {
        reporter.warn(format_args!(
            "the node {INCOMPLETE_HISTORY}; {RISK_IF_INCOMPLETE}: {}",
            advice_if_incomplete()
        ));
    }
    None
}

/// Runs the checks of a repair, which change nothing.
fn check_repair(db: &Path, reporter: Reporter<'_>) -> Evidence {
    let preflight = |wal_recovery| {
        let replacing = RestoreOptions {
            replace_tables: true,
            wal_recovery,
            ..RestoreOptions::default()
        };
        reporter
            .meter
            .stages(|progress| Destination::examine_with(db, &replacing, progress)?.require_clear())
    };

    if preflight(WalRecovery::Absolute).is_ok() {
        return Evidence::Repairable;
    }
    // This repair loses only the last writes, but a new database would lose all slivers.
    match preflight(WalRecovery::PointInTime) {
        Ok(_) => Evidence::RepairableWithWalCut,
        Err(error) => evidence_in(&error),
    }
}
