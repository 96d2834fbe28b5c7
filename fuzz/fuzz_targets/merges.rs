//! Merges any operands into any row of `aggregate_blob_info`, and compares the result with a second
//! implementation.
#![no_main]

#[path = "merges/aggregate.rs"]
mod aggregate;

use fuzz::Choices;
use libfuzzer_sys::fuzz_target;
use node_tables::merge::{BlobInfoOperand, ChangeInfo, ChangeType, MergeError, PooledInfo, merge};
use node_tables::{BlobInfo, ColumnFamily, EncodingType};
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, TransactionDigest};

use crate::aggregate::Row;

const MOST_OPERANDS: usize = 24;

fuzz_target!(init: fuzz::init(), |data: &[u8]| {
    let mut choices = Choices::new(data);
    let row = (choices.byte() % 2 == 1).then(|| aggregate::any_row(&mut choices));
    let mut operands = Vec::new();
    while !choices.is_empty() && operands.len() < MOST_OPERANDS {
        operands.push(blob_operand(&mut choices));
    }
    let expected = aggregate::merge(row.map(Row::from), &operands);
    assert_eq!(merged(row, &operands), expected, "{row:?} {operands:?}");
});

/// Merges operands. The error is the index of the operand that does not fit, or `None` if there was
/// nothing to merge.
fn merged(row: Option<BlobInfo>, operands: &[BlobInfoOperand]) -> Result<Row, Option<usize>> {
    let existing = row.map(|row| row.encode());
    let encoded: Vec<_> = operands.iter().map(BlobInfoOperand::encode).collect();
    let operands = encoded.iter().map(Vec::as_slice);
    let family = ColumnFamily::AggregateBlobInfo;
    match merge(family, existing.as_deref(), operands) {
        Ok(bytes) => Ok(BlobInfo::decode(&bytes)
            .expect("a merge is canonical")
            .into()),
        Err(MergeError::Apply { index, .. }) => Err(Some(index)),
        Err(MergeError::Nothing) => Err(None),
        Err(error) => panic!("{error}"),
    }
}

fn change_type(choice: u8) -> ChangeType {
    match choice % 5 {
        0 => ChangeType::Register,
        1 => ChangeType::Certify,
        2 => ChangeType::Extend,
        other => ChangeType::Delete {
            was_certified: other == 3,
        },
    }
}

fn event(choice: u8) -> EventId {
    EventId {
        tx_digest: TransactionDigest::new([choice; 32]),
        event_seq: u64::from(choice),
    }
}

/// One of few epochs, so that equal ones are frequent.
fn epoch(choice: u8) -> Epoch {
    Epoch(u32::from(choice % 16))
}

fn encoding(choice: u8) -> EncodingType {
    // The type has no constructor, because only a node chooses an encoding.
    match BlobInfoOperand::decode(&[7, choice % 128]) {
        Ok(BlobInfoOperand::RecordEncoding(encoding)) => encoding,
        other => panic!("operand 7 is not an encoding: {other:?}"),
    }
}

fn change_info(choices: &mut Choices<'_>) -> ChangeInfo {
    let (which, epochs) = (choices.byte(), choices.byte());
    ChangeInfo {
        // All operands should have the same blob, with rare exceptions.
        blob_id: BlobId::new([which / 250; 32]),
        deletable: which % 2 == 1,
        epoch: epoch(epochs),
        end_epoch: epoch(epochs / 16),
        status_event: event(which),
    }
}

fn pooled_info(choices: &mut Choices<'_>) -> PooledInfo {
    let (which, at) = (choices.byte(), choices.byte());
    PooledInfo {
        blob_id: BlobId::new([which / 250; 32]),
        epoch: epoch(at),
        storage_pool_id: ObjectId::new([which; 32]),
        status_event: event(at),
    }
}

fn blob_operand(choices: &mut Choices<'_>) -> BlobInfoOperand {
    let kind = choices.byte();
    let was_certified = kind % 2 == 1;
    match kind / 2 % 10 {
        0 => BlobInfoOperand::MarkMetadataStored(was_certified),
        1 if kind > 200 => BlobInfoOperand::MarkInvalid {
            epoch: epoch(kind),
            status_event: event(kind),
        },
        2 if kind > 160 => BlobInfoOperand::RecordEncoding(encoding(kind)),
        1 | 2 => BlobInfoOperand::DeletableExpired { was_certified },
        3 => BlobInfoOperand::PermanentExpired { was_certified },
        4 => BlobInfoOperand::PoolExpired {
            storage_pool_id: ObjectId::new([kind; 32]),
            was_certified,
        },
        5 | 6 => BlobInfoOperand::PooledBlobChangeStatus {
            change_type: change_type(choices.byte()),
            change_info: pooled_info(choices),
        },
        _ => BlobInfoOperand::ChangeStatus {
            change_type: change_type(choices.byte()),
            change_info: change_info(choices),
        },
    }
}
