//! Checks a checkpoint's *labels*, its name and its `BOUNDARY` file, against its database.
//!
//! Both stay as they are when a node is started on the checkpoint or its tables are replaced, and
//! then describe other rows.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use snapshot_format::Epoch;

use super::header::{epoch_from_name, read_boundary};
use super::moment::Moment;
use super::position::{Boundary, Position};
use crate::error::Result;
use crate::output::{Output, one_line};

/// The labels of a directory, such as its name, which are checked against its database.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Labels {
    name: Option<Epoch>,
    boundary: Option<Boundary>,
}

/// A label that the database contradicts.
#[derive(Clone, Copy, Debug)]
struct Contradiction {
    label: &'static str,
    claimed: Boundary,
    position: Position,
}

impl Labels {
    /// Fails if the `BOUNDARY` file cannot be read, or is newer than this release. It may then
    /// require another format version.
    pub(crate) fn read(path: &Path, out: &mut Output) -> Result<Self> {
        // Opening the database reports why `path` is not one.
        if !path.join("CURRENT").exists() {
            return Ok(Self::default());
        }

        let record = read_boundary(path, out)?;
        Ok(Self {
            name: epoch_from_name(path),
            boundary: record.as_ref().map(Boundary::from),
        })
    }

    /// Warns if the `position` of the database in `path` contradicts a label, or is unknown.
    pub(crate) fn warn_unless_true(
        &self,
        path: &Path,
        position: &Result<Position>,
        out: &mut Output,
    ) {
        let path = path.display();
        match position {
            Ok(position) => {
                if let Some(contradiction) = self.contradiction(position) {
                    out.warn(format_args!("{path}: {contradiction}"));
                }
            }
            Err(error) if self.name.is_some() || self.boundary.is_some() => out.warn(format_args!(
                "cannot check whether a node has run on {path} since the checkpoint was taken: {}",
                one_line(error)
            )),
            Err(_) => {}
        }
    }

    pub(super) fn are_false(&self, position: &Position) -> bool {
        self.contradiction(position).is_some()
    }

    /// The epoch of the checkpoint, unless its database contradicts a label.
    pub(crate) fn true_epoch(&self, position: &Position) -> Option<Epoch> {
        if self.are_false(position) {
            return None;
        }
        self.name.or(self.boundary.map(|boundary| boundary.epoch))
    }

    /// The moment of the rows. Checkpoints of one boundary can have different event cursors, so a
    /// true `BOUNDARY` file is more exact than the `position`.
    pub(super) fn moment(&self, position: &Position) -> Moment {
        if self.true_epoch(position).is_none() {
            return Moment::Database(*position);
        }
        match self.boundary {
            Some(boundary) => Moment::Boundary(boundary),
            None => Moment::NamedCheckpoint(*position),
        }
    }

    fn contradiction(&self, position: &Position) -> Option<Contradiction> {
        let labels = [
            ("name", self.name.map(Boundary::of_epoch)),
            ("BOUNDARY file", self.boundary),
        ];
        for (label, claimed) in labels {
            if let Some(claimed) = claimed
                && !can_be_at(position, claimed)
            {
                return Some(Contradiction {
                    label,
                    claimed,
                    position: *position,
                });
            }
        }
        None
    }
}

fn can_be_at(position: &Position, claimed: Boundary) -> bool {
    // A restore writes an exact event cursor. In other databases, an earlier cursor proves nothing,
    // because it waits for blobs that are being fetched.
    let is_restored_earlier = position.restored.is_some() && position.is_behind(claimed);
    can_be_in(position, claimed.epoch) && !is_restored_earlier && !position.is_past(claimed)
}

pub(super) fn can_be_in(position: &Position, claimed: Epoch) -> bool {
    let Some(recorded) = position.epoch() else {
        return true;
    };
    // At the boundary itself, the garbage collector may still have the previous epoch. But a node's
    // checkpoint has no record of a restore, so a restored database was changed later.
    let may_lag = position.restored.is_none();
    recorded == claimed || (may_lag && recorded.0.checked_add(1) == Some(claimed.0))
}

impl Display for Contradiction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        const HAS_RUN: &str = "a node has run on this checkpoint since it was taken";
        let Self {
            label,
            claimed,
            position,
        } = *self;

        if let Some(restored) = position.restored {
            return write!(
                f,
                "the database is {position}, but its {label} gives {claimed}: its tables were \
                 restored from a snapshot of epoch {restored}"
            );
        }
        if let Some(recorded) = position.epoch()
            && !can_be_in(&position, claimed.epoch)
        {
            let cause = if recorded > claimed.epoch {
                HAS_RUN
            } else {
                "its node has not collected the garbage of that boundary"
            };
            return write!(
                f,
                "the database records epoch {recorded}, but its {label} gives epoch {}: {cause}, \
                 or it is labeled wrongly",
                claimed.epoch
            );
        }

        let event_before = |next: Option<u64>| next.unwrap_or_default().saturating_sub(1);
        write!(
            f,
            "the database has handled event {}, but its {label} gives event {}: {HAS_RUN}",
            event_before(position.next_event),
            event_before(claimed.next_event)
        )
    }
}
