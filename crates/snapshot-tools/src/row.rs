//! A decoded row of any table, including the marks.

use std::fmt;

use snapshot_format::{BlobId, InvalidBlob, Item, ObjectId, Record, ValueError};

use crate::fields::{Field, FieldValue, RowFields};
use crate::table::AnyTable;

/// A row with its key. It is printed as its fields, on one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Row {
    /// A blob object or a storage pool.
    Object(ObjectId, Record),
    /// The mark of an invalid blob. Its fields are `start_epoch`, in which the blob was declared
    /// invalid, and `event`.
    Mark(InvalidBlob),
}

impl Row {
    /// The row in an item of a decoder; `None` if the item is not a row.
    #[must_use]
    pub fn of(item: &Item<'_>) -> Option<Self> {
        let row = item.row()?;
        // Decoding cannot fail, since the decoder has validated the value.
        Self::decode(AnyTable::of(row.section), row.key, row.value()).ok()
    }

    pub(crate) fn decode(table: AnyTable, key: ObjectId, value: &[u8]) -> Result<Self, ValueError> {
        Ok(match table {
            AnyTable::Objects(table) => Self::Object(key, Record::decode(table, value)?),
            AnyTable::Marks => {
                Self::Mark(InvalidBlob::decode(BlobId::new(*key.as_bytes()), value)?)
            }
        })
    }

    /// The table of the row.
    #[must_use]
    pub const fn table(&self) -> AnyTable {
        match self {
            Self::Object(_, record) => AnyTable::Objects(record.table()),
            Self::Mark(_) => AnyTable::Marks,
        }
    }

    /// The key, as it is printed.
    #[must_use]
    pub const fn id(&self) -> FieldValue {
        match self {
            Self::Object(key, _) => FieldValue::Object(*key),
            Self::Mark(mark) => FieldValue::Blob(mark.blob_id),
        }
    }

    /// The blob that the row refers to; `None` for a pool.
    #[must_use]
    pub const fn blob_id(&self) -> Option<BlobId> {
        match self {
            Self::Object(_, record) => RowFields::new(record).blob_id,
            Self::Mark(mark) => Some(mark.blob_id),
        }
    }

    /// The fields of the row, in the order of `docs/format.md`.
    #[must_use]
    pub fn fields(&self) -> Vec<Field> {
        self.values().list()
    }

    pub(crate) const fn values(&self) -> RowFields {
        match self {
            Self::Object(_, record) => RowFields::new(record),
            Self::Mark(mark) => RowFields::of_mark(mark),
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.values().fmt(f)
    }
}
