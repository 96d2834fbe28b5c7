//! The names and values of a row's fields, as enums.
//!
//! These enums are *closed*: extending them would break the programs that match on them. So they
//! cover only the first variant (layout) of each table's values. [`AnyRow`](crate::row::AnyRow) has
//! the fields of any variant.

use std::fmt;

use serde::Serialize;
use snapshot_format::{BlobId, Epoch, EventId, FieldData, ObjectId};

pub use crate::closed::{OneLine, changes, fields};
use crate::side::Sides;
use crate::text::named;

named! {
    /// The name of a field. `docs/format.md` says what it means.
    #[expect(missing_docs, reason = "each variant has the name of its field")]
    FieldName {
        BlobId = "blob_id",
        CertifiedEpoch = "certified_epoch",
        Deletable = "deletable",
        Deleted = "deleted",
        EndEpoch = "end_epoch",
        Event = "event",
        RegisteredEpoch = "registered_epoch",
        StartEpoch = "start_epoch",
        StoragePoolId = "storage_pool_id",
    }
}

/// A field of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Field {
    pub name: FieldName,
    pub value: FieldValue,
}

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
#[expect(missing_docs, reason = "the types say what the values are")]
pub enum FieldValue {
    Blob(BlobId),
    Object(ObjectId),
    /// `None` for the `certified_epoch` of an object that is not certified.
    Epoch(Option<Epoch>),
    Flag(bool),
    Event(EventId),
}

impl FieldValue {
    /// Converts `data`; `None` if this enum cannot represent its type.
    pub(crate) const fn closed(data: FieldData) -> Option<Self> {
        match data {
            FieldData::Blob(id) => Some(Self::Blob(id)),
            FieldData::Object(id) => Some(Self::Object(id)),
            FieldData::Event(id) => Some(Self::Event(id)),
            FieldData::Epoch(epoch) => Some(Self::Epoch(Some(epoch))),
            // The only optional field in a first variant is `certified_epoch`.
            FieldData::None => Some(Self::Epoch(None)),
            FieldData::Flag(flag) => Some(Self::Flag(flag)),
            _ => None,
        }
    }
}

impl fmt::Display for FieldValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blob(id) => id.fmt(f),
            Self::Object(id) => id.fmt(f),
            Self::Epoch(Some(epoch)) => epoch.fmt(f),
            Self::Epoch(None) => f.write_str("none"),
            Self::Flag(flag) => flag.fmt(f),
            Self::Event(event) => event.fmt(f),
        }
    }
}

/// A field in which two rows differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct FieldChange {
    pub field: FieldName,
    #[serde(flatten)]
    pub values: Sides<FieldValue>,
}

impl fmt::Display for FieldChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} -> {}", self.field, self.values.a, self.values.b)
    }
}
