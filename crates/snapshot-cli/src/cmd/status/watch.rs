//! The output lines, digest files and exit codes of `blob-snapshot-watch`. Unlike `status`, it reports on every artifact,
//! and succeeds without a source: it then only derives digests.

use std::fmt::Display;
use std::fs;
use std::path::Path;

use snapshot_format::{ContentDigest, Epoch};

use super::facts::{Claim, Id, Rows};
use super::gather::Check;
use super::node::Node;
use super::report::nothing_to_compare;
use super::verdict::{Status, overdue, verdict};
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
    let behind = |reason| CliError::unexpected(format!("this node {reason}"));
    if errors.is_empty() && (!check.facts.claims.is_empty() || check.facts.chain.is_some()) {
        errors.extend(check.compare(out).err());
        let (verdict, args) = (verdict(&check.facts), check.args);
        errors.extend((verdict.status == Status::Behind).then(|| behind(verdict.reason.clone())));
        let has_only_chain = args.peer.is_empty() && args.reference.is_none();
        errors.extend(nothing_to_compare(&verdict).filter(|_| has_only_chain));
        let claims = (verdict.compared.iter()).flat_map(|it| check.facts.deciding(*it));
        for &Claim { epoch, id, .. } in claims.filter(|it| it.is(Rows::Different)) {
            let own = check.node.record(epoch).and_then(|it| it.own(id));
            errors.push(mismatch(format!("epoch {epoch}"), id.kind(), own, id));
        }
        errors.extend(compare_digest_files(&check, verdict.compared));
    } else {
        errors.extend(overdue(&check.facts).map(|reason| behind(format!("is behind: {reason}"))));
    }
    errors.append(&mut check.sources.errors);
    errors.extend(check.node.save(out).err());
    errors.iter().for_each(|error| out.error(error));
    out.exit = errors.first().map_or(out.exit, |error| error.exit);
    Ok(())
}

/// Derives the digest of one artifact, writes it to its digest file, and compares it.
fn look(check: &mut Check<'_>, epoch: Epoch, path: &Path, out: &mut Output) -> Result<()> {
    check.update(epoch, out)?;
    let (node, claims) = (&check.node, check.facts.deciding(epoch));
    let record = &node.kept[&epoch].record;
    let with = |rows| (claims.iter().copied()).filter(move |it| record.rows_of(it.id) == rows);
    let content = record.content;
    let is_known = digest_file(node, epoch) == Some(content);
    // The second line is the file digest, if the reference has confirmed one.
    let confirmed = with(Rows::Equal).find(|claim| matches!(claim.id, Id::File(_)));
    if !is_known || confirmed.is_some() {
        let second = confirmed.map_or(String::new(), |it| format!("{}\n", it.id));
        let name = format!("digest_epoch_{epoch}");
        (node.state_dir).write(&name, &format!("{content}\n{second}"), out)?;
    }
    let compared = match (with(Rows::Different).next(), with(Rows::Equal).next()) {
        (Some(&Claim { id, .. }), _) => {
            return Err(mismatch(path.display(), id.kind(), record.own(id), id));
        }
        (_, Some(_)) => ", as expected",
        _ if check.facts.claims.is_empty() || !claims.is_empty() => "",
        _ => ", which the reference does not list",
    };
    let before = if is_known { " (derived before)" } else { "" };
    out.line(format_args!("epoch {epoch}: {content}{compared}{before}"))
}

/// Compares the newest epoch that has only a digest file, as release 0.1 leaves them, unless a later one was compared.
fn compare_digest_files(check: &Check<'_>, compared: Option<Epoch>) -> Option<CliError> {
    let (node, newest) = (&check.node, check.facts.epoch?);
    let known = (check.facts.claims.iter()).filter_map(|claim| match (claim.epoch, claim.id) {
        (epoch, Id::Content(other)) if Some(epoch) > compared && epoch < newest => {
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
    let path = node.state_dir.file(&format!("digest_epoch_{epoch}")).ok()?;
    fs::read_to_string(path).ok()?.lines().next()?.parse().ok()
}

fn mismatch(name: impl Display, kind: &str, own: Option<String>, other: impl Display) -> CliError {
    let own = own.unwrap_or_default();
    CliError::unexpected(format!(
        "{name} has the {kind} {own}, expected {other}: see docs/divergence.md"
    ))
}
