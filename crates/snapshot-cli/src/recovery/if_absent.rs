//! `bootstrap --if-absent`: decides whether the node already has a database.
//!
//! This runs before each start of a node. Without a database, the recovery goes ahead. With a
//! database that the node can resume from, nothing is done. Any other database is an error: it may
//! have slivers, so only the operator may replace it.

use std::path::Path;

use snapshot_store::restore::{self, Destination, RestoreError, RestoreOptions};
use snapshot_store::{OpenError, WalRecovery};

use super::Reporter;
use super::download::Download;
use super::target::require_mounted;
use crate::advice::command_line::cited;
use crate::advice::procedure::{Evidence, Procedure};
use crate::advice::storage_dir::has_database;
use crate::error::{CliError, FailureKind, Result, evidence_in};
use crate::input::history::{
    ADVICE_IF_INCOMPLETE, INCOMPLETE_HISTORY, RISK_IF_INCOMPLETE, describe_unknown_pool,
};
use crate::input::{FilesCondition, NodeDatabase, check_files};
use crate::interrupt::signal_behind;
use crate::output::one_line;

enum Database {
    /// A running node has it open.
    InUse,
    Resumable {
        next_event: u64,
    },
    /// With the cause.
    Unusable(String),
}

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

    let unusable = |cause: String, evidence| {
        let command = |options: &str| cited(&format!("{again} {options}"));
        CliError::new(FailureKind::Database, cause)
            .context(format_args!(
                "{} has a database, but a node cannot resume from it",
                db.display()
            ))
            .advise(Procedure::choose(db, evidence).advice(command))
    };

    match examine(db, reporter)? {
        Database::InUse => {
            let Some(cause) = check_running(db, reporter)? else {
                return Ok(true);
            };
            Err(unusable(cause, Evidence::Inconclusive))
        }
        Database::Resumable { next_event } => {
            if !dry_run {
                Download::of(db).remove_leftover(db, next_event, reporter);
            }
            Ok(true)
        }
        Database::Unusable(cause) => Err(unusable(cause, check_repair(db, reporter))),
    }
}

fn examine(db: &Path, reporter: Reporter<'_>) -> Result<Database> {
    let files = match check_files(db, reporter.meter) {
        Ok(files) => files,
        Err(error) => {
            return match error.cause() {
                Some(RestoreError::Open(OpenError::InUse { .. })) => Ok(Database::InUse),
                Some(RestoreError::Open(_)) => Ok(Database::Unusable(one_line(&error))),
                _ => Err(error),
            };
        }
    };
    if files.condition == FilesCondition::Restoring {
        return Err(CliError::new(FailureKind::Restore, files.text).context(db.display()));
    }

    let Some(database) = files.complete else {
        return Ok(Database::Unusable(files.text));
    };

    let status = database.node_status().unwrap_or_default();
    let is_incomplete = status.is_some_and(|status| status.has_incomplete_history());
    let unknown_pool = database.unknown_pool().as_ref().map(describe_unknown_pool);
    if let Some(cause) = check_history(is_incomplete, unknown_pool, reporter) {
        return Ok(Database::Unusable(cause));
    }

    Ok(match database.next_event_index() {
        Ok(Some(next_event)) => Database::Resumable { next_event },
        Ok(None) => Database::Unusable("it has no event cursor".to_owned()),
        Err(error) => Database::Unusable(one_line(&error)),
    })
}

/// As [`check_history`], for a running node. It may be between two panics, because systemd
/// restarts it.
fn check_running(db: &Path, reporter: Reporter<'_>) -> Result<Option<String>> {
    match NodeDatabase::read(db, &[], WalRecovery::TolerateTornTail, reporter.meter) {
        Ok(database) => Ok(check_history(
            database.position.has_incomplete_history,
            database.unknown_pool(),
            reporter,
        )),
        Err(error) if signal_behind(&error).is_some() => Err(error),
        // The node has opened this database, so the failure is no evidence against it.
        Err(error) => {
            let cause = one_line(&error);
            reporter.note(format_args!(
                "the running node's history is not checked: {cause}"
            ));
            Ok(None)
        }
    }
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
            "the node {INCOMPLETE_HISTORY}; {RISK_IF_INCOMPLETE}: {ADVICE_IF_INCOMPLETE}"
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
