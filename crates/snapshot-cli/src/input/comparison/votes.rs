//! Counts the votes of one poll, for `compare`, `report` and `digest`.
//!
//! The command divides the poll into *groups* of inputs with the same rows. A node has one vote,
//! however many inputs are from it, and it supports a group only if all its inputs are in that
//! group. Where a guess is needed, a majority must hold even if the guess is wrong.

use std::cmp::Reverse;

use snapshot_tools::groups::by_key;

use super::participant::{Home, Participant};
use super::polls::Polls;
use crate::input::database::moment::Moment;
use crate::output::{Escaped, Output, joined};

/// The result of a poll.
#[derive(Debug, Default)]
pub(crate) struct Votes {
    /// Whether more than half of the nodes certainly support the first group.
    pub(crate) has_majority: bool,
    /// The number of nodes that support the first group.
    pub(crate) supporters: usize,
    pub(crate) nodes: usize,
    /// The inputs that may differ only because they are at another event.
    pub(crate) unplaced: Vec<usize>,
    /// Which inputs share a vote, or may be outvoted without a fault. Empty if all rows are equal.
    pub(crate) notes: Vec<String>,
    /// Why the groups show less than they seem to. Empty if all rows are equal.
    pub(crate) warnings: Vec<String>,
}

impl Votes {
    pub(crate) fn print_remarks(&self, out: &mut Output) {
        for note in &self.notes {
            out.note_once(note);
        }
        for warning in &self.warnings {
            out.warn_once(warning.clone());
        }
    }
}

/// What an input shows about the event that its rows are from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Placement {
    /// The start of an epoch, with the event.
    Boundary,
    /// The start of an epoch, without the event.
    Epoch,
    /// An event, which may or may not start an epoch.
    Event,
    Unknown,
}

impl Polls {
    /// Puts the `groups` with the most votes first, and counts these votes. Groups with equally
    /// many votes are in the order of their first inputs.
    pub(crate) fn count(&self, groups: &mut [Vec<usize>]) -> Votes {
        let nodes = self.nodes(&groups.concat());
        let supporters_of = |group: &[usize]| -> Vec<&Vec<usize>> {
            let supports = |node: &&Vec<usize>| node.iter().all(|input| group.contains(input));
            nodes.iter().filter(supports).collect()
        };
        groups.sort_by_cached_key(|group| {
            (Reverse(supporters_of(group).len()), group.first().copied())
        });

        let Some(first) = groups.first() else {
            return Votes::default();
        };
        let supporters = supporters_of(first);
        let mut votes = Votes {
            has_majority: true,
            supporters: supporters.len(),
            nodes: nodes.len(),
            ..Votes::default()
        };
        if groups.len() == 1 {
            return votes;
        }

        for node in nodes.iter().filter(|node| node.len() > 1) {
            let agrees = groups
                .iter()
                .any(|group| supporters_of(group).contains(&node));
            let vote = if agrees {
                "so they have one vote"
            } else {
                "but differ, so that node supports no side"
            };
            let names = self.names(node);
            votes
                .notes
                .push(format!("{names} are from one node, {vote}"));
        }

        let left_out = groups[1..]
            .iter()
            .flatten()
            .filter(|input| self.participants[**input].may_be_two_nodes);
        let most_opponents = nodes.len() - supporters.len() + left_out.count();
        votes.has_majority = supporters.len() > most_opponents;

        let (fewest_supporters, doubtful) = self.fewest_nodes(&supporters);
        if votes.has_majority && fewest_supporters <= most_opponents {
            votes.has_majority = false;
            votes.warnings.push(format!(
                "{} may be from one node, because a fingerprint records only a path, and no \
                 majority may depend on that; use the fingerprint of one snapshot from each node",
                self.names(&doubtful)
            ));
        }

        votes.unplaced = self.unplaced(groups);
        if !votes.unplaced.is_empty() {
            votes.has_majority = false;
            votes.warnings.push(format!(
                "the other inputs may be at another event than {}, so no side counts as a \
                 majority; compare only snapshots or checkpoints of one epoch instead",
                self.names(&votes.unplaced)
            ));
        }
        if votes.has_majority {
            votes
                .notes
                .extend(self.describe_minority_without_cursor(groups));
        }
        votes
    }

    /// A file that was created from a stopped node may be from any event.
    fn describe_minority_without_cursor(&self, groups: &[Vec<usize>]) -> Option<String> {
        let (majority, minorities) = groups.split_first()?;
        let lacks_cursor =
            |input: &usize| matches!(self.participants[*input].moment, Moment::StartOf(_));
        let lacks_epoch =
            |input: &usize| placement(&self.participants[*input]) == Placement::Unknown;

        // Files of plain checkpoints all have an epoch but no cursor, and are comparable.
        let may_be_checkpoints = majority.iter().all(lacks_cursor);
        let mut outvoted = minorities.concat();
        outvoted.retain(|input| lacks_epoch(input) || (lacks_cursor(input) && !may_be_checkpoints));
        if outvoted.is_empty() {
            return None;
        }
        Some(format!(
            "no event cursor is recorded in {}: a file that was created from a stopped node can be \
             from a later event, so before you repair that node, compare the snapshot that it \
             wrote",
            self.names(&outvoted)
        ))
    }

    /// Groups `inputs` by the node that they are certainly from.
    pub(crate) fn nodes(&self, inputs: &[usize]) -> Vec<Vec<usize>> {
        let mut inputs = inputs.to_vec();
        inputs.sort_unstable();
        let nodes = by_key(inputs, |input| match &self.participants[*input].home {
            Some(home) if home.is_certain => (Some(&home.dir), None),
            _ => (None, Some(*input)),
        });
        nodes.into_iter().map(|node| node.members).collect()
    }

    /// The names of `inputs`, as in "a and b".
    pub(crate) fn names(&self, inputs: &[usize]) -> String {
        let name = |input: &usize| Escaped(&self.participants[*input].name);
        joined(inputs.iter().map(name), " and ")
    }

    /// The number of `nodes` if each fingerprint of a checkpoint is from the same node as a
    /// snapshot beside its path, and the inputs which that guess concerns.
    fn fewest_nodes(&self, nodes: &[&Vec<usize>]) -> (usize, Vec<usize>) {
        let home = |input: usize| -> Option<&Home> { self.participants[input].home.as_ref() };
        let mut fewest = 0;
        let mut doubtful = Vec::new();
        for same_path in by_key(nodes, |node| home(node[0]).map(|home| &home.dir)) {
            if same_path.key.is_none() {
                fewest += same_path.members.len();
                continue;
            }

            // A node has one snapshot of an epoch, so two snapshots at one path are two nodes.
            let forms = same_path.members.iter().flat_map(|node| {
                let homes = node.iter().filter_map(|input| home(*input));
                by_key(homes, |home| home.form)
            });
            let by_form = by_key(forms, |form| form.key);
            let certain = by_form.iter().map(|form| form.members.len()).max();
            let certain = certain.unwrap_or_default();

            fewest += certain;
            if certain < same_path.members.len() {
                doubtful.extend(same_path.members.into_iter().flat_map(|node| node.iter()));
            }
        }
        (fewest, doubtful)
    }

    /// The members of those `groups` that nothing places at the event of the other groups.
    fn unplaced(&self, groups: &[Vec<usize>]) -> Vec<usize> {
        let has = |group: &[usize], wanted: Placement| {
            let mut inputs = group.iter().map(|input| &self.participants[*input]);
            inputs.any(|input| placement(input) == wanted)
        };
        let any_has = |wanted| groups.iter().any(|group| has(group, wanted));
        let has_start =
            |group: &[usize]| has(group, Placement::Boundary) || has(group, Placement::Epoch);

        // The databases of a poll are all at one event. That event is the start of the epoch if a
        // cursor says so, or if one of the databases has the rows of a snapshot.
        let are_databases_placed = any_has(Placement::Boundary)
            || !any_has(Placement::Epoch)
            || groups
                .iter()
                .any(|group| has(group, Placement::Event) && has_start(group));
        let is_placed = |group: &[usize]| {
            has_start(group) || (are_databases_placed && has(group, Placement::Event))
        };

        // If nothing is known about any input, the operator's choice of inputs is all there is.
        if !groups.iter().any(|group| is_placed(group)) {
            return Vec::new();
        }
        let unplaced = groups.iter().filter(|group| !is_placed(group));
        unplaced.flatten().copied().collect()
    }
}

fn placement(input: &Participant) -> Placement {
    let has_epoch = input.epoch.or(input.recorded_epoch()).is_some();
    match input.moment {
        Moment::Database(_) if input.moment.has_event() => Placement::Event,
        moment if moment.has_event() => Placement::Boundary,
        // A database without an event was restored, and no node has run on it since.
        _ if has_epoch => Placement::Epoch,
        _ => Placement::Unknown,
    }
}
