//! Decides whether to reject a valid snapshot (`docs/bootstrap.md`, "Checks before the
//! switch"). Nothing here does I/O.
//!
//! A snapshot is rejected in these cases:
//!
//! - Its rows contradict each other, and no proof shows that other nodes have the same rows.
//! - It may be from another network, and the chain cannot be read to rule that out.
//! - It is a download, and the node cannot replay the events since its epoch.
//!
//! `snapshot_store::restore` itself rejects a snapshot that lacks the node's blobs.

use snapshot_format::{Epoch, Versioned};
use snapshot_store::restore::{RestoreReport, RestoreWarning};

use super::warning::Warning;
use super::{Request, RestoreInput};
use crate::advice::hint::OTHER_BLOBS;
use crate::error::{CliError, FailureKind, Result};
use crate::input::Proof;

type Report = Versioned<RestoreReport>;

/// Compares a snapshot's `epoch` with the chain's epoch, if the chain was read. A difference gives
/// a warning, or an error if a download is unusable.
pub(super) fn age(request: &Request<'_>, epoch: Epoch) -> Result<Option<Warning>> {
    let Some((window, snapshots)) = request.origin.chain() else {
        return Ok(None);
    };
    let current = window.current;
    let too_old = window.why_too_old(epoch);
    let certified = snapshots.and_then(|snapshots| snapshots.certified_in(epoch));
    let has_expired = certified.is_some_and(|certified| certified.end_epoch <= current);
    let epochs = format!("the snapshot is from epoch {epoch}, but the chain is in epoch {current}");

    let problem = if has_expired {
        "it has expired on chain, so the events that the node must replay may be gone"
    } else if epoch > current {
        "it belongs to another network"
    } else if let Some(cause) = &too_old {
        cause
    } else if epoch < current {
        let text = format!("{epochs}: the node must replay the events since then");
        return Ok(Some(text.into()));
    } else {
        return Ok(None);
    };

    // The operator chose a file deliberately, so a warning is enough. A download was chosen
    // automatically, so it is rejected.
    let problem = format!("{epochs}: {problem}");
    let action = "restore a current snapshot";
    match request.origin {
        RestoreInput::Files(..) => Ok(Some(Warning::with_action(problem, action.to_owned()))),
        RestoreInput::Mirrors(_) => Err(CliError::unexpected(problem).advise(action)),
    }
}

/// Returns the snapshot's proof: either the proof that is already `known`, or a match with a digest
/// that the operator expects.
pub(super) fn proof(request: &Request<'_>, known: Option<Proof>, report: &Report) -> Option<Proof> {
    if known.is_some() {
        return known;
    }

    let options = &request.options;
    if options.expect_digest == Some(report.snapshot.digest) {
        return Some(Proof::ExpectedDigest);
    }
    if options.expect_content.is_some() && options.expect_content == report.snapshot.content {
        return Some(Proof::ExpectedContent);
    }
    None
}

/// Lists the reasons not to install a snapshot, after all its rows have been read.
pub(super) fn rejections(
    request: &Request<'_>,
    proof: Option<Proof>,
    report: &Report,
) -> Vec<CliError> {
    let mut rejections = Vec::new();

    // With a proof, other nodes have the same rows, and the contradiction is only a warning.
    let objects = report.contradictory_objects;
    if objects > 0
        && proof.is_none()
        && let Some(file) = request.origin.files().first()
    {
        rejections.push(CliError::unexpected(format!(
            "{}: {}, or pass other nodes' content digest with --expect-content",
            file.display(),
            RestoreWarning::ContradictoryObjects { objects }
        )));
    }

    // `ExpiredBlobs` means that the snapshot has none of the node's sampled blobs, but that nearly
    // all of them expire before its epoch anyway. A snapshot from another network with much higher
    // epochs looks the same. Only the chain's epoch can tell the two cases apart.
    let may_be_other_network =
        request.is_chain_unread && report.warnings.contains(&RestoreWarning::ExpiredBlobs);
    if may_be_other_network && !request.allow_other_blobs {
        let message = format!(
            "nothing was installed: {}, and the chain cannot be read to confirm its epoch",
            RestoreWarning::ExpiredBlobs.problem()
        );
        rejections.push(CliError::rejection(FailureKind::Restore, message).advise(OTHER_BLOBS));
    }
    rejections
}
