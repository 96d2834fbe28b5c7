//! Turns the entries of the reference file into claims. A line with several numbers waits until the
//! node's snapshots are known.

use std::collections::BTreeSet;

use snapshot_format::Epoch;
use snapshot_trust::ShardCount;

use super::choice::Stakes;
use super::line::Problem;
use super::{Entry, MAX_ERRORS, invalid_line};
use crate::cmd::status::facts::{Claim, Claimant, Facts, Reference, SnapshotId};
use crate::cmd::status::node::Node;
use crate::error::{CliError, FailureKind};
use crate::output::Output;

/// The number of the node's newest files that may be read to find the epoch of a value. A directory
/// of copies can have many more, and each takes seconds.
const MAX_FILES: usize = 2;

/// The entries whose lines have several numbers that could be the epoch.
#[derive(Default)]
pub(in crate::cmd::status::gather) struct Ambiguous(Vec<(Entry, SnapshotId)>);

impl Ambiguous {
    /// Adds the claim of `entry` to `facts`, or keeps the entry if its epoch is in doubt. Fails if
    /// the chain has reached none of its epochs.
    pub(in crate::cmd::status::gather) fn add_or_keep(
        &mut self,
        mut entry: Entry,
        id: SnapshotId,
        facts: &mut Facts,
    ) -> Result<(), CliError> {
        let epochs = &mut entry.epochs;
        if let Some(&earliest) = epochs.possible.first()
            && !facts.is_possible(earliest)
        {
            let line = entry.line;
            let message = format!("{line} has epoch {earliest}, which the chain has not reached");
            return Err(CliError::new(FailureKind::Transport, message));
        }

        epochs.possible.retain(|epoch| facts.is_possible(*epoch));
        epochs.likely.take_if(|epoch| !facts.is_possible(*epoch));
        match epochs.certain() {
            Some(epoch) => add_claim(entry, epoch, id, facts),
            None => self.0.push((entry, id)),
        }
        Ok(())
    }

    /// Adds the claims of the kept entries to `facts`. Returns an error for each line whose numbers
    /// could give different verdicts.
    pub(in crate::cmd::status::gather) fn resolve(
        self,
        node: &mut Node,
        facts: &mut Facts,
        out: &mut Output,
    ) -> Vec<CliError> {
        self.derive_records(node, out);

        let stakes = stakes_of(node, facts);
        let mut unmatched = Vec::new();
        for (entry, id) in self.0 {
            let has_value = |epoch| node.record(epoch).is_some_and(|record| record.matches(id));
            // Only a content digest does not cover the epoch.
            let may_repeat = matches!(id, SnapshotId::Content(_));
            match entry.epochs.by_value(has_value, may_repeat, &stakes) {
                Some(epoch) => add_claim(entry, epoch, id, facts),
                None => unmatched.push((entry, id)),
            }
        }

        // The new claims may decide a later epoch, so that fewer epochs matter.
        let stakes = stakes_of(node, facts);
        let mut invalid = Vec::new();
        for (entry, id) in unmatched {
            if let Some(epoch) = entry.epochs.by_place(&stakes) {
                add_claim(entry, epoch, id, facts);
            } else {
                facts.reference = Reference::Unread;
                invalid.push((entry.line, entry.quoted));
            }
        }

        invalid.dedup();
        invalid
            .iter()
            .take(MAX_ERRORS)
            .map(|(line, quoted)| invalid_line(line, quoted.as_deref(), Problem::SeveralNumbers))
            .collect()
    }

    fn derive_records(&self, node: &mut Node, out: &mut Output) {
        let blobs = self.0.iter().filter_map(|(_, id)| id.blob());
        let shards = blobs
            .flat_map(|(_, shards)| ShardCount::new(shards))
            .collect();

        for epoch in node.readable_epochs().into_iter().rev().take(MAX_FILES) {
            let is_mentioned = self
                .0
                .iter()
                .any(|(entry, _)| entry.epochs.possible.contains(&epoch));
            if is_mentioned {
                // The comparison reports a file that it needs and cannot read.
                let _ = node
                    .update(epoch, &shards, out)
                    .and_then(|()| node.add_sha256(epoch));
            }
        }
    }
}

fn add_claim(entry: Entry, epoch: Epoch, id: SnapshotId, facts: &mut Facts) {
    let source = Claimant::Reference(entry.line);
    facts.claims.push(Claim::new(epoch, id, source));
}

/// The node's epochs are compared from the newest one back, until one has a claim. The chain alone
/// decides an epoch that it has certified.
fn stakes_of(node: &Node, facts: &Facts) -> Stakes {
    let mut compared = BTreeSet::new();
    for epoch in node.epochs().into_iter().rev() {
        if !facts.is_certified(epoch) {
            compared.insert(epoch);
        }
        if facts.claims_about(epoch).next().is_some() {
            break;
        }
    }

    let ours = facts.epoch.or(facts.restored).unwrap_or_default();
    let previous = Epoch(ours.0.saturating_sub(1));
    let is_answered =
        facts.claims_about(ours).next().is_some() || facts.newest_in_reference() >= Some(previous);
    Stakes {
        ours,
        compared,
        awaited: (!is_answered).then_some(previous),
    }
}
