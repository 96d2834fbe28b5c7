//! Compares the encoder and the row verifier with the simple implementation in `plain`.

use proptest::prelude::*;
use snapshot_trust::{RowError, RowVerifier};

use crate::{metadata, pattern};

/// Encodes a blob of `length` bytes in both ways and verifies each row. Then flips a bit of each
/// row, chosen by `flipped`, which must be detected.
fn check(count: u16, length: usize, flipped: usize) {
    let blob = pattern(length);
    let metadata = metadata(&blob, count);
    let expected = test_support::plain_blob_id::blob_id(&blob, count.into());
    let case = format!("{length} bytes for {count} shards");
    assert_eq!(metadata.blob_id().as_bytes(), &expected, "{case}");

    let mut verifier = RowVerifier::new(&metadata);
    let mut next = 0;
    for row in 0..verifier.rows() {
        let range = verifier.range(row).unwrap();
        assert_eq!(range.start, next, "{case}");
        next = range.end;
        let mut bytes = blob[range.start as usize..range.end as usize].to_vec();
        assert_eq!(verifier.verify(row, &bytes), Ok(()), "{case}, row {row}");
        let bit = flipped % (8 * bytes.len());
        bytes[bit / 8] ^= 1 << (bit % 8);
        let result = verifier.verify(row, &bytes);
        assert!(
            matches!(&result, Err(RowError::Differs { bytes, .. }) if *bytes == range),
            "{case}, row {row}, bit {bit}: {result:?}"
        );
    }
    assert_eq!(next, length as u64, "{case}");
}

/// Number of symbols in the message matrix.
fn symbols(count: u16) -> usize {
    let count = usize::from(count);
    let faulty = (count - 1) / 3;
    (count - 2 * faulty) * (count - faulty)
}

#[test]
fn blob_id_matches_a_reference_encoder_for_edge_case_blob_lengths() {
    for count in 4..=40 {
        for symbol in [2, 62, 64, 66, 128] {
            let full = symbols(count) * symbol;
            for length in [full - 1, full, full + 1] {
                check(count, length, length / 2);
            }
        }
    }
}

/// This covers blobs that end at, before and behind every border of a symbol and of a row.
#[test]
fn blob_id_matches_a_reference_encoder_for_every_small_blob_length() {
    for count in [4, 5, 6, 7, 10, 13] {
        for length in 0..=symbols(count) * 4 + 1 {
            check(count, length, length);
        }
    }
}

#[test]
fn blob_id_matches_a_reference_encoder_for_large_erasure_code_symbols() {
    for count in [4, 5, 7, 12] {
        for symbol in [4096, 4098, 8192, 8256, 65_534] {
            check(count, symbols(count) * symbol - 3, 77_777);
        }
    }
}

#[test]
fn blob_id_matches_a_reference_encoder_for_shard_counts_near_powers_of_two() {
    for count in [63, 64, 65, 100, 127, 128, 129, 255, 257] {
        check(count, symbols(count) + 5, 99);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn blob_id_matches_a_reference_encoder_for_random_blob_lengths(
        count in 4u16..=40,
        length in 0usize..40_000,
        flipped: usize,
    ) {
        check(count, length, flipped);
    }
}

#[test]
fn blob_verifier_rejects_a_piece_with_the_wrong_position_or_length() {
    let blob = pattern(1000);
    let mut verifier = RowVerifier::new(&metadata(&blob, 10));
    let range = verifier.range(0).unwrap();
    let (first, rest) = blob.split_at(range.end as usize);
    assert!(matches!(
        verifier.verify(0, &rest[..first.len()]),
        Err(RowError::Differs { .. })
    ));
    for bytes in [&first[1..], &blob, &[]] {
        let result = verifier.verify(0, bytes);
        assert!(matches!(result, Err(RowError::Length { got, .. }) if got == bytes.len()));
    }
    let count = verifier.rows();
    for row in [count, usize::MAX] {
        assert_eq!(verifier.range(row), None);
        let result = verifier.verify(row, first);
        assert!(matches!(result, Err(RowError::Missing { .. })));
    }
}
