//! Compares two snapshots row by row, and names the likely causes of the differences.
//!
//! [`diff_versioned`] pairs the rows of both snapshots. `collector` counts the differences, in
//! bounded memory, and asks `class` for the kind of each; `history` keeps the ages of rows. `cause`
//! draws conclusions from the counts, and puts them into sentences.

mod cause;
mod class;
mod collector;
mod history;

pub use cause::{Cause, Reading};
pub use class::{Difference, RowDifference, Step, Succession};
pub use collector::{
    Collector, DiffSummary, Irregularities, KeyRun, Patterns, TableSummary, VersionedSummary,
};

use std::cmp::Ordering;
use std::convert::Infallible;

use snapshot_format::{FormatVersion, Framing, ObjectId, RawRow, SectionId, Table, ValueError};

#[doc(hidden)]
#[expect(deprecated, reason = "earlier programs use this name")]
pub use crate::compat::diff;
use crate::row::Row;
use crate::rows::Rows;
use crate::side::{Side, Sides};
use crate::table::AnyTable;

/// Why two snapshots cannot be compared row by row. `side` is the one at fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum DiffError<E, F = Infallible> {
    #[error("cannot read the rows of {side}")]
    Rows { side: Side, source: E },
    /// The value of a row is not canonical.
    #[error("{side}: cannot decode the value of {key} in {table}")]
    Value {
        side: Side,
        table: Table,
        key: ObjectId,
        source: ValueError,
    },
    #[error("cannot report a difference")]
    Consumer(F),
    #[error("{side} has marks of invalid blobs, but is compared as version 1")]
    Marks { side: Side },
    /// As [`Self::Value`], outside the three tables.
    #[error("{side}: cannot decode the value of {} in {table}", table.id(*key))]
    OtherValue {
        side: Side,
        table: AnyTable,
        key: ObjectId,
        source: ValueError,
    },
}

/// Compares two snapshots, whose tables must both be in the order of the framing `order`. Counts
/// all rows in `collector`, and calls `on_difference` for each row that differs. A table is
/// compared if the versions of both sides have it ([`Collector::set_versions`]).
///
/// The time is linear in the number of rows; memory grows neither with rows nor with differences.
///
/// # Errors
///
/// If a side cannot be read to its end, a value is not canonical, or `on_difference` fails. The
/// differences until then may be those of a damaged snapshot.
pub fn diff_versioned<E, F>(
    a: &mut impl Rows<Error = E>,
    b: &mut impl Rows<Error = E>,
    order: Framing,
    collector: &mut Collector,
    mut on_difference: impl FnMut(&Difference) -> Result<(), F>,
) -> Result<(), DiffError<E, F>> {
    let versions = collector.versions();
    let common_version = versions.a.min(versions.b);
    let position = |row: &RawRow<'_>| (row.section.tag(order), row.key);
    loop {
        let row_a = current(Side::A, a, versions.a)?;
        let row_b = current(Side::B, b, versions.b)?;
        let next = match (&row_a, &row_b) {
            (Some(row_a), Some(row_b)) => position(row_a).cmp(&position(row_b)),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        // If the keys differ, only the side with the lower key has this row.
        let row_a = row_a.filter(|_| next.is_le());
        let row_b = row_b.filter(|_| next.is_ge());
        let Some(row) = row_a.or(row_b) else {
            return Ok(());
        };

        let table = AnyTable::of(row.section);
        if row_a.is_some() && row_b.is_some() {
            collector.in_both(table, &row.key, || decode::<E, F>(Side::A, &row).ok());
        }
        let is_equal = row_a.as_ref().map(RawRow::value) == row_b.as_ref().map(RawRow::value);
        if !is_equal && common_version.has(row.section) {
            let a = row_a.map(|row| decode(Side::A, &row)).transpose()?;
            let b = row_b.map(|row| decode(Side::B, &row)).transpose()?;
            let difference = Difference::new(table, row.key, Sides::new(a, b));
            collector.differs(&difference);
            on_difference(&difference).map_err(DiffError::Consumer)?;
        }
        if next.is_le() {
            a.advance();
        }
        if next.is_ge() {
            b.advance();
        }
    }
}

/// Decodes a row. Most rows are equal on both sides, and are never decoded.
fn decode<E, F>(side: Side, row: &RawRow<'_>) -> Result<Row, DiffError<E, F>> {
    let table = AnyTable::of(row.section);
    let key = row.key;
    Row::decode(table, key, row.value()).map_err(|source| match row.section {
        SectionId::Table(table) => DiffError::Value {
            side,
            table,
            key,
            source,
        },
        _ => DiffError::OtherValue {
            side,
            table,
            key,
            source,
        },
    })
}

/// The row at the cursor of a snapshot of `version`.
fn current<E, F>(
    side: Side,
    rows: &mut impl Rows<Error = E>,
    version: FormatVersion,
) -> Result<Option<RawRow<'_>>, DiffError<E, F>> {
    match rows.current_row() {
        Ok(Some(row)) if !version.has(row.section) => Err(DiffError::Marks { side }),
        Ok(row) => Ok(row),
        Err(source) => Err(DiffError::Rows { side, source }),
    }
}
