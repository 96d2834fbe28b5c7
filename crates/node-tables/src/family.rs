//! The column families of a node that snapshots are made of or that `restore` rebuilds: their
//! names, keys and merge operators (`docs/tables.md`).

use std::fmt;

use snapshot_format::{BlobId, Table};

/// A column family of a node's database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ColumnFamily {
    /// `per_object_blob_info`: object ID to `PerObjectBlobInfo`.
    PerObjectBlobInfo,
    /// `per_object_pooled_blob_info`: object ID to `PerObjectPooledBlobInfo`.
    PerObjectPooledBlobInfo,
    /// `storage_pool_info`: pool object ID to `StoragePoolInfo`.
    StoragePoolInfo,
    /// `aggregate_blob_info`: blob ID to [`BlobInfo`](crate::BlobInfo).
    AggregateBlobInfo,
    /// `latest_handled_event_index`: one u64 under [`LATEST_HANDLED_EVENT_INDEX_KEY`].
    LatestHandledEventIndex,
    /// `event_cursor`: one [`StoredEventCursor`](crate::StoredEventCursor) under
    /// [`EVENT_CURSOR_KEY`].
    EventCursor,
}

/// The only key of `latest_handled_event_index`.
pub const LATEST_HANDLED_EVENT_INDEX_KEY: &[u8] = b"";

/// The only key of `event_cursor`.
pub const EVENT_CURSOR_KEY: &[u8] = b"cursor";

impl ColumnFamily {
    /// All column families: first the three that a snapshot holds, then the three that `restore`
    /// rebuilds.
    pub const ALL: [Self; 6] = [
        Self::PerObjectBlobInfo,
        Self::PerObjectPooledBlobInfo,
        Self::StoragePoolInfo,
        Self::AggregateBlobInfo,
        Self::LatestHandledEventIndex,
        Self::EventCursor,
    ];

    /// The name of the column family in the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::PerObjectBlobInfo => Table::PerObjectBlobInfo.name(),
            Self::PerObjectPooledBlobInfo => Table::PerObjectPooledBlobInfo.name(),
            Self::StoragePoolInfo => Table::StoragePoolInfo.name(),
            Self::AggregateBlobInfo => "aggregate_blob_info",
            Self::LatestHandledEventIndex => "latest_handled_event_index",
            Self::EventCursor => "event_cursor",
        }
    }

    /// The name of the merge operator, `None` for a family without one. RocksDB writes it into
    /// every SST file.
    #[must_use]
    pub const fn merge_operator_name(self) -> Option<&'static str> {
        match self {
            Self::PerObjectBlobInfo => Some("merge per object blob info"),
            Self::PerObjectPooledBlobInfo => Some("merge per object pooled blob info"),
            Self::StoragePoolInfo => Some("merge storage pool info"),
            Self::AggregateBlobInfo => Some("merge blob info"),
            Self::LatestHandledEventIndex => None,
            Self::EventCursor => Some("update_cursor_and_progress"),
        }
    }

    /// Formats a key for messages: a key of `aggregate_blob_info` as a blob ID, any other in hex,
    /// as object IDs are.
    #[must_use]
    pub fn key_text(self, key: &[u8]) -> String {
        match (self, <[u8; 32]>::try_from(key)) {
            (Self::AggregateBlobInfo, Ok(id)) => BlobId::new(id).to_string(),
            _ if key.is_empty() => "(empty key)".to_owned(),
            _ => key
                .iter()
                .fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}")),
        }
    }

    /// The column family with this name; `None` for a family that is not in [`Self::ALL`].
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|family| family.name() == name)
    }
}

impl From<Table> for ColumnFamily {
    fn from(table: Table) -> Self {
        match table {
            Table::PerObjectBlobInfo => Self::PerObjectBlobInfo,
            Table::PerObjectPooledBlobInfo => Self::PerObjectPooledBlobInfo,
            Table::StoragePoolInfo => Self::StoragePoolInfo,
        }
    }
}

impl fmt::Display for ColumnFamily {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
