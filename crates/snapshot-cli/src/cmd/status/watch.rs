//! `status --as-watch`: the output lines, files and exit codes of the script `blob-snapshot-watch`,
//! which hosts that were set up with release 0.1 still run.
//!
//! 1. For each of the node's snapshots and checkpoints, it prints the content digest, saves that
//!    in the file `digest_epoch_<N>`, and compares it with the *sources*: the chain, the peers and
//!    the reference file. Each digest or blob ID that a source reports is a *claim*.
//! 2. If nothing has failed, it also asks for the verdict, which covers epochs whose files the node
//!    has deleted.
//!
//! Every difference is an error, and the first error sets the exit code. Unlike `status`, it
//! succeeds without a source: it then only derives digests.

use std::fmt::Display;
use std::fs;
use std::path::Path;

use snapshot_format::{ContentDigest, Epoch};

use super::facts::{DatabaseState, Rows, SnapshotId};
use super::gather::Check;
use super::node::Node;
use super::print::report::why_unchecked;
use super::verdict::{Status, verdict, why_behind};
use crate::error::{CliError, Result};
use crate::output::{Escaped, Output};

pub(super) fn run(
    mut check: Check<'_>,
    peers_file_error: Option<CliError>,
    out: &mut Output,
) -> Result<()> {
    // `retry_if_artifact_removed` repeats `find_errors` if the node removes a listed file in the
    // meantime.
    let mut errors = check.retry_if_artifact_removed(find_errors, out)?;
    errors.extend(peers_file_error);
    for error in &errors {
        out.error(error);
    }
    if let Some(first) = errors.first() {
        out.exit = first.exit;
    }
    Ok(())
}

fn find_errors(check: &mut Check<'_>, out: &mut Output) -> Result<Vec<CliError>> {
    let mut errors = examine_all(check, out);
    if check.node.present.is_empty() {
        let dir = &check.args.installation.snapshots;
        out.line(format_args!("nothing in {} yet", Escaped(dir.display())))?;
    }

    errors.extend(check.judge_database(out).err());
    // The script needs access only to the snapshots, so an unreadable database is not an error. A
    // warning about it has already been printed. Lost writes are among the errors of the sources.
    if check.facts.database == DatabaseState::Unreadable {
        check.facts.database = DatabaseState::NoKnownProblem;
    }

    let has_source = !check.facts.claims.is_empty() || check.facts.chain.is_some();
    let can_judge = errors.is_empty() && has_source;
    if can_judge {
        errors.extend(errors_from_verdict(check, out));
    } else if let Some(reason) = why_behind(&check.facts) {
        // A missed boundary or a lost database is reported even without a verdict.
        let message = format!("this node is behind: {reason}");
        errors.push(CliError::unexpected(message));
    }

    errors.append(&mut check.sources.errors);
    errors.extend(check.node.save(out).err());
    Ok(errors)
}

fn examine_all(check: &mut Check<'_>, out: &mut Output) -> Vec<CliError> {
    let mut errors = Vec::new();
    for (epoch, path) in check.node.present.clone() {
        if let Err(error) = examine(check, epoch, &path, out) {
            // The node may just have replaced this file with a newer one, which is not an error.
            let is_gone = matches!(path.try_exists(), Ok(false));
            if !is_gone {
                errors.push(error);
            }
        }
    }
    errors
}

/// Derives the digest of one snapshot or checkpoint, writes it to its digest file, and compares it
/// with the claims.
fn examine(check: &mut Check<'_>, epoch: Epoch, path: &Path, out: &mut Output) -> Result<()> {
    check.update(epoch, out)?;
    let record = &check.node.saved[&epoch].record;
    let content = record.content;

    let claims = check.facts.deciding_claims(epoch);
    let ids_with = |rows: Rows| -> Vec<SnapshotId> {
        let matching = claims.iter().filter(|claim| record.rows_of(claim) == rows);
        matching.map(|claim| claim.id).collect()
    };
    let equal = ids_with(Rows::Equal);
    let different = ids_with(Rows::Different);

    let is_saved = read_digest_file(&check.node, epoch) == Some(content);
    let file_digest = equal.iter().find(|id| matches!(id, SnapshotId::File(_)));
    if !is_saved || file_digest.is_some() {
        write_digest_file(&check.node, epoch, content, file_digest, out)?;
    }

    if let Some(&expected) = different.first() {
        return Err(mismatch(
            path.display(),
            record.own_value(expected),
            expected,
        ));
    }

    let sources_have_only_other_epochs = claims.is_empty() && !check.facts.claims.is_empty();
    let comparison_note = if !equal.is_empty() {
        ", as expected"
    } else if sources_have_only_other_epochs {
        ", which the reference does not list"
    } else {
        ""
    };
    let saved_note = if is_saved { " (derived before)" } else { "" };
    out.line(format_args!(
        "epoch {epoch}: {content}{comparison_note}{saved_note}"
    ))
}

fn errors_from_verdict(check: &mut Check<'_>, out: &mut Output) -> Vec<CliError> {
    let mut errors = Vec::new();
    if let Err(error) = check.compare(out) {
        errors.push(error);
    }

    let verdict = verdict(&check.facts);
    if verdict.status == Status::Behind {
        let message = format!("this node {}", verdict.reason);
        errors.push(CliError::unexpected(message));
    }
    // A reference or a peer may omit an epoch. A chain that has no answer is an error.
    let has_only_chain = check.args.installation.peers.is_empty() && check.args.reference.is_none();
    if has_only_chain {
        errors.extend(why_unchecked(&check.facts, verdict.status, &verdict.reason));
    }

    if let Some(epoch) = verdict.compared {
        let record = check.node.record(epoch);
        for claim in check.facts.deciding_claims(epoch) {
            if claim.is(Rows::Different) {
                let own = record.and_then(|record| record.own_value(claim.id));
                errors.push(mismatch(format!("epoch {epoch}"), own, claim.id));
            }
        }
    }
    errors.extend(compare_digest_files(check, verdict.compared));
    errors
}

/// The content digest in one of the node's digest files, and a source's digest for that epoch.
struct DigestPair {
    epoch: Epoch,
    own: ContentDigest,
    expected: ContentDigest,
}

/// Compares the claims with the digest file of a past epoch. After an upgrade from release 0.1,
/// that file may be all that is left of the epoch.
///
/// Only the latest such epoch counts. It must be later than `compared`, the epoch that the verdict
/// is based on.
fn compare_digest_files(check: &Check<'_>, compared: Option<Epoch>) -> Option<CliError> {
    let node = &check.node;
    let newest = check.facts.epoch?;
    // A digest file from after the node's newest snapshot means that the network has restarted its
    // epochs, so the files may describe the previous network.
    if read_digest_file(node, Epoch(newest.0.saturating_add(1))).is_some() {
        return None;
    }

    let mut pairs = Vec::new();
    for claim in &check.facts.claims {
        let epoch = claim.epoch;
        let is_after_compared = compared.is_none_or(|compared| epoch > compared);
        if is_after_compared
            && epoch < newest
            && let SnapshotId::Content(expected) = claim.id
            && let Some(own) = read_digest_file(node, epoch)
        {
            pairs.push(DigestPair {
                epoch,
                own,
                expected,
            });
        }
    }

    let latest = pairs.iter().map(|pair| pair.epoch).max()?;
    pairs.retain(|pair| pair.epoch == latest && pair.own != pair.expected);
    let wrong = pairs.last()?;
    Some(mismatch(
        format!("epoch {latest}"),
        Some(wrong.own.to_string()),
        SnapshotId::Content(wrong.expected),
    ))
}

fn digest_file(epoch: Epoch) -> String {
    format!("digest_epoch_{epoch}")
}

/// Writes the content digest, and on a second line the file digest if the reference confirms one.
fn write_digest_file(
    node: &Node,
    epoch: Epoch,
    content: ContentDigest,
    file_digest: Option<&SnapshotId>,
    out: &mut Output,
) -> Result<()> {
    let text = match file_digest {
        Some(file_digest) => format!("{content}\n{file_digest}\n"),
        None => format!("{content}\n"),
    };
    node.state_dir.write(&digest_file(epoch), &text, out)
}

fn read_digest_file(node: &Node, epoch: Epoch) -> Option<ContentDigest> {
    let path = node.state_dir.file(&digest_file(epoch)).ok()?;
    fs::read_to_string(path).ok()?.lines().next()?.parse().ok()
}

fn mismatch(name: impl Display, own: Option<String>, expected: SnapshotId) -> CliError {
    CliError::unexpected(format!(
        "{name} has the {} {}, expected {expected}: see docs/divergence.md",
        expected.kind(),
        own.unwrap_or_default()
    ))
}
