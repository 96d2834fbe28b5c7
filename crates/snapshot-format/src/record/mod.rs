//! The values of all sections (`docs/format.md`, "Values").
//!
//! Each file defines the variants of one value with the macros of `field`. Those read the fields by
//! hand, and serde writes them, so tests can check one against the other.

mod field;
pub(crate) mod mark;
mod per_object;
mod pooled;
mod storage_pool;

pub(crate) use field::Layout;
pub use field::{FieldData, FieldKind, FieldSpec};
pub use mark::InvalidBlob;
pub use per_object::{PerObjectBlobInfo, PerObjectBlobInfoV1};
pub use pooled::{PerObjectPooledBlobInfo, PerObjectPooledBlobInfoV1};
pub use storage_pool::{StoragePoolInfo, StoragePoolInfoV1};

use alloc::vec::Vec;

use serde::Serialize;

use crate::table::Table;
use crate::value::ValueError;

/// A value of any of the three tables, in its first variant.
/// [`SectionId::read_fields`](crate::SectionId::read_fields) reads every variant.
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
    /// If `value` is not the canonical BCS of the first variant.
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

/// Checks in place, without allocating, that `value` is the canonical BCS of a value of `table`.
///
/// # Errors
///
/// The first error, with its offset from the start of the value.
#[inline]
pub fn validate(table: Table, value: &[u8]) -> Result<(), ValueError> {
    if is_valid(table, value) {
        return Ok(());
    }
    explain(table, value)
}

/// The compiler reduces this function to a few comparisons, because it needs neither the value nor
/// the error.
#[inline(never)]
fn is_valid(table: Table, value: &[u8]) -> bool {
    read_fields(table, value, |_, _| {}).is_ok()
}

/// Reads an invalid value again, for its error.
#[cold]
#[inline(never)]
fn explain(table: Table, value: &[u8]) -> Result<(), ValueError> {
    read_fields(table, value, |_, _| {}).map(drop)
}

#[inline(always)]
pub(crate) fn read_fields(
    table: Table,
    value: &[u8],
    visit: impl FnMut(&'static str, FieldData),
) -> Result<u32, ValueError> {
    match table {
        Table::PerObjectBlobInfo => per_object::read_fields(value, visit),
        Table::PerObjectPooledBlobInfo => pooled::read_fields(value, visit),
        Table::StoragePoolInfo => storage_pool::read_fields(value, visit),
    }
}

pub(crate) const fn layouts(table: Table) -> &'static [Layout] {
    match table {
        Table::PerObjectBlobInfo => per_object::LAYOUTS,
        Table::PerObjectPooledBlobInfo => pooled::LAYOUTS,
        Table::StoragePoolInfo => storage_pool::LAYOUTS,
    }
}
