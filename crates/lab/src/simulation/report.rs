//! The results of a simulation: statistics, or the guarantee that was violated.

use std::collections::BTreeMap;
use std::{fmt, io};

use node_hook::{Outcome, SkipReason};
use serde::Serialize;
use snapshot_file::with_causes;
use snapshot_format::Epoch;

/// The prefix of the counters of crashes in [`Statistics`]. The location and kind follow it.
pub const CRASHES: &str = "crashes: ";

/// The prefix of the counters of all injected faults other than crashes.
pub const FAULTS: &str = "faults: ";

/// Named counters of what happened in a simulation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Statistics(pub BTreeMap<String, usize>);

impl Statistics {
    /// The sum of the counts whose names begin with `prefix`.
    pub fn sum(&self, prefix: &str) -> usize {
        let counts = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        counts.map(|(_, count)| count).sum()
    }

    pub(super) fn add(&mut self, name: &str, count: usize) {
        *self.0.entry(name.to_owned()).or_default() += count;
    }

    pub(super) fn add_all(&mut self, other: &Self) {
        for (name, &count) in &other.0 {
            self.add(name, count);
        }
    }

    pub(super) fn count_outcome(&mut self, outcome: Outcome) {
        let name = match outcome {
            Outcome::Taken => "taken",
            Outcome::Skipped(SkipReason::Disabled) => "skipped, as the feature is off",
            Outcome::Skipped(SkipReason::CatchingUp) => "skipped, as the node catches up",
            Outcome::Skipped(_) => "skipped, as the event was processed before",
            Outcome::Failed(stage) => &format!("failed in stage {}", stage.name()),
        };
        self.add(&format!("outcomes: {name}"), 1);
    }
}

/// A violation that the simulation found in a node.
#[derive(Debug, thiserror::Error)]
pub enum Finding {
    /// A snapshot differs from the snapshot that the in-memory model of the tables predicts.
    #[error("{0}")]
    Differs(String),
    /// A checkpoint or snapshot has its final name, but is unreadable.
    #[error("{0}")]
    NotWhole(String),
    #[error("the node is healthy, but did not vote")]
    MissedVote,
    #[error("the node voted for another blob ID than the committee in epoch {0}")]
    WrongVote(Epoch),
    /// The hook returned an unjustified outcome.
    #[error("{0}")]
    Outcome(String),
    /// The hook would have stopped its node.
    #[error("the hook {0}")]
    Harm(String),
    /// A durable checkpoint or snapshot was lost.
    #[error("{0}")]
    Lost(String),
    /// The aggregate row of a blob differs between a restored node and one that saw all events.
    #[error("{0}")]
    Aggregate(String),
    /// An idle node has the wrong status, is missing data, or keeps data that it should have
    /// deleted.
    #[error("with all done, the node {0}")]
    Data(String),
    /// Files are missing, left over or changed, or a restore failed.
    #[error("{0}")]
    Other(String),
    /// The node stopped with an error that was not injected.
    #[error("the node failed")]
    Node(#[from] anyhow::Error),
    #[error("the simulation itself failed: {0}")]
    Internal(String),
}

impl Finding {
    pub(super) fn internal(cause: impl fmt::Display) -> Self {
        Self::Internal(cause.to_string())
    }
}

impl From<io::Error> for Finding {
    fn from(error: io::Error) -> Self {
        Self::internal(error)
    }
}

/// A violation, with its seed, node and epoch.
#[derive(Debug, thiserror::Error)]
#[error("seed {seed}, node {node}, epoch {epoch}: {}", with_causes(finding))]
pub struct Failure {
    pub seed: u64,
    /// The index of the node in its cluster.
    pub node: usize,
    /// The epoch that began last.
    pub epoch: Epoch,
    pub finding: Finding,
}
