//! `aggregate_blob_info`: the operand `RecordEncoding`, and the `V3` rows that it creates.

use node_tables::merge::{ApplyError, BlobInfoOperand, ChangeType};
use node_tables::{BlobInfo, BlobInfoV2, BlobInfoV3, EncodingType, ValidBlobInfoV2};
use snapshot_format::{Epoch, ValueError};

use crate::aggregate::{
    DELETABLE, PERMANENT, change, deletable_expired, invalid_rows, merge, permanent_expired, rows,
    v1, v2,
};
use crate::common::{LATER_CHANGES, event, object, refused, with};

pub(crate) fn encoding(index: u8) -> EncodingType {
    bcs::from_bytes(&[index]).expect("an index below 128")
}

pub(crate) fn v3(index: u8, status: BlobInfoV2) -> BlobInfo {
    BlobInfo::V3(BlobInfoV3 {
        encoding_type: encoding(index),
        status,
    })
}

fn record(index: u8) -> BlobInfoOperand {
    BlobInfoOperand::RecordEncoding(encoding(index))
}

#[test]
fn encoding_operand_keeps_the_counts_or_the_mark_of_a_row() {
    let (one, two) = rows();
    let without_pooled = with!(
        two,
        count_pooled_refs_total = 0,
        count_pooled_refs_certified = 0
    );
    let mark = BlobInfoV2::Invalid {
        epoch: Epoch(5),
        event: event(1),
    };
    let [invalid_one, invalid_two] = invalid_rows();

    for (row, status) in [
        (v1(one), BlobInfoV2::Valid(without_pooled)),
        (v2(two), BlobInfoV2::Valid(two)),
        (invalid_one, mark),
        (invalid_two, mark),
    ] {
        assert_eq!(merge(Some(row), &[record(2)]), Ok(v3(2, status)), "{row:?}");
    }
}

#[test]
fn encoding_operand_needs_a_row_and_never_replaces_an_encoding() {
    let operand = "RecordEncoding";
    let expected = refused(ApplyError::NoBlob { operand });
    assert_eq!(merge(None, &[record(2)]), expected);

    let row = v3(2, BlobInfoV2::Valid(rows().1));
    assert_eq!(merge(Some(row), &[record(2), record(3)]), Ok(row));
}

#[test]
fn encoding_stays_in_a_row_whose_status_changes_like_a_row_of_version_2() {
    let mut operands = vec![
        BlobInfoOperand::MarkMetadataStored(false),
        BlobInfoOperand::MarkInvalid {
            epoch: Epoch(6),
            status_event: event(2),
        },
        BlobInfoOperand::PoolExpired {
            storage_pool_id: object(5),
            was_certified: true,
        },
        deletable_expired(true),
        permanent_expired(true),
    ];
    for change_type in [ChangeType::Register].into_iter().chain(LATER_CHANGES) {
        operands.push(change(change_type, DELETABLE, 20, 3));
        operands.push(change(change_type, PERMANENT, 20, 3));
    }

    for row in [v2(rows().1), invalid_rows()[1]] {
        for operand in &operands {
            let expected = merge(Some(row), &[*operand]).expect("a row").status();
            let merged = merge(Some(v3(2, row.status())), &[*operand]);
            assert_eq!(merged, Ok(v3(2, expected)), "{operand:?}");
        }
    }
}

#[test]
fn encoding_does_not_change_what_a_row_says_about_its_blob() {
    // The last permanent object of this blob ends in epoch 20.
    let permanent = with!(
        ValidBlobInfoV2::default(),
        initial_certified_epoch = Some(Epoch(4)),
        permanent_total = rows().1.permanent_total,
        permanent_certified = rows().1.permanent_total
    );
    let mut row = v3(2, BlobInfoV2::Valid(permanent));
    assert!(!row.is_invalid());
    assert!(row.is_registered_at(Epoch(19)) && row.is_certified_at(Epoch(19)));
    assert!(!row.is_registered_at(Epoch(20)) && !row.is_certified_at(Epoch(20)));

    row.set_metadata_stored(true);
    let stored = with!(permanent, is_metadata_stored = true);
    assert_eq!(row, v3(2, BlobInfoV2::Valid(stored)));

    assert!(v3(2, invalid_rows()[1].status()).is_invalid());
}

#[test]
fn encoding_index_is_read_only_if_it_has_one_byte() {
    assert_eq!(BlobInfoOperand::decode(&[7, 127]), Ok(record(127)));
    assert_eq!(
        BlobInfoOperand::decode(&[7, 0x80, 0x01]),
        Err(ValueError::UnknownVariant { got: 128 })
    );
    assert!(bcs::from_bytes::<EncodingType>(&[0x80]).is_err());
}
