//! Differences in the released, closed types, which hold only the first variant of a value. They
//! are filled from an [`AnyDifference`], for programs that use them. No command does.

use serde::Serialize;
use snapshot_format::{Framing, ObjectId, Record, Table};

use super::class::{AnyDifference, Step, Succession};
use super::collector::Collector;
use super::pair::{DiffError, for_each_difference};
use crate::closed::{Row, closed_changes};
use crate::fields::FieldChange;
use crate::rows::Rows;
use crate::side::{Side, Sides};
use crate::table::AnyTable;

/// As [`diff_any`](super::diff_any), for rows in the first variant of their value.
///
/// # Errors
///
/// As [`diff_any`](super::diff_any), and if a row that differs has a later variant.
pub fn diff_versioned<E, F>(
    a: &mut impl Rows<Error = E>,
    b: &mut impl Rows<Error = E>,
    order: Framing,
    collector: &mut Collector,
    mut on_difference: impl FnMut(&Difference) -> Result<(), F>,
) -> Result<(), DiffError<E, F>> {
    for_each_difference(a, b, order, collector, |difference| {
        on_difference(&Difference::closed(difference)?).map_err(DiffError::Consumer)
    })
}

/// An [`AnyDifference`] between rows in the first variant of their value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The table of the row.
    pub table: AnyTable,
    /// The bytes of the key; [`AnyTable::id`] converts them for printing.
    pub key: ObjectId,
    /// The fields that differ; empty if only one side has the row.
    pub fields: Vec<FieldChange>,
    /// The row on each side; `None` if it is missing there.
    pub rows: Sides<Option<Row>>,
}

impl Difference {
    /// Converts `difference`. Fails if one of its rows has a later variant.
    fn closed<E, F>(difference: &AnyDifference) -> Result<Self, DiffError<E, F>> {
        let table = difference.table;
        let key = difference.key;
        let row = |side| {
            let row = difference.rows[side].as_ref().map(Row::closed).transpose();
            row.map_err(|source| DiffError::value(side, table, key, source))
        };
        Ok(Self {
            table,
            key,
            fields: closed_changes(&difference.fields),
            rows: Sides::new(row(Side::A)?, row(Side::B)?),
        })
    }

    /// The side that has the row and the row, if it is missing on the other side.
    #[must_use]
    pub const fn only(&self) -> Option<(Side, &Row)> {
        match (&self.rows.a, &self.rows.b) {
            (Some(row), None) => Some((Side::A, row)),
            (None, Some(row)) => Some((Side::B, row)),
            _ => None,
        }
    }

    /// The same difference, unless it is in the marks.
    pub(crate) fn of_objects(&self) -> Option<RowDifference> {
        let AnyTable::Objects(table) = self.table else {
            return None;
        };
        let [a, b] = [self.rows.a, self.rows.b].map(|row| match row {
            Some(Row::Object(_, record)) => Some(record),
            // A wildcard would turn a new kind of row into a missing row.
            Some(Row::Mark(_)) | None => None,
        });
        Some(RowDifference {
            table,
            key: self.key,
            fields: self.fields.clone(),
            a,
            b,
        })
    }
}

/// A row of the three tables that differs. `a` and `b` are the row on each side; `None` if the side
/// lacks it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct RowDifference {
    pub table: Table,
    pub key: ObjectId,
    /// The fields that differ; empty if only one side has the row.
    pub fields: Vec<FieldChange>,
    #[serde(skip)]
    pub a: Option<Record>,
    #[serde(skip)]
    pub b: Option<Record>,
}

impl RowDifference {
    /// The side that has the row, if the other one lacks it.
    #[must_use]
    pub const fn only(&self) -> Option<Side> {
        match (&self.a, &self.b) {
            (Some(_), None) => Some(Side::A),
            (None, Some(_)) => Some(Side::B),
            _ => None,
        }
    }

    /// The row on `side`.
    #[must_use]
    pub const fn row(&self, side: Side) -> Option<&Record> {
        match side {
            Side::A => self.a.as_ref(),
            Side::B => self.b.as_ref(),
        }
    }
}

impl Succession {
    /// Finds out how a row changed.
    ///
    /// The owner may delete a deletable or pooled blob, which leaves no trace. So [`Step::Lost`] is
    /// never about these.
    #[must_use]
    pub fn step(&self, row: &RowDifference) -> Step {
        let [a, b] = [row.a, row.b].map(|record| Some(Row::Object(row.key, record?).open()));
        let table = AnyTable::Objects(row.table);
        self.step_of(&AnyDifference::new(table, row.key, Sides::new(a, b)))
    }

    /// As [`Self::explains_any`], for rows in the first variant of their value.
    #[must_use]
    pub fn explains(&self, difference: &Difference) -> bool {
        let [a, b] = [difference.rows.a, difference.rows.b].map(|row| Some(row?.open()));
        let rows = Sides::new(a, b);
        self.explains_any(&AnyDifference::new(difference.table, difference.key, rows))
    }
}
