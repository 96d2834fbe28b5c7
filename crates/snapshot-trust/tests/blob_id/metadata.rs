//! The encoding of metadata, and the errors of reading it.

use snapshot_format::BlobId;
use snapshot_trust::{BlobMetadata, MetadataError};

use crate::{metadata, pattern};

#[test]
fn serialized_blob_metadata_matches_the_documented_byte_layout() {
    for (count, encoded_count) in [
        (4, &[4][..]),
        (127, &[127]),
        (128, &[0x80, 1]),
        (1000, &[0xe8, 7]),
    ] {
        let metadata = metadata(&pattern(300), count);
        let mut expected = metadata.blob_id().as_bytes().to_vec();
        expected.extend([0, 1]);
        expected.extend([0x2c, 1, 0, 0, 0, 0, 0, 0]);
        expected.extend(encoded_count);
        for pair in metadata.pairs() {
            expected.push(1);
            expected.extend(pair.primary);
            expected.push(1);
            expected.extend(pair.secondary);
        }
        let bytes = metadata.to_bytes();
        assert_eq!(bytes, expected);
        assert_eq!(
            BlobMetadata::from_bytes(&bytes, metadata.blob_id()),
            Ok(metadata)
        );
        if count == 1000 {
            assert_eq!(bytes.len(), 66_044);
        }
    }
}

#[test]
fn blob_metadata_with_a_flipped_bit_or_a_wrong_length_is_rejected() {
    let metadata = metadata(&pattern(300), 7);
    let bytes = metadata.to_bytes();
    let read = |bytes: &[u8]| BlobMetadata::from_bytes(bytes, metadata.blob_id());
    for bit in 0..8 * bytes.len() {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&changed).is_err(), "bit {bit}");
    }
    for length in 0..bytes.len() {
        assert!(
            matches!(
                read(&bytes[..length]),
                Err(MetadataError::Length { got, .. }) if got == length
            ),
            "{length}"
        );
    }
    let doubled = bytes.repeat(2);
    for longer in [&doubled[..bytes.len() + 1], &doubled] {
        assert_eq!(
            read(longer),
            Err(MetadataError::Length {
                expected: bytes.len(),
                got: longer.len()
            })
        );
    }
}

#[test]
fn error_message_for_corrupt_blob_metadata_names_the_defect() {
    let metadata = metadata(&pattern(300), 7);
    let bytes = metadata.to_bytes();
    let with = |offset: usize, removed: usize, added: &[u8]| {
        let mut changed = bytes.clone();
        changed.splice(offset..offset + removed, added.iter().copied());
        let error = BlobMetadata::from_bytes(&changed, metadata.blob_id()).unwrap_err();
        error.to_string()
    };
    let id = metadata.blob_id();
    for (found, expected) in [
        (
            with(10, bytes.len() - 10, &[]),
            "the metadata has 10 bytes instead of 32".into(),
        ),
        (
            with(40, bytes.len() - 40, &[]),
            "the metadata has 40 bytes instead of 42".into(),
        ),
        (
            with(33, 1, &[0]),
            "byte 33 of the metadata is 0x00 instead of 0x01".into(),
        ),
        (
            with(41, 1, &[0xff]),
            "a blob of 18374686479671623980 bytes is too large: 7 shards allow at most 983010 bytes"
                .into(),
        ),
        (
            with(42, 1, &[3]),
            "blobs are encoded for 4 to 49155 shards, not for 3".into(),
        ),
        (
            with(42, 1, &[0x87, 0]),
            "the number of shards in the metadata is not a ULEB128 number of 16 bits".into(),
        ),
        (
            with(42, 1, &[0xff, 0xff, 4]),
            "the number of shards in the metadata is not a ULEB128 number of 16 bits".into(),
        ),
        (
            with(42, 1, &[0xe8, 7]),
            "the metadata has 506 bytes instead of 66044".into(),
        ),
        (
            with(43, 33, &[0]),
            "the metadata has 473 bytes instead of 505".into(),
        ),
        (
            with(76, 1, &[0]),
            "byte 76 of the metadata is 0x00 instead of 0x01".into(),
        ),
        (
            with(0, 32, &[0; 32]),
            format!("the metadata belongs to blob {}, not {id}", BlobId::ZERO),
        ),
        (
            with(50, 1, &[bytes[50] ^ 1]),
            format!("the metadata is corrupt: its hashes do not give the ID of blob {id}"),
        ),
    ] {
        assert_eq!(found, expected);
    }
}
