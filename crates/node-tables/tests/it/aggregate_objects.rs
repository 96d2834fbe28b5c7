//! `aggregate_blob_info`: operands about objects that own their storage, applied to both versions
//! of a row.

use node_tables::ValidBlobInfoV1;
use node_tables::merge::ChangeType;
use snapshot_format::Epoch;

use crate::aggregate::{
    DELETABLE, PERMANENT, change, changes_nothing, deletable_expired, merge, on_both, permanent,
    permanent_expired, rows, v1, v2,
};
use crate::common::with;

#[test]
fn registering_a_deletable_object_raises_the_blobs_object_count_and_latest_end_epoch() {
    on_both(change(ChangeType::Register, DELETABLE, 13, 9), |row| {
        row.count_deletable_total = 4;
        row.latest_seen_deletable_registered_end_epoch = Some(Epoch(13));
    });
    on_both(change(ChangeType::Register, DELETABLE, 11, 9), |row| {
        row.count_deletable_total = 4;
    });
}

#[test]
fn certifying_a_deletable_object_raises_the_blobs_certified_count_and_end_epoch() {
    on_both(change(ChangeType::Certify, DELETABLE, 12, 9), |row| {
        row.count_deletable_certified = 3;
        row.latest_seen_deletable_certified_end_epoch = Some(Epoch(12));
    });
    on_both(change(ChangeType::Certify, DELETABLE, 10, 9), |row| {
        row.count_deletable_certified = 3;
    });
}

#[test]
fn aggregate_row_refuses_to_count_more_deletable_objects_as_certified_than_exist() {
    let certify = change(ChangeType::Certify, DELETABLE, 99, 9);
    let (mut one, mut two) = rows();
    one.initial_certified_epoch = Some(Epoch(8));
    // Counts fall independently of each other, so more objects can be certified than there are in
    // total.
    for certified in [3, 4] {
        one.count_deletable_certified = certified;
        two.count_deletable_certified = certified;
        assert_eq!(merge(Some(v1(one)), &[certify]), Ok(v1(one)));
        assert_eq!(merge(Some(v2(two)), &[certify]), Ok(v2(two)));
    }
}

#[test]
fn extending_a_deletable_object_raises_but_never_lowers_the_blobs_end_epochs() {
    let later = change(ChangeType::Extend, DELETABLE, 13, 9);
    let extend = |row: &mut ValidBlobInfoV1| {
        row.latest_seen_deletable_registered_end_epoch = Some(Epoch(13));
        row.latest_seen_deletable_certified_end_epoch = Some(Epoch(13));
    };
    on_both(later, extend);
    changes_nothing(change(ChangeType::Extend, DELETABLE, 10, 9));

    // An extension raises the end epochs even if the row counts no object.
    let none = ValidBlobInfoV1::default();
    let mut expected = none;
    extend(&mut expected);
    assert_eq!(merge(Some(v1(none)), &[later]), Ok(v1(expected)));
}

#[test]
fn deletion_or_expiry_of_a_deletable_object_decrements_the_blobs_object_counts() {
    for (was_certified, certified) in [(false, 2), (true, 1)] {
        for operand in [
            change(ChangeType::Delete { was_certified }, DELETABLE, 9, 9),
            deletable_expired(was_certified),
        ] {
            on_both(operand, |row| {
                row.count_deletable_total = 2;
                row.count_deletable_certified = certified;
            });
        }
    }
}

#[test]
fn expiry_of_the_last_deletable_object_clears_the_end_epoch_in_the_aggregate_row() {
    let none = ValidBlobInfoV1::default();
    let one_left = with!(
        none,
        count_deletable_total = 1,
        latest_seen_deletable_registered_end_epoch = Some(Epoch(12))
    );
    let row = with!(
        one_left,
        count_deletable_total = 2,
        count_deletable_certified = 1,
        initial_certified_epoch = Some(Epoch(4)),
        latest_seen_deletable_certified_end_epoch = Some(Epoch(11))
    );
    let expired = [deletable_expired(true), deletable_expired(false)];
    assert_eq!(merge(Some(v1(row)), &expired[..1]), Ok(v1(one_left)));
    assert_eq!(merge(Some(v1(row)), &expired), Ok(v1(none)));
}

#[test]
fn deletion_or_expiry_never_lowers_a_blobs_object_count_below_zero() {
    let stored = with!(ValidBlobInfoV1::default(), is_metadata_stored = true);
    for was_certified in [false, true] {
        for operand in [
            change(ChangeType::Delete { was_certified }, DELETABLE, 9, 9),
            deletable_expired(was_certified),
            permanent_expired(was_certified),
        ] {
            for row in [v1(stored), v2(stored.into())] {
                assert_eq!(merge(Some(row), &[operand]), Ok(row), "{operand:?}");
            }
        }
    }
    // The total falls although the certified count is 0 already.
    let register = change(ChangeType::Register, DELETABLE, 9, 1);
    assert_eq!(
        merge(None, &[register, deletable_expired(true)]),
        Ok(v1(ValidBlobInfoV1::default()))
    );
}

#[test]
fn aggregate_row_tracks_count_and_latest_end_epoch_of_registered_permanent_objects() {
    for (end_epoch, expected) in [
        (21, permanent(3, 21, 9)),
        (20, permanent(3, 20, 1)),
        (7, permanent(3, 20, 1)),
    ] {
        let register = change(ChangeType::Register, PERMANENT, end_epoch, 9);
        on_both(register, |row| row.permanent_total = expected);
    }
}

#[test]
fn aggregate_row_tracks_count_and_latest_end_epoch_of_certified_permanent_objects() {
    for (end_epoch, expected) in [
        (20, permanent(2, 20, 9)),
        (15, permanent(2, 15, 2)),
        (6, permanent(2, 15, 2)),
    ] {
        let certify = change(ChangeType::Certify, PERMANENT, end_epoch, 9);
        on_both(certify, |row| row.permanent_certified = expected);
    }
}

#[test]
fn aggregate_row_ignores_the_certification_of_an_unregistered_permanent_object() {
    changes_nothing(change(ChangeType::Certify, PERMANENT, 21, 9));

    let certify = change(ChangeType::Certify, PERMANENT, 6, 9);
    let (mut one, mut two) = rows();
    for certified in [2, 3] {
        one.permanent_certified = permanent(certified, 15, 2);
        two.permanent_certified = permanent(certified, 15, 2);
        assert_eq!(merge(Some(v1(one)), &[certify]), Ok(v1(one)));
        assert_eq!(merge(Some(v2(two)), &[certify]), Ok(v2(two)));
    }

    let none = with!(ValidBlobInfoV1::default(), is_metadata_stored = true);
    assert_eq!(merge(Some(v1(none)), &[certify]), Ok(v1(none)));
}

#[test]
fn extending_a_permanent_object_raises_but_never_lowers_the_blobs_end_epochs() {
    let both = change(ChangeType::Extend, PERMANENT, 21, 9);
    on_both(both, |row| {
        row.permanent_total = permanent(2, 21, 9);
        row.permanent_certified = permanent(1, 21, 9);
    });
    on_both(change(ChangeType::Extend, PERMANENT, 18, 9), |row| {
        row.permanent_certified = permanent(1, 18, 9);
    });
    changes_nothing(change(ChangeType::Extend, PERMANENT, 15, 9));

    let none = with!(ValidBlobInfoV1::default(), is_metadata_stored = true);
    assert_eq!(merge(Some(v1(none)), &[both]), Ok(v1(none)));
}

#[test]
fn expiry_of_a_permanent_object_decrements_the_blobs_object_counts() {
    for (was_certified, certified) in [(false, permanent(1, 15, 2)), (true, None)] {
        on_both(permanent_expired(was_certified), |row| {
            row.permanent_total = permanent(1, 20, 1);
            row.permanent_certified = certified;
        });
    }
}

#[test]
fn aggregate_row_ignores_the_deletion_of_a_permanent_object() {
    for was_certified in [false, true] {
        let delete = ChangeType::Delete { was_certified };
        changes_nothing(change(delete, PERMANENT, 9, 9));
    }
}
