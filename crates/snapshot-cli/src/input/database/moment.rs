//! Decides whether two inputs are at the same event, and so should have the same rows.
//!
//! A snapshot names its boundary in its header. A checkpoint does so with its *labels*: its name,
//! `checkpoint_epoch_<N>`, and the `BOUNDARY` file that the hook writes into it. The database of a
//! stopped node can be at any event. It has only a [`Position`], which is the event cursor and
//! epoch that are stored in the database itself.

use std::fmt::{self, Display, Formatter};

use snapshot_file::labels::Labels;
use snapshot_file::position::{Boundary, Position};
use snapshot_format::Epoch;

use crate::output::{Escaped, joined};

/// The point in the stream of events that the rows of an input are from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Moment {
    #[default]
    Unknown,
    /// A snapshot with an event cursor, or a checkpoint whose position agrees with its `BOUNDARY`
    /// file.
    Boundary(Boundary),
    /// A snapshot without an event cursor. It may have been created from a database at any event
    /// of its epoch.
    StartOf(Epoch),
    /// A checkpoint that has no `BOUNDARY` file, and whose position does not refute its name.
    /// Unlike a node's database, it should be at the boundary, so it is faulty if it lacks events.
    NamedCheckpoint(Position),
    /// Any other database.
    Database(Position),
}

impl Moment {
    /// The moment of a snapshot. Epoch 0 is the placeholder for an unknown epoch.
    pub(crate) const fn of_snapshot(boundary: Boundary) -> Self {
        match (boundary.next_event, boundary.epoch) {
            (_, Epoch(0)) => Self::Unknown,
            (Some(_), _) => Self::Boundary(boundary),
            (None, epoch) => Self::StartOf(epoch),
        }
    }

    /// The moment of a database. A valid `BOUNDARY` file is preferred to the `position`, because a
    /// running node's event cursor can lag, and so differs between checkpoints of one boundary.
    pub(crate) fn of_database(labels: &Labels, position: &Position) -> Self {
        let has_valid_labels = labels.true_epoch(position).is_some();
        if !has_valid_labels {
            return Self::Database(*position);
        }
        match &labels.record {
            Some(boundary_record) => Self::Boundary(boundary_record.into()),
            None => Self::NamedCheckpoint(*position),
        }
    }

    /// The epoch whose garbage collection was in progress when the node stopped, if any.
    pub(crate) fn unfinished_gc_epoch(self) -> Option<Epoch> {
        match self {
            Self::Database(position) if position.is_collecting => position.epoch(),
            _ => None,
        }
    }

    /// The index after the last event, if that is known.
    pub(crate) const fn next_event(self) -> Option<u64> {
        match self {
            Self::Unknown | Self::StartOf(_) => None,
            Self::Boundary(boundary) => boundary.next_event,
            Self::NamedCheckpoint(position) | Self::Database(position) => position.next_event,
        }
    }

    pub(crate) const fn has_event(self) -> bool {
        self.next_event().is_some()
    }

    /// Whether the two inputs are known to be at different events, and at least one of them is a
    /// [`Self::Database`].
    ///
    /// The epochs are compared too, because garbage collection changes rows before the event cursor
    /// advances.
    pub(crate) fn is_apart_from(self, other: Self) -> bool {
        match (self, other) {
            (Self::Database(a), Self::Database(b) | Self::NamedCheckpoint(b))
            | (Self::NamedCheckpoint(a), Self::Database(b)) => {
                let epochs_differ = a.epoch().is_some_and(|epoch| !b.can_be_in(epoch));
                epochs_differ || a.lacks_events_of(&b) || b.lacks_events_of(&a)
            }
            (Self::Database(position), Self::Boundary(boundary))
            | (Self::Boundary(boundary), Self::Database(position)) => {
                position.is_at_other_event(boundary) || !position.can_be_in(boundary.epoch)
            }
            (Self::Database(position), Self::StartOf(epoch))
            | (Self::StartOf(epoch), Self::Database(position)) => !position.can_be_in(epoch),
            // Callers detect different boundaries by comparing the headers.
            _ => false,
        }
    }
}

/// Builds the message for `inputs` that are at different events. It lists each input's name and
/// moment.
pub(crate) fn describe_places(inputs: &[(String, Moment)]) -> String {
    let are_databases = inputs
        .iter()
        .all(|(_, moment)| matches!(moment, Moment::Database(_) | Moment::NamedCheckpoint(_)));
    let subject = if are_databases { "databases" } else { "inputs" };
    let places = inputs
        .iter()
        .map(|(name, moment)| format!("{} is {moment}", Escaped(name)));
    format!(
        "the {subject} are at different events, so their rows can differ without a fault: {}; \
         compare the snapshots or checkpoints of one epoch instead",
        joined(places, ", ")
    )
}

/// Completes the sentence "the input is ...".
impl Display for Moment {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("at an unknown event"),
            Self::StartOf(epoch) => write!(f, "at the start of epoch {epoch}"),
            Self::Boundary(boundary) => write!(f, "at the start of {boundary}"),
            Self::NamedCheckpoint(position) | Self::Database(position) => position.fmt(f),
        }
    }
}
