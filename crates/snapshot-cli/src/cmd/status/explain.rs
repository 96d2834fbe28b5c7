//! Explains a difference: downloads the other snapshot, compares the rows, and suggests the repair.

use std::env;
use std::path::Path;
use std::time::Duration;

use snapshot_file::publish::Replace;
use snapshot_format::{BlobId, Epoch};
use snapshot_tools::side::Sides;
use snapshot_transport::{Chain, FetchOptions, Location, Proof, fetch};

use super::args::StatusArgs;
use super::claim::{Claim, Id};
use super::node::Node;
use super::record::{self, Diff, Record};
use super::report::Report;
use crate::args::SNAPSHOTS;
use crate::cmd::diff::{RowReport, differences};
use crate::error::{CliError, Result};
use crate::input::{DiffEvent, HEADER_VARIABLE, Input, Others, diff_rows};
use crate::interrupt::{clean_up_on_signals, signal_behind};
use crate::output::{Output, one_line, quoted};

/// The file in the state directory that holds the latest download.
pub(super) const DOWNLOAD: &str = "other_snapshot.bin";
const MAX_ROWS: usize = 10;
/// The next run resumes a download that takes longer.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);

const OTHER_VERSION: &str = "the three tables are equal, and only the format versions differ, so no repair is needed: \
                             upgrade the node that writes version 1, or check its activation epoch";
const REPAIR: &str = "to repair the node and keep its slivers, run:";
const REPAIR_IF_ROWS: &str = "the rows were not compared. If both snapshots have the same format version, \
     run these commands to repair the node and keep its slivers:";
const REPAIR_IF_WRONG: &str =
    "no certified snapshot is known, so ask more operators; if this node is the wrong one, run:";
const DIGEST_ONLY: &str = "a digest does not show whether the rows or the format versions differ: see \
                           docs/divergence.md";

pub(super) struct Explanation<'a> {
    pub(super) args: &'a StatusArgs,
    /// The claims that decide about one epoch.
    pub(super) claims: &'a [Claim],
}

impl Explanation<'_> {
    /// The mirrors of the other snapshot: `--from` or else the public aggregator, and the peers.
    fn mirrors(&self, chain: Option<&Chain>) -> Vec<Location> {
        let StatusArgs { from, peer, .. } = self.args;
        let aggregator = chain
            .and_then(Chain::aggregator)
            .filter(|_| from.is_empty());
        let peers = peer.iter().filter(|peer| !from.contains(peer));
        from.iter()
            .chain(&aggregator)
            .chain(peers)
            .cloned()
            .collect()
    }

    /// Adds diffs to the record of `epoch`, until one shows more than another framing. A failure is only a warning.
    pub(super) fn add_diffs(
        &self,
        node: &mut Node,
        epoch: Epoch,
        chain: Option<&Chain>,
        out: &mut Output,
    ) -> Result<()> {
        let (args, other, mirrors) = (self.args, node.state_file(DOWNLOAD), self.mirrors(chain));
        let (Some(own), Some(kept), Ok(other)) =
            (node.present.get(&epoch), node.kept.get_mut(&epoch), other)
        else {
            return Ok(());
        };
        for claim in self
            .claims
            .iter()
            .filter(|_| !args.no_diff && !mirrors.is_empty())
        {
            let (Id::Blob(blob_id, shards), record) = (claim.id, &mut kept.record) else {
                continue;
            };
            if record.matches(claim.id) != Some(true) && record.diff(claim.id).is_none() {
                let mut options =
                    FetchOptions::new(mirrors.clone(), Proof::BlobId { blob_id, shards });
                (options.timeout, options.retries) = (Some(TIMEOUT), 2);
                options.epoch = Some(epoch);
                clean_up_on_signals();
                let fetched =
                    (out.meter()).stages(|it| fetch(&options, &other, Replace::Allow, it, &|_| {}));
                let fetched = fetched.map_err(|error| CliError::new("transport", error));
                let certified = claim.source.is_none();
                match fetched.and_then(|_| diff(own, &other, blob_id, certified, out)) {
                    Ok(diff) => record.diffs.push(diff),
                    Err(error) if signal_behind(&error).is_some() => return Err(error),
                    Err(error) => out.warn(format!("cannot compare rows: {}", one_line(&error))),
                }
            }
            if record.matches(claim.id) != Some(true) {
                break;
            }
        }
        Ok(())
    }

    /// Adds the diff, the advice and the repair commands to `report`, if a claim differs from `record`.
    pub(super) fn advise(
        &self,
        record: &Record,
        chain: Option<&Chain>,
        report: &mut Report,
        out: &mut Output,
    ) {
        let differs = |claim: &&Claim| record.matches(claim.id) == Some(false);
        // The first blob ID is the one with a diff, and `bootstrap` accepts it as a proof.
        let is_digest = |claim: &&Claim| !matches!(claim.id, Id::Blob(..));
        let Some(claim) = self.claims.iter().filter(differs).min_by_key(is_digest) else {
            return;
        };
        report.diff = record.diff(claim.id).cloned();
        let is_version = |diff: &Diff| diff.differences == 0 && diff.version != record.version;
        let (advice, proof) = match claim.id {
            _ if report.diff.as_ref().is_some_and(is_version) => (OTHER_VERSION, None),
            Id::Content(content) if content == record.tables => (OTHER_VERSION, None),
            Id::Blob(id, shards) if claim.source.is_some() => (
                REPAIR_IF_WRONG,
                Some(format!(" --expect-blob-id={id} --n-shards {shards}")),
            ),
            Id::Blob(..) if report.diff.is_none() => {
                (REPAIR_IF_ROWS, Some(" --certified".to_owned()))
            }
            Id::Blob(..) => (REPAIR, Some(" --certified".to_owned())),
            _ => (DIGEST_ONLY, None),
        };
        report.advice = Some(advice);
        if let Some(proof) = proof {
            let service = |verb| format!("sudo systemctl {verb} walrus-node");
            report.repair = vec![
                service("stop"),
                self.repair(&proof, chain),
                service("start"),
            ];
            if report.repair[1].contains("***") {
                out.warn("the repair command hides the secret part of a URL: replace *** before you run it");
            }
        }
    }

    /// The command that repairs the node, with the same full nodes and mirrors as this run.
    fn repair(&self, proof: &str, chain: Option<&Chain>) -> String {
        let args = self.args;
        let keep =
            env::var_os(HEADER_VARIABLE).map(|_| format!(" --preserve-env={HEADER_VARIABLE}"));
        let (keep, options) = (keep.unwrap_or_default(), args.chain.as_options());
        let mut command = format!(
            "sudo{keep} -u walrus blob-snapshot bootstrap{options} --replace-tables --keep-old{proof}"
        );
        if args.chain.config_path().is_none() {
            // Snapshots that are not in their usual directory do not show where the database is.
            let dir = args
                .snapshot_dir()
                .ok()
                .filter(|dir| dir.ends_with(SNAPSHOTS));
            let db = dir
                .as_deref()
                .and_then(Path::parent)
                .map(|db| {
                    if db == Path::new("") {
                        Path::new(".")
                    } else {
                        db
                    }
                })
                .filter(|db| db.join("CURRENT").exists());
            command += &format!(
                " --db {}",
                quoted(&db.unwrap_or(Path::new("DIR")).to_string_lossy())
            );
        }
        if self.mirrors(chain).is_empty() {
            command += " --from MIRROR";
        } else if !args.from.is_empty() || !args.peer.is_empty() {
            for mirror in self.mirrors(chain) {
                // A password is shown as ***, and a query is not shown at all.
                let query = match &mirror {
                    Location::Http(url) | Location::Walrus(url) if url.query().is_some() => "?***",
                    _ => "",
                };
                command += &format!(" --from {}", quoted(&format!("{mirror}{query}")));
            }
        }
        command
    }
}

fn diff(
    own: &Path,
    other: &Path,
    blob_id: BlobId,
    certified: bool,
    out: &mut Output,
) -> Result<Diff> {
    let b = &mut Input::file(other);
    let a = &mut record::open(own, Some(b.version), out)?;
    let (version, stage) = (b.version, a.stage());
    let names = [("--- A:", &a), ("+++ B:", &b)];
    let mut lines = Vec::from(names.map(|(side, it)| format!("{side} {}", it.source.name())));
    let limit = lines.len() + MAX_ROWS;
    let compared = out.meter().stage(stage, |progress| {
        diff_rows(Sides { a, b }, progress, |event| {
            if let (DiffEvent::Row(row), true) = (event, lines.len() < limit) {
                lines.push(RowReport::new(row).to_string());
            }
            Ok(())
        })
    })?;
    let summary = &compared.differences;
    for it in &summary.base.header {
        lines.push(format!("header: {} {} -> {}", it.field, it.a, it.b));
    }
    for (table, it) in summary.tables().iter() {
        let (a, b, differ) = (it.only.a, it.only.b, it.differ);
        let line = format!("{table}: {a} only in A, {b} only in B, {differ} differ");
        lines.extend((it.differences() > 0).then_some(line));
    }
    let found = compared.causes(&Sides { a: "A", b: "B" }, Others::Status { certified });
    lines.extend((found.causes.iter()).map(|it| format!("likely cause: {}", it.text)));
    let unexplained = format!(
        "cause unknown for {}; docs/divergence.md lists common causes",
        differences(found.unexplained)
    );
    lines.extend((found.unexplained > 0).then_some(unexplained));
    Ok(Diff {
        blob_id,
        same: summary.is_same(),
        version,
        differences: summary.differences(),
        lines,
    })
}
