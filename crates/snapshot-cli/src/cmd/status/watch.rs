//! The output lines, digest files and exit codes of `blob-snapshot-watch`.
//!
//! Unlike `status`, it reports on every artifact, and succeeds without a source: it then only
//! derives digests.

use std::fmt::Display;
use std::fs;
use std::path::Path;

use snapshot_format::{ContentDigest, Epoch};

use super::facts::{Claim, Rows, SnapshotId};
use super::gather::Check;
use super::node::Node;
use super::report::why_unchecked;
use super::verdict::{Status, overdue, verdict};
use crate::error::{CliError, Result};
use crate::output::{Escaped, Output};

pub(super) fn run(mut check: Check<'_>, out: &mut Output) -> Result<()> {
    let mut errors = Vec::new();
    for (epoch, path) in check.node.present.clone() {
        if let Err(error) = examine(&mut check, epoch, &path, out) {
            // The node removes an artifact that is superseded.
            let is_gone = matches!(path.try_exists(), Ok(false));
            if !is_gone {
                errors.push(error);
            }
        }
    }
    if check.node.present.is_empty() {
        let dir = check.args.snapshot_dir()?;
        out.line(format_args!("nothing in {} yet", Escaped(dir.display())))?;
    }

    let has_source = !check.facts.claims.is_empty() || check.facts.chain.is_some();
    if errors.is_empty() && has_source {
        errors = judge(&mut check, out);
    } else if let Some(reason) = overdue(&check.facts) {
        errors.push(CliError::unexpected(format!(
            "this node is behind: {reason}"
        )));
    }
    errors.append(&mut check.sources.errors);
    errors.extend(check.node.save(out).err());

    for error in &errors {
        out.error(error);
    }
    if let Some(first) = errors.first() {
        out.exit = first.exit;
    }
    Ok(())
}

/// Derives the digest of one artifact, writes it to its digest file, and compares it.
fn examine(check: &mut Check<'_>, epoch: Epoch, path: &Path, out: &mut Output) -> Result<()> {
    check.update(epoch, out)?;
    let record = &check.node.kept[&epoch].record;
    let content = record.content;
    let claims = check.facts.deciding(epoch);
    let with_rows = |rows: Rows| -> Vec<&Claim> {
        let all = claims.iter().copied();
        all.filter(|claim| record.rows_of(claim) == rows).collect()
    };
    let equal = with_rows(Rows::Equal);

    // The second line of the digest file is the file digest, if the reference has confirmed one.
    let was_derived = read_digest_file(&check.node, epoch) == Some(content);
    let confirmed = equal
        .iter()
        .find(|claim| matches!(claim.id, SnapshotId::File(_)));
    if !was_derived || confirmed.is_some() {
        let mut text = format!("{content}\n");
        if let Some(claim) = confirmed {
            text += &format!("{}\n", claim.id);
        }
        check
            .node
            .state_dir
            .write(&digest_file(epoch), &text, out)?;
    }

    if let Some(claim) = with_rows(Rows::Different).first() {
        return Err(mismatch(path.display(), record.own(claim.id), claim.id));
    }
    let compared = if !equal.is_empty() {
        ", as expected"
    } else if claims.is_empty() && !check.facts.claims.is_empty() {
        ", which the reference does not list"
    } else {
        ""
    };
    let before = if was_derived { " (derived before)" } else { "" };
    out.line(format_args!("epoch {epoch}: {content}{compared}{before}"))
}

/// The errors that the verdict shows, also about epochs whose artifacts are gone.
fn judge(check: &mut Check<'_>, out: &mut Output) -> Vec<CliError> {
    let mut errors = Vec::new();
    errors.extend(check.compare(out).err());
    let verdict = verdict(&check.facts);
    if verdict.status == Status::Behind {
        errors.push(CliError::unexpected(format!(
            "this node {}",
            verdict.reason
        )));
    }
    let has_only_chain = check.args.peer.is_empty() && check.args.reference.is_none();
    if has_only_chain {
        errors.extend(why_unchecked(&check.facts, &verdict));
    }

    if let Some(epoch) = verdict.compared {
        for claim in check.facts.deciding(epoch) {
            if claim.is(Rows::Different) {
                let record = check.node.record(epoch);
                let own = record.and_then(|record| record.own(claim.id));
                errors.push(mismatch(format!("epoch {epoch}"), own, claim.id));
            }
        }
    }
    errors.extend(compare_digest_files(check, verdict.compared));
    errors
}

/// Compares the newest epoch that has only a digest file, as release 0.1 leaves them, unless a
/// later epoch was `compared`.
fn compare_digest_files(check: &Check<'_>, compared: Option<Epoch>) -> Option<CliError> {
    let node = &check.node;
    let newest = check.facts.epoch?;
    // The file of a later epoch shows that the epochs have started again.
    if read_digest_file(node, Epoch(newest.0.saturating_add(1))).is_some() {
        return None;
    }

    let mut pairs = Vec::new();
    for claim in &check.facts.claims {
        if let SnapshotId::Content(expected) = claim.id
            && Some(claim.epoch) > compared
            && claim.epoch < newest
            && let Some(own) = read_digest_file(node, claim.epoch)
        {
            pairs.push((claim.epoch, own, expected));
        }
    }

    let latest = pairs.iter().map(|(epoch, ..)| *epoch).max()?;
    let (_, own, expected) = pairs
        .into_iter()
        .rfind(|(epoch, own, expected)| *epoch == latest && own != expected)?;
    let expected = SnapshotId::Content(expected);
    Some(mismatch(
        format!("epoch {latest}"),
        Some(own.to_string()),
        expected,
    ))
}

fn digest_file(epoch: Epoch) -> String {
    format!("digest_epoch_{epoch}")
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
