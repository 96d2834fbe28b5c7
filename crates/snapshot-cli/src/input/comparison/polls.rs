//! Decides which inputs of `compare`, `report` and `digest` can be compared with each other.
//!
//! Inputs from correct nodes have the same rows only if they have the same epoch, event and *chunk*
//! (part of a split snapshot). The inputs that match in all three, as far as these are known, form
//! a *poll*. The module `votes` then finds the majority in each poll.
//!
//! A snapshot or checkpoint is normally labeled with the epoch that it starts. A node's database
//! has no such label, and can be at any event. Two inputs are *apart* if they are known to be at
//! different events.

use snapshot_format::{ChunkPosition, Epoch, EventCursor};
use snapshot_tools::groups::{by_epoch, by_key};

use super::participant::Participant;
use crate::input::database::moment::{Moment, describe_places};
use crate::output::{Escaped, joined};

/// The epoch in the header of a file that was created without an epoch.
pub(crate) const PLACEHOLDER_EPOCH: Epoch = Epoch(0);

/// All inputs of a command, divided into polls. An input is identified by its index in
/// `participants`.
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
    /// The epoch that the members are labeled with; `None` if no member has a label.
    pub(crate) epoch: Option<Epoch>,
    pub(crate) chunk: ChunkPosition,
    /// In the order of the arguments.
    pub(crate) members: Vec<usize>,
}

/// Records that inputs of one epoch were put into several polls, because they are at different
/// events and have different rows.
#[derive(Debug)]
pub(crate) struct Separation {
    /// The inputs at each event.
    pub(crate) parts: Vec<Vec<usize>>,
    /// Whether the inputs disagree about the event that starts the epoch, so that some of them must
    /// be wrong.
    pub(crate) is_contradiction: bool,
    /// Names the inputs and their events.
    pub(crate) reason: String,
}

impl Polls {
    /// Divides the `participants` into polls. `has_same_rows` says whether two inputs are equal in
    /// the tables that both have.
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
        for same_epoch in by_epoch(inputs, |input| polls.participants[*input].epoch) {
            let chunk_of = |input: &usize| polls.participants[*input].chunk();
            for same_chunk in by_key(same_epoch.members, chunk_of) {
                for same_event in polls.split_by_database_event(&same_chunk.members, &has_same_rows)
                {
                    for members in polls.split_by_boundary_event(same_event, &has_same_rows) {
                        polls.add_poll(same_chunk.key, members);
                    }
                }
            }
        }
        polls.merge_database_polls();
        polls
    }

    fn add_poll(&mut self, chunk: ChunkPosition, members: Vec<usize>) {
        let epoch = members
            .iter()
            .find_map(|input| self.participants[*input].epoch);
        self.all.push(Poll {
            epoch,
            chunk,
            members,
        });
    }

    /// Whether the inputs are labeled with different epochs.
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

    /// If the inputs have several epochs, names the inputs that could not be assigned to any of
    /// these epochs. Returns `None` if there is no such input.
    pub(crate) fn describe_inputs_without_epoch(
        &self,
        has_same_rows: impl Fn(usize, usize) -> bool,
    ) -> Option<String> {
        if !self.has_several_epochs() {
            return None;
        }

        let mut descriptions = Vec::new();
        for poll in self.all.iter().filter(|poll| poll.epoch.is_none()) {
            for &input in &poll.members {
                let Participant { name, moment, .. } = &self.participants[input];
                let rows = self.describe_undated_rows(input, &has_same_rows);
                descriptions.push(format!("{} is {moment} ({rows})", Escaped(name)));
            }
        }
        if descriptions.is_empty() {
            return None;
        }
        Some(format!(
            "an input without an epoch votes only with snapshots of the same event, and none was \
             given: {}; compare the snapshots or checkpoints of one epoch instead",
            joined(descriptions, ", ")
        ))
    }

    /// Says whether the rows of `undated`, whose epoch is unknown, are equal to the rows of the
    /// inputs with a known epoch. There must be such an input.
    pub(crate) fn describe_undated_rows(
        &self,
        undated: usize,
        has_same_rows: impl Fn(usize, usize) -> bool,
    ) -> String {
        let epoch_of = |input: &usize| self.participants[*input].epoch;
        let (equal, mut different): (Vec<usize>, Vec<usize>) = (0..self.participants.len())
            .filter(|input| epoch_of(input).is_some_and(|epoch| epoch != PLACEHOLDER_EPOCH))
            .partition(|input| has_same_rows(undated, *input));
        if equal.is_empty() {
            return format!(
                "its rows differ from the rows of {}",
                self.names(&different)
            );
        }

        let mut text = format!(
            "its rows are equal to the rows of {} in all common tables",
            self.names(&equal)
        );
        // The rows of other epochs are expected to differ.
        different.retain(|input| equal.iter().any(|other| epoch_of(other) == epoch_of(input)));
        if !different.is_empty() {
            text += &format!(
                ", but its rows differ from the rows of {}",
                self.names(&different)
            );
        }
        text
    }

    /// A heading that distinguishes `poll` from the other polls, such as "epoch 6".
    pub(crate) fn heading(&self, poll: &Poll) -> String {
        let mut heading = match poll.epoch {
            Some(epoch) => format!("epoch {epoch}"),
            None => "epoch unknown".to_owned(),
        };

        // If an epoch has several polls, the heading must name the event too.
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
    fn split_by_database_event(
        &mut self,
        inputs: &[usize],
        has_same_rows: &impl Fn(usize, usize) -> bool,
    ) -> Vec<Vec<usize>> {
        let is_apart = |a: &Participant, b: &Participant| a.moment.is_apart_from(b.moment);
        let parts = self.split(inputs, is_apart, has_same_rows);
        if parts.len() > 1 {
            let named_moments: Vec<_> = inputs
                .iter()
                .map(|input| &self.participants[*input])
                .map(|input| (input.name.clone(), input.moment))
                .collect();
            self.separations.push(Separation {
                parts: parts.clone(),
                is_contradiction: false,
                reason: describe_places(&named_moments),
            });
        }
        parts
    }

    /// Separates snapshots and checkpoints that start their epoch at different events.
    fn split_by_boundary_event(
        &mut self,
        inputs: Vec<usize>,
        has_same_rows: &impl Fn(usize, usize) -> bool,
    ) -> Vec<Vec<usize>> {
        // Separating inputs keeps one event's inputs from outvoting another's. Two inputs can stay
        // together: neither can outvote the other, and if they differ, one is wrong in any case.
        if inputs.len() <= 2 {
            return vec![inputs];
        }

        let parts = self.split(&inputs, start_at_different_events, has_same_rows);
        if parts.len() > 1 {
            let descriptions = inputs
                .iter()
                .map(|input| describe_cursor(&self.participants[*input]));
            let reason = format!(
                "the inputs are at different events, although an epoch starts at only one: {}; \
                 find out which event cursor is correct before you repair a node",
                joined(descriptions, ", ")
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
        let are_any_apart = pairs().any(|(a, b)| is_apart(a, b));
        // Different events do not matter if the events in between have changed no row.
        if !are_any_apart || pairs().all(|(a, b)| has_same_rows(a, b)) {
            return vec![inputs.to_vec()];
        }

        // Each input joins the first part that it fits, so the order matters. A snapshot without an
        // event cursor (`StartOf`) fits both the boundary and any database of its epoch. It should
        // join the boundary, so it comes before the databases.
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
                let has_same_event_or_rows = |other: &usize| {
                    let has_same_event =
                        event_of(input).is_some() && event_of(input) == event_of(*other);
                    has_same_event || has_same_rows(input, *other)
                };
                fitting.retain(|part| part.iter().any(has_same_event_or_rows));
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

    /// Merges each poll of nodes' databases into the poll of the snapshots at the same event.
    ///
    /// If the snapshots have several epochs, `by_epoch` cannot assign the unlabeled databases to
    /// any of them. This step uses the epoch that is recorded inside the databases.
    fn merge_database_polls(&mut self) {
        if !self.has_several_epochs() {
            return;
        }

        let without_epoch: Vec<Poll> = self
            .all
            .extract_if(.., |poll| poll.epoch.is_none())
            .collect();
        for databases in without_epoch {
            let inputs = &self.participants;
            let recorded_epoch = databases
                .members
                .iter()
                .find_map(|input| inputs[*input].recorded_epoch());
            let is_apart_from_databases = |other: &usize| {
                let mut moments = databases.members.iter().map(|input| inputs[*input].moment);
                moments.any(|moment| moment.is_apart_from(inputs[*other].moment))
            };
            let fitting = self.all.iter_mut().find(|poll| {
                let has_same_epoch = poll.epoch.is_some() && poll.epoch == recorded_epoch;
                has_same_epoch
                    && poll.chunk == databases.chunk
                    && !poll.members.iter().any(is_apart_from_databases)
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

/// Whether two inputs of one epoch disagree about the event that starts it.
fn start_at_different_events(a: &Participant, b: &Participant) -> bool {
    // A `NamedCheckpoint` does not record the boundary's event, so its database's position is
    // compared instead. Only a position past the boundary counts as another event. A checkpoint
    // that lacks events is faulty, and stays in the poll.
    if let (Moment::NamedCheckpoint(position), Moment::Boundary(boundary))
    | (Moment::Boundary(boundary), Moment::NamedCheckpoint(position)) = (a.moment, b.moment)
        && position.is_past(boundary)
    {
        return true;
    }

    let (Some(cursor_a), Some(cursor_b)) = (known_cursor(a), known_cursor(b)) else {
        return false;
    };
    let ids_differ = match (cursor_a.event_id, cursor_b.event_id) {
        (Some(id_a), Some(id_b)) => id_a != id_b,
        _ => false,
    };
    ids_differ || cursor_a.element_index != cursor_b.element_index
}

/// The event cursor in the input's header, unless it is the default, which means "unknown".
fn known_cursor(input: &Participant) -> Option<EventCursor> {
    let cursor = input.header.event_cursor();
    if cursor == EventCursor::default() {
        return None;
    }
    Some(cursor)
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
