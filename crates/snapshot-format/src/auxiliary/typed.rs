//! [`Record`], the decoded value of a row. It is a convenience for callers: the encoder and the
//! decoder themselves handle values as bytes.

use alloc::vec::Vec;

use serde::Serialize;

use crate::decode::Entry;
use crate::encode::{Encoder, Sink};
use crate::error::EncodeError;
use crate::id::ObjectId;
use crate::record::{PerObjectBlobInfo, PerObjectPooledBlobInfo, StoragePoolInfo};
use crate::table::Table;
use crate::value::ValueError;

/// A decoded value of any of the three tables.
///
/// Walrus stores each value as an enum in Sui's BCS encoding, with a variant for each version of
/// the value's layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(untagged)]
#[expect(missing_docs, reason = "each variant has the name of its table")]
pub enum Record {
    PerObjectBlobInfo(PerObjectBlobInfo),
    PerObjectPooledBlobInfo(PerObjectPooledBlobInfo),
    StoragePoolInfo(StoragePoolInfo),
}

impl Record {
    /// Decodes a value of `table`.
    ///
    /// # Errors
    ///
    /// If `value` is not the canonical BCS of a known variant.
    pub fn decode(table: Table, value: &[u8]) -> Result<Self, ValueError> {
        Ok(match table {
            Table::PerObjectBlobInfo => Self::PerObjectBlobInfo(PerObjectBlobInfo::decode(value)?),
            Table::PerObjectPooledBlobInfo => {
                Self::PerObjectPooledBlobInfo(PerObjectPooledBlobInfo::decode(value)?)
            }
            Table::StoragePoolInfo => Self::StoragePoolInfo(StoragePoolInfo::decode(value)?),
        })
    }

    /// The canonical BCS of the value.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::PerObjectBlobInfo(value) => value.encode(),
            Self::PerObjectPooledBlobInfo(value) => value.encode(),
            Self::StoragePoolInfo(value) => value.encode(),
        }
    }

    /// The table the value belongs to.
    #[must_use]
    pub const fn table(&self) -> Table {
        match self {
            Self::PerObjectBlobInfo(_) => Table::PerObjectBlobInfo,
            Self::PerObjectPooledBlobInfo(_) => Table::PerObjectPooledBlobInfo,
            Self::StoragePoolInfo(_) => Table::StoragePoolInfo,
        }
    }
}

impl<S: Sink> Encoder<S> {
    /// Appends a typed row to the table it belongs to.
    ///
    /// # Errors
    ///
    /// See [`Self::entry`].
    pub fn record(&mut self, key: &ObjectId, record: &Record) -> Result<(), EncodeError<S::Error>> {
        self.entry(record.table(), key.as_bytes(), &record.encode())
    }
}

impl Entry<'_> {
    /// Decodes the value.
    ///
    /// # Errors
    ///
    /// If the value is not the canonical BCS of a known variant.
    /// [`SectionId::read_fields`](crate::SectionId::read_fields) reads every variant.
    pub fn record(&self) -> Result<Record, ValueError> {
        Record::decode(self.table, self.value)
    }
}
