//! The checks before the switch (`docs/recovery.md`, "Checks before the switch"): what rejects a
//! snapshot, and what deserves a warning. Nothing here does I/O.

use std::fmt::Display;
use std::path::Path;

use snapshot_format::{Epoch, Versioned};
use snapshot_store::restore::{KeptMarks, Preflight, RestoreReport, RestoreWarning};

use super::list::{Gap, Marks, Remedy};
use super::{Origin, Request};
use crate::error::{CliError, Result};
use crate::hint::quoted_path;
use crate::input::{Proof, writing_command_of};
use crate::output::{Escaped, counted, joined};

/// The number of epochs for which the network keeps its events.
const EVENT_EPOCHS: u32 = 53;

const AGGREGATE: &str = "aggregate_blob_info";

const EXPIRED: &str = "the snapshot has none of the node's sampled blobs, which is normal only if \
    the node was stopped until they expired";

type Report = Versioned<RestoreReport>;

pub(super) struct Warning {
    pub(super) text: String,
    /// What the operator must do before starting the node. The last line of the result repeats it.
    pub(super) action: Option<String>,
}

impl From<String> for Warning {
    fn from(text: String) -> Self {
        Self { text, action: None }
    }
}

impl Warning {
    /// A warning about `problem` that ends with the `action` that solves it.
    pub(super) fn needing(problem: impl Display, action: String) -> Self {
        let (text, action) = (format!("{problem}: {action}"), Some(action));
        Self { text, action }
    }
}

/// Compares a snapshot's `epoch` with the chain. A download that no node can resume from is
/// rejected.
pub(super) fn age(request: &Request<'_>, epoch: Epoch) -> Result<Option<Warning>> {
    let Some((current, snapshots)) = request.origin.chain() else {
        return Ok(None);
    };
    let epochs = format!("the snapshot is from epoch {epoch}, but the chain is in epoch {current}");
    let certified = snapshots.and_then(|it| it.certified_in(epoch));
    let problem = match current.0.checked_sub(epoch.0) {
        _ if certified.is_some_and(|it| it.end_epoch <= current) => {
            "it has expired on chain, so the events that the node must replay may be gone"
        }
        Some(0) => return Ok(None),
        Some(1..EVENT_EPOCHS) => {
            let text = format!("{epochs}: the node must replay the events since then");
            return Ok(Some(text.into()));
        }
        Some(_) => "the events that the node must replay are no longer stored",
        None => "it belongs to another network",
    };
    let (problem, action) = (format!("{epochs}: {problem}"), "restore a current snapshot");
    match request.origin {
        Origin::Files(..) => Ok(Some(Warning::needing(problem, action.to_owned()))),
        #[cfg(feature = "transport")]
        Origin::Mirrors(_) => Err(CliError::unexpected(problem).advise(action)),
    }
}

/// What shows that the snapshot is the right one: the proof that is already `known`, or an expected
/// digest.
pub(super) fn proof(request: &Request<'_>, known: Option<Proof>, report: &Report) -> Option<Proof> {
    let (options, snapshot) = (&request.options, &report.snapshot);
    let has_content =
        options.expect_content.is_some() && options.expect_content == snapshot.content;
    known
        .or((options.expect_digest == Some(snapshot.digest)).then_some(Proof::ExpectedDigest))
        .or(has_content.then_some(Proof::ExpectedContent))
}

/// The reasons not to install a valid snapshot.
pub(super) fn rejections(
    request: &Request<'_>,
    proof: Option<Proof>,
    report: &Report,
) -> Vec<CliError> {
    let mut rejections = Vec::new();
    if let (1.., None, Some(file)) = (
        report.contradictory_objects,
        proof,
        request.origin.files().first(),
    ) {
        rejections.push(CliError::unexpected(format!(
            "{}: {}, or pass other nodes' content digest with --expect-content",
            file.display(),
            contradictions(report)
        )));
    }
    for warning in report
        .warnings
        .iter()
        .filter(|_| !request.allow_other_blobs)
    {
        let problem = match *warning {
            RestoreWarning::OtherBlobs { known, found } => {
                other_blobs(&report.target, known, found)
            }
            // A network with much higher epochs looks the same. Only the chain can show that the
            // epoch is the node's.
            RestoreWarning::ExpiredBlobs if request.is_chain_unread => {
                format!("{EXPIRED}, and the chain cannot be read to confirm its epoch")
            }
            _ => continue,
        };
        let message = format!("nothing was installed: {problem}");
        rejections.push(CliError::rejection("restore", message).advise(
            "check that the snapshot and the database belong to the same network; if they do, pass \
             --allow-other-blobs",
        ));
    }
    rejections
}

fn contradictions(report: &Report) -> String {
    format!(
        "in {}, an object was certified before it was registered, so the snapshot is probably \
         corrupt: get it from another node",
        counted(report.contradictory_objects, "row")
    )
}

fn other_blobs(db: &Path, known: u64, found: u64) -> String {
    format!(
        "the snapshot has only {found} of {known} sampled blobs that {} should still have, so it \
         is probably from another network, and the node's garbage collection would delete its \
         slivers",
        Escaped(db.display())
    )
}

/// The warnings that a dry run can give without the rows of the snapshot.
#[cfg(feature = "transport")]
pub(super) fn before_download(
    request: &Request<'_>,
    preflight: &Preflight,
    marks: &Marks,
) -> Vec<Warning> {
    let mut warnings = of_database(request, &preflight.target, &preflight.warnings);
    warnings.extend(missing_marks(request, marks, &preflight.warnings));
    warnings
}

/// The warnings about a snapshot that was read to its end. `is_possible` is false if the restore
/// has obstacles.
pub(super) fn warnings(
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
    warnings.extend(missing_marks(request, marks, &report.warnings));
    warnings
}

/// The warning if the database will not have the marks of all invalid blobs.
fn missing_marks(
    request: &Request<'_>,
    marks: &Marks,
    warnings: &[RestoreWarning],
) -> Option<Warning> {
    let commands = marks.adding_commands.iter();
    let commands = joined(commands.map(|command| format!("`{command}`")), " and ");

    if let Some(gap) = &marks.gap
        && let Some(effect) = effect_of_gap(gap, warnings)
    {
        let action = if commands.is_empty() {
            how_to_add_list(request)
        } else {
            format!("add the list of invalid blobs that only some peers have with {commands}")
        };
        let problem = format!(
            "{}, and format version 1 does not record invalid blobs: {effect}; any healthy node's \
             operator can create the complete list, and print its digest, with `{}`",
            gap.cause,
            writing_command_of(gap.epoch)
        );
        return Some(Warning {
            text: format!("{problem}; {action}"),
            action: Some(action),
        });
    }

    if !marks.lacks_disputed_marks {
        return None;
    }
    Some(Warning::needing(
        "the node does not get the disputed marks, and may not become active without a true one",
        format!(
            "if the committee reports the disputed blobs as invalid, add their marks with \
             {commands}"
        ),
    ))
}

/// What happens to a node with this `gap` in its marks; `None` if its own marks close the gap.
fn effect_of_gap(gap: &Gap, warnings: &[RestoreWarning]) -> Option<&'static str> {
    let own_marks_are_lost = warnings.iter().any(
        |warning| matches!(warning, RestoreWarning::Unread { family, .. } if *family == AGGREGATE),
    );
    Some(match gap.remedy {
        Remedy::PartialList => {
            "the node will differ from other nodes once format version 2 is active"
        }
        Remedy::OwnMarks(_) if own_marks_are_lost => {
            "the node's own marks are lost, so it will keep requesting invalid blobs and may never \
             become active"
        }
        Remedy::OwnMarks(KeptMarks::Current) => return None,
        Remedy::OwnMarks(KeptMarks::Older) => {
            "the node keeps its own marks, but may not become active if blobs were found invalid \
             since its last event"
        }
        Remedy::OwnMarks(_) => {
            "the node will keep requesting such blobs, may never become active, and will differ \
             from other nodes once format version 2 is active"
        }
    })
}

fn how_to_add_list(request: &Request<'_>) -> String {
    let again = &request.again;
    match request.origin {
        #[cfg(feature = "transport")]
        Origin::Mirrors(mirrors) if mirrors.peers().is_empty() => format!(
            "add the list of invalid blobs from another operator's store with `{again} \
             --replace-tables --peer URL`"
        ),
        _ => format!(
            "add the list of invalid blobs with `{again} --replace-tables --invalid-blobs LIST \
             --expect-invalid-blobs DIGEST`"
        ),
    }
}

/// Words the library's `warnings` about the database `db`.
fn of_database(request: &Request<'_>, db: &Path, warnings: &[RestoreWarning]) -> Vec<Warning> {
    const CONFIRM: &str = "confirm that the snapshot is from the node's network";
    let mut stale = Vec::new();
    let word = |warning: &'_ RestoreWarning| match warning {
        RestoreWarning::TakenLate { objects } => Some(Warning::needing(
            format!(
                "the snapshot has {} from after the epoch began, so it was taken too late, and a \
                 node that resumes from it processes some events twice and may crash",
                counted(*objects, "object")
            ),
            "restore a snapshot that was taken at the epoch boundary".to_owned(),
        )),
        RestoreWarning::Owner { path } => Some(Warning::needing(
            format!(
                "cannot set the owner and group of the new files in {}, because this user is not \
                 permitted to",
                Escaped(path.display())
            ),
            format!(
                "run `sudo chown -R walrus:walrus {}`, with the node's user and group",
                Escaped(quoted_path(path))
            ),
        )),
        RestoreWarning::Database(warning) => Some(warning.to_string().into()),
        RestoreWarning::Unread { family, cause } => {
            let effect = match *family {
                AGGREGATE => "the node's blobs were listed from the metadata column family instead",
                "metadata" => {
                    "the node will not delete the data of some expired blobs, and may fail when it \
                     reads metadata, which a restore does not replace; if it fails, restore to a \
                     new directory"
                }
                _ => "the restore replaces it",
            };
            let text = format!(
                "{family} of the previous database cannot be read completely ({cause}): {effect}"
            );
            Some(text.into())
        }
        RestoreWarning::GoesBack { database, snapshot } => Some(Warning::from(format!(
            "the snapshot is from epoch {snapshot}, but the node was in epoch {database}: the node \
             goes back by {}, and must replay all later events before it is Active; use the \
             snapshot of epoch {database} to avoid this",
            counted(database.0.saturating_sub(snapshot.0).into(), "epoch")
        ))),
        RestoreWarning::OtherBlobs { known, found } if request.allow_other_blobs => Some(
            Warning::needing(other_blobs(db, *known, *found), CONFIRM.to_owned()),
        ),
        RestoreWarning::ExpiredBlobs => Some(Warning::needing(EXPIRED, CONFIRM.to_owned())),
        RestoreWarning::StaleArtifact { path, renamed } => {
            stale.push((path.clone(), renamed.clone()));
            None
        }
        _ => None,
    };
    let mut worded: Vec<Warning> = warnings.iter().filter_map(word).collect();
    if let Some(((path, renamed), others)) = stale.split_first() {
        let verb = if request.dry_run { "would be" } else { "is" };
        let others = match others.len() {
            0 => String::new(),
            count => format!(", like {} next to it", counted(count as u64, "other file")),
        };
        worded.push(Warning::from(format!(
            "{} {verb} renamed to {}{others}, so that the node does not use it: it may come from \
             wrong tables; remove it when the node is Active",
            Escaped(path.display()),
            Escaped(renamed.display())
        )));
    }
    worded
}
