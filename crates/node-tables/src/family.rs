//! The column families of a node that snapshots are made of or that `restore` rebuilds: their
//! names, keys and merge operators (`docs/tables.md`).

use std::fmt;

use snapshot_format::{FormatVersion, Framing, ObjectId, SectionId, Table};

/// A column family of any format version. Each section has one without being listed here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnyFamily {
    /// The column family that a section is read from. It has the section's name and rows, except
    /// that the marks are derived from `aggregate_blob_info`.
    Of(SectionId),
    /// See [`ColumnFamily::LatestHandledEventIndex`].
    LatestHandledEventIndex,
    /// See [`ColumnFamily::EventCursor`].
    EventCursor,
}

impl AnyFamily {
    /// The name of the column family in the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Of(SectionId::Marks) => "aggregate_blob_info",
            Self::Of(section) => section.name(),
            Self::LatestHandledEventIndex => "latest_handled_event_index",
            Self::EventCursor => "event_cursor",
        }
    }

    /// The name of the operator that [`Self::merge`] implements; `None` for a family without one.
    #[must_use]
    pub const fn merge_operator_name(self) -> Option<&'static str> {
        Some(match self {
            Self::Of(SectionId::Table(Table::PerObjectBlobInfo)) => "merge per object blob info",
            Self::Of(SectionId::Table(Table::PerObjectPooledBlobInfo)) => {
                "merge per object pooled blob info"
            }
            Self::Of(SectionId::Table(Table::StoragePoolInfo)) => "merge storage pool info",
            Self::Of(SectionId::Marks) => "merge blob info",
            Self::EventCursor => "update_cursor_and_progress",
            Self::Of(_) | Self::LatestHandledEventIndex => return None,
        })
    }

    /// Formats a key for messages: as the ID that it stands for, or else in hex.
    #[must_use]
    pub fn key_text(self, key: &[u8]) -> String {
        match (self, key.try_into()) {
            (Self::Of(section), Ok(key)) => section.id(ObjectId::new(key)).to_string(),
            _ if key.is_empty() => "(empty key)".to_owned(),
            _ => key
                .iter()
                .fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}")),
        }
    }

    /// The column families of all versions.
    pub fn all() -> impl Iterator<Item = Self> {
        let of_sections = SectionId::ALL.iter().copied().map(Self::Of);
        of_sections.chain([Self::LatestHandledEventIndex, Self::EventCursor])
    }

    /// The column family with this name, if it is known.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|family| family.name() == name)
    }

    /// The column families that a snapshot of `version` is read from.
    #[must_use]
    pub fn read_for(version: FormatVersion) -> Vec<Self> {
        version.sections(Framing::Sealed).map(Self::Of).collect()
    }

    /// The column families that a snapshot of `version` is restored to. A later section gets none,
    /// because an empty column family would pass for a table without rows.
    #[must_use]
    pub fn restored_from(version: FormatVersion) -> Vec<Self> {
        let read = Self::read_for(version);
        Self::all()
            .filter(|family| !family.is_optional() || read.contains(family))
            .collect()
    }

    /// Whether a node's database may lack this column family, because it came after version 2.
    #[must_use]
    pub fn is_optional(self) -> bool {
        self.closed().is_none()
    }

    /// The same column family in the closed enum, if that has it.
    #[must_use]
    pub fn closed(self) -> Option<ColumnFamily> {
        ColumnFamily::from_name(self.name())
    }
}

impl From<ColumnFamily> for AnyFamily {
    #[inline]
    fn from(family: ColumnFamily) -> Self {
        family.open()
    }
}

impl fmt::Display for AnyFamily {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A column family that every node's database has. This enum is closed.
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
        self.open().name()
    }

    /// The name of the merge operator, `None` for a family without one. RocksDB writes it into
    /// every SST file.
    #[must_use]
    pub const fn merge_operator_name(self) -> Option<&'static str> {
        self.open().merge_operator_name()
    }

    /// Formats a key for messages: a key of `aggregate_blob_info` as a blob ID, any other in hex,
    /// as object IDs are.
    #[must_use]
    pub fn key_text(self, key: &[u8]) -> String {
        self.open().key_text(key)
    }

    const fn open(self) -> AnyFamily {
        let section = match self {
            Self::PerObjectBlobInfo => SectionId::Table(Table::PerObjectBlobInfo),
            Self::PerObjectPooledBlobInfo => SectionId::Table(Table::PerObjectPooledBlobInfo),
            Self::StoragePoolInfo => SectionId::Table(Table::StoragePoolInfo),
            Self::AggregateBlobInfo => SectionId::Marks,
            Self::LatestHandledEventIndex => return AnyFamily::LatestHandledEventIndex,
            Self::EventCursor => return AnyFamily::EventCursor,
        };
        AnyFamily::Of(section)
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
