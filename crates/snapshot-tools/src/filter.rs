//! Selects rows by table, pool, end epoch and certification.

use snapshot_format::{Epoch, ObjectId, Record, Table};

use crate::any_row::AnyRow;
use crate::closed::Row;
pub use crate::closed::{blob_id, pool_id};
use crate::table::AnyTable;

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
    /// Whether the row meets all conditions. A mark has none of the fields, so every condition
    /// excludes it.
    #[must_use]
    pub fn admits_any(&self, row: &AnyRow) -> bool {
        let fields = row.common();
        let ends = |limit: Option<Epoch>, is_met: fn(&Epoch, &Epoch) -> bool| {
            limit.is_none_or(|limit| fields.end_epoch.is_some_and(|end| is_met(&end, &limit)))
        };
        let is_object = matches!(row.table(), AnyTable::Objects(_)) && fields.blob_id.is_some();
        let is_certified = is_object.then_some(fields.certified_epoch.is_some());
        let is_table = |table: &Table| AnyTable::Objects(*table) == row.table();
        let is_in_pools = || row.pool_id().is_some_and(|pool| self.pools.contains(&pool));

        (self.tables.is_empty() || self.tables.iter().any(is_table))
            && (self.pools.is_empty() || is_in_pools())
            && ends(self.expiring_before, Epoch::lt)
            && ends(self.expiring_after, Epoch::gt)
            && (self.certified.is_none() || self.certified == is_certified)
    }

    /// As [`Self::admits_any`], for the first variant of a value.
    #[must_use]
    pub fn admits_row(&self, row: &Row) -> bool {
        self.admits_any(&row.open())
    }

    /// As [`Self::admits_row`], for a row of the three tables.
    #[must_use]
    pub fn admits(&self, key: &ObjectId, record: &Record) -> bool {
        self.admits_row(&Row::Object(*key, *record))
    }
}
