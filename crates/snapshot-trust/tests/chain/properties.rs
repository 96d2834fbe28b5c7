//! Random chain objects, written by the layouts in `docs/chain.md`, and random changes to them.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use snapshot_format::{BlobId, Epoch, ObjectId};
use snapshot_trust::ShardCount;
use snapshot_trust::chain::{InnerState, SnapshotState, System};

use crate::{INNER, SYSTEM, system};

const ID: ObjectId = ObjectId::new([3; 32]);

/// A BCS vector: the ULEB128 length, then the elements.
fn vector(elements: impl ExactSizeIterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut length = elements.len();
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    bytes.extend(elements.flatten());
    bytes
}

/// The fields of a [`SnapshotState`], which only the crate can construct.
#[derive(Clone, Debug, PartialEq)]
struct Fields {
    certified: Vec<(Epoch, BlobId, Epoch)>,
    tally_epoch: Epoch,
    weights: Vec<(BlobId, u16)>,
    voters: Vec<ObjectId>,
}

impl Fields {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let state = SnapshotState::decode(ID, bytes).ok()?;
        let certified = state.certified.iter();
        Some(Self {
            certified: certified
                .map(|snapshot| (snapshot.epoch, snapshot.blob_id, snapshot.end_epoch))
                .collect(),
            tally_epoch: state.tally_epoch,
            weights: state.weights,
            voters: state.voters,
        })
    }

    fn encode(&self) -> Vec<u8> {
        let certified = self.certified.iter().map(|(epoch, blob_id, end)| {
            [
                &epoch.0.to_le_bytes()[..],
                blob_id.as_bytes(),
                &end.0.to_le_bytes(),
            ]
            .concat()
        });
        let weights = self
            .weights
            .iter()
            .map(|(blob_id, weight)| [&blob_id.as_bytes()[..], &weight.to_le_bytes()].concat());

        let mut bytes = ID.as_bytes().to_vec();
        bytes.push(0);
        bytes.extend(vector(certified));
        bytes.extend(self.tally_epoch.0.to_le_bytes());
        bytes.extend(vector(weights));
        bytes.extend(vector(self.voters.iter().map(|id| id.as_bytes().to_vec())));
        bytes
    }
}

prop_compose! {
    /// More than 127 voters need a second byte for their number.
    fn fields()(
        certified in btree_map(any::<u32>(), any::<([u8; 32], u32)>(), 0..5),
        tally_epoch in any::<u32>(),
        weights in vec(any::<([u8; 32], u16)>(), 0..4),
        voters in prop_oneof![vec(any::<u8>(), 0..3), vec(any::<u8>(), 120..140)],
    ) -> Fields {
        Fields {
            certified: certified
                .into_iter()
                .map(|(epoch, (id, end))| (Epoch(epoch), BlobId::new(id), Epoch(end)))
                .collect(),
            tally_epoch: Epoch(tally_epoch),
            weights: weights.into_iter().map(|(id, weight)| (BlobId::new(id), weight)).collect(),
            voters: voters.into_iter().map(|byte| ObjectId::new([byte; 32])).collect(),
        }
    }
}

/// Replaces up to three bytes at some position with up to three others.
fn changes() -> impl Strategy<Value = (Index, usize, Vec<u8>)> {
    let byte = prop_oneof![any::<u8>(), Just(0), Just(0x80), Just(0xff)];
    (any::<Index>(), 0..4_usize, vec(byte, 0..4))
}

fn changed(original: &[u8], (position, removed, inserted): (Index, usize, Vec<u8>)) -> Vec<u8> {
    let start = position.index(original.len());
    let end = original.len().min(start + removed);
    [&original[..start], &inserted, &original[end..]].concat()
}

fn inner_state(weights: &[u16], shards: u16, epoch: u32) -> Vec<u8> {
    let member = |weight: &u16| [&[96][..], &[7; 96], &weight.to_le_bytes(), &[9; 32]].concat();
    let mut bytes = system().inner_state_id().as_bytes().to_vec();
    bytes.extend(system().version.to_le_bytes());
    bytes.extend(vector(weights.iter().map(member)));
    bytes.extend(shards.to_le_bytes());
    bytes.extend(epoch.to_le_bytes());
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn random_on_chain_snapshot_votes_round_trip_through_bytes(
        fields in fields(),
        cut: Index,
    ) {
        let bytes = fields.encode();
        prop_assert_eq!(Fields::decode(&bytes), Some(fields));
        prop_assert_eq!(Fields::decode(&bytes[..cut.index(bytes.len())]), None);
    }

    #[test]
    fn mutated_on_chain_snapshot_voting_state_is_rejected_or_round_trips(
        fields in fields(),
        change in changes(),
    ) {
        let bytes = changed(&fields.encode(), change);
        if let Some(decoded) = Fields::decode(&bytes) {
            prop_assert_eq!(decoded.encode(), bytes);
        }
    }

    #[test]
    fn on_chain_committee_is_accepted_only_if_member_shards_sum_to_the_shard_count(
        weights in prop_oneof![vec(0..20_u16, 0..140), vec(any::<u16>(), 0..4)],
        error in prop_oneof![Just(0), any::<u16>()],
        epoch: u32,
    ) {
        // A sum that overflows must not pass for its low bits.
        let sum: u32 = weights.iter().copied().map(u32::from).sum();
        let shards = (sum as u16).wrapping_add(error);
        let expected = ShardCount::new(shards).ok().filter(|_| sum == u32::from(shards));

        let decoded = InnerState::decode(&system(), &inner_state(&weights, shards, epoch)).ok();
        prop_assert_eq!(
            decoded.map(|state| (state.shards, state.epoch)),
            expected.map(|shards| (shards, Epoch(epoch)))
        );
    }

    #[test]
    fn mutated_on_chain_walrus_system_object_is_rejected_or_decoded_faithfully(
        change in changes(),
    ) {
        let bytes = changed(SYSTEM, change);
        if let Ok(decoded) = System::decode(system().id, &bytes) {
            prop_assert_eq!(&bytes[..32], decoded.id.as_bytes());
            prop_assert_eq!(&bytes[32..40], decoded.version.to_le_bytes());
            prop_assert_eq!(&bytes[40..72], decoded.package_id.as_bytes());
            prop_assert_eq!(bytes.len(), 73 + 32 * usize::from(bytes[72]));
        }
    }

    #[test]
    fn mutated_on_chain_committee_is_rejected_or_keeps_its_total_shard_count(change in changes()) {
        if let Ok(decoded) = InnerState::decode(&system(), &changed(INNER, change)) {
            prop_assert_eq!(decoded.shards.get(), 1000);
        }
    }
}
