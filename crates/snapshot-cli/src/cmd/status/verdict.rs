//! Decides the status (`docs/operations.md`, "Verdicts").

use std::collections::BTreeSet;
use std::fs;

use snapshot_format::Epoch;

use super::args::StatusArgs;
use super::claim::Id;
use super::explain::{DOWNLOAD, Explanation};
use super::node::Node;
use super::report::{ChainReport, Comparison, NodeReport, Report, Status};
use super::sources::Sources;
use crate::error::{CliError, Result};
use crate::output::Output;

const NO_SNAPSHOT: &str = "this is normal after a bootstrap or repair, until the running node reaches its next epoch boundary";

pub(super) struct Check<'a> {
    pub(super) args: &'a StatusArgs,
    pub(super) node: Node,
    pub(super) sources: Sources,
    pub(super) report: Report,
}

impl<'a> Check<'a> {
    pub(super) fn open(args: &'a StatusArgs, out: &mut Output) -> Result<Self> {
        // The directory is listed last: a boundary during the run must not make the node appear to be behind.
        let (dir, sources) = (args.snapshot_dir()?, Sources::read(args, out)?);
        let (node, report) = (Node::open(&dir, args, &sources)?, Report::default());
        Ok(Self {
            args,
            node,
            sources,
            report,
        })
    }

    /// Returns the report and all errors. A success becomes `unchecked` if a source could have contradicted it.
    pub(super) fn run(mut self, out: &mut Output) -> (Report, Vec<CliError>) {
        let decided = self.decide(out);
        let is_certified = (self.report.epoch).is_some_and(|it| self.sources.is_certified(it));
        let (mut errors, mut minor) = (self.sources.errors, self.sources.minor_errors);
        // Without the state, a late answer would never be compared.
        minor.extend(self.node.save(out).err());
        self.report.status = match decided.map_err(|error| errors.push(error)) {
            Ok(Status::Agrees) if !is_certified && !errors.is_empty() => Status::Unchecked,
            Ok(Status::Pending) if !errors.is_empty() || !minor.is_empty() => Status::Unchecked,
            decided => decided.unwrap_or_default(),
        };
        errors.append(&mut minor);
        (self.report, errors)
    }

    /// Compares the newest epoch that can be compared, and fills the report except for its status and problems.
    pub(super) fn decide(&mut self, out: &mut Output) -> Result<Status> {
        self.report.chain = ChainReport::new(&self.sources);
        self.report.epoch = self.node.newest();
        let Some(newest) = self.report.epoch else {
            self.report.reason = "this node is behind: it has no snapshot".to_owned();
            self.report.advice = Some(NO_SNAPSHOT);
            return Ok(Status::Behind);
        };
        self.update(newest, out)?;
        let own = NodeReport::new(&self.node.kept[&newest].record, self.sources.shards());
        self.report.set_node(own, out);
        let epochs = self.node.present.keys().chain(self.node.kept.keys());
        for epoch in epochs.copied().collect::<BTreeSet<_>>().into_iter().rev() {
            if self.report.compared_epoch.is_none() && !self.sources.deciding(epoch).is_empty() {
                self.compare(epoch, out)?;
            }
        }
        let (sources, report) = (&self.sources, &self.report);
        let differing = report.comparisons.iter().filter(|it| !it.equal).count();
        let others = match (report.compared_epoch, report.comparisons.len()) {
            (Some(epoch), _) if sources.is_certified(epoch) => "the certified snapshot".to_owned(),
            (_, 1) => report.comparisons[0].source.clone(),
            (_, all) if differing == 0 => format!("all {all} results of other nodes"),
            (_, all) => format!("{differing} of {all} results of other nodes"),
        };
        let latest = sources.claims.iter().max_by_key(|claim| claim.epoch);
        let chain_epoch = sources.state.as_ref().map_or(newest, |state| state.epoch);
        let is_expected = report.vote().is_some()
            || sources.is_certified(Epoch(newest.0.saturating_sub(1)))
            || !self.args.peer.is_empty()
            || self.args.reference.is_some();
        let (status, reason) = if differing > 0 {
            (Status::Differs, format!("differs from {others}"))
        } else if let Some(claim) = latest.filter(|claim| claim.epoch > newest) {
            let reason = format!("is behind: {} has epoch {}", claim.source(), claim.epoch);
            (Status::Behind, reason)
        } else if chain_epoch.0.saturating_sub(newest.0) >= 2 {
            let reason = format!("is behind: the chain is in epoch {chain_epoch}");
            (Status::Behind, reason)
        } else if let Some(reason) = self.node.stalled().filter(|_| sources.state.is_none()) {
            (Status::Behind, reason)
        } else if report.compared_epoch == Some(newest) {
            // The download explained a difference that no longer exists.
            let _ = self.node.state_file(DOWNLOAD).map(fs::remove_file);
            (Status::Agrees, format!("agrees with {others}"))
        } else if is_expected || !sources.errors.is_empty() {
            let reason = "is pending: no source has this epoch yet".to_owned();
            (Status::Pending, reason)
        } else {
            let why = match sources.state.as_ref().map(|state| &state.snapshots) {
                None => "no chain, peer or reference is configured",
                Some(None) => "this network does not certify snapshots",
                Some(_) => "the previous epoch was not certified, and no vote is under way",
            };
            let error = CliError::new("trust", format!("there is nothing to compare with: {why}"));
            return Err(error.advise("add --peer or --reference, to compare with other operators"));
        };
        self.report.reason = format!("this node {reason}");
        Ok(status)
    }

    /// Derives the node's values of `epoch`. The blob ID is derived in advance, because an answer can be late.
    pub(super) fn update(&mut self, epoch: Epoch, out: &mut Output) -> Result<()> {
        let mut shards = BTreeSet::from_iter((!self.args.as_watch).then(|| self.sources.shards()));
        for claim in self.sources.deciding(epoch) {
            if let Id::Blob(_, count) = claim.id {
                shards.insert(count);
            }
        }
        self.node.update(epoch, &shards, out)
    }

    fn compare(&mut self, epoch: Epoch, out: &mut Output) -> Result<()> {
        self.update(epoch, out)?;
        let (args, claims) = (self.args, &self.sources.deciding(epoch));
        let explanation = Explanation { args, claims };
        explanation.add_diffs(&mut self.node, epoch, self.sources.chain.as_ref(), out)?;
        let Some(record) = self.node.kept.get(&epoch).map(|kept| &kept.record) else {
            return Ok(());
        };
        for claim in claims {
            if let Some(comparison) = Comparison::new(record, claim) {
                self.report.comparisons.push(comparison);
                self.report.compared_epoch = Some(epoch);
                continue;
            }
            let message = format!("cannot compare epoch {epoch} with {}", claim.source());
            let cause = "the blob ID of the node's snapshot is unknown: the snapshot was deleted, or has no event \
                         cursor; compare content digests with --reference instead";
            let error = CliError::new("snapshot", cause).context(message);
            self.sources.errors.push(error);
        }
        explanation.advise(record, self.sources.chain.as_ref(), &mut self.report, out);
        Ok(())
    }
}
