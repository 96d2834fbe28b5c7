//! Reads and checks a checkpoint's *labels*, which say at which epoch boundary it was taken. The
//! labels are its name, `checkpoint_epoch_<N>`, and the file `BOUNDARY` that the hook writes into
//! it.
//!
//! If a node is started on the checkpoint, or a restore replaces its tables, the rows change but
//! the labels do not. So the labels must be checked against the [`Position`], which is the epoch
//! and event that the database itself records. Any mismatch is a *contradiction*. A contradiction
//! that makes the labels unusable is a *refutation*.

use std::io;
use std::path::Path;

use snapshot_format::{Epoch, FormatVersion};

use crate::boundary::BoundaryRecord;
use crate::naming::{ArtifactKind, ArtifactName};
use crate::position::{Boundary, Position};

/// The values in a checkpoint's name and `BOUNDARY` file. A node's live database has no labels.
#[derive(Clone, Copy, Debug, Default)]
pub struct Labels {
    epoch_in_name: Option<Epoch>,
    /// The boundary in the `BOUNDARY` file.
    pub record: Option<BoundaryRecord>,
    /// The snapshot format version in the `BOUNDARY` file.
    pub version: Option<FormatVersion>,
}

impl Labels {
    /// Reads both labels of the checkpoint at `path`.
    ///
    /// # Errors
    ///
    /// If the `BOUNDARY` file is unreadable, corrupt, or from newer software.
    pub fn read(path: &Path) -> io::Result<Self> {
        let (record, version) = BoundaryRecord::read_versioned(path)?.unzip();
        Ok(Self {
            record,
            version,
            ..Self::of_name(path)
        })
    }

    /// Reads only the checkpoint's name, and ignores its `BOUNDARY` file.
    pub fn of_name(path: &Path) -> Self {
        // If `path` is `.` or a symlink, only the canonical path has the checkpoint's name.
        let epoch_in_name = parse_epoch(path).or_else(|| parse_epoch(&path.canonicalize().ok()?));
        Self {
            epoch_in_name,
            ..Self::default()
        }
    }

    /// The epoch according to the labels, without any check against the database.
    pub fn epoch(&self) -> Option<Epoch> {
        self.epoch_in_name
            .or(self.record.map(|record| record.epoch))
    }

    /// The epoch of the checkpoint, unless its database refutes a label.
    pub fn true_epoch(&self, position: &Position) -> Option<Epoch> {
        if self.refutation(position).is_some() {
            return None;
        }
        self.epoch()
    }

    /// The [`contradiction`](Self::contradiction), if it rules out using the labels.
    ///
    /// One contradiction is tolerated: the database's last garbage collection is one epoch behind
    /// the labels. Stored checkpoints exist that have this lag and the right rows. So the lag
    /// deserves only a warning, unless the database also lacks events from before the boundary.
    pub fn refutation(&self, position: &Position) -> Option<String> {
        let lacks_events = self
            .record
            .is_some_and(|record| position.is_behind(Boundary::from(&record)));
        // Test whether one more garbage collection would remove the contradiction.
        let after_collection = Position {
            collected: position
                .collected
                .map(|epoch| Epoch(epoch.0.saturating_add(1))),
            ..*position
        };
        let only_collection_lags = position.restored.is_none()
            && !lacks_events
            && self.contradiction(&after_collection).is_none();
        if only_collection_lags {
            return None;
        }
        self.contradiction(position)
    }

    /// Describes the first label that `position` contradicts.
    pub fn contradiction(&self, position: &Position) -> Option<String> {
        let labels = [
            ("name", self.epoch_in_name.map(Boundary::of_epoch)),
            ("BOUNDARY file", self.record.as_ref().map(Boundary::from)),
        ];
        labels
            .into_iter()
            .find_map(|(label, labeled)| label_contradiction(label, labeled?, position))
    }
}

/// The epoch in the last component of `path`, if that is the name of a finished checkpoint.
fn parse_epoch(path: &Path) -> Option<Epoch> {
    let name = ArtifactName::parse(path.file_name()?.to_str()?)?;
    let is_finished_checkpoint = name.kind == ArtifactKind::Checkpoint && !name.unfinished;
    is_finished_checkpoint.then_some(name.epoch)
}

/// Describes how `position` contradicts the boundary `labeled`, if it does. `label` says in the
/// message which label gives that boundary.
fn label_contradiction(label: &str, labeled: Boundary, position: &Position) -> Option<String> {
    const HAS_RUN: &str = "a node has run on this checkpoint since it was taken";

    // A running node's event cursor lags while blobs are being fetched. So a cursor before the
    // boundary is a contradiction only after a restore, which writes an exact cursor.
    let is_restored_earlier = position.restored.is_some() && position.is_behind(labeled);
    let is_at_other_event = is_restored_earlier || position.is_past(labeled);
    if position.can_be_in(labeled.epoch) && !is_at_other_event {
        return None;
    }

    if let Some(restored) = position.restored {
        return Some(format!(
            "the database is {position}, but its {label} gives {labeled}: its tables were \
             restored from a snapshot of epoch {restored}"
        ));
    }
    if let Some(recorded) = position.epoch()
        && recorded != labeled.epoch
    {
        let cause = if recorded > labeled.epoch {
            HAS_RUN
        } else {
            "its node has not collected the garbage of that boundary"
        };
        return Some(format!(
            "the database records epoch {recorded}, but its {label} gives epoch {}: {cause}, or \
             it is labeled wrongly",
            labeled.epoch
        ));
    }

    // The epoch fits, so the database is past the boundary, and both event indexes are known.
    let event_before = |next: Option<u64>| next.unwrap_or_default().saturating_sub(1);
    Some(format!(
        "the database has handled event {}, but its {label} gives event {}: {HAS_RUN}",
        event_before(position.next_event),
        event_before(labeled.next_event)
    ))
}
