//! Decides whether inputs can be expected to have the same rows.
//!
//! Correct nodes have the same rows only after the same events. Snapshots show that in their
//! headers, but the database of a stopped node can be at any event.

use std::fmt::{self, Display, Formatter};

use snapshot_file::labels::Labels;
use snapshot_file::position::{Boundary, Position};
use snapshot_format::Epoch;

use crate::output::{Escaped, joined};

/// The moment that the rows of an input are from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Moment {
    #[default]
    Unknown,
    /// A snapshot, or a checkpoint whose database confirms its `BOUNDARY` file.
    Boundary(Boundary),
    /// A snapshot without an event cursor. It may have been created from a database at any event
    /// of its epoch.
    StartOf(Epoch),
    /// A checkpoint without that file, whose database does not contradict its name. It claims to be
    /// at a boundary, so missing events are a fault.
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

    /// The moment of a database. Checkpoints of one boundary can have different event cursors, so a
    /// true `BOUNDARY` file is more exact than the `position`.
    pub(crate) fn of_database(labels: &Labels, position: &Position) -> Self {
        match (labels.true_epoch(position), &labels.record) {
            (None, _) => Self::Database(*position),
            (Some(_), None) => Self::NamedCheckpoint(*position),
            (Some(_), Some(record)) => Self::Boundary(record.into()),
        }
    }

    /// The epoch whose garbage a node was collecting when it stopped.
    pub(crate) fn collecting(self) -> Option<Epoch> {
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

    /// Whether one input is a database at another event than the other input. Garbage collection
    /// changes rows before its event counts as handled, so the epochs are compared too.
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
            // Two boundaries are compared as header fields.
            _ => false,
        }
    }
}

/// Says at which events the named `inputs` are, some of which are apart.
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
