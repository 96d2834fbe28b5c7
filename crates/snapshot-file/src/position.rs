//! Describes which event and epoch a database has reached, and compares that [`Position`] with an
//! epoch [`Boundary`].
//!
//! A checkpoint's name, its `BOUNDARY` file, and the snapshots next to a database each name a
//! boundary. But they do not change when the database is lost, rolled back or repaired. So commands
//! check them against the position, which comes from the database itself.
//!
//! A database's epoch is inferred from its last garbage collection and its last restore. After a
//! restore, the node *catches up*: it replays the events since the restored snapshot.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use snapshot_format::{Epoch, EventCursor, Header};

use crate::boundary::BoundaryRecord;
use crate::verify::SnapshotReader;

/// The progress of a database, according to its own rows and the record of its last restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct Position {
    /// The event cursor: the index after the last event that the node has handled.
    pub next_event: Option<u64>,
    /// The index of the last event that was *applied*, which means that it changed the tables. Any
    /// later events before `next_event` changed nothing.
    pub last_applied_event: Option<u64>,
    /// The last epoch whose garbage collection has begun. A node records this epoch before it
    /// removes any row, and so before it takes the snapshot. A restore does not change the value,
    /// so it is stale until the node replays the restored boundary.
    pub collected: Option<Epoch>,
    /// Whether the garbage collection of the epoch `collected` is unfinished.
    pub is_collecting: bool,
    /// The epoch of the snapshot that the tables were restored from.
    pub restored: Option<Epoch>,
    /// Whether the node's stored status says that it is catching up, as it does after a restore.
    /// Also true if the status cannot be read.
    pub may_be_catching_up: bool,
    /// Whether the node is catching up without the network's first events, which had expired.
    pub has_incomplete_history: bool,
}

/// The start of an epoch, as a snapshot, a checkpoint or a store's catalog of snapshots gives it.
#[derive(Clone, Copy, Debug)]
pub struct Boundary {
    pub epoch: Epoch,
    /// The index after the event that starts the epoch; `None` if only the epoch is known.
    pub next_event: Option<u64>,
}

impl Position {
    /// The epoch that the database has certainly reached; `None` if it does not record one.
    pub fn epoch(&self) -> Option<Epoch> {
        // During the replay, `collected` may still describe the tables from before the restore.
        if self.is_replaying_restore() {
            return self.restored;
        }
        self.latest_epoch()
    }

    const fn is_replaying_restore(&self) -> bool {
        self.restored.is_some() && self.may_be_catching_up
    }

    /// The latest epoch that the database may be in; `None` if that is unknown. It is later than
    /// [`Self::epoch`] only while a restored node catches up.
    pub fn latest_epoch(&self) -> Option<Epoch> {
        // `None` compares as less than every epoch, so this includes a database that was never
        // restored.
        if self.collected >= self.restored {
            return self.collected;
        }
        if self.may_be_catching_up {
            return self.restored;
        }
        // A node that has caught up, and has not collected garbage since its restore, may be in any
        // epoch.
        None
    }

    /// Whether the database's epoch is either `epoch` or unknown.
    pub fn can_be_in(&self, epoch: Epoch) -> bool {
        self.epoch().is_none_or(|recorded| recorded == epoch)
    }

    /// Whether the database shows that it lacks events from before `boundary`.
    pub fn is_behind(&self, boundary: Boundary) -> bool {
        let Some(next) = self.next_event else {
            // A database without a cursor is new and lacks all events, unless it was restored from
            // a snapshot that has no cursor.
            return !self.is_replaying_restore();
        };
        let Some(after_boundary) = boundary.next_event else {
            return self
                .latest_epoch()
                .is_some_and(|epoch| epoch < boundary.epoch);
        };

        // The cursor does not advance past an event whose blob is still being fetched, so it can
        // lag although the tables are complete. Garbage collection is better evidence: a node
        // begins it only after it has applied all events before the boundary.
        let has_collected = self.collected == Some(boundary.epoch) && !self.may_be_catching_up;
        if has_collected {
            return false;
        }

        // A node takes its snapshot while it is still handling the event that starts the epoch. So
        // a cursor that points at that event is not behind.
        next.saturating_add(1) < after_boundary
    }

    /// Whether the node has handled events after `boundary`.
    pub fn is_past(&self, boundary: Boundary) -> bool {
        match (self.next_event, boundary.next_event) {
            (Some(next), Some(after_boundary)) => next > after_boundary,
            _ => false,
        }
    }

    /// Whether the database has an event cursor, and is either behind or past `boundary`.
    pub fn is_at_other_event(&self, boundary: Boundary) -> bool {
        self.next_event.is_some() && (self.is_behind(boundary) || self.is_past(boundary))
    }

    /// Whether `other` has applied an event that this database has not handled.
    pub fn lacks_events_of(&self, other: &Self) -> bool {
        match (self.next_event, other.last_applied_event) {
            (Some(next), Some(applied)) => next <= applied,
            _ => false,
        }
    }
}

/// Completes the sentence "the database is ...".
impl Display for Position {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.next_event.and_then(|next| next.checked_sub(1)) {
            Some(event) => write!(f, "at event {event}")?,
            None => f.write_str("before its first event")?,
        }
        match self.epoch() {
            Some(epoch) if self.latest_epoch() == Some(epoch) => write!(f, " in epoch {epoch}"),
            Some(epoch) => write!(f, " after a restore to epoch {epoch}"),
            None => Ok(()),
        }
    }
}

impl Boundary {
    pub const fn of_epoch(epoch: Epoch) -> Self {
        Self {
            epoch,
            next_event: None,
        }
    }

    /// The boundary that a snapshot or a checkpoint records; `None` if that cannot be read.
    pub fn of_artifact(path: &Path) -> Option<Self> {
        if path.is_dir() {
            let Ok(Some((record, _version))) = BoundaryRecord::read_versioned(path) else {
                return None;
            };
            return Some(Self::from(&record));
        }
        let reader = SnapshotReader::open(path).ok()?;
        Some(Self::from(reader.header()))
    }
}

impl From<&Header> for Boundary {
    fn from(header: &Header) -> Self {
        let cursor = header.event_cursor();
        let is_known = cursor != EventCursor::default();
        Self {
            epoch: header.epoch(),
            next_event: is_known.then_some(cursor.element_index),
        }
    }
}

impl From<&BoundaryRecord> for Boundary {
    fn from(record: &BoundaryRecord) -> Self {
        Self {
            epoch: record.epoch,
            next_event: Some(record.event_cursor().element_index),
        }
    }
}

/// For example, "epoch 4 (event 182)".
impl Display for Boundary {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}", self.epoch)?;
        match self.next_event.and_then(|next| next.checked_sub(1)) {
            Some(event) => write!(f, " (event {event})"),
            None => Ok(()),
        }
    }
}
