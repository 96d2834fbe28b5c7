//! The fields of a row, with the names of `docs/format.md`, "Values", as they are printed and
//! compared.

use std::fmt;

use serde::Serialize;
use snapshot_format::{
    BlobId, Epoch, EventId, InvalidBlob, ObjectId, PerObjectBlobInfo, PerObjectPooledBlobInfo,
    Record, StoragePoolInfo,
};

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
    /// `None` for the certification of an object that is not certified.
    Epoch(Option<Epoch>),
    Flag(bool),
    Event(EventId),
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

/// The fields of a row, in the order of `docs/format.md`.
#[must_use]
pub fn fields(record: &Record) -> Vec<Field> {
    RowFields::new(record).list()
}

/// The fields in which two rows of one table differ.
#[must_use]
pub fn changes(a: &Record, b: &Record) -> Vec<FieldChange> {
    RowFields::new(a).changes(&RowFields::new(b))
}

/// The fields of a row of any table. Those that the table does not have are `None`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowFields {
    pub(crate) blob_id: Option<BlobId>,
    pub(crate) registered_epoch: Option<Epoch>,
    /// `None` also for an object that is not certified. A table has this field if it has `blob_id`.
    pub(crate) certified_epoch: Option<Epoch>,
    pub(crate) start_epoch: Option<Epoch>,
    /// A pooled object ends with its pool, and has no such field.
    pub(crate) end_epoch: Option<Epoch>,
    pub(crate) deletable: Option<bool>,
    pub(crate) storage_pool_id: Option<ObjectId>,
    pub(crate) event: Option<EventId>,
    pub(crate) deleted: Option<bool>,
}

impl RowFields {
    const NONE: Self = Self {
        blob_id: None,
        registered_epoch: None,
        certified_epoch: None,
        start_epoch: None,
        end_epoch: None,
        deletable: None,
        storage_pool_id: None,
        event: None,
        deleted: None,
    };

    #[inline]
    pub(crate) const fn new(record: &Record) -> Self {
        match record {
            Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(row)) => Self {
                blob_id: Some(row.blob_id),
                registered_epoch: Some(row.registered_epoch),
                certified_epoch: row.certified_epoch,
                end_epoch: Some(row.end_epoch),
                deletable: Some(row.deletable),
                event: Some(row.event),
                deleted: Some(row.deleted),
                ..Self::NONE
            },
            Record::PerObjectPooledBlobInfo(PerObjectPooledBlobInfo::V1(row)) => Self {
                blob_id: Some(row.blob_id),
                registered_epoch: Some(row.registered_epoch),
                certified_epoch: row.certified_epoch,
                storage_pool_id: Some(row.storage_pool_id),
                event: Some(row.event),
                ..Self::NONE
            },
            Record::StoragePoolInfo(StoragePoolInfo::V1(row)) => Self {
                start_epoch: Some(row.start_epoch),
                end_epoch: Some(row.end_epoch),
                ..Self::NONE
            },
        }
    }

    pub(crate) const fn of_mark(mark: &InvalidBlob) -> Self {
        Self {
            start_epoch: Some(mark.epoch),
            event: Some(mark.event_id),
            ..Self::NONE
        }
    }

    pub(crate) fn list(&self) -> Vec<Field> {
        let epoch = |epoch| FieldValue::Epoch(Some(epoch));
        let certified = self
            .blob_id
            .map(|_| FieldValue::Epoch(self.certified_epoch));
        let pool = self.storage_pool_id.map(FieldValue::Object);
        let all = [
            (FieldName::BlobId, self.blob_id.map(FieldValue::Blob)),
            (FieldName::RegisteredEpoch, self.registered_epoch.map(epoch)),
            (FieldName::CertifiedEpoch, certified),
            (FieldName::StartEpoch, self.start_epoch.map(epoch)),
            (FieldName::EndEpoch, self.end_epoch.map(epoch)),
            (FieldName::Deletable, self.deletable.map(FieldValue::Flag)),
            (FieldName::StoragePoolId, pool),
            (FieldName::Event, self.event.map(FieldValue::Event)),
            (FieldName::Deleted, self.deleted.map(FieldValue::Flag)),
        ];
        all.into_iter()
            .filter_map(|(name, value)| value.map(|value| Field { name, value }))
            .collect()
    }

    pub(crate) fn changes(&self, other: &Self) -> Vec<FieldChange> {
        let pairs = self.list().into_iter().zip(other.list());
        pairs
            .filter(|(a, b)| a.value != b.value)
            .map(|(a, b)| FieldChange {
                field: a.name,
                values: Sides::new(a.value, b.value),
            })
            .collect()
    }

    /// The epoch of registration, or the first epoch of a pool or mark.
    pub(crate) fn begun(&self) -> Epoch {
        let begun = self.registered_epoch.or(self.start_epoch);
        begun.unwrap_or_default()
    }

    /// Whether the row shows something that happened after the boundary at which `epoch` began: the
    /// registration or certification of the object, or the start of the pool.
    pub(crate) fn is_after_boundary_of(&self, epoch: Epoch) -> bool {
        self.begun() >= epoch || self.certified_epoch >= Some(epoch)
    }
}

/// Prints all fields of a row on one line.
pub struct OneLine<'a>(pub &'a Record);

impl fmt::Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        RowFields::new(self.0).fmt(f)
    }
}

impl fmt::Display for RowFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Field { name, value }) in self.list().iter().enumerate() {
            let separator = if index > 0 { ", " } else { "" };
            write!(f, "{separator}{name} {value}")?;
        }
        Ok(())
    }
}
