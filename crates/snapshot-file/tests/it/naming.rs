//! Names of checkpoints, snapshots and attestations: exact, or not ours.

use proptest::prelude::*;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

fn name(kind: ArtifactKind, epoch: u32, unfinished: bool) -> ArtifactName {
    ArtifactName {
        kind,
        epoch: Epoch(epoch),
        unfinished,
    }
}

#[test]
fn file_name_parser_accepts_the_names_of_checkpoints_snapshots_and_attestations() {
    let cases = [
        (
            "checkpoint_epoch_0",
            name(ArtifactKind::Checkpoint, 0, false),
        ),
        (
            "checkpoint_epoch_11.tmp",
            name(ArtifactKind::Checkpoint, 11, true),
        ),
        (
            "snapshot_epoch_4294967295.bin",
            name(ArtifactKind::Snapshot, u32::MAX, false),
        ),
        (
            "snapshot_epoch_7.bin.tmp",
            name(ArtifactKind::Snapshot, 7, true),
        ),
        (
            "snapshot_epoch_7.attestation.json",
            name(ArtifactKind::Attestation, 7, false),
        ),
    ];
    for (text, name) in cases {
        assert_eq!(ArtifactName::parse(text), Some(name));
        assert_eq!(name.to_string(), text);
    }
    assert_eq!(
        ArtifactName::finished(ArtifactKind::Snapshot, Epoch(7)),
        name(ArtifactKind::Snapshot, 7, false)
    );
}

#[test]
fn file_name_parser_rejects_slightly_misspelled_snapshot_and_checkpoint_names() {
    let near = [
        "",
        ".tmp",
        "checkpoint_epoch_",
        "checkpoint_epoch_.tmp",
        "checkpoint_epoch_07",
        "checkpoint_epoch_+7",
        "checkpoint_epoch_-7",
        "checkpoint_epoch_ 7",
        "checkpoint_epoch_7 ",
        "checkpoint_epoch_7\n",
        "checkpoint_epoch_7.tmp.tmp",
        "checkpoint_epoch_7.bin",
        "checkpoint_epoch_7.old",
        "checkpoint_epoch_4294967296",
        "checkpoint_epoch_18446744073709551623",
        "checkpoint_epoch_7/CURRENT",
        "xcheckpoint_epoch_7",
        "Checkpoint_epoch_7",
        "checkpoint-epoch-7",
        "snapshot_epoch_7",
        "snapshot_epoch_7.tmp",
        "snapshot_epoch_7.bin.bin",
        "snapshot_epoch_7.tmp.bin",
        "snapshot_epoch_7.bin.tmp.tmp",
        "snapshot_epoch_7.BIN",
        "snapshot_epoch_7.bin.zst",
        "snapshot_epoch_7.json",
        "snapshot_epoch_7.bin.attestation.json",
        "snapshot_epoch_07.attestation.json",
        "snapshot_epoch_0x7.bin",
        "snapshot_epoch_\u{0667}.bin",
    ];
    for text in near {
        assert_eq!(ArtifactName::parse(text), None, "{text:?}");
    }
}

proptest! {
    #[test]
    fn file_name_parser_recovers_the_file_type_and_the_epoch_from_any_generated_name(
        kind in 0..ArtifactKind::ALL.len(),
        epoch: u32,
        unfinished: bool,
    ) {
        let name = name(ArtifactKind::ALL[kind], epoch, unfinished);
        prop_assert_eq!(ArtifactName::parse(&name.to_string()), Some(name));
    }

    #[test]
    fn file_name_parser_accepts_only_canonical_snapshot_and_checkpoint_names(
        text in "(checkpoint|snapshot)_epoch_[0-9+ ]{0,11}(\\.bin|\\.attestation\\.json)?(\\.tmp)?",
    ) {
        if let Some(name) = ArtifactName::parse(&text) {
            prop_assert_eq!(name.to_string(), text);
        }
    }
}
