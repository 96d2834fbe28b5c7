//! The results of a simulation: statistics, or the guarantee that was violated.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::{fmt, io};

use node_hook::{Outcome, SkipReason};
use serde::Serialize;
use snapshot_file::with_causes;
use snapshot_format::{Epoch, FormatVersion};

use crate::node::error::NodeError;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Statistics {
    pub seeds: u64,
    /// Events handled, including replays.
    pub events: u64,
    /// Boundaries of a cluster at which at least two nodes had something to compare.
    pub boundaries_compared: u64,
    /// Checkpoints and snapshots compared byte for byte with the oracle, in both framings.
    pub artifacts_compared: u64,
    /// The number of times that the hook returned each outcome.
    pub outcomes: BTreeMap<String, u64>,
    /// Correct votes, by mode and format version.
    pub votes: BTreeMap<String, u64>,
    /// Times that a node was started.
    pub starts: u64,
    /// Crashes, by location and kind.
    pub crashes: BTreeMap<String, u64>,
    /// Nodes restored from a version 1 snapshot and the complete list of invalid blobs.
    pub restores_before_switch: u64,
    /// Nodes restored from a version 2 snapshot, without a list.
    pub restores_after_switch: u64,
    /// Invalid blobs at the boundaries of these snapshots, with an object and without one.
    pub marks_with_object: u64,
    pub marks_without_object: u64,
    /// Rows of `aggregate_blob_info` of restored nodes, compared with a node that saw all events.
    pub aggregate_rows_compared: u64,
    /// Faults other than crashes, by location and kind.
    pub faults: BTreeMap<String, u64>,
}

impl Statistics {
    pub fn crash_count(&self) -> u64 {
        self.crashes.values().sum()
    }

    pub fn fault_count(&self) -> u64 {
        self.faults.values().sum()
    }

    /// Counts a restore with `marks` invalid blobs.
    pub(super) fn restore(&mut self, version: FormatVersion, marks: usize, without_object: usize) {
        self.restores_after_switch += u64::from(version.has_marks());
        self.restores_before_switch += u64::from(!version.has_marks());
        self.marks_with_object += (marks - without_object) as u64;
        self.marks_without_object += without_object as u64;
    }

    pub(super) fn outcome(&mut self, outcome: Outcome) {
        let name = match outcome {
            Outcome::Taken => "taken",
            Outcome::Skipped(SkipReason::Disabled) => "skipped, as the feature is off",
            Outcome::Skipped(SkipReason::CatchingUp) => "skipped, as the node catches up",
            Outcome::Skipped(_) => "skipped, as the event was processed before",
            Outcome::Failed(stage) => &format!("failed in stage {}", stage.name()),
        };
        *self.outcomes.entry(name.to_owned()).or_default() += 1;
    }
}

impl AddAssign<&Self> for Statistics {
    fn add_assign(&mut self, other: &Self) {
        self.seeds += other.seeds;
        self.events += other.events;
        self.boundaries_compared += other.boundaries_compared;
        self.artifacts_compared += other.artifacts_compared;
        self.starts += other.starts;
        self.restores_before_switch += other.restores_before_switch;
        self.restores_after_switch += other.restores_after_switch;
        self.marks_with_object += other.marks_with_object;
        self.marks_without_object += other.marks_without_object;
        self.aggregate_rows_compared += other.aggregate_rows_compared;
        for (to, from) in [
            (&mut self.outcomes, &other.outcomes),
            (&mut self.votes, &other.votes),
            (&mut self.crashes, &other.crashes),
            (&mut self.faults, &other.faults),
        ] {
            for (kind, count) in from {
                *to.entry(kind.clone()).or_default() += count;
            }
        }
    }
}

/// What the nodes had at a boundary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BoundaryReport {
    pub epoch: Epoch,
    /// For each node, the digest of its sealed snapshot with the boundary's cursor, if it had an artifact for this boundary.
    pub digests: Vec<Option<String>>,
}

/// A violation that the simulation found in a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Finding {
    /// A snapshot differs from the oracle's.
    #[error("{0}")]
    Differs(String),
    /// An artifact with its final name is unreadable.
    #[error("{0}")]
    NotWhole(String),
    #[error("the node is healthy, but did not vote")]
    MissedVote,
    #[error("the node voted for another blob ID than the committee in epoch {0}")]
    WrongVote(Epoch),
    /// The hook returned an unjustified outcome.
    #[error("{0}")]
    Outcome(String),
    /// A durable artifact was lost.
    #[error("{0}")]
    Lost(String),
    /// The aggregate row of a blob differs between a restored node and one that saw all events.
    #[error("{0}")]
    Aggregate(String),
    /// An idle node has the wrong status, is missing data, or keeps data that it should have deleted.
    #[error("with all done, the node {0}")]
    Data(String),
    /// Files are missing, left over or changed, or a restore failed.
    #[error("{0}")]
    Other(String),
    /// The node stopped with an error that was not injected.
    #[error("the node failed")]
    Node(#[from] NodeError),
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
    /// The node, from 0.
    pub node: usize,
    /// The epoch that began last.
    pub epoch: Epoch,
    pub finding: Finding,
}

impl Failure {
    pub(super) fn new(seed: u64, (node, epoch): (usize, Epoch), finding: Finding) -> Box<Self> {
        Box::new(Self {
            seed,
            node,
            epoch,
            finding,
        })
    }
}
