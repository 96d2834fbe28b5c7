//! Lists of invalid blobs: one file for each list, and no other bytes.

use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use snapshot_format::{
    BlobId, ContentHasher, DecodeError, Epoch, EventId, InvalidBlob, InvalidBlobs,
    InvalidBlobsDecodeError, InvalidBlobsDigest, InvalidBlobsError, TransactionDigest,
};
use test_support::changes::try_changes;

use crate::common::decode;
use crate::common::strategies::{bytes32, event_id, mutated};
use crate::common::vectors::{self, Vector};

fn blob(id: u8, epoch: u32) -> InvalidBlob {
    InvalidBlob {
        blob_id: BlobId::new([id; 32]),
        epoch: Epoch(epoch),
        event_id: EventId {
            tx_digest: TransactionDigest::new([0xd0 | id; 32]),
            event_seq: u64::from(id),
        },
    }
}

/// The golden vectors of lists.
fn golden() -> Vec<Vector> {
    vectors::read_manifest(&vectors::directory().join("invalid-blobs"))
}

fn golden_file(name: &str) -> Vec<u8> {
    std::fs::read(vectors::directory().join("invalid-blobs").join(name)).unwrap()
}

fn typical() -> InvalidBlobs {
    InvalidBlobs::new(Epoch(25), vec![blob(1, 24), blob(2, 0), blob(3, 7)]).unwrap()
}

/// Any list of either version. An epoch of 0 leaves none in which a blob could have been found
/// invalid.
fn list() -> impl Strategy<Value = InvalidBlobs> {
    (1..=u32::MAX, any::<bool>()).prop_flat_map(|(epoch, is_complete)| {
        btree_map(bytes32(), (0..epoch, event_id()), 0..6).prop_map(move |blobs: BTreeMap<_, _>| {
            let blobs = blobs
                .into_iter()
                .map(|(id, (epoch, event_id))| InvalidBlob {
                    blob_id: BlobId::new(id),
                    epoch: Epoch(epoch),
                    event_id,
                });
            let new = if is_complete {
                InvalidBlobs::complete
            } else {
                InvalidBlobs::new
            };
            new(Epoch(epoch), blobs.collect()).unwrap()
        })
    })
}

proptest! {
    // SF-112
    #[test]
    fn list_of_invalid_blobs_is_unchanged_by_encoding_and_decoding(list in list()) {
        let file = list.encode();
        prop_assert_eq!(&InvalidBlobs::decode(&file).unwrap(), &list);
        prop_assert!(file.ends_with(&list.digest().0));
    }

    // SF-112: what is accepted is the one file of its list, whatever was done to the bytes.
    #[test]
    fn list_of_invalid_blobs_fails_to_decode_after_random_changes_to_its_bytes(
        (list, bytes) in list().prop_flat_map(|list| {
            let file = mutated(list.encode());
            (Just(list), file)
        })
    ) {
        match InvalidBlobs::decode(&bytes) {
            Ok(decoded) => {
                prop_assert_eq!(decoded.encode(), bytes);
                prop_assert_eq!(decoded, list);
            }
            Err(error) => prop_assert!(error.offset() <= bytes.len() as u64, "{}", error),
        }
    }

    #[test]
    fn decoding_random_bytes_as_a_list_of_invalid_blobs_fails_without_a_panic(
        rest in vec(any::<u8>(), 0..400),
        count in any::<u64>(),
    ) {
        prop_assert!(InvalidBlobs::decode(&rest).is_err());
        let mut file = typical().encode();
        file.truncate(12);
        file.extend_from_slice(&count.to_be_bytes());
        file.extend_from_slice(&rest);
        prop_assert!(InvalidBlobs::decode(&file).is_err());
    }
}

#[test]
fn golden_lists_of_invalid_blobs_round_trip_with_their_recorded_digests() {
    let accepted = golden().into_iter().filter(Vector::is_accepted);
    let checked = accepted.map(|vector| {
        let list = InvalidBlobs::decode(&vector.bytes).expect(&vector.file);
        assert_eq!(list.encode(), vector.bytes, "{}", vector.file);
        assert_eq!(list.digest().to_string(), vector.outcome, "{}", vector.file);
    });
    assert!(checked.count() > 0);
}

#[test]
fn malformed_golden_lists_of_invalid_blobs_fail_with_their_recorded_error_and_offset() {
    let rejected = golden().into_iter().filter(|vector| !vector.is_accepted());
    let checked = rejected.map(|vector| {
        let error = InvalidBlobs::decode(&vector.bytes).expect_err(&vector.file);
        let variant = vector.outcome.split('/').next().unwrap();
        assert!(
            format!("{error:?}").starts_with(variant),
            "{}: {error:?}",
            vector.file
        );
        assert_eq!(error.offset().to_string(), vector.offset, "{}", vector.file);
    });
    assert!(checked.count() > 0);
}

// SF-110, SF-111: these bytes were written by hand, their digest computed by another program.
#[test]
fn list_of_invalid_blobs_encodes_to_the_bytes_of_a_hand_assembled_file() {
    let blob = |fill: u8, epoch, event_seq| InvalidBlob {
        blob_id: BlobId::new([0xb0 | fill; 32]),
        epoch: Epoch(epoch),
        event_id: EventId {
            tx_digest: TransactionDigest::new([0xd0 | fill; 32]),
            event_seq,
        },
    };
    let list = InvalidBlobs::new(Epoch(12), vec![blob(1, 11, 5), blob(2, 0, 256)]).unwrap();
    assert_eq!(list.encode(), golden_file("accept/by-hand.bin"));
    let complete = InvalidBlobs::complete(Epoch(12), vec![blob(1, 11, 5), blob(2, 0, 256)]);
    assert_eq!(
        complete.unwrap().encode(),
        golden_file("accept/complete-by-hand.bin")
    );
}

// SF-119
#[test]
fn list_of_invalid_blobs_records_whether_it_is_complete() {
    let (partial, complete) = (
        golden_file("accept/typical.bin"),
        golden_file("reject/version-2.bin"),
    );
    let body = 8..partial.len() - 32;
    assert_eq!(partial[body.clone()], complete[body]);
    let [partial, complete] = [partial, complete].map(|file| InvalidBlobs::decode(&file).unwrap());
    assert!(complete.is_complete() && !partial.is_complete());
    assert_ne!(partial, complete);
    assert_ne!(partial.digest(), complete.digest());
}

// SF-114, SF-115, SF-119
#[test]
fn complete_list_of_invalid_blobs_rejects_marks_that_are_unsorted_or_too_recent() {
    let new = |blobs| InvalidBlobs::complete(Epoch(25), blobs).unwrap_err();
    let error = new(vec![blob(2, 3), blob(1, 3)]);
    assert!(
        matches!(error, InvalidBlobsError::NotIncreasing { .. }),
        "{error}"
    );
    let error = new(vec![blob(1, 24), blob(2, 25)]);
    assert!(
        matches!(error, InvalidBlobsError::NotBefore { .. }),
        "{error}"
    );
}

#[test]
fn list_of_invalid_blobs_fails_to_decode_after_any_small_change_to_its_bytes() {
    let file = typical().encode();
    let entries = vec![
        (0..3)
            .map(|index| 20 + index * 76..20 + (index + 1) * 76)
            .collect(),
    ];
    let outcomes = try_changes(&file, &entries, |change| {
        InvalidBlobs::decode(&change.apply(&file)).is_err()
    });
    let (refused, tried) = outcomes.total();
    assert!(refused == tried && tried > 4000, "{outcomes}");
}

// SF-114, SF-115
#[test]
fn list_of_invalid_blobs_rejects_marks_that_are_unsorted_or_too_recent() {
    let new = |blobs| InvalidBlobs::new(Epoch(25), blobs).unwrap_err();
    for (first, second) in [(2, 1), (1, 1)] {
        let error = new(vec![blob(first, 3), blob(second, 4)]);
        let expected = InvalidBlobsError::NotIncreasing {
            previous: BlobId::new([first; 32]),
            blob_id: BlobId::new([second; 32]),
        };
        assert_eq!(error, expected);
    }
    for late in [25, 26] {
        let error = new(vec![blob(1, 24), blob(2, late)]);
        let expected = InvalidBlobsError::NotBefore {
            blob_id: BlobId::new([2; 32]),
            got: Epoch(late),
            epoch: Epoch(25),
        };
        assert_eq!(error, expected);
    }
}

// SF-112, SF-116: the header claims more entries than memory could hold.
#[test]
fn list_of_invalid_blobs_that_claims_a_huge_entry_count_is_rejected_as_truncated() {
    let mut file = typical().encode();
    file[12..20].copy_from_slice(&u64::MAX.to_be_bytes());
    let error = InvalidBlobs::decode(&file).unwrap_err();
    // The digest is taken for the beginning of a fourth entry.
    let offset = file.len() as u64;
    assert!(
        matches!(error, InvalidBlobsDecodeError::UnexpectedEnd { offset: at } if at == offset),
        "{error}"
    );
}

#[test]
fn decoders_of_snapshots_and_of_invalid_blob_lists_reject_each_others_files() {
    let list = typical().encode();
    let error = decode(&list).unwrap_err();
    assert!(matches!(error, DecodeError::WrongMagic { .. }), "{error}");
    let snapshot = vectors::bytes("accept/sealed-typical.bin");
    let error = InvalidBlobs::decode(&snapshot).unwrap_err();
    assert!(
        matches!(
            error,
            InvalidBlobsDecodeError::WrongMagic { got: 0xb10b_1f05 }
        ),
        "{error}"
    );
}

// SF-111: a key of their own, so the same bytes have another digest as rows.
#[test]
fn empty_list_of_invalid_blobs_and_empty_snapshot_have_different_digests() {
    let empty = InvalidBlobs::new(Epoch(1), Vec::new()).unwrap();
    let file = empty.encode();
    let (body, digest) = file.split_last_chunk::<32>().unwrap();
    assert_eq!(
        *digest,
        blake3::derive_key("blob-snapshot invalid blobs v1", body)
    );
    assert_ne!(empty.digest().0, ContentHasher::new().finish().0);
}

#[test]
fn digest_of_a_list_of_invalid_blobs_round_trips_as_text() {
    let digest = typical().digest();
    let text = digest.to_string();
    assert_eq!(text.len(), 64);
    assert_eq!(text.parse::<InvalidBlobsDigest>().unwrap(), digest);
    let error = "0123456789abcdef"
        .parse::<InvalidBlobsDigest>()
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "`0123456789abcdef` is not a digest of invalid blobs: expected 64 hex digits; a file \
         digest has 16"
    );
}
