//! The chain's events, as the simulated nodes receive them. `workload` generates streams of events.
//!
//! A node records an event by writing *merge operands*: changes that RocksDB later applies to a row
//! (`docs/tables.md`, "Merge operands").

use node_tables::merge::{
    BlobInfoOperand, ChangeInfo, ChangeType, PerObjectOperand, PooledInfo, PooledOperand,
    StoragePoolOperand,
};
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, Table};

/// The epoch in which a stream begins.
pub const FIRST_EPOCH: Epoch = Epoch(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Event {
    /// The event's position in the stream, from 0.
    pub index: u64,
    /// The event's ID on Sui.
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

/// A blob object, as an event describes it.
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
    /// The object has its own storage. `end_epoch` is the first epoch in which the object is no
    /// longer stored.
    Own { end_epoch: Epoch, deletable: bool },
    /// The storage belongs to this pool.
    Pool(ObjectId),
}

impl EventKind {
    /// The epoch in which the event happened. Extension events do not contain it, and a pool's
    /// start can be earlier than its creation.
    pub const fn epoch(&self) -> Option<Epoch> {
        match *self {
            Self::Object(ChangeType::Extend, _) => None,
            Self::Object(_, object) => Some(object.epoch),
            Self::Pool(..) => None,
            Self::InvalidBlobId(_, epoch) | Self::EpochChangeStart(epoch) => Some(epoch),
        }
    }
}

impl BlobObject {
    /// Returns the merge operand that records a change of this object in its blob's row of
    /// `aggregate_blob_info`.
    pub(crate) fn aggregate_operand(
        &self,
        change_type: ChangeType,
        event_id: EventId,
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
                    status_event: event_id,
                },
            },
            Storage::Pool(storage_pool_id) => BlobInfoOperand::PooledBlobChangeStatus {
                change_type,
                change_info: PooledInfo {
                    blob_id: self.blob_id,
                    epoch: self.epoch,
                    storage_pool_id,
                    status_event: event_id,
                },
            },
        }
    }

    /// Returns the table that has this object's own row, and the encoded merge operand that records
    /// a change in that row.
    pub(crate) fn own_operand(
        &self,
        change_type: ChangeType,
        event_id: EventId,
    ) -> (Table, Vec<u8>) {
        match self.aggregate_operand(change_type, event_id) {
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
