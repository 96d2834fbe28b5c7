//! Decides which inputs of `compare`, `report` and `digest` vote together.
//!
//! Correct nodes have the same rows only in the same epoch, at the same event and in the same
//! chunk. The inputs for which these are the same, as far as they are known, form a *poll*.
//! `votes` then counts the nodes of each poll.

use snapshot_format::{ChunkPosition, Epoch, EventCursor};
use snapshot_tools::groups::{by_epoch, by_key};

use super::participant::Participant;
use crate::input::database::moment::{Moment, describe_places};
use crate::output::{Escaped, joined};

/// All inputs of a command, divided into polls. Inputs are given by their index.
#[derive(Debug)]
pub(crate) struct Polls {
    pub(super) participants: Vec<Participant>,
    /// Each input is in exactly one poll.
    pub(crate) all: Vec<Poll>,
    pub(crate) separations: Vec<Separation>,
}

/// Inputs that vote together.
#[derive(Debug)]
pub(crate) struct Poll {
    /// The epoch that the members claim to start; `None` if no member claims one.
    pub(crate) epoch: Option<Epoch>,
    pub(crate) chunk: ChunkPosition,
    /// In the order of the arguments.
    pub(crate) members: Vec<usize>,
}

/// Inputs that were given as one epoch, but have different rows and are at different events.
#[derive(Debug)]
pub(crate) struct Separation {
    /// The inputs at each event.
    pub(crate) parts: Vec<Vec<usize>>,
    /// Whether all claim to start the epoch, so that some of them must be wrong.
    pub(crate) is_contradiction: bool,
    /// Names the inputs and their events.
    pub(crate) reason: String,
}

impl Polls {
    /// `has_same_rows` says whether two inputs are equal in the tables that both have.
    pub(crate) fn new(
        participants: Vec<Participant>,
        has_same_rows: impl Fn(usize, usize) -> bool,
    ) -> Self {
        let mut polls = Self {
            participants,
            all: Vec::new(),
            separations: Vec::new(),
        };
        let inputs = 0..polls.participants.len();
        for epoch in by_epoch(inputs, |input| polls.participants[*input].epoch) {
            for chunk in by_key(epoch.members, |input| polls.participants[*input].chunk()) {
                for same_event in polls.split_by_event(&chunk.members, &has_same_rows) {
                    for members in polls.split_by_cursor(same_event, &has_same_rows) {
                        let epoch = members
                            .iter()
                            .find_map(|input| polls.participants[*input].epoch);
                        polls.all.push(Poll {
                            epoch,
                            chunk: chunk.key,
                            members,
                        });
                    }
                }
            }
        }
        polls.join_recorded_epochs();
        polls
    }

    /// Whether the inputs claim to start different epochs.
    pub(crate) fn has_several_epochs(&self) -> bool {
        let epochs = self.all.iter().filter_map(|poll| poll.epoch);
        by_key(epochs, |epoch| *epoch).len() > 1
    }

    /// Whether inputs of one epoch are different chunks.
    pub(crate) fn has_several_chunks(&self) -> bool {
        let epochs = by_key(&self.all, |poll| poll.epoch);
        epochs
            .iter()
            .any(|epoch| by_key(&epoch.members, |poll| poll.chunk).len() > 1)
    }

    /// Names the chunk of each input; `None` unless inputs of one epoch are different chunks.
    pub(crate) fn describe_chunks(&self) -> Option<String> {
        if !self.has_several_chunks() {
            return None;
        }
        let chunks = self.participants.iter().map(|input| {
            let name = Escaped(&input.name);
            if input.chunk().is_whole() {
                return format!("{name} is complete");
            }
            format!("{name} is chunk {}", input.chunk())
        });
        Some(format!(
            "a chunk is compared only with the same chunk of other nodes: {}; to compare complete \
             snapshots, run `blob-snapshot join` first",
            joined(chunks, ", ")
        ))
    }

    /// Names the inputs that fit none of several epochs; `None` if there is no such input.
    pub(crate) fn describe_inputs_without_epoch(&self) -> Option<String> {
        if !self.has_several_epochs() {
            return None;
        }

        let mut places = Vec::new();
        for poll in self.all.iter().filter(|poll| poll.epoch.is_none()) {
            for input in poll.members.iter().map(|input| &self.participants[*input]) {
                places.push(format!("{} is {}", Escaped(&input.name), input.moment));
            }
        }
        if places.is_empty() {
            return None;
        }
        Some(format!(
            "an input without an epoch is compared only with snapshots of the same event, and none \
             was given: {}; compare the snapshots or checkpoints of one epoch instead",
            joined(places, ", ")
        ))
    }

    /// A heading that tells `poll` from the others, such as "epoch 6".
    pub(crate) fn heading(&self, poll: &Poll) -> String {
        let mut heading = match poll.epoch {
            Some(epoch) => format!("epoch {epoch}"),
            None => "epoch unknown".to_owned(),
        };

        let is_separated = self
            .separations
            .iter()
            .any(|separation| separation.parts.concat().contains(&poll.members[0]));
        let mut moments = poll
            .members
            .iter()
            .map(|input| self.participants[*input].moment);
        if is_separated && let Some(moment) = moments.find(|moment| moment.has_event()) {
            heading = moment.to_string();
        }

        if self.has_several_chunks() {
            heading += &format!(", chunk {}", poll.chunk);
        }
        heading
    }

    /// Separates databases from the inputs that are at other events.
    fn split_by_event(
        &mut self,
        inputs: &[usize],
        has_same_rows: &impl Fn(usize, usize) -> bool,
    ) -> Vec<Vec<usize>> {
        let is_apart = |a: &Participant, b: &Participant| a.moment.is_apart_from(b.moment);
        let parts = self.split(inputs, is_apart, has_same_rows);
        if parts.len() > 1 {
            let places: Vec<_> = inputs
                .iter()
                .map(|input| &self.participants[*input])
                .map(|input| (input.name.clone(), input.moment))
                .collect();
            self.separations.push(Separation {
                parts: parts.clone(),
                is_contradiction: false,
                reason: describe_places(&places),
            });
        }
        parts
    }

    /// Separates snapshots and checkpoints that start their epoch at different events.
    fn split_by_cursor(
        &mut self,
        inputs: Vec<usize>,
        has_same_rows: &impl Fn(usize, usize) -> bool,
    ) -> Vec<Vec<usize>> {
        // One of the two is wrong in any case, and neither can outvote the other.
        if inputs.len() <= 2 {
            return vec![inputs];
        }

        let parts = self.split(&inputs, start_at_different_events, has_same_rows);
        if parts.len() > 1 {
            let places = inputs
                .iter()
                .map(|input| describe_cursor(&self.participants[*input]));
            let reason = format!(
                "the inputs are at different events, although an epoch starts at only one: {}; \
                 find out which event cursor is correct before you repair a node",
                joined(places, ", ")
            );
            self.separations.push(Separation {
                parts: parts.clone(),
                is_contradiction: true,
                reason,
            });
        }
        parts
    }

    /// Divides `inputs` into parts in which no input `is_apart` from another.
    fn split(
        &self,
        inputs: &[usize],
        is_apart: impl Fn(&Participant, &Participant) -> bool,
        has_same_rows: &impl Fn(usize, usize) -> bool,
    ) -> Vec<Vec<usize>> {
        let is_apart = |a: usize, b: usize| is_apart(&self.participants[a], &self.participants[b]);
        let pairs = || {
            inputs
                .iter()
                .flat_map(|a| inputs.iter().map(move |b| (*a, *b)))
        };
        // If all rows are equal, the events in between have changed nothing.
        if !pairs().any(|(a, b)| is_apart(a, b)) || pairs().all(|(a, b)| has_same_rows(a, b)) {
            return vec![inputs.to_vec()];
        }

        // A snapshot without an event cursor fits the boundary and any database of its epoch. It
        // belongs to the boundary, so it is placed before the databases.
        let mut ordered = inputs.to_vec();
        ordered.sort_by_key(|input| match self.participants[*input].moment {
            Moment::Boundary(_) => 0,
            Moment::NamedCheckpoint(_) => 1,
            Moment::StartOf(_) => 2,
            Moment::Database(_) => 3,
            Moment::Unknown => 4,
        });

        let mut parts: Vec<Vec<usize>> = Vec::new();
        for input in ordered {
            let mut fitting: Vec<&mut Vec<usize>> = parts
                .iter_mut()
                .filter(|part| !part.iter().any(|other| is_apart(input, *other)))
                .collect();
            if fitting.len() > 1 {
                // Only equal events or equal rows show to which of these parts the input belongs.
                let event_of = |input: usize| self.participants[input].moment.next_event();
                let matches = |other: &usize| {
                    let has_same_event =
                        event_of(input).is_some() && event_of(input) == event_of(*other);
                    has_same_event || has_same_rows(input, *other)
                };
                fitting.retain(|part| part.iter().any(matches));
            }
            match fitting.into_iter().next() {
                Some(part) => part.push(input),
                None => parts.push(vec![input]),
            }
        }

        for part in &mut parts {
            part.sort_unstable();
        }
        parts.sort();
        parts
    }

    /// Among snapshots of several epochs, databases first form polls of their own. This moves each
    /// of those to the poll of the epoch that it records, if that poll is at the same event.
    fn join_recorded_epochs(&mut self) {
        if !self.has_several_epochs() {
            return;
        }

        let without_epoch: Vec<Poll> = self
            .all
            .extract_if(.., |poll| poll.epoch.is_none())
            .collect();
        for databases in without_epoch {
            let inputs = &self.participants;
            let recorded = databases
                .members
                .iter()
                .find_map(|input| inputs[*input].recorded_epoch());
            let is_apart = |other: &usize| {
                let mut moments = databases.members.iter().map(|input| inputs[*input].moment);
                moments.any(|moment| moment.is_apart_from(inputs[*other].moment))
            };
            let fitting = self.all.iter_mut().find(|poll| {
                poll.epoch.is_some_and(|epoch| Some(epoch) == recorded)
                    && poll.chunk == databases.chunk
                    && !poll.members.iter().any(is_apart)
            });

            match fitting {
                Some(poll) => {
                    poll.members.extend(databases.members);
                    poll.members.sort_unstable();
                }
                None => self.all.push(databases),
            }
        }
        self.all.sort_by_key(|poll| poll.members[0]);
    }
}

/// Whether two inputs that claim to start one epoch show that they do so at different events.
fn start_at_different_events(a: &Participant, b: &Participant) -> bool {
    // A checkpoint that lacks events is at fault, but a later one is from another moment.
    if let (Moment::NamedCheckpoint(position), Moment::Boundary(boundary))
    | (Moment::Boundary(boundary), Moment::NamedCheckpoint(position)) = (a.moment, b.moment)
        && position.is_past(boundary)
    {
        return true;
    }

    let (Some(a), Some(b)) = (known_cursor(a), known_cursor(b)) else {
        return false;
    };
    let ids_differ = a.event_id.zip(b.event_id).is_some_and(|(a, b)| a != b);
    ids_differ || a.element_index != b.element_index
}

fn known_cursor(input: &Participant) -> Option<EventCursor> {
    Some(input.header.event_cursor()).filter(|cursor| *cursor != EventCursor::default())
}

fn describe_cursor(input: &Participant) -> String {
    let name = Escaped(&input.name);
    let Some(cursor) = known_cursor(input) else {
        return format!("{name} is {}", input.moment);
    };

    let index = cursor.element_index;
    match cursor.event_id {
        Some(id) => format!("{name} has the next event index {index} and the event_id {id}"),
        None => format!("{name} has the next event index {index}"),
    }
}
