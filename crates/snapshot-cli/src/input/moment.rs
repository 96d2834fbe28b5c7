//! Decides whether inputs can be expected to have the same rows.
//!
//! Correct nodes have the same rows only after the same events. Snapshots show that in their
//! headers, but the database of a stopped node can be at any event.

use std::fmt::{self, Display, Formatter};

use super::position::{Boundary, Position};
use crate::output::{Escaped, joined};

/// The moment that the rows of an input are from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Moment {
    #[default]
    Unknown,
    /// A snapshot, or a checkpoint whose database confirms its `BOUNDARY` file.
    Boundary(Boundary),
    /// A checkpoint without that file, whose database does not contradict its name. It claims to be
    /// at a boundary, so missing events are a fault.
    NamedCheckpoint(Position),
    /// Any other database.
    Database(Position),
}

impl Moment {
    /// The moment of a snapshot. Without an event cursor, it may have been created from a database
    /// at any event.
    pub(crate) const fn of_snapshot(boundary: Boundary) -> Self {
        match boundary.next_event {
            Some(_) => Self::Boundary(boundary),
            None => Self::Unknown,
        }
    }

    /// Whether one input is a database at another event than the other input.
    pub(crate) fn is_apart_from(self, other: Self) -> bool {
        match (self, other) {
            (Self::Database(a), Self::Database(b) | Self::NamedCheckpoint(b))
            | (Self::NamedCheckpoint(a), Self::Database(b)) => {
                a.lacks_events_of(&b) || b.lacks_events_of(&a)
            }
            (Self::Database(position), Self::Boundary(boundary))
            | (Self::Boundary(boundary), Self::Database(position)) => {
                let has_events = position.next_event.is_some();
                has_events && (position.is_behind(boundary) || position.is_past(boundary))
            }
            // Two boundaries are compared as header fields.
            _ => false,
        }
    }
}

/// Says at which events the named `inputs` are; `None` unless any two of them are apart.
pub(crate) fn describe_different_events(inputs: &[(String, Moment)]) -> Option<String> {
    let is_apart_from_any = |moment: Moment| {
        let mut others = inputs.iter();
        others.any(|(_, other)| moment.is_apart_from(*other))
    };
    let mut apart = inputs.to_vec();
    apart.retain(|(_, moment)| is_apart_from_any(*moment));
    if apart.is_empty() {
        return None;
    }

    let are_databases = apart
        .iter()
        .all(|(_, moment)| !matches!(moment, Moment::Boundary(_)));
    let subject = if are_databases { "databases" } else { "inputs" };
    let places = apart
        .iter()
        .map(|(name, moment)| format!("{} is {moment}", Escaped(name)));
    Some(format!(
        "the {subject} are at different events, so their rows can differ without a fault: {}; \
         compare the snapshots or checkpoints of one epoch instead",
        joined(places, ", ")
    ))
}

/// Completes the sentence "the input is ...".
impl Display for Moment {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("at an unknown event"),
            Self::Boundary(boundary) => write!(f, "at the start of {boundary}"),
            Self::NamedCheckpoint(position) | Self::Database(position) => position.fmt(f),
        }
    }
}
