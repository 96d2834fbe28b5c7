//! The bytes of a node's status, as nodes store them.

use node_tables::{COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, NodeStatus};
use snapshot_format::{Epoch, ValueError};

#[test]
fn node_status_encoding_matches_known_bytes() {
    let incomplete = NodeStatus::RecoveryCatchUpWithIncompleteHistory {
        first_complete_epoch: Epoch(2),
        epoch_at_start: Epoch(0x0102),
    };
    for (status, bytes) in [
        (NodeStatus::Standby, &[0][..]),
        (NodeStatus::Active, &[1]),
        (NodeStatus::RecoverMetadata, &[2]),
        (NodeStatus::RecoveryCatchUp, &[3]),
        (NodeStatus::RecoveryInProgress(Epoch(7)), &[4, 7, 0, 0, 0]),
        (incomplete, &[5, 2, 0, 0, 0, 2, 1, 0, 0]),
    ] {
        assert_eq!(status.encode(), bytes);
        assert_eq!(NodeStatus::decode(bytes), Ok(status));
        for wrong in [&[bytes, &[0]].concat(), &bytes[..bytes.len() - 1]] {
            assert!(NodeStatus::decode(wrong).is_err(), "{wrong:?}");
        }
    }
    assert_eq!(
        NodeStatus::decode(&[6]),
        Err(ValueError::UnknownVariant { got: 6 })
    );
}

#[test]
fn database_keys_for_the_progress_of_garbage_collection_have_the_expected_bytes() {
    for (key, text) in [
        (COLLECTION_STARTED_KEY, "started"),
        (COLLECTION_COMPLETED_KEY, "completed"),
    ] {
        let length = (text.len() as u64).to_be_bytes();
        assert_eq!(key, [&length[..], text.as_bytes()].concat());
    }
}
