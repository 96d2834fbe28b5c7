//! The events of the chain, and their merge operands (`docs/tables.md`, "Merge operands").
//! `workload` makes streams of them.

use node_tables::merge::{
    BlobInfoOperand, ChangeInfo, ChangeType, PerObjectOperand, PooledInfo, PooledOperand,
    StoragePoolOperand,
};
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, Table};

/// The epoch in which a stream begins.
pub const FIRST_EPOCH: Epoch = Epoch(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Event {
    pub index: u64,
    /// Its identity on Sui.
    pub id: EventId,
    pub kind: EventKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// A blob object was registered, certified, extended or deleted.
    Object(ChangeType, BlobObject),
    /// A storage pool was created or extended.
    Pool(ObjectId, StoragePoolOperand),
    /// The slivers of a blob do not match its ID.
    InvalidBlobId(BlobId, Epoch),
    EpochChangeStart(Epoch),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlobObject {
    pub object_id: ObjectId,
    pub blob_id: BlobId,
    /// The epoch of the event.
    pub epoch: Epoch,
    pub storage: Storage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Storage {
    /// `end_epoch` is the first epoch in which the object is no longer stored. Pools end likewise.
    Own { end_epoch: Epoch, deletable: bool },
    /// The storage belongs to this pool.
    Pool(ObjectId),
}

impl EventKind {
    /// The epoch in which the event happened. Extension events do not contain it.
    pub const fn epoch(&self) -> Option<Epoch> {
        match *self {
            Self::Object(ChangeType::Extend, _) => None,
            Self::Object(_, object) => Some(object.epoch),
            Self::Pool(_, StoragePoolOperand::Extend { .. }) => None,
            Self::Pool(_, StoragePoolOperand::Create { start_epoch, .. }) => Some(start_epoch),
            Self::InvalidBlobId(_, epoch) | Self::EpochChangeStart(epoch) => Some(epoch),
        }
    }
}

impl BlobObject {
    /// The merge operand of a change for the aggregate row of the object's blob.
    pub(crate) fn aggregate_operand(
        &self,
        change_type: ChangeType,
        id: EventId,
    ) -> BlobInfoOperand {
        match self.storage {
            Storage::Own {
                end_epoch,
                deletable,
            } => BlobInfoOperand::ChangeStatus {
                change_type,
                change_info: ChangeInfo {
                    blob_id: self.blob_id,
                    deletable,
                    epoch: self.epoch,
                    end_epoch,
                    status_event: id,
                },
            },
            Storage::Pool(storage_pool_id) => BlobInfoOperand::PooledBlobChangeStatus {
                change_type,
                change_info: PooledInfo {
                    blob_id: self.blob_id,
                    epoch: self.epoch,
                    storage_pool_id,
                    status_event: id,
                },
            },
        }
    }

    /// The table of the object's own row, and the merge operand of a change for that row.
    pub(crate) fn own_operand(&self, change_type: ChangeType, id: EventId) -> (Table, Vec<u8>) {
        match self.aggregate_operand(change_type, id) {
            BlobInfoOperand::ChangeStatus { change_info, .. } => {
                let operand = PerObjectOperand {
                    change_type,
                    change_info,
                };
                (Table::PerObjectBlobInfo, operand.encode())
            }
            BlobInfoOperand::PooledBlobChangeStatus { change_info, .. } => {
                let operand = PooledOperand::V1 {
                    change_type,
                    change_info,
                };
                (Table::PerObjectPooledBlobInfo, operand.encode())
            }
            other => unreachable!("{other:?} is not about an object"),
        }
    }
}
