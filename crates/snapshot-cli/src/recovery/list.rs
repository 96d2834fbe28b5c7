//! Chooses and verifies the list of invalid blobs, which a snapshot of format version 1 needs.

use std::path::{Path, PathBuf};

use snapshot_file::naming::invalid_blobs_path;
use snapshot_format::{Epoch, FormatVersion, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};
use snapshot_store::restore::{Action, KeptMarks, Plan};

use super::peer_lists::CandidateList;
use super::{ListRequest, Reporter, Request, RestoreInput};
use crate::advice::command_line::{self, DATABASE_FLAGS, LIST_OPTIONS};
use crate::error::{CliError, FailureKind, Result};
use crate::input::{list_mismatch, read_list};
use crate::output::Escaped;

/// What the restored database will lack of the marks of invalid blobs.
#[derive(Default)]
pub(super) struct Marks {
    /// `None` if the snapshot or a complete list has all marks, or if nothing is known.
    pub(super) missing_list: Option<MissingList>,
    /// The lists that only some peers have, each with the command that adds it.
    pub(super) candidates: Vec<(CandidateList, String)>,
    /// Whether those lists have marks that the node neither keeps nor gets.
    pub(super) lacks_disputed_marks: bool,
    /// The peers that did not answer, if the node does not get all marks.
    pub(super) silent_peers: Vec<String>,
    /// The node's marks that `--replace-marks` removes.
    pub(super) removed: Vec<InvalidBlob>,
    pub(super) disputed: Vec<crate::peers::Dispute>,
}

/// A restore without a complete list.
pub(super) struct MissingList {
    pub(super) epoch: Epoch,
    /// Why there is no complete list.
    pub(super) cause: String,
    pub(super) remedy: Remedy,
}

/// What a node has in place of a complete list.
pub(super) enum Remedy {
    /// A list of the invalid blobs that have objects, with which a node becomes active.
    PartialList,
    OwnMarks(KeptMarks),
}

/// The list that a restore gets.
enum Choice {
    List(InvalidBlobs),
    /// No list is used, for this reason.
    None(String),
}

/// Adds the list to the `plan` for a snapshot of this `epoch` and `version`.
pub(super) fn add(
    plan: Plan,
    request: &Request<'_>,
    epoch: Epoch,
    version: FormatVersion,
    reporter: Reporter<'_>,
) -> Result<(Plan, Marks)> {
    let asked = &request.list;
    let mut marks = Marks::default();
    if version.has_marks() {
        if asked.file.is_some() || asked.expected.is_some() {
            reporter.warn(format_args!(
                "a snapshot of format version {version} has the marks of all invalid blobs, so the \
                 list is ignored"
            ));
        }
        return Ok((plan, marks));
    }

    let choice = match &request.origin {
        RestoreInput::Files(files, requirement) => {
            for_files(asked, files, requirement.is_some(), reporter)?
        }
        RestoreInput::Mirrors(mirrors) => {
            for_download(asked, mirrors, &plan, epoch, &mut marks, reporter)?
        }
    };

    if asked.replaces_marks {
        let list = require_complete(choice)?;
        marks.removed = plan.previous_marks();
        marks.removed.retain(|mark| {
            let found = list
                .blobs()
                .binary_search_by_key(&mark.blob_id, |listed| listed.blob_id);
            found.is_err()
        });
        return Ok((plan.with_only_invalid_blobs(list), marks));
    }
    match choice {
        Choice::List(list) => {
            if !list.is_complete() {
                marks.missing_list = Some(MissingList {
                    epoch,
                    cause: "the list of invalid blobs is incomplete".to_owned(),
                    remedy: Remedy::PartialList,
                });
            }
            // The library checks the epoch of the list.
            Ok((plan.with_invalid_blobs(list), marks))
        }
        // An obstacle, such as a full disk or a running node, can keep the repair from reading the
        // database's own marks. They would then seem to be missing.
        Choice::None(_) if is_repair_with_obstacle(&plan) => Ok((plan, marks)),
        Choice::None(cause) => {
            marks.missing_list = Some(MissingList {
                epoch,
                cause,
                remedy: Remedy::OwnMarks(plan.kept_marks()),
            });
            Ok((plan, marks))
        }
    }
}

fn is_repair_with_obstacle(plan: &Plan) -> bool {
    let preflight = plan.preflight();
    preflight.action == Action::Replace && !preflight.findings.is_empty()
}

/// Any other list would remove true marks along with the false ones.
fn require_complete(choice: Choice) -> Result<InvalidBlobs> {
    let cause = match choice {
        Choice::List(list) if list.is_complete() => return Ok(list),
        Choice::List(_) => "the list is incomplete".to_owned(),
        Choice::None(cause) => cause,
    };
    Err(CliError::new(FailureKind::Restore, cause)
        .context("--replace-marks needs a complete list of invalid blobs, so no table was changed")
        .advise("pass a list that `invalid-blobs --all` wrote with --invalid-blobs"))
}

/// Chooses the list for `restore`, which uses only a list that the operator names.
fn for_files(
    asked: &ListRequest<'_>,
    snapshot: &[PathBuf],
    snapshot_is_proven: bool,
    reporter: Reporter<'_>,
) -> Result<Choice> {
    if let Some(file) = asked.file {
        let list = verify(asked, file, asked.expected, snapshot_is_proven, reporter)?;
        return Ok(Choice::List(list));
    }
    if asked.expected.is_some() {
        return Err(CliError::usage(
            "--expect-invalid-blobs needs a list of invalid blobs: pass it with --invalid-blobs",
        ));
    }

    if let Some(unused) = snapshot.first().map(|file| invalid_blobs_path(file))
        && unused.exists()
    {
        reporter.warn(format_args!(
            "{} is next to the snapshot but is not used: pass it with --invalid-blobs, and its \
             digest from an operator you trust with --expect-invalid-blobs",
            Escaped(unused.display())
        ));
    }
    Ok(Choice::None(
        "no list of invalid blobs was given".to_owned(),
    ))
}

/// Chooses the list for `bootstrap`, and notes in `marks` how to add the disputed marks.
fn for_download(
    asked: &ListRequest<'_>,
    mirrors: &super::Mirrors,
    plan: &Plan,
    epoch: Epoch,
    marks: &mut Marks,
    reporter: Reporter<'_>,
) -> Result<Choice> {
    if let Some(file) = asked.file {
        // Without another proof, a file must be the very list that most peers have.
        let mut expected = asked.expected;
        if expected.is_none() && asked.certificate.is_none() {
            expected = mirrors.peers().lists(epoch).winner().copied();
        }
        return Ok(Choice::List(verify(asked, file, expected, true, reporter)?));
    }

    // Lists do not have the marks of the snapshot's own epoch.
    let existing = || {
        let mut marks = plan.previous_marks();
        marks.retain(|mark| mark.epoch < epoch);
        super::peer_lists::ExistingMarks {
            marks,
            are_replaced: asked.replaces_marks,
        }
    };
    let search = mirrors.list(epoch, asked.expected, existing, reporter)?;
    for candidate in search.candidates {
        let command = adding_command(epoch, candidate.digest);
        marks.candidates.push((candidate, command));
    }
    marks.lacks_disputed_marks = search.disputed.iter().any(|dispute| !dispute.node_has_it);
    if marks.lacks_disputed_marks || search.found.is_err() {
        marks.silent_peers = mirrors.peers().unreachable();
    }
    marks.disputed = search.disputed;

    Ok(match search.found {
        Ok(found) if found.is_verified || asked.accepts_unverified => Choice::List(found.list),
        Ok(_) => Choice::None(
            "the mirrors' list of invalid blobs is not used, because neither --peer nor \
             --expect-invalid-blobs verifies it"
                .to_owned(),
        ),
        Err(cause) => Choice::None(cause),
    })
}

/// The command that restores `epoch` again, and adds the marks of the list with `digest`.
fn adding_command(epoch: Epoch, digest: InvalidBlobsDigest) -> String {
    let replaced_options = [&LIST_OPTIONS[..], &["--epoch", "--min-epoch"]].concat();
    let flags = [&DATABASE_FLAGS[..], &["--json"]].concat();
    let again = command_line::without(&flags, &replaced_options);
    format!("{again} --replace-tables --epoch {epoch} --expect-invalid-blobs {digest}")
}

/// Checks the list in `file`. If the snapshot is proven, the list must have an `expected` digest or
/// a certificate.
fn verify(
    asked: &ListRequest<'_>,
    file: &Path,
    expected: Option<InvalidBlobsDigest>,
    snapshot_is_proven: bool,
    reporter: Reporter<'_>,
) -> Result<InvalidBlobs> {
    let list = read_list(file)?;
    let name = file.display().to_string();
    if let Some(error) = list_mismatch(&name, expected, &list) {
        return Err(error);
    }

    if let Some((certificate, signers)) = asked.certificate {
        signers.require_certified(certificate, &name, &list, |text| reporter.warn(text))?;
    } else if snapshot_is_proven && expected.is_none() && !asked.accepts_unverified {
        return Err(CliError::unexpected(format!(
            "{name} is unverified, and a wrong list of invalid blobs makes the node delete the \
             slivers of valid blobs: pass --expect-invalid-blobs or --invalid-blobs-certificate, \
             or accept it with --unproven-invalid-blobs"
        )));
    }
    Ok(list)
}
