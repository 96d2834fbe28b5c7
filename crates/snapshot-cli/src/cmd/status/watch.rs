//! The output lines, digest files and exit codes of `blob-snapshot-watch`. Unlike `status`, it reports on every artifact,
//! and succeeds without a source: it then only derives digests.

use std::fmt::Display;
use std::fs;
use std::path::Path;

use snapshot_format::{ContentDigest, Epoch};

use super::claim::{Claim, Id};
use super::node::{Node, write_atomically};
use super::report::Status;
use super::verdict::Check;
use crate::error::{CliError, Result};
use crate::output::{Escaped, Output};

pub(super) fn run(mut check: Check<'_>, out: &mut Output) -> Result<()> {
    let mut errors = Vec::new();
    for (epoch, path) in check.node.present.clone() {
        // The node removes an artifact that is superseded.
        let is_gone = || path.try_exists().is_ok_and(|exists| !exists);
        errors.extend((look(&mut check, epoch, &path, out).err()).filter(|_| !is_gone()));
    }
    if check.node.present.is_empty() {
        let dir = check.args.snapshot_dir()?;
        out.line(format_args!("nothing in {} yet", Escaped(dir.display())))?;
    }
    if errors.is_empty() && (!check.sources.claims.is_empty() || check.sources.state.is_some()) {
        match check.decide(out) {
            Ok(Status::Behind) => errors.push(CliError::unexpected(check.report.reason.clone())),
            decided => errors.extend(decided.err()),
        }
        let name = format!("epoch {}", check.report.compared_epoch.unwrap_or_default());
        for it in check.report.comparisons.iter().filter(|it| !it.equal) {
            errors.push(mismatch(&name, it.kind, it.own.clone(), &it.value));
        }
        errors.extend(compare_digest_files(&check));
    } else if let Some(reason) = check.node.stalled() {
        errors.push(CliError::unexpected(format!("this node {reason}")));
    }
    errors.extend((check.sources.errors.into_iter()).chain(check.sources.minor_errors));
    errors.extend(check.node.save(out).err());
    errors.iter().for_each(|error| out.error(error));
    out.exit = errors.first().map_or(out.exit, |error| error.exit);
    Ok(())
}

/// Derives the digest of one artifact, writes it to its digest file, and compares it.
fn look(check: &mut Check<'_>, epoch: Epoch, path: &Path, out: &mut Output) -> Result<()> {
    check.update(epoch, out)?;
    let (node, claims) = (&check.node, check.sources.deciding(epoch));
    let record = &node.kept[&epoch].record;
    let with = |result| (claims.iter()).filter(move |it| record.matches(it.id) == Some(result));
    let (content, is_known) = (
        record.content,
        digest_file(node, epoch) == Some(record.content),
    );
    // The second line is the file digest, if the reference has confirmed one.
    let confirmed = with(true).find(|claim| matches!(claim.id, Id::File(_)));
    if !is_known || confirmed.is_some() {
        let second = confirmed.map_or(String::new(), |it| format!("{}\n", it.id));
        let file = node.state_file(&format!("digest_epoch_{epoch}"))?;
        write_atomically(file, &format!("{content}\n{second}"), out)?;
    }
    let compared = match (with(false).next(), with(true).next()) {
        (Some(&Claim { id, .. }), _) => {
            return Err(mismatch(path.display(), id.kind(), record.own(id), id));
        }
        (_, Some(_)) => ", as expected",
        _ if check.sources.claims.is_empty() || !claims.is_empty() => "",
        _ => ", which the reference does not list",
    };
    let before = if is_known { " (derived before)" } else { "" };
    out.line(format_args!("epoch {epoch}: {content}{compared}{before}"))
}

/// Compares the newest epoch that has only a digest file, as release 0.1 leaves them, unless a later one was compared.
fn compare_digest_files(check: &Check<'_>) -> Option<CliError> {
    let (node, newest) = (&check.node, check.node.newest()?);
    let known = (check.sources.claims.iter()).filter_map(|claim| match (claim.epoch, claim.id) {
        (epoch, Id::Content(other))
            if Some(epoch) > check.report.compared_epoch && epoch < newest =>
        {
            Some((epoch, digest_file(node, epoch)?, other))
        }
        _ => None,
    });
    let (epoch, own, other) = known.max_by_key(|(epoch, own, other)| (*epoch, own != other))?;
    // The file of a later epoch shows that the epochs have started again.
    let is_stale = digest_file(node, Epoch(newest.0.saturating_add(1))).is_some();
    let name = format!("epoch {epoch}");
    let error = mismatch(name, "content digest", Some(own.to_string()), other);
    (own != other && !is_stale).then_some(error)
}

fn digest_file(node: &Node, epoch: Epoch) -> Option<ContentDigest> {
    let path = node.state_file(&format!("digest_epoch_{epoch}")).ok()?;
    fs::read_to_string(path).ok()?.lines().next()?.parse().ok()
}

fn mismatch(name: impl Display, kind: &str, own: Option<String>, other: impl Display) -> CliError {
    let own = own.unwrap_or_default();
    CliError::unexpected(format!(
        "{name} has the {kind} {own}, expected {other}: see docs/divergence.md"
    ))
}
