//! Turns the entries of the reference file into *claims*: statements that the snapshot of an epoch
//! has a certain digest or blob ID.
//!
//! If several numbers on a line could be the epoch, the choice depends on the node's snapshots.
//! The line's entries are therefore deferred until those snapshots have been listed.

use std::collections::BTreeSet;

use snapshot_format::Epoch;
use snapshot_trust::ShardCount;

use super::choice::RelevantEpochs;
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
pub(in crate::cmd::status::gather) struct Ambiguous {
    deferred: Vec<(Entry, SnapshotId)>,
}

impl Ambiguous {
    /// Adds the claim of `entry`, whose value is `id`, to `facts`. Defers the entry instead if its
    /// epoch is in doubt. Fails if the chain has reached none of the possible epochs.
    pub(in crate::cmd::status::gather) fn add_or_defer(
        &mut self,
        mut entry: Entry,
        id: SnapshotId,
        facts: &mut Facts,
    ) -> Result<(), CliError> {
        let epochs = &mut entry.epochs;
        if let Some(&earliest) = epochs.possible.first()
            && !facts.is_possible(earliest)
        {
            let location = entry.location;
            let message =
                format!("{location} has epoch {earliest}, which the chain has not reached");
            return Err(CliError::new(FailureKind::Transport, message));
        }

        epochs.possible.retain(|epoch| facts.is_possible(*epoch));
        epochs.likely.take_if(|epoch| !facts.is_possible(*epoch));
        match epochs.certain() {
            Some(epoch) => add_claim(entry, epoch, id, facts),
            None => self.deferred.push((entry, id)),
        }
        Ok(())
    }

    /// Adds the claims of the deferred entries to `facts`. Returns an error for each line whose
    /// numbers could give different verdicts.
    pub(in crate::cmd::status::gather) fn resolve(
        self,
        node: &mut Node,
        facts: &mut Facts,
        out: &mut Output,
    ) -> Vec<CliError> {
        self.derive_records(node, out);

        let relevant = relevant_epochs(node, facts);
        let mut unmatched = Vec::new();
        for (entry, id) in self.deferred {
            let has_value = |epoch| node.record(epoch).is_some_and(|record| record.matches(id));
            // A content digest covers only the rows, so it can be the same in several epochs.
            let may_repeat = matches!(id, SnapshotId::Content(_));
            match entry
                .epochs
                .by_matching_value(has_value, may_repeat, &relevant)
            {
                Some(epoch) => add_claim(entry, epoch, id, facts),
                None => unmatched.push((entry, id)),
            }
        }

        // The comparison stops at the newest epoch with a claim, so the claims that were just added
        // can make older epochs irrelevant.
        let relevant = relevant_epochs(node, facts);
        let mut invalid = Vec::new();
        for (entry, id) in unmatched {
            if let Some(epoch) = entry.epochs.without_match(&relevant) {
                add_claim(entry, epoch, id, facts);
            } else {
                facts.reference = Reference::Unread;
                invalid.push((entry.location, entry.quoted));
            }
        }

        // Report a line only once, even if it has several values.
        invalid.dedup();
        invalid
            .iter()
            .take(MAX_ERRORS)
            .map(|(location, quoted)| {
                invalid_line(location, quoted.as_deref(), Problem::SeveralNumbers)
            })
            .collect()
    }

    /// Computes the node's digests and blob IDs for the epochs that the deferred entries may mean.
    fn derive_records(&self, node: &mut Node, out: &mut Output) {
        let blobs = self.deferred.iter().filter_map(|(_, id)| id.blob());
        let shards = blobs
            .flat_map(|(_, shards)| ShardCount::new(shards))
            .collect();

        for epoch in node.readable_epochs().into_iter().rev().take(MAX_FILES) {
            let is_mentioned = self
                .deferred
                .iter()
                .any(|(entry, _)| entry.epochs.possible.contains(&epoch));
            if is_mentioned {
                // If the verdict needs this file, the comparison retries and reports the error.
                let _ = node
                    .update(epoch, &shards, out)
                    .and_then(|()| node.add_reference_values(epoch, out));
            }
        }
    }
}

fn add_claim(entry: Entry, epoch: Epoch, id: SnapshotId, facts: &mut Facts) {
    let source = Claimant::Reference(entry.location);
    facts.claims.push(Claim::new(epoch, id, source));
}

/// Finds the epochs in which a line of the reference file could change the verdict.
///
/// `status` compares the node's epochs from the newest back, until one has a claim. A line has no
/// effect on a certified epoch, which the chain alone decides.
fn relevant_epochs(node: &Node, facts: &Facts) -> RelevantEpochs {
    let mut compared = BTreeSet::new();
    for epoch in node.epochs().into_iter().rev() {
        if !facts.is_certified(epoch) {
            compared.insert(epoch);
        }
        if facts.claims_about(epoch).next().is_some() {
            break;
        }
    }

    let node_epoch = facts.epoch.or(facts.restored).unwrap_or_default();
    let previous = Epoch(node_epoch.0.saturating_sub(1));
    let is_answered = facts.claims_about(node_epoch).next().is_some()
        || facts.newest_in_reference() >= Some(previous);
    RelevantEpochs {
        node_epoch,
        compared,
        awaited: if is_answered { None } else { Some(previous) },
    }
}
