//! Words the warning that a restored database lacks marks of invalid blobs, and how to add them.
//!
//! A snapshot of format version 1 does not say which blobs are invalid. A node without those marks
//! keeps trying to recover such blobs, and may never become active.

use snapshot_store::restore::{KeptMarks, RestoreWarning};

use super::list::{Marks, MissingList, Remedy};
use super::peer_lists::CandidateList;
use super::warning::Warning;
use super::{Request, RestoreInput};
use crate::advice::command_line::{has_any, quoted_command};
use crate::advice::verbatim::suggested;
use crate::input::writing_command_of;
use crate::output::{Escaped, joined};

/// The column family that has the marks.
pub(super) const AGGREGATE: &str = "aggregate_blob_info";

/// What to do if no peer's list is safe to add.
const CONTRADICTION: &str = "if the committee reports a disputed blob as invalid, replace the \
    tables again with more peers, because the present lists contradict each other";

/// The warning if the database will not have the marks of all invalid blobs.
pub(super) fn warning(
    request: &Request<'_>,
    marks: &Marks,
    warnings: &[RestoreWarning],
) -> Option<Warning> {
    if let Some(missing_list) = &marks.missing_list
        && let Some(effect) = effect_of_missing_list(missing_list, marks, warnings)
    {
        let action = how_to_add_candidates(marks).unwrap_or_else(|| how_to_add_list(request));
        let action = after_retry(marks, action);
        let problem = format!(
            "{}: {effect}; a healthy node's operator can write the complete list with {}",
            missing_list.cause,
            suggested(&writing_command_of(missing_list.epoch))
        );
        return Some(Warning::with_action(problem, action));
    }

    // The node has the marks that most peers have, but some peers may have more.
    if !marks.lacks_disputed_marks {
        return None;
    }
    let action = how_to_add_candidates(marks).unwrap_or_else(|| CONTRADICTION.to_owned());
    Some(Warning::with_action(
        "the node does not get the disputed marks, and may not become active without a true one",
        after_retry(marks, action),
    ))
}

/// Puts a retry before `action` if a peer did not answer, because its list may settle the marks.
fn after_retry(marks: &Marks, action: String) -> String {
    if marks.silent_peers.is_empty() {
        return action;
    }
    format!(
        "no answer came from {}, whose list may decide, so try again with --replace-tables when it \
         is back; otherwise, {action}",
        Escaped(joined(&marks.silent_peers, ", "))
    )
}

/// The commands that add lists which no majority has. Each depends on somebody's confirmation.
fn how_to_add_candidates(marks: &Marks) -> Option<String> {
    let describe = |(candidate, command): &(CandidateList, String)| {
        let peer = Escaped(&candidate.peer);
        let command = quoted_command(command);
        if marks.lacks_disputed_marks && !candidate.needs_confirmed_digest {
            format!(
                "if the committee reports all disputed blobs of {peer} as invalid, add their marks \
                 with {command}"
            )
        } else {
            format!(
                "if another operator confirms the digest that {peer} lists, add the list of \
                 invalid blobs with {command}"
            )
        }
    };
    (!marks.candidates.is_empty()).then(|| joined(marks.candidates.iter().map(describe), "; "))
}

/// What happens to a node that gets no complete list; `None` if its own marks suffice.
fn effect_of_missing_list(
    missing_list: &MissingList,
    marks: &Marks,
    warnings: &[RestoreWarning],
) -> Option<&'static str> {
    let own_marks_are_lost = warnings.iter().any(
        |warning| matches!(warning, RestoreWarning::Unread { family, .. } if *family == AGGREGATE),
    );
    Some(match missing_list.remedy {
        Remedy::PartialList if marks.lacks_disputed_marks => {
            "the node may not become active if a disputed mark is true, and will differ from other \
             nodes once format version 2 is active"
        }
        Remedy::PartialList => {
            "the node will differ from other nodes once format version 2 is active, and may not \
             become active if the list is from a node that was restored without one"
        }
        Remedy::OwnMarks(_) if own_marks_are_lost => {
            "the node's own marks are lost with the unread rows, so it may keep requesting invalid \
             blobs and never become active"
        }
        Remedy::OwnMarks(KeptMarks::Current) => return None,
        Remedy::OwnMarks(KeptMarks::Older) => {
            "the node keeps its own marks, but may not become active if blobs were found invalid \
             since its last event"
        }
        Remedy::OwnMarks(_) => {
            "the node may never become active, and will differ from other nodes once format \
             version 2 is active"
        }
    })
}

fn how_to_add_list(request: &Request<'_>) -> String {
    let command =
        |options: &str| quoted_command(&format!("{} --replace-tables{options}", request.again));
    match request.origin {
        RestoreInput::Mirrors(mirrors) if mirrors.peers().is_empty() => {
            // Otherwise that one peer would become the proof of the rows too.
            let is_implied = mirrors.is_chain_the_proof() && !has_any(&["--certified"]);
            let proof = if is_implied { " --certified" } else { "" };
            format!(
                "add the list of invalid blobs from another operator's store with {}",
                command(&format!("{proof} --peer STORE"))
            )
        }
        RestoreInput::Mirrors(_) => format!(
            "add the list of invalid blobs with {} once more than half of the peers have published \
             it, or pass another operator's list with --invalid-blobs and --expect-invalid-blobs",
            command("")
        ),
        RestoreInput::Files(..) => format!(
            "add the list of invalid blobs with {}",
            command(" --invalid-blobs LIST --expect-invalid-blobs DIGEST")
        ),
    }
}
