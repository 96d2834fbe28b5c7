//! The plans of what to delete, over any names.

use node_hook::Mode;
use node_hook::retention::{ValidArtifact, at_start, newer, older, unfinished};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

const KINDS: [ArtifactKind; 2] = [ArtifactKind::Checkpoint, ArtifactKind::Snapshot];

/// Few epochs, so that they meet, and the largest.
fn epoch() -> impl Strategy<Value = Epoch> {
    prop_oneof![(0_u32..6).prop_map(Epoch), Just(Epoch(u32::MAX))]
}

/// Names as a directory has them: each once, in any order.
fn present() -> impl Strategy<Value = Vec<ArtifactName>> {
    let name = (any::<bool>(), epoch(), any::<bool>());
    vec(name, 0..16).prop_map(|names| {
        let mut present = Vec::new();
        for (is_checkpoint, epoch, unfinished) in names {
            let kind = KINDS[usize::from(is_checkpoint)];
            let name = ArtifactName {
                kind,
                epoch,
                unfinished,
            };
            if !present.contains(&name) {
                present.push(name);
            }
        }
        present
    })
}

fn mode() -> impl Strategy<Value = Mode> {
    prop_oneof![Just(Mode::Checkpoint), Just(Mode::Snapshot)]
}

/// What is there once `removed` is gone.
fn rest(present: &[ArtifactName], removed: &[ArtifactName]) -> Vec<ArtifactName> {
    let stays = present.iter().filter(|name| !removed.contains(name));
    stays.copied().collect()
}

fn of_kind(names: &[ArtifactName], kind: ArtifactKind) -> Vec<Epoch> {
    let names = names.iter().filter(|name| name.kind == kind);
    names.map(|name| name.epoch).collect()
}

/// The finished ones, each with the index of its event if it is valid: mostly as boundaries give
/// them.
fn valid(present: &[ArtifactName], chosen: &[(bool, bool)]) -> Vec<ValidArtifact> {
    let finished = present.iter().filter(|name| !name.unfinished);
    let chosen = finished.zip(chosen);
    chosen
        .filter(|(_, (is_valid, _))| *is_valid)
        .map(|(name, (_, is_odd))| ValidArtifact {
            name: *name,
            event_index: if *is_odd {
                250
            } else {
                u64::from(name.epoch.0) * 100
            },
        })
        .collect()
}

proptest! {
    #[test]
    fn hook_cleanup_classifies_files_as_older_or_newer_than_a_given_epoch(
        present in present(),
        epoch in epoch(),
    ) {
        for kind in KINDS {
            let (older, newer) = (older(&present, kind, epoch), newer(&present, kind, epoch));
            prop_assert!(older.iter().all(|name| name.epoch < epoch && !name.unfinished));
            prop_assert!(newer.iter().all(|name| name.epoch > epoch && !name.unfinished));
            let of_kind = present.iter().filter(|name| name.kind == kind && !name.unfinished);
            let others = of_kind.filter(|name| name.epoch != epoch).count();
            prop_assert_eq!(older.len() + newer.len(), others);
        }
    }

    #[test]
    fn startup_cleanup_removes_only_temporary_or_superseded_files(
        present in present(),
        chosen in vec((any::<bool>(), any::<bool>()), 16),
        latest in option::of(0_u64..600),
        mode in mode(),
    ) {
        let valid = valid(&present, &chosen);
        let plan = at_start(&present, &valid, latest, mode);
        prop_assert!(plan.remove.iter().all(|name| present.contains(name)));
        let mut once = plan.remove.clone();
        once.sort();
        once.dedup();
        prop_assert_eq!(once.len(), plan.remove.len());
        let rest = rest(&present, &plan.remove);
        prop_assert!(unfinished(&rest).is_empty());
        let is_valid = |name: &&ArtifactName| valid.iter().any(|valid| valid.name == **name);
        let checkpoints = rest.iter().filter(|name| name.kind == ArtifactKind::Checkpoint);
        prop_assert!(checkpoints.filter(|name| !is_valid(name)).count() <= 1);
        for name in plan.remove.iter().filter(|name| !name.unfinished) {
            let serves = |kind| {
                kind == name.kind || (mode == Mode::Snapshot && kind == ArtifactKind::Snapshot)
            };
            let replaced = valid.iter().any(|valid| {
                rest.contains(&valid.name)
                    && valid.name.epoch > name.epoch
                    && serves(valid.name.kind)
            });
            // Of the checkpoints that are not valid, the newest serves whoever looks into them.
            let is_damaged = |name: &ArtifactName| {
                name.kind == ArtifactKind::Checkpoint
                    && valid.iter().all(|valid| valid.name != *name)
            };
            let is_looked_into = |other: &ArtifactName| other.epoch > name.epoch
                && is_damaged(other);
            let one_of_many = is_damaged(name) && rest.iter().any(is_looked_into);
            prop_assert!(replaced || one_of_many, "{} of {:?}", name, valid);
        }
    }

    #[test]
    fn startup_cleanup_keeps_only_the_newest_valid_checkpoint_and_snapshot(
        present in present(),
        mode in mode(),
    ) {
        let chosen = [(true, false); 16];
        let valid = valid(&present, &chosen);
        let plan = at_start(&present, &valid, None, mode);
        let rest = rest(&present, &plan.remove);
        let newest = |kind| {
            let of_kind = valid.iter().filter(|valid| valid.name.kind == kind);
            of_kind.map(|valid| valid.name.epoch).max()
        };
        let (checkpoint, snapshot) =
            (newest(ArtifactKind::Checkpoint), newest(ArtifactKind::Snapshot));
        prop_assert_eq!(of_kind(&rest, ArtifactKind::Snapshot), Vec::from_iter(snapshot));
        let outdated = mode == Mode::Snapshot && checkpoint < snapshot;
        let expected = checkpoint.filter(|_| !outdated);
        prop_assert_eq!(of_kind(&rest, ArtifactKind::Checkpoint), Vec::from_iter(expected));
        prop_assert_eq!((plan.checkpoint, plan.snapshot), (expected, snapshot));
        // A second start has nothing left to remove.
        prop_assert_eq!(at_start(&rest, &valid, None, mode).remove, vec![]);
    }
}
