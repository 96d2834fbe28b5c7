//! The events of the chain. `writes` has their effect on the tables, and `workload` makes streams of them.

use snapshot_format::{BlobId, Epoch, EventId, ObjectId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Event {
    pub index: u64,
    /// Its identity on Sui.
    pub id: EventId,
    pub kind: EventKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    BlobRegistered {
        blob: BlobObject,
        deletable: bool,
    },
    /// A quorum of the network stores the object's blob, or the object was extended.
    BlobCertified {
        blob: BlobObject,
        deletable: bool,
        /// Whether the object was certified before and now ends later.
        is_extension: bool,
    },
    BlobDeleted {
        blob: BlobObject,
        was_certified: bool,
    },
    /// The slivers of a blob do not match its ID.
    InvalidBlobId {
        blob_id: BlobId,
        epoch: Epoch,
    },
    PooledBlobRegistered {
        blob: PooledBlobObject,
    },
    PooledBlobCertified {
        blob: PooledBlobObject,
    },
    PooledBlobDeleted {
        blob: PooledBlobObject,
        was_certified: bool,
    },
    StoragePoolCreated {
        storage_pool_id: ObjectId,
        start_epoch: Epoch,
        end_epoch: Epoch,
    },
    StoragePoolExtended {
        storage_pool_id: ObjectId,
        end_epoch: Epoch,
    },
    EpochChangeStart {
        epoch: Epoch,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlobObject {
    pub object_id: ObjectId,
    pub blob_id: BlobId,
    pub epoch: Epoch,
    /// The first epoch in which the object is no longer stored. Pools end likewise.
    pub end_epoch: Epoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PooledBlobObject {
    pub object_id: ObjectId,
    pub blob_id: BlobId,
    pub epoch: Epoch,
    pub storage_pool_id: ObjectId,
}

impl EventKind {
    /// The blob of an event that certifies or extends an object.
    pub const fn certified_blob(&self) -> Option<BlobId> {
        match self {
            Self::BlobCertified { blob, .. } => Some(blob.blob_id),
            Self::PooledBlobCertified { blob } => Some(blob.blob_id),
            _ => None,
        }
    }

    /// The epoch in which the event happened. Extension events do not contain it.
    pub const fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::BlobCertified {
                is_extension: true, ..
            }
            | Self::StoragePoolExtended { .. } => None,
            Self::BlobRegistered { blob, .. }
            | Self::BlobCertified { blob, .. }
            | Self::BlobDeleted { blob, .. } => Some(blob.epoch),
            Self::PooledBlobRegistered { blob }
            | Self::PooledBlobCertified { blob }
            | Self::PooledBlobDeleted { blob, .. } => Some(blob.epoch),
            Self::InvalidBlobId { epoch, .. }
            | Self::StoragePoolCreated {
                start_epoch: epoch, ..
            }
            | Self::EpochChangeStart { epoch } => Some(*epoch),
        }
    }
}
