//! `bootstrap --if-absent`: decides whether the node already has a database.
//!
//! This runs before each start of a node. Without a database, the recovery goes ahead. With a
//! database that the node can resume from, nothing is done. Any other database is an error: it may
//! have slivers, so only the operator may replace it.

use std::path::Path;

use node_tables::{ColumnFamily, NodeStatus};
use snapshot_store::merge::MergeFailure;
use snapshot_store::restore::{self, Destination, RestoreError, RestoreOptions};
use snapshot_store::{OpenError, Opener, WalRecovery};

use super::Reporter;
use super::download::Download;
use super::target::require_mounted;
use crate::command_line::cited;
use crate::error::{CliError, FailureKind, Result};
use crate::input::history::{ADVICE_IF_INCOMPLETE, INCOMPLETE_HISTORY, describe_unknown_pool};
use crate::input::{FilesCondition, check_files};
use crate::interrupt::{clean_up_on_signals, signal_behind};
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
    if !db.join("CURRENT").is_file() {
        return Ok(false);
    }
    if let Some(finding) = restore::unfinished_wipe(db) {
        return Err(RestoreError::from(finding).into());
    }

    let unusable = |cause: String| {
        CliError::new(FailureKind::Database, cause).context(format_args!(
            "{} has a database, but a node cannot resume from it",
            db.display()
        ))
    };

    match examine(db, reporter)? {
        Database::InUse => {
            let Some(cause) = check_running(db, reporter)? else {
                return Ok(true);
            };
            let repair = cited(&format!("{again} --replace-tables"));
            let advice = format!("stop the node, and replace its tables with {repair}");
            Err(unusable(cause).advise(advice))
        }
        Database::Resumable { next_event } => {
            if !dry_run {
                Download::of(db).remove_leftover(db, next_event, reporter);
            }
            Ok(true)
        }
        Database::Unusable(cause) => {
            Err(unusable(cause).advise(advice_on_unusable(db, again, reporter)))
        }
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

    let has_incomplete_history = matches!(
        database.node_status(),
        Ok(Some(
            NodeStatus::RecoveryCatchUpWithIncompleteHistory { .. }
        ))
    );
    if let Some(cause) = check_history(has_incomplete_history, database.unknown_pool(), reporter) {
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
    // Opening creates temporary directories.
    clean_up_on_signals();
    let read = reporter.meter.stages(|progress| -> Result<_> {
        let opener = Opener {
            path: db,
            column_families: &[ColumnFamily::StoragePoolInfo],
            with_node_state: true,
            spare: None,
            progress,
        };
        let database = opener.open_running(WalRecovery::TolerateTornTail, |_| {})?;
        Ok((database.position()?, database.unknown_pool()))
    });

    match read {
        Ok((position, pool)) => Ok(check_history(
            position.has_incomplete_history,
            pool,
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

/// Returns the cause if the node panics because it lacks earlier events, and warns if it may do so
/// later.
fn check_history(
    is_incomplete: bool,
    unknown_pool: Option<MergeFailure>,
    reporter: Reporter<'_>,
) -> Option<String> {
    if let Some(row) = unknown_pool {
        let cause = describe_unknown_pool(&row);
        if is_incomplete {
            return Some(format!("the node {INCOMPLETE_HISTORY}, and {cause}"));
        }
        return Some(cause);
    }

    if is_incomplete {
        reporter.warn(format_args!(
            "the node {INCOMPLETE_HISTORY}; it can start, but will panic if an older storage pool \
             is extended: {ADVICE_IF_INCOMPLETE}"
        ));
    }
    None
}

/// Suggests a repair, which keeps the slivers, if the preflight checks allow one.
fn advice_on_unusable(db: &Path, again: &str, reporter: Reporter<'_>) -> String {
    let can_repair = |wal_recovery| {
        let replacing = RestoreOptions {
            replace_tables: true,
            wal_recovery,
            ..RestoreOptions::default()
        };
        let preflight = reporter.meter.stages(|progress| {
            Destination::examine_with(db, &replacing, progress)?.require_clear()
        });
        preflight.is_ok()
    };

    let repair = format!("{again} --replace-tables");
    if can_repair(WalRecovery::Absolute) {
        return format!("replace its tables with {}", cited(&repair));
    }
    // This repair loses only the last writes, but a new database would lose all slivers.
    if can_repair(WalRecovery::PointInTime) {
        return format!(
            "discard its WAL from the first unreadable record on, and replace its tables, with {}",
            cited(&format!("{repair} --wal-recovery point-in-time"))
        );
    }
    format!(
        "its tables cannot be replaced as it is, and `{again} --replace-tables --dry-run` shows \
         why; to begin anew, move its files aside as in \"A lost database\" in docs/recovery.md, \
         and run {}",
        cited(again)
    )
}
