//! Computes the writes of an event, without a database (`docs/tables.md`, "Merge operands").

use node_tables::ColumnFamily;
use node_tables::merge::{
    BlobInfoOperand, ChangeInfo, ChangeType, PerObjectOperand, PooledInfo, PooledOperand,
    StoragePoolOperand,
};
use snapshot_format::{BlobId, EventId, ObjectId};

use crate::node::event::{BlobObject, Event, EventKind, PooledBlobObject};

/// The merge operands of a change of an object that owns its storage: for its own row and its blob's aggregate row.
pub const fn of_object(
    change_type: ChangeType,
    change_info: ChangeInfo,
) -> (PerObjectOperand, BlobInfoOperand) {
    let own = PerObjectOperand {
        change_type,
        change_info,
    };
    let of_blob = BlobInfoOperand::ChangeStatus {
        change_type,
        change_info,
    };
    (own, of_blob)
}

/// As [`of_object`], for an object whose storage belongs to a pool.
pub const fn of_pooled_object(
    change_type: ChangeType,
    change_info: PooledInfo,
) -> (PooledOperand, BlobInfoOperand) {
    let own = PooledOperand::V1 {
        change_type,
        change_info,
    };
    let of_blob = BlobInfoOperand::PooledBlobChangeStatus {
        change_type,
        change_info,
    };
    (own, of_blob)
}

/// One write to a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Write {
    pub(crate) table: ColumnFamily,
    pub(crate) key: [u8; 32],
    /// The merge operand; `None` deletes the row.
    pub(crate) operand: Option<Vec<u8>>,
}

impl Write {
    pub(crate) const fn new(table: ColumnFamily, key: [u8; 32], operand: Option<Vec<u8>>) -> Self {
        Self {
            table,
            key,
            operand,
        }
    }

    /// A merge operand for the aggregate row of a blob.
    pub(crate) fn aggregate(blob_id: &BlobId, operand: &BlobInfoOperand) -> Self {
        let table = ColumnFamily::AggregateBlobInfo;
        Self::new(table, *blob_id.as_bytes(), Some(operand.encode()))
    }
}

/// The writes of `event`, excluding the update of the latest handled event index. An `EpochChangeStart` has no writes, and does
/// not count as handled.
pub(crate) fn writes(event: &Event) -> Vec<Write> {
    let id = event.id;
    match event.kind {
        EventKind::BlobRegistered { blob, deletable } => {
            object(ChangeType::Register, &blob, deletable, id)
        }
        EventKind::BlobCertified {
            blob,
            deletable,
            is_extension,
        } => {
            let change = match is_extension {
                true => ChangeType::Extend,
                false => ChangeType::Certify,
            };
            object(change, &blob, deletable, id)
        }
        EventKind::BlobDeleted {
            blob,
            was_certified,
        } => object(ChangeType::Delete { was_certified }, &blob, true, id),
        EventKind::InvalidBlobId { blob_id, epoch } => {
            let status_event = id;
            let operand = BlobInfoOperand::MarkInvalid {
                epoch,
                status_event,
            };
            vec![Write::aggregate(&blob_id, &operand)]
        }
        EventKind::PooledBlobRegistered { blob } => pooled(ChangeType::Register, &blob, id),
        EventKind::PooledBlobCertified { blob } => pooled(ChangeType::Certify, &blob, id),
        EventKind::PooledBlobDeleted {
            blob,
            was_certified,
        } => pooled(ChangeType::Delete { was_certified }, &blob, id),
        EventKind::StoragePoolCreated {
            storage_pool_id,
            start_epoch,
            end_epoch,
        } => {
            let operand = StoragePoolOperand::Create {
                start_epoch,
                end_epoch,
            };
            pool(&storage_pool_id, &operand)
        }
        EventKind::StoragePoolExtended {
            storage_pool_id,
            end_epoch,
        } => pool(&storage_pool_id, &StoragePoolOperand::Extend { end_epoch }),
        EventKind::EpochChangeStart { .. } => Vec::new(),
    }
}

fn object(
    change_type: ChangeType,
    blob: &BlobObject,
    deletable: bool,
    status_event: EventId,
) -> Vec<Write> {
    let info = ChangeInfo {
        blob_id: blob.blob_id,
        deletable,
        epoch: blob.epoch,
        end_epoch: blob.end_epoch,
        status_event,
    };
    let (own, of_blob) = of_object(change_type, info);
    let table = ColumnFamily::PerObjectBlobInfo;
    vec![
        own_row(table, &blob.object_id, change_type, own.encode()),
        Write::aggregate(&blob.blob_id, &of_blob),
    ]
}

fn pooled(change_type: ChangeType, blob: &PooledBlobObject, status_event: EventId) -> Vec<Write> {
    let info = PooledInfo {
        blob_id: blob.blob_id,
        epoch: blob.epoch,
        storage_pool_id: blob.storage_pool_id,
        status_event,
    };
    let (own, of_blob) = of_pooled_object(change_type, info);
    let table = ColumnFamily::PerObjectPooledBlobInfo;
    vec![
        own_row(table, &blob.object_id, change_type, own.encode()),
        Write::aggregate(&blob.blob_id, &of_blob),
    ]
}

/// The write to an object's own row, which is deleted with the object.
fn own_row(table: ColumnFamily, id: &ObjectId, change: ChangeType, operand: Vec<u8>) -> Write {
    let remains = !matches!(change, ChangeType::Delete { .. });
    Write::new(table, *id.as_bytes(), remains.then_some(operand))
}

fn pool(storage_pool_id: &ObjectId, operand: &StoragePoolOperand) -> Vec<Write> {
    let (table, key) = (ColumnFamily::StoragePoolInfo, *storage_pool_id.as_bytes());
    vec![Write::new(table, key, Some(operand.encode()))]
}
