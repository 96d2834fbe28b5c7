//! Collects the facts: what the sources claim, and how each claim compares with the node's snapshots.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use snapshot_format::Epoch;
use snapshot_transport::Location;
use snapshot_trust::ShardCount;

use super::args::StatusArgs;
use super::facts::{Claim, Facts, Id, Rows, Source};
use super::node::Node;
use super::other::Other;
use super::sources::{Sources, shards};
use super::verdict::is_equal;
use crate::error::{CliError, Result};
use crate::input::artifacts::restore_record;
use crate::interrupt::cancellable_progress;
use crate::output::Output;

/// How long the verdict waits for the headers of all other snapshots of an epoch.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it waits for a snapshot whose blob ID does not show whether the rows differ.
const ROWS_TIMEOUT: Duration = Duration::from_secs(5 * 60);

const UNKNOWN: &str = "blob IDs do not show whether the rows differ: the framings or format versions differ, or the \
                       node's snapshot was deleted or has no event cursor";
const COMPARE_ROWS: &str = "run without --no-diff, or compare content digests with --reference";

pub(super) struct Check<'a> {
    pub(super) args: &'a StatusArgs,
    pub(super) node: Node,
    pub(super) sources: Sources,
    pub(super) facts: Facts,
}

impl<'a> Check<'a> {
    /// Asks the sources and lists the node's snapshots, without comparing them.
    pub(super) fn open(args: &'a StatusArgs, out: &mut Output) -> Result<Self> {
        let (dir, db, mut facts) = (args.snapshot_dir()?, args.db()?, Facts::default());
        let sources = Sources::read(args, &db, &mut facts, out)?;
        // The directory is listed last: a boundary during the run must not make the node appear to be behind.
        let advice = "run as the node's user, or delete the file if it is corrupt";
        let restored = match !args.as_watch && db.join("CURRENT").exists() {
            true => restore_record(&db).map_err(|error| error.advise(advice))?,
            false => None,
        };
        let node = Node::open(&dir, restored, args, &mut facts)?;
        Ok(Self {
            args,
            node,
            sources,
            facts,
        })
    }

    /// Compares the node's epochs with the claims, from the newest one back, until one is decided.
    pub(super) fn compare(&mut self, out: &mut Output) -> Result<()> {
        let epochs = self.node.present.keys().chain(self.node.kept.keys());
        for epoch in epochs.copied().collect::<BTreeSet<_>>().into_iter().rev() {
            if Some(epoch) == self.facts.epoch || !self.facts.deciding(epoch).is_empty() {
                self.update(epoch, out)?;
            }
            if !self.args.as_watch {
                self.recall(epoch);
                self.look_at_others(epoch, out);
            }
            let claims = self.facts.claims.iter_mut();
            for claim in claims.filter(|it| it.epoch == epoch) {
                claim.rows = self.node.record(epoch).map(|it| it.rows_of(claim.id));
            }
            if is_equal(&self.facts, epoch).is_some() {
                break;
            }
            let claims = self.facts.deciding(epoch);
            for Claim { source, .. } in claims.iter().filter(|it| it.is(Rows::Unknown)) {
                let context = format!("cannot compare epoch {epoch} with {source}");
                let error = CliError::new("snapshot", UNKNOWN).context(context);
                self.sources.errors.push(error.advise(COMPARE_ROWS));
            }
        }
        Ok(cancellable_progress().check()?)
    }

    /// Derives the node's values of `epoch`. The blob ID is derived in advance, because an answer can be late.
    pub(super) fn update(&mut self, epoch: Epoch, out: &mut Output) -> Result<()> {
        let claims = self.facts.deciding(epoch);
        let claimed = claims.iter().filter_map(|it| Some(it.id.blob()?.1));
        let counts = claimed.chain((!self.args.as_watch).then(|| shards(&self.facts)));
        let counts = counts.filter_map(|it| ShardCount::new(it).ok()).collect();
        self.node.update(epoch, &counts, out)
    }

    /// Finds the snapshots of `epoch` whose blob IDs show nothing about their rows, and compares those rows.
    fn look_at_others(&mut self, epoch: Epoch, out: &mut Output) {
        let claims = self.facts.deciding(epoch);
        let ids = BTreeSet::from_iter(claims.iter().filter_map(|it| it.id.blob()));
        let others = Vec::from_iter(ids.iter().map(|it| self.other(epoch, Id::Blob(it.0, it.1))));
        let deadline = Instant::now() + HEADER_TIMEOUT;
        for other in &others {
            other.read_header(&mut self.node, deadline);
        }
        for other in others.iter().filter(|_| !self.args.no_diff) {
            if self.node.record(epoch).map(|it| it.rows_of(other.id)) == Some(Rows::Unknown) {
                other.diff(&mut self.node, ROWS_TIMEOUT, out);
            }
        }
    }

    /// Adds what the sources that failed have claimed before, so that a failure does not change who is right.
    fn recall(&mut self, epoch: Epoch) {
        let (Some(kept), facts) = (self.node.kept.get_mut(&epoch), &mut self.facts) else {
            return;
        };
        let in_reference = |it: &Claim| matches!(it.source, Source::Reference(_));
        let was_read = (facts.claims.iter()).any(|it| in_reference(it) && !it.is_recalled);
        let is_gone = facts.is_reference_unread && !was_read;
        // An emptied file, and a full node that has not seen the certification yet, answer without an error.
        let is_empty = self.args.reference.is_some() && !was_read;
        let lags = facts.chain.is_some() && !facts.is_certified(epoch);
        for mut old in kept.claims.drain(..) {
            let is_silent = is_empty && in_reference(&old) || lags && old.source == Source::Chain;
            old.is_recalled = self.sources.failed.contains(&old.source)
                || is_gone && in_reference(&old)
                || is_silent && kept.record.rows_of(old.id) == Rows::Different;
            facts.claims.extend(old.is_recalled.then_some(old));
        }
        kept.claims = Vec::from_iter(facts.claims.iter().filter(|it| it.epoch == epoch).cloned());
    }

    pub(super) fn aggregator(&self) -> Option<Location> {
        self.sources.chain.as_ref()?.aggregator()
    }

    /// The mirrors are the peers, and `--from` or else, for a certified snapshot, the public aggregator.
    pub(super) fn other(&self, epoch: Epoch, id: Id) -> Other {
        let (from, certified) = (&self.args.from, self.facts.is_certified(epoch));
        let mut mirrors = self.sources.peers.clone();
        mirrors.retain(|peer| !from.contains(peer));
        mirrors.extend_from_slice(from);
        if certified && from.is_empty() && !self.args.no_diff {
            mirrors.extend(self.aggregator());
        }
        Other {
            epoch,
            id,
            certified,
            version: (id.blob()).and_then(|it| self.sources.versions.get(&it.0).copied()),
            mirrors,
        }
    }
}
