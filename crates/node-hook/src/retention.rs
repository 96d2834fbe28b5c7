//! Decides which *artifacts* to keep and which to delete. Artifacts are the checkpoints, snapshots
//! and attestations (signed statements about a snapshot) in the hook's directory. An artifact is
//! *unfinished* while it has a temporary name. Nothing here touches the disk.
//!
//! A newer artifact replaces older artifacts only if it was verified. Its name alone is not enough.

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use crate::config::Mode;

/// How far an artifact's boundary may be ahead of the database's latest handled event.
///
/// The database records only the events that change its tables, so a boundary can be ahead by the
/// events that change nothing. An epoch has few such events. An artifact that is further ahead than
/// this limit does not belong to this database.
const MAX_EVENTS_AHEAD: u64 = 1_000_000;

/// A finished artifact that was verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidArtifact {
    /// The name, with the epoch of the artifact.
    pub name: ArtifactName,
    /// The index of its boundary's event.
    pub event_index: u64,
}

/// Why a valid artifact may not belong to this node's latest boundary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Doubt {
    /// The database has not reached the boundary.
    #[error(
        "its boundary is event {event_index}, but this node has only handled event {latest_handled}"
    )]
    Ahead {
        event_index: u64,
        latest_handled: u64,
    },
    /// The artifact `other` has an earlier epoch, but not an earlier event. Both cannot be right.
    #[error("{other} has an earlier epoch, but the same or a later event")]
    Contradicted { other: ArtifactName },
    /// The node is at the boundary of an earlier epoch.
    #[error("the node has only reached epoch {epoch}")]
    NotYet { epoch: Epoch },
}

/// The temporary artifacts.
#[must_use]
pub fn unfinished(present: &[ArtifactName]) -> Vec<ArtifactName> {
    present
        .iter()
        .copied()
        .filter(|name| name.unfinished)
        .collect()
}

/// The finished artifacts of a kind and of epochs before `epoch`.
#[must_use]
pub fn older(present: &[ArtifactName], kind: ArtifactKind, epoch: Epoch) -> Vec<ArtifactName> {
    finished(present, kind)
        .filter(|name| name.epoch < epoch)
        .collect()
}

/// The finished artifacts of a kind and of epochs after `epoch`.
#[must_use]
pub fn newer(present: &[ArtifactName], kind: ArtifactKind, epoch: Epoch) -> Vec<ArtifactName> {
    finished(present, kind)
        .filter(|name| name.epoch > epoch)
        .collect()
}

fn finished(present: &[ArtifactName], kind: ArtifactKind) -> impl Iterator<Item = ArtifactName> {
    let of_kind = move |name: &&ArtifactName| name.kind == kind && !name.unfinished;
    present.iter().filter(of_kind).copied()
}

/// The artifacts of the previous run that startup keeps and deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartPlan {
    /// The artifacts to delete: unfinished ones, those that newer ones replace, and all corrupt
    /// checkpoints but the newest.
    pub remove: Vec<ArtifactName>,
    /// The newest valid checkpoint without a [`Doubt`], unless it is deleted.
    pub checkpoint: Option<Epoch>,
    /// The newest valid snapshot without a [`Doubt`].
    pub snapshot: Option<Epoch>,
    /// The valid artifacts with a [`Doubt`]. They are kept.
    pub doubtful: Vec<(ArtifactName, Doubt)>,
}

/// Plans the cleanup at startup. `present` lists all artifacts, `valid` lists those that passed
/// verification, and `latest_handled` is the index of the latest event that changed the tables.
#[must_use]
pub fn at_start(
    present: &[ArtifactName],
    valid: &[ValidArtifact],
    latest_handled: Option<u64>,
    mode: Mode,
) -> StartPlan {
    let newest_trusted = |kind: ArtifactKind| {
        valid
            .iter()
            .filter(|artifact| artifact.name.kind == kind)
            .filter(|artifact| reason_to_doubt(artifact, valid, latest_handled).is_none())
            .map(|artifact| artifact.name.epoch)
            .max()
    };
    let snapshot = newest_trusted(ArtifactKind::Snapshot);
    let mut checkpoint = newest_trusted(ArtifactKind::Checkpoint);

    // In modes `snapshot` and `live`, a checkpoint serves only to write a snapshot. So a newer
    // snapshot replaces it. `None` compares as older than any epoch.
    let mut keep_checkpoints_from = checkpoint;
    if mode != Mode::Checkpoint && checkpoint < snapshot {
        checkpoint = None;
        keep_checkpoints_from = snapshot;
    }

    let mut remove = unfinished(present);
    if let Some(epoch) = keep_checkpoints_from {
        remove.extend(older(present, ArtifactKind::Checkpoint, epoch));
    }
    if let Some(epoch) = snapshot {
        remove.extend(older(present, ArtifactKind::Snapshot, epoch));
        remove.extend(older(present, ArtifactKind::Attestation, epoch));
    }
    let mut corrupt = corrupt_checkpoints_to_remove(present, valid);
    corrupt.retain(|name| !remove.contains(name));
    remove.extend(corrupt);

    let mut doubtful = Vec::new();
    for artifact in valid {
        if !remove.contains(&artifact.name)
            && let Some(doubt) = reason_to_doubt(artifact, valid, latest_handled)
        {
            doubtful.push((artifact.name, doubt));
        }
    }

    StartPlan {
        remove,
        checkpoint,
        snapshot,
        doubtful,
    }
}

/// All corrupt checkpoints except the newest, which the operator may want to inspect. Keeping more
/// would waste space, because their hard links retain the files that the database has deleted.
fn corrupt_checkpoints_to_remove(
    present: &[ArtifactName],
    valid: &[ValidArtifact],
) -> Vec<ArtifactName> {
    let is_valid = |name: &ArtifactName| valid.iter().any(|artifact| artifact.name == *name);
    let mut corrupt: Vec<_> = finished(present, ArtifactKind::Checkpoint)
        .filter(|name| !is_valid(name))
        .collect();
    corrupt.sort_unstable();
    let _newest = corrupt.pop();
    corrupt
}

/// Whether `name` is a snapshot or an attestation of an epoch that the node may still be in.
///
/// An artifact of a later epoch rules that out only if the database has reached that artifact's
/// boundary. Otherwise the database may have been rolled back, and the node's epoch is unknown
/// until its next boundary.
pub(crate) fn may_be_current(
    name: ArtifactName,
    valid: &[ValidArtifact],
    latest_handled: Option<u64>,
) -> bool {
    if name.unfinished || name.kind == ArtifactKind::Checkpoint {
        return false;
    }

    let next_event = latest_handled.map_or(0, |latest| latest.saturating_add(1));
    let proves_later_epoch = |other: &ValidArtifact| {
        other.name.epoch > name.epoch
            && other.event_index <= next_event
            && reason_to_doubt(other, valid, latest_handled).is_none()
    };
    !valid.iter().any(proves_later_epoch)
}

fn reason_to_doubt(
    artifact: &ValidArtifact,
    valid: &[ValidArtifact],
    latest_handled: Option<u64>,
) -> Option<Doubt> {
    let event_index = artifact.event_index;
    if let Some(latest_handled) = latest_handled
        && event_index > latest_handled.saturating_add(MAX_EVENTS_AHEAD)
    {
        return Some(Doubt::Ahead {
            event_index,
            latest_handled,
        });
    }

    let contradicts = |other: &&ValidArtifact| {
        other.name.epoch < artifact.name.epoch && other.event_index >= event_index
    };
    let other = valid.iter().find(contradicts)?.name;
    Some(Doubt::Contradicted { other })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hook_keeps_the_older_snapshot_if_the_newer_one_has_an_implausible_event_cursor() {
        let name = |epoch| ArtifactName::finished(ArtifactKind::Snapshot, Epoch(epoch));
        let latest_handled = 690;
        let ahead = latest_handled + MAX_EVENTS_AHEAD + 1;
        let too_far = Doubt::Ahead {
            event_index: ahead,
            latest_handled,
        };
        let same_event = Doubt::Contradicted { other: name(6) };
        // The first case is ahead of the database but within the limit, as after a crash just
        // after a boundary.
        for (event_index, doubt) in [
            (ahead - 1, None),
            (ahead, Some(too_far)),
            (600, Some(same_event)),
        ] {
            let valid = [(6, 600), (7, event_index)].map(|(epoch, event_index)| ValidArtifact {
                name: name(epoch),
                event_index,
            });
            let present = valid.map(|valid| valid.name);
            let plan = at_start(&present, &valid, Some(latest_handled), Mode::Snapshot);
            let (snapshot, remove) = match doubt {
                None => (7, vec![name(6)]),
                Some(_) => (6, vec![]),
            };
            let expected = StartPlan {
                remove,
                checkpoint: None,
                snapshot: Some(Epoch(snapshot)),
                doubtful: doubt.map(|doubt| (name(7), doubt)).into_iter().collect(),
            };
            assert_eq!(plan, expected);
        }
    }
}
