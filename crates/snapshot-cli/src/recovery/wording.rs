//! Turns the warnings of `snapshot_store::restore` into the warnings that a command prints, and
//! adds advice. Nothing here does I/O.
//!
//! Warnings about *losses*, which are data that the restored database will lack, come before
//! anything changes. The others come after the snapshot has been read. An *obstacle* is a problem
//! that prevents the restore. It is reported as an error, so it is left out here.

use snapshot_format::Versioned;
use snapshot_store::OpenWarning;
use snapshot_store::restore::{Preflight, RestoreReport, RestoreWarning};

use super::Request;
use super::list::MissingMarks;
use super::missing_marks;
use super::warning::Warning;
use crate::advice::hint::quoted_path;
use crate::advice::procedure::WHEN_TO_DELETE;
use crate::advice::verbatim::suggested;
use crate::output::{Escaped, counted};

type Report = Versioned<RestoreReport>;

/// The warnings about what the restore will lose or leave out. They come before anything changes.
pub(super) fn before_change(preflight: &Preflight, marks: &MissingMarks) -> Vec<Warning> {
    let mut warnings = loss_warnings(preflight.warnings.iter());
    for mark in &marks.removed {
        warnings.push(Warning::from(format!(
            "--replace-marks removes the node's mark of the blob {} from epoch {}, which the list \
             does not have",
            mark.blob_id, mark.epoch
        )));
    }
    warnings
}

/// Converts the `warnings` about losses, and skips all others.
pub(super) fn loss_warnings<'a>(
    warnings: impl Iterator<Item = &'a RestoreWarning>,
) -> Vec<Warning> {
    warnings
        .filter(|warning| is_loss(warning))
        .map(Warning::from)
        .collect()
}

const fn is_loss(warning: &RestoreWarning) -> bool {
    matches!(
        warning,
        RestoreWarning::Unread { .. }
            | RestoreWarning::Database(OpenWarning::DamagedWal { .. })
            | RestoreWarning::MetadataAtRisk
            | RestoreWarning::CorruptFile { .. }
            | RestoreWarning::UnknownFamilies { .. }
            | RestoreWarning::WrongDirectory { .. }
    )
}

/// The warnings that a dry run can give without the rows of the snapshot.
pub(super) fn before_download(
    request: &Request<'_>,
    preflight: &Preflight,
    marks: &MissingMarks,
) -> Vec<Warning> {
    let mut warnings = remaining_warnings(request, &preflight.warnings);
    warnings.extend(missing_marks::warning(request, marks, &preflight.warnings));
    warnings
}

/// The warnings about a snapshot that was read to its end. `is_possible` is false if the restore
/// has obstacles.
pub(super) fn after_reading(
    request: &Request<'_>,
    report: &Report,
    marks: &MissingMarks,
    is_proven: bool,
    is_possible: bool,
) -> Vec<Warning> {
    let mut restore_warnings = report.warnings.clone();
    if !is_proven {
        // Without a proof, contradictory objects are an obstacle.
        restore_warnings
            .retain(|warning| !matches!(warning, RestoreWarning::ContradictoryObjects { .. }));
    }

    let mut warnings = remaining_warnings(request, &restore_warnings);
    let mut warn = |text: String| warnings.push(text.into());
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
    // If there are obstacles, they may already include the missing event cursor.
    if is_possible && report.next_event_index.is_none() {
        warn(
            "a node cannot resume from these tables: the snapshot has no event cursor, so a node \
             would erase the tables, or apply old events to them and crash; restore with \
             --event-tx-digest, --event-seq and --next-event-index, or use a snapshot that a node \
             wrote"
                .to_owned(),
        );
    }
    warnings.extend(missing_marks::warning(request, marks, &report.warnings));
    warnings
}

/// Converts the `warnings` that no other part of the output reports.
fn remaining_warnings(request: &Request<'_>, warnings: &[RestoreWarning]) -> Vec<Warning> {
    let mut remaining: Vec<Warning> = warnings
        .iter()
        .filter(|warning| !is_reported_elsewhere(request, warning))
        .map(with_advice)
        .collect();
    remaining.extend(stale_files_warning(warnings, request.dry_run));
    remaining
}

/// Whether other code reports `warning`. The default is false, so that no new kind is overlooked.
const fn is_reported_elsewhere(request: &Request<'_>, warning: &RestoreWarning) -> bool {
    match warning {
        // These are reported by `stale_files_warning`, by `missing_marks`, and in the command's
        // result, respectively.
        RestoreWarning::StaleArtifact { .. }
        | RestoreWarning::NoInvalidBlobs
        | RestoreWarning::Emptied { .. } => true,
        // Without `--allow-other-blobs`, this is an obstacle.
        RestoreWarning::OtherBlobs { .. } => !request.allow_other_blobs,
        _ => is_loss(warning),
    }
}

/// Converts `warning`, with more specific advice for some kinds.
fn with_advice(warning: &RestoreWarning) -> Warning {
    let problem = Escaped(warning.problem());
    match warning {
        RestoreWarning::Owner { path } => Warning::with_action(
            problem,
            format!(
                "run {}, with the node's user and group",
                suggested(&format!(
                    "sudo chown -R walrus:walrus {}",
                    quoted_path(path)
                ))
            ),
        ),
        RestoreWarning::ContradictoryObjects { .. } => Warning::from(format!(
            "{problem}, and compare the content digests of several nodes"
        )),
        _ => Warning::from(warning),
    }
}

/// One warning for all of the node's snapshots and checkpoints that the restore renames.
fn stale_files_warning(warnings: &[RestoreWarning], dry_run: bool) -> Option<Warning> {
    let mut stale = warnings.iter().filter_map(|warning| match warning {
        RestoreWarning::StaleArtifact { path, renamed } => Some((path, renamed)),
        _ => None,
    });
    // A checkpoint is a directory. Test both paths, because the rename may already have happened.
    let has_checkpoint = stale
        .clone()
        .any(|(path, renamed)| path.is_dir() || renamed.is_dir());
    let (path, renamed) = stale.next()?;

    let others = match stale.count() {
        0 => String::new(),
        count => format!(", like {} next to it", counted(count as u64, "other file")),
    };
    let cost = if has_checkpoint {
        "; a renamed checkpoint keeps taking disk space, even for slivers that the node deletes"
    } else {
        ""
    };
    let verb = if dry_run { "would be" } else { "is" };
    Some(Warning::from(format!(
        "{} {verb} renamed to {}{others}, so that the node does not use it: it may come from wrong \
         tables; remove it {WHEN_TO_DELETE}{cost}",
        Escaped(path.display()),
        Escaped(renamed.file_name().unwrap_or_default().display())
    )))
}
