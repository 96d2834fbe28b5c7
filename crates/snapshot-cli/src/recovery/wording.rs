//! Words the warnings about a snapshot and the database that it is restored to. Nothing here does
//! I/O.

use std::path::Path;

use snapshot_format::Versioned;
use snapshot_store::restore::{Finding, Preflight, RestoreReport, RestoreWarning};

use super::Request;
use super::list::Marks;
use super::missing_marks::{self, AGGREGATE};
use super::warning::Warning;
use crate::hint::quoted_path;
use crate::output::{Escaped, counted, joined};

pub(super) const EXPIRED: &str = "the snapshot has none of the node's sampled blobs, which is \
    normal only if the node was stopped until they expired";

const CONFIRM: &str = "confirm that the snapshot is from the node's network";

type Report = Versioned<RestoreReport>;

/// The number of unknown column families that a warning names. Each shard may have one.
const MAX_FAMILIES: usize = 20;

/// The warnings about what the restore will lose or leave out. They come before anything changes.
pub(super) fn before_change(preflight: &Preflight, marks: &Marks) -> Vec<Warning> {
    let mut warnings = of_overlooked(preflight.warnings.iter());
    for mark in &marks.removed {
        warnings.push(Warning::from(format!(
            "--replace-marks removes the node's mark of the blob {} from epoch {}, which the list \
             does not have",
            mark.blob_id, mark.epoch
        )));
    }
    warnings
}

/// Words those `warnings` that are about parts of the target which the restore cannot take over.
pub(super) fn of_overlooked<'a>(
    warnings: impl Iterator<Item = &'a RestoreWarning>,
) -> Vec<Warning> {
    let word = |warning: &RestoreWarning| match warning {
        RestoreWarning::Unread { family, cause } => Some(Warning::from(format!(
            "{family} of the previous database cannot be read completely ({cause}): {}",
            effect_of_unread(family)
        ))),
        RestoreWarning::UnknownFamilies { names } => Some(unknown_families(names)),
        RestoreWarning::WrongDirectory { cause } => Some(Warning::needing(
            format!(
                "{}; a new database here has none of its slivers",
                Escaped(cause)
            ),
            "check that the path is the node's storage_path, and that no files belong in it"
                .to_owned(),
        )),
        _ => None,
    };
    warnings.filter_map(word).collect()
}

fn unknown_families(names: &[String]) -> Warning {
    let mut listed = joined(names.iter().take(MAX_FAMILIES), ", ");
    if let Some(others @ 1..) = names.len().checked_sub(MAX_FAMILIES) {
        listed += &format!(" and {others} more");
    }
    Warning::needing(
        format!(
            "this program does not know these column families, which a repair leaves as they are \
             while it moves the event cursor: {}; if events update them, they no longer match it",
            Escaped(listed)
        ),
        "check whether a newer version of this program knows those column families".to_owned(),
    )
}

/// The warnings that a dry run can give without the rows of the snapshot.
pub(super) fn before_download(
    request: &Request<'_>,
    preflight: &Preflight,
    marks: &Marks,
) -> Vec<Warning> {
    let mut warnings = of_database(request, &preflight.target, &preflight.warnings);
    warnings.extend(missing_marks::warning(request, marks, &preflight.warnings));
    warnings
}

/// The warnings about a snapshot that was read to its end. `is_possible` is false if the restore
/// has obstacles.
pub(super) fn after_reading(
    request: &Request<'_>,
    report: &Report,
    marks: &Marks,
    is_proven: bool,
    is_possible: bool,
) -> Vec<Warning> {
    let mut warnings = of_database(request, &report.target, &report.warnings);
    let mut warn = |text: String| warnings.push(text.into());
    if report.contradictory_objects > 0 && is_proven {
        let problem = contradictions(report);
        warn(format!(
            "{problem}, and compare the content digests of several nodes"
        ));
    }
    if report.ended_objects > 0 {
        warn(format!(
            "{} had ended when epoch {} started: the snapshot was not taken directly after garbage \
             collection, or has the wrong epoch",
            counted(report.ended_objects, "object"),
            report.snapshot.header.epoch()
        ));
    }
    if report.deleted_objects > 0 {
        warn(format!(
            "the snapshot has {} marked as deleted, so it was not taken directly after garbage \
             collection; aggregate_blob_info does not count such objects",
            counted(report.deleted_objects, "object")
        ));
    }
    // A missing event cursor may be one of the obstacles.
    if is_possible && report.next_event_index.is_none() {
        warn(
            "a node cannot resume from these tables: the snapshot has no event cursor, so \
             event_cursor and latest_handled_event_index are empty; restore with \
             --event-tx-digest, --event-seq and --next-event-index, or use a snapshot that a node \
             wrote"
                .to_owned(),
        );
    }
    warnings.extend(missing_marks::warning(request, marks, &report.warnings));
    warnings
}

pub(super) fn contradictions(report: &Report) -> String {
    format!(
        "in {}, an object was certified before it was registered, so the snapshot is probably \
         corrupt: get it from another node",
        counted(report.contradictory_objects, "row")
    )
}

/// Words the library's `warnings` about the database `db`.
fn of_database(request: &Request<'_>, db: &Path, warnings: &[RestoreWarning]) -> Vec<Warning> {
    let mut worded: Vec<Warning> = warnings
        .iter()
        .filter_map(|warning| word(request, db, warning))
        .collect();
    worded.extend(of_stale_files(warnings, request.dry_run));
    worded
}

/// Returns `None` for a warning that is reported elsewhere.
fn word(request: &Request<'_>, db: &Path, warning: &RestoreWarning) -> Option<Warning> {
    let worded = match warning {
        RestoreWarning::TakenLate { objects } => Warning::needing(
            format!(
                "the snapshot has {} from after the epoch began, so it was taken too late, and a \
                 node that resumes from it processes some events twice and may crash",
                counted(*objects, "object")
            ),
            "restore a snapshot that was taken at the epoch boundary".to_owned(),
        ),
        RestoreWarning::Owner { path } => Warning::needing(
            format!(
                "cannot set the owner and group of the new files in {}, because this user is not \
                 permitted to",
                Escaped(path.display())
            ),
            format!(
                "run `sudo chown -R walrus:walrus {}`, with the node's user and group",
                Escaped(quoted_path(path))
            ),
        ),
        RestoreWarning::Database(warning) => Warning::from(warning.to_string()),
        RestoreWarning::GoesBack { database, snapshot } => Warning::from(format!(
            "the snapshot is from epoch {snapshot}, but the node was in epoch {database}: the node \
             goes back by {}, and must replay all later events before it is Active; use the \
             snapshot of epoch {database} to avoid this",
            counted(database.0.saturating_sub(snapshot.0).into(), "epoch")
        )),
        // Without the option, this is an obstacle.
        &RestoreWarning::OtherBlobs { known, found } if request.allow_other_blobs => {
            let path = db.to_path_buf();
            let problem = Escaped(Finding::OtherBlobs { path, known, found });
            Warning::needing(problem, CONFIRM.to_owned())
        }
        RestoreWarning::ExpiredBlobs => Warning::needing(EXPIRED, CONFIRM.to_owned()),
        RestoreWarning::CleanupFailed { cause } => Warning::from(format!(
            "the tables are restored, but the cleanup failed: {}; the node can start, and the same \
             command retries the cleanup until then",
            Escaped(cause)
        )),
        RestoreWarning::Leftover { path, old_database } => leftover(path, old_database.as_deref()),
        _ => return None,
    };
    Some(worded)
}

/// The warning about the working directory `path`, which may contain the `old_database`.
fn leftover(path: &Path, old_database: Option<&Path>) -> Warning {
    let advice = match old_database {
        Some(old) => format!(
            "{} is the previous database, so delete it only when the node is Active",
            Escaped(old.display())
        ),
        None => "the node does not need it".to_owned(),
    };
    let path = Escaped(path.display());
    Warning::from(format!("a restore has left {path}: {advice}"))
}

/// What it means for the node that the column `family` of its database cannot be read.
fn effect_of_unread(family: &str) -> &'static str {
    match family {
        AGGREGATE => {
            "marks of invalid blobs in the unread rows are lost unless the snapshot or a list has \
             them, and the node's blobs are listed from the metadata column family instead"
        }
        "metadata" => {
            "the node will not delete the data of some expired blobs, and may fail when it reads \
             metadata, which a restore does not replace; if it fails, restore to a new directory"
        }
        _ => "the restore replaces it",
    }
}

/// One warning for all of the node's snapshots and checkpoints that the restore renames.
fn of_stale_files(warnings: &[RestoreWarning], dry_run: bool) -> Option<Warning> {
    let mut stale = warnings.iter().filter_map(|warning| match warning {
        RestoreWarning::StaleArtifact { path, renamed } => Some((path, renamed)),
        _ => None,
    });
    let (path, renamed) = stale.next()?;

    let others = match stale.count() {
        0 => String::new(),
        count => format!(", like {} next to it", counted(count as u64, "other file")),
    };
    let verb = if dry_run { "would be" } else { "is" };
    Some(Warning::from(format!(
        "{} {verb} renamed to {}{others}, so that the node does not use it: it may come from wrong \
         tables; remove it when the node is Active",
        Escaped(path.display()),
        Escaped(renamed.display())
    )))
}
