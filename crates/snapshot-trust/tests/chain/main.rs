//! Tests the decoding of Walrus's objects on the Sui chain. `ORIGIN.md` says where the recorded
//! objects come from.

mod properties;

use snapshot_format::{BlobId, Epoch, ObjectId};
use snapshot_trust::Network;
use snapshot_trust::chain::{InnerState, SnapshotState, System};

/// Testnet's recorded system object, from which the IDs of the other objects are derived.
const SYSTEM: &[u8] = include_bytes!("testnet-system.contents.bcs");
/// Testnet's recorded inner state, which has the committee and the epoch.
const INNER: &[u8] = include_bytes!("testnet-inner.contents.bcs");

fn system() -> System {
    System::decode(*Network::TESTNET.system_object(), SYSTEM).expect("the recorded object")
}

#[test]
fn walrus_system_objects_recorded_from_testnet_decode_to_their_known_values() {
    let system = system();
    assert_eq!(system.version, 2);
    assert_eq!(
        system.package_id.to_string(),
        "0xa998b8719ca1c0a6dc4e24a859bbb39f5477417f71885fbf2967a6510f699144"
    );
    assert_eq!(
        system.inner_state_id().to_string(),
        "0xe567f65413d10d585bbec909f46f11c5fc666061e1ede471b840f3d1cf25eaaa"
    );
    let inner = InnerState::decode(&system, INNER).expect("the recorded object");
    assert_eq!((inner.epoch, inner.shards.get()), (Epoch(257), 1000));
    assert_eq!(inner.event_epochs, Some(53));
}

#[test]
fn on_chain_object_with_a_wrong_id_or_inconsistent_shard_counts_is_rejected() {
    assert!(System::decode(*Network::MAINNET.system_object(), SYSTEM).is_err());
    assert!(System::decode(system().id, &[SYSTEM, &[0]].concat()).is_err());
    let mut inner = INNER.to_vec();
    // The weight of the first member follows the ID, the key, the length of the vector and the
    // public key.
    inner[32 + 8 + 1 + 97] ^= 1;
    let error = InnerState::decode(&system(), &inner).expect_err("wrong weights");
    assert!(error.to_string().contains("do not add up"), "{error}");
}

#[test]
fn on_chain_object_is_rejected_if_a_length_is_not_canonically_encoded() {
    let (&length, rest) = SYSTEM.split_last().expect("the recorded object");
    assert_eq!(length, 0);
    let error = System::decode(system().id, &[rest, &[0x80, 0]].concat()).expect_err("padded");
    assert!(error.to_string().contains("padded"), "{error}");
}

/// A snapshot state with two certified epochs, and one vote of 334 shards in epoch 9.
fn snapshot_state(id: ObjectId, epochs: [u8; 2]) -> Vec<u8> {
    let certified =
        epochs.map(|epoch| [&[epoch, 0, 0, 0][..], &[epoch; 32], &[60, 0, 0, 0]].concat());
    let tally = [
        &[9, 0, 0, 0, 1][..],
        &[0xb1; 32],
        &[0x4e, 1, 1],
        &[0xee; 32],
    ];
    [
        &id.as_bytes()[..],
        &[0, 2],
        &certified.concat(),
        &tally.concat(),
    ]
    .concat()
}

#[test]
fn decoder_for_on_chain_snapshot_votes_rejects_missing_or_extra_bytes() {
    let id = ObjectId::new([3; 32]);
    let bytes = snapshot_state(id, [5, 7]);
    let state = SnapshotState::decode(id, &bytes).expect("a state");
    let newest = state.certified_in(Epoch(7)).expect("certified");
    assert_eq!(
        (newest.blob_id, newest.end_epoch),
        (BlobId::new([7; 32]), Epoch(60))
    );
    assert_eq!(state.certified_in(Epoch(6)), None);
    assert_eq!(
        (state.tally_epoch, state.weights),
        (Epoch(9), vec![(BlobId::new([0xb1; 32]), 334)])
    );
    assert_eq!(state.voters, [ObjectId::new([0xee; 32])]);

    for length in 0..bytes.len() {
        assert!(
            SnapshotState::decode(id, &bytes[..length]).is_err(),
            "{length}"
        );
    }
    assert!(SnapshotState::decode(id, &[&bytes[..], &[0]].concat()).is_err());
    assert!(SnapshotState::decode(id, &snapshot_state(id, [7, 5])).is_err());
}

/// The expected ID was computed by `derive_dynamic_child_id` of Mysten's `sui-sdk-types` 0.4.0.
#[test]
fn id_of_the_on_chain_object_for_snapshot_votes_is_computed_as_in_the_sui_sdk() {
    let system = system();
    assert_eq!(
        system.snapshot_state_id(&system.package_id).to_string(),
        "0xc71f658b5cb7a8132269ed601ae1a720f37506eacaf169def230a3837178cafd"
    );
}
