//! Chooses and verifies the list of invalid blobs, which a snapshot of format version 1 needs.

use std::path::Path;

use snapshot_file::naming::invalid_blobs_path;
use snapshot_format::{Epoch, FormatVersion, InvalidBlobs, InvalidBlobsDigest};
use snapshot_store::restore::{KeptMarks, Plan};

use super::{ListRequest, Origin, Reporter, Request};
use crate::error::{CliError, Result};
use crate::input::{LIST_DIGEST, mismatch, read_list};
use crate::output::Escaped;

/// Whether the restored database gets the marks of all invalid blobs.
pub(super) enum Marks {
    Complete,
    Incomplete {
        epoch: Epoch,
        /// Why there is no complete list.
        cause: String,
        kept: KeptMarks,
        /// Whether there is a list of the invalid blobs that have objects, with which a node becomes active.
        has_list: bool,
    },
}

/// Adds the list to the `plan` for a snapshot of this epoch and version.
pub(super) fn add(
    plan: Plan,
    request: &Request<'_>,
    (epoch, version): (Epoch, FormatVersion),
    reporter: Reporter<'_>,
) -> Result<(Plan, Marks)> {
    if version.has_marks() {
        if request.list.file.is_some() || request.list.expected.is_some() {
            reporter.warn(format_args!(
                "a snapshot of format version {version} has the marks of all invalid blobs, so the list is ignored"
            ));
        }
        return Ok((plan, Marks::Complete));
    }
    let incomplete = |cause, kept, has_list| Marks::Incomplete {
        epoch,
        cause,
        kept,
        has_list,
    };
    Ok(match choose(request, epoch, reporter)? {
        Ok(list) if list.is_complete() => (plan.with_invalid_blobs(list), Marks::Complete),
        Ok(list) => {
            let cause = "the list of invalid blobs is incomplete".to_owned();
            (
                plan.with_invalid_blobs(list),
                incomplete(cause, KeptMarks::None, true),
            )
        }
        Err(cause) => {
            let kept = plan.kept_marks();
            (plan, incomplete(cause, kept, false))
        }
    })
}

/// The verified list, or why there is none. The library checks the epoch of the list.
fn choose(
    request: &Request<'_>,
    epoch: Epoch,
    reporter: Reporter<'_>,
) -> Result<Result<InvalidBlobs, String>> {
    let asked = &request.list;
    match (&request.origin, asked.file) {
        (Origin::Files(_, claim), Some(file)) => verify(asked, file, asked.expected, claim.is_some(), reporter).map(Ok),
        (Origin::Files(..), None) if asked.expected.is_some() => Err(CliError::usage(
            "--expect-invalid-blobs needs a list of invalid blobs: pass it with --invalid-blobs",
        )),
        (Origin::Files(files, _), None) => {
            let beside = files.first().map(|it| invalid_blobs_path(it));
            if let Some(path) = beside.filter(|path| path.exists()) {
                reporter.warn(format_args!(
                    "{} is next to the snapshot but is not used: pass it with --invalid-blobs, and its digest from an \
                     operator you trust with --expect-invalid-blobs",
                    Escaped(path.display())
                ));
            }
            Ok(Err("no list of invalid blobs was given".to_owned()))
        }
        #[cfg(feature = "transport")]
        (Origin::Mirrors(mirrors), Some(file)) => {
            let agreed = || mirrors.agreed_list(epoch).filter(|_| asked.certificate.is_none());
            verify(asked, file, asked.expected.or_else(agreed), true, reporter).map(Ok)
        }
        #[cfg(feature = "transport")]
        (Origin::Mirrors(mirrors), None) => {
            Ok(match mirrors.list(epoch, asked.expected, reporter)? {
                Ok(it) if it.is_verified || asked.accepts_unverified => Ok(it.list),
                Ok(_) => Err(
                    "the mirrors' list of invalid blobs is not used, because neither --peer nor --expect-invalid-blobs verifies it"
                        .to_owned(),
                ),
                Err(cause) => Err(cause),
            })
        }
    }
}

/// Checks the list in `file`. If the snapshot is proven, the list must have an `expected` digest or a certificate.
fn verify(
    asked: &ListRequest<'_>,
    file: &Path,
    expected: Option<InvalidBlobsDigest>,
    snapshot_is_proven: bool,
    reporter: Reporter<'_>,
) -> Result<InvalidBlobs> {
    let (list, name) = (read_list(file)?, file.display().to_string());
    mismatch(&name, LIST_DIGEST, expected, list.digest()).map_or(Ok(()), Err)?;
    if let Some((certificate, signers)) = asked.certificate {
        signers.require_certified(certificate, &name, &list, |it| reporter.warn(it))?;
    } else if snapshot_is_proven && expected.is_none() && !asked.accepts_unverified {
        return Err(CliError::unexpected(format!(
            "{name} is unverified, and a wrong list of invalid blobs makes the node ignore valid blobs: pass \
             --expect-invalid-blobs or --invalid-blobs-certificate, or accept it with --unproven-invalid-blobs"
        )));
    }
    Ok(list)
}
