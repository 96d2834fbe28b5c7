//! Selects rows by table, pool, end epoch and certification.

use snapshot_format::{BlobId, Epoch, ObjectId, Record, Table};

use crate::fields::RowFields;
use crate::row::Row;

/// Conditions that a row must meet. By default there are none, and every row is selected.
///
/// A condition on a field selects only rows that have the field. So `certified` selects no pools,
/// not even with `false`, and the conditions on end epochs select no pooled objects, which end with
/// their pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// The table is one of these. Empty for any table.
    pub tables: Vec<Table>,
    /// The row is one of these pools, or an object in one of them. Empty for any row.
    pub pools: Vec<ObjectId>,
    /// The end epoch of the row is lower than this one.
    pub expiring_before: Option<Epoch>,
    /// The end epoch of the row is higher than this one.
    pub expiring_after: Option<Epoch>,
    /// The object is certified (`true`) or not (`false`).
    pub certified: Option<bool>,
}

impl Filter {
    /// As [`Self::admits`], for a row of any table. A mark has none of the fields, so every
    /// condition excludes it.
    #[must_use]
    pub fn admits_row(&self, row: &Row) -> bool {
        match row {
            Row::Object(key, record) => self.admits(key, record),
            Row::Mark(_) => *self == Self::default(),
        }
    }

    /// Whether the row meets all conditions.
    #[must_use]
    pub fn admits(&self, key: &ObjectId, record: &Record) -> bool {
        let row = RowFields::new(record);
        let ends = |limit: Option<Epoch>, is_met: fn(&Epoch, &Epoch) -> bool| {
            limit.is_none_or(|limit| row.end_epoch.is_some_and(|end| is_met(&end, &limit)))
        };
        let is_certified = row.blob_id.map(|_| row.certified_epoch.is_some());
        let pool = pool_id(key, record);
        (self.tables.is_empty() || self.tables.contains(&record.table()))
            && (self.pools.is_empty() || pool.is_some_and(|pool| self.pools.contains(&pool)))
            && ends(self.expiring_before, Epoch::lt)
            && ends(self.expiring_after, Epoch::gt)
            && (self.certified.is_none() || self.certified == is_certified)
    }
}

/// The blob ID in a row; `None` for a pool.
#[must_use]
pub const fn blob_id(record: &Record) -> Option<BlobId> {
    RowFields::new(record).blob_id
}

/// The ID of the pool in the row, or of the pool that the object is in; `None` for an object
/// outside of pools.
#[must_use]
pub const fn pool_id(key: &ObjectId, record: &Record) -> Option<ObjectId> {
    match record {
        Record::StoragePoolInfo(_) => Some(*key),
        _ => RowFields::new(record).storage_pool_id,
    }
}
