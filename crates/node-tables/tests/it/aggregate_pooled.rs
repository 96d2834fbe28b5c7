//! `aggregate_blob_info`: operands about pooled objects, and `initial_certified_epoch`.

use node_tables::merge::{ApplyError, BlobInfoOperand, ChangeType, PooledInfo};
use node_tables::{BlobInfo, BlobInfoV2, ValidBlobInfoV1, ValidBlobInfoV2};
use snapshot_format::Epoch;

use crate::aggregate::{
    DELETABLE, PERMANENT, change, invalid_rows, merge, permanent, permanent_expired, rows, v1, v2,
};
use crate::common::{DELETE_CERTIFIED, LATER_CHANGES, blob, event, object, refused, with};

/// An operand of `epoch` about a pooled object.
fn pooled(change_type: ChangeType, epoch: u32) -> BlobInfoOperand {
    let change_info = PooledInfo {
        blob_id: blob(1),
        epoch: Epoch(epoch),
        storage_pool_id: object(5),
        status_event: event(9),
    };
    BlobInfoOperand::PooledBlobChangeStatus {
        change_type,
        change_info,
    }
}

fn expired(was_certified: bool) -> BlobInfoOperand {
    BlobInfoOperand::PoolExpired {
        storage_pool_id: object(5),
        was_certified,
    }
}

/// 2 pooled objects, 1 of them certified in epoch 4.
fn row() -> ValidBlobInfoV2 {
    ValidBlobInfoV2 {
        is_metadata_stored: true,
        initial_certified_epoch: Some(Epoch(4)),
        count_pooled_refs_total: 2,
        count_pooled_refs_certified: 1,
        ..Default::default()
    }
}

#[test]
fn aggregate_row_of_a_pooled_blob_is_created_only_by_a_registration_event() {
    let expected = with!(ValidBlobInfoV2::default(), count_pooled_refs_total = 1);
    let register = pooled(ChangeType::Register, 5);
    assert_eq!(merge(None, &[register]), Ok(v2(expected)));
    let no_blob = |operand| refused(ApplyError::NoBlob { operand });
    for change_type in LATER_CHANGES {
        assert_eq!(
            merge(None, &[pooled(change_type, 5)]),
            no_blob("PooledBlobChangeStatus other than Register")
        );
    }
    for was_certified in [false, true] {
        let merged = merge(None, &[expired(was_certified)]);
        assert_eq!(merged, no_blob("PoolExpired"));
    }
}

#[test]
fn events_of_a_pooled_blob_update_the_object_counts_in_its_aggregate_row() {
    let delete = |was_certified| pooled(ChangeType::Delete { was_certified }, 5);
    let certified_left = with!(row(), count_pooled_refs_total = 1);
    let uncertified_left = with!(
        certified_left,
        initial_certified_epoch = None,
        count_pooled_refs_certified = 0
    );
    for (operand, expected) in [
        (
            pooled(ChangeType::Register, 5),
            with!(row(), count_pooled_refs_total = 3),
        ),
        (
            pooled(ChangeType::Certify, 5),
            with!(row(), count_pooled_refs_certified = 2),
        ),
        (pooled(ChangeType::Extend, 5), row()),
        (delete(true), uncertified_left),
        (delete(false), certified_left),
        (expired(true), uncertified_left),
        (expired(false), certified_left),
    ] {
        let merged = merge(Some(v2(row())), &[operand]);
        assert_eq!(merged, Ok(v2(expected)), "{operand:?}");
    }
}

#[test]
fn aggregate_row_keeps_its_counts_of_pooled_objects_within_valid_bounds() {
    let certify = pooled(ChangeType::Certify, 1);
    for certified in [2, 3] {
        let row = v2(with!(row(), count_pooled_refs_certified = certified));
        assert_eq!(merge(Some(row), &[certify]), Ok(row));
    }

    let none = with!(ValidBlobInfoV2::default(), is_metadata_stored = true);
    for was_certified in [false, true] {
        for operand in [
            pooled(ChangeType::Delete { was_certified }, 5),
            expired(was_certified),
        ] {
            let merged = merge(Some(v2(none)), &[operand]);
            assert_eq!(merged, Ok(v2(none)), "{operand:?}");
        }
    }
    // The total falls although the certified count is 0 already.
    let registered = with!(none, count_pooled_refs_total = 1);
    assert_eq!(merge(Some(v2(registered)), &[expired(true)]), Ok(v2(none)));
}

#[test]
fn merge_operator_upgrades_an_aggregate_row_to_version_2_on_a_pooled_blob_event() {
    let (row, v2_row) = rows();
    let converted = with!(
        v2_row,
        count_pooled_refs_total = 0,
        count_pooled_refs_certified = 0
    );
    let registered = with!(converted, count_pooled_refs_total = 1);
    for (operand, expected) in [
        (pooled(ChangeType::Register, 5), registered),
        // These operands do not fit the row, but they convert it all the same.
        (pooled(ChangeType::Certify, 5), converted),
        (pooled(ChangeType::Extend, 5), converted),
        (pooled(DELETE_CERTIFIED, 5), converted),
        (expired(true), converted),
    ] {
        let merged = merge(Some(v1(row)), &[operand]);
        assert_eq!(merged, Ok(v2(expected)), "{operand:?}");
        // A node converts invalid rows too, although they count no objects.
        let [one, two] = invalid_rows();
        assert_eq!(merge(Some(one), &[operand]), Ok(two), "{operand:?}");
        assert_eq!(merge(Some(two), &[operand]), Ok(two), "{operand:?}");
    }
}

#[test]
fn registering_a_pooled_object_fails_if_the_blobs_object_count_would_overflow() {
    let field = "count_pooled_refs_total";
    let full = with!(row(), count_pooled_refs_total = u32::MAX);
    let merged = merge(Some(v2(full)), &[pooled(ChangeType::Register, 5)]);
    assert_eq!(merged, refused(ApplyError::Overflow { field }));
}

/// `initial_certified_epoch` after `operands` were applied to a V2 row.
fn certified_since(row: ValidBlobInfoV2, operands: &[BlobInfoOperand]) -> Option<u32> {
    match merge(Some(v2(row)), operands) {
        Ok(BlobInfo::V2(BlobInfoV2::Valid(row))) => row.initial_certified_epoch.map(|it| it.0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn aggregate_row_records_since_when_a_blob_has_been_continuously_certified() {
    let none = ValidBlobInfoV2::default();
    let before = with!(
        none,
        initial_certified_epoch = Some(Epoch(3)),
        permanent_certified = permanent(1, 6, 1)
    );
    let later = with!(before, initial_certified_epoch = Some(Epoch(7)));
    let ended = with!(before, permanent_certified = permanent(1, 5, 1));
    let deletable_left = with!(ended, count_deletable_certified = 1);
    let pooled_left = with!(ended, count_pooled_refs_certified = 1);
    for (row, since, what) in [
        (none, 5, "the first one"),
        (before, 3, "certified before"),
        (later, 5, "the stored epoch is later"),
        (ended, 5, "the only one has just ended"),
        (deletable_left, 3, "a deletable one is left"),
        (pooled_left, 3, "a pooled one is left"),
    ] {
        // Certify one more object of each kind in epoch 5.
        let row = with!(
            row,
            count_deletable_total = row.count_deletable_certified + 1,
            permanent_total = permanent(9, 99, 1),
            count_pooled_refs_total = row.count_pooled_refs_certified + 1
        );
        for certify in [
            change(ChangeType::Certify, DELETABLE, 50, 9),
            change(ChangeType::Certify, PERMANENT, 50, 9),
            pooled(ChangeType::Certify, 5),
        ] {
            assert_eq!(certified_since(row, &[certify]), Some(since), "{what}");
        }
    }
}

#[test]
fn aggregate_row_gets_a_new_certification_epoch_if_an_expired_blob_is_certified_again() {
    for (latest, since) in [(6, 3), (5, 5)] {
        let row = ValidBlobInfoV1 {
            count_deletable_total: 2,
            count_deletable_certified: 1,
            initial_certified_epoch: Some(Epoch(3)),
            latest_seen_deletable_registered_end_epoch: Some(Epoch(9)),
            latest_seen_deletable_certified_end_epoch: Some(Epoch(latest)),
            ..Default::default()
        };
        let expected = with!(
            row,
            count_deletable_certified = 2,
            initial_certified_epoch = Some(Epoch(since)),
            latest_seen_deletable_certified_end_epoch = Some(Epoch(8))
        );
        let certify = change(ChangeType::Certify, DELETABLE, 8, 9);
        assert_eq!(merge(Some(v1(row)), &[certify]), Ok(v1(expected)));
    }
}

#[test]
fn aggregate_row_clears_its_certification_epoch_when_no_certified_object_is_left() {
    let full = with!(
        row(),
        count_deletable_total = 1,
        count_deletable_certified = 1,
        permanent_total = permanent(1, 20, 1),
        permanent_certified = permanent(1, 20, 1),
        count_pooled_refs_total = 1
    );
    let mut removals = [
        change(DELETE_CERTIFIED, DELETABLE, 9, 9),
        permanent_expired(true),
        expired(true),
    ];
    // Each kind of object is once the last.
    for _ in 0..removals.len() {
        removals.rotate_left(1);
        let since = [0, 1, 2, 3].map(|count| certified_since(full, &removals[..count]));
        assert_eq!(since, [Some(4), Some(4), Some(4), None], "{removals:?}");
    }
}
