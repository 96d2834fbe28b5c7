//! The tables of a snapshot of any version. In version 2, the marks of invalid blobs are a fourth
//! table.

use std::fmt;

use serde::{Serialize, Serializer};
use snapshot_format::{BlobId, Framing, InvalidBlob, ObjectId, PerTable, Table};

use crate::fields::FieldValue;

/// One of the three tables that all versions have, or the marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum AnyTable {
    /// A table whose keys are object IDs.
    Objects(Table),
    /// `invalid_blobs`, whose keys are blob IDs.
    Marks,
}

impl AnyTable {
    /// Iterates over all tables, in the order of their tags in the sealed framing.
    pub fn all() -> impl Iterator<Item = Self> {
        Table::ALL
            .map(Self::Objects)
            .into_iter()
            .chain([Self::Marks])
    }

    /// The name of the table.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Objects(table) => table.name(),
            Self::Marks => InvalidBlob::TABLE,
        }
    }

    /// The tag of the table's section. The marks come last in both framings.
    pub(crate) const fn tag(self, framing: Framing) -> u8 {
        match self {
            Self::Objects(table) => framing.tag(table),
            Self::Marks => 4,
        }
    }

    /// Converts the bytes of a key to the ID that is printed: an object ID, or the blob ID of a
    /// mark.
    #[must_use]
    pub const fn id(self, key: ObjectId) -> FieldValue {
        match self {
            Self::Objects(_) => FieldValue::Object(key),
            Self::Marks => FieldValue::Blob(BlobId::new(*key.as_bytes())),
        }
    }
}

impl fmt::Display for AnyTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Serialize for AnyTable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// A value for each table of a snapshot. It is serialized as a map from the names of the tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Tables<T> {
    /// The values of the three tables that all versions have.
    #[serde(flatten)]
    pub objects: PerTable<T>,
    /// The value of the marks; `None` in version 1.
    #[serde(rename = "invalid_blobs", skip_serializing_if = "Option::is_none")]
    pub marks: Option<T>,
}

impl<T> Tables<T> {
    /// Combines the values of the three tables and of the marks.
    pub const fn new(objects: PerTable<T>, marks: Option<T>) -> Self {
        Self { objects, marks }
    }

    /// The value of `table`; `None` if the snapshot does not have this table.
    pub fn get(&self, table: AnyTable) -> Option<&T> {
        match table {
            AnyTable::Objects(table) => Some(&self.objects[table]),
            AnyTable::Marks => self.marks.as_ref(),
        }
    }

    /// Iterates over the tables that the snapshot has, and their values.
    pub fn iter(&self) -> impl Iterator<Item = (AnyTable, &T)> {
        AnyTable::all().filter_map(|table| Some((table, self.get(table)?)))
    }
}

impl<T: Default> Tables<T> {
    /// The value of `table`, which is added if it is missing.
    pub fn entry(&mut self, table: AnyTable) -> &mut T {
        match table {
            AnyTable::Objects(table) => &mut self.objects[table],
            AnyTable::Marks => self.marks.get_or_insert_default(),
        }
    }
}
