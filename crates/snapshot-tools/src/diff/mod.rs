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

use snapshot_format::{Entry, Framing, InvalidBlob, ObjectId, Table, ValueError};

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
}

/// As [`diff_versioned`], for snapshots of version 1.
///
/// # Errors
///
/// As [`diff_versioned`], and if a side has marks.
#[deprecated = "use `diff_versioned`, which supports every format version"]
pub fn diff<E, F>(
    a: &mut impl Rows<Error = E>,
    b: &mut impl Rows<Error = E>,
    order: Framing,
    collector: &mut Collector,
    mut on_difference: impl FnMut(&RowDifference) -> Result<(), F>,
) -> Result<(), DiffError<E, F>> {
    collector.set_versions(Sides::default());
    diff_versioned(a, b, order, collector, |difference| {
        difference
            .of_objects()
            .map_or(Ok(()), |row| on_difference(&row))
    })
}

/// Compares two snapshots, whose tables must both be in the order of the framing `order`. Counts
/// all rows in `collector`, and calls `on_difference` for each row that differs. Marks are compared
/// if both sides have a version with marks ([`Collector::set_versions`]).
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
    let position = |row: &RawRow<'_>| (row.table().tag(order), row.key());
    loop {
        let row_a = current(Side::A, a, versions.a.has_marks())?;
        let row_b = current(Side::B, b, versions.b.has_marks())?;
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
        if row_a.is_some() && row_b.is_some() {
            collector.in_both(row.table(), &row.key(), || row.decode::<E, F>(Side::A).ok());
        }
        if row_a != row_b && (row.table() != AnyTable::Marks || versions.a == versions.b) {
            let a = row_a.map(|row| row.decode(Side::A)).transpose()?;
            let b = row_b.map(|row| row.decode(Side::B)).transpose()?;
            let difference = Difference::new(row.table(), row.key(), Sides::new(a, b));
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

/// The row at a cursor. Most rows are equal on both sides, and are never decoded.
#[derive(Clone, Copy, PartialEq)]
enum RawRow<'a> {
    Entry(Entry<'a>),
    Mark(InvalidBlob),
}

impl RawRow<'_> {
    const fn table(&self) -> AnyTable {
        match self {
            Self::Entry(entry) => AnyTable::Objects(entry.table),
            Self::Mark(_) => AnyTable::Marks,
        }
    }

    const fn key(&self) -> ObjectId {
        match self {
            Self::Entry(entry) => entry.key,
            Self::Mark(mark) => mark.key(),
        }
    }

    fn decode<E, F>(&self, side: Side) -> Result<Row, DiffError<E, F>> {
        match *self {
            Self::Entry(entry @ Entry { table, key, .. }) => match entry.record() {
                Ok(record) => Ok(Row::Object(key, record)),
                Err(source) => Err(DiffError::Value {
                    side,
                    table,
                    key,
                    source,
                }),
            },
            Self::Mark(mark) => Ok(Row::Mark(mark)),
        }
    }
}

fn current<E, F>(
    side: Side,
    rows: &mut impl Rows<Error = E>,
    has_marks: bool,
) -> Result<Option<RawRow<'_>>, DiffError<E, F>> {
    let failed = |source| DiffError::Rows { side, source };
    match rows.current_mark().map_err(failed)? {
        Some(mark) if has_marks => Ok(Some(RawRow::Mark(mark))),
        Some(_) => Err(DiffError::Marks { side }),
        None => Ok(rows.current().map_err(failed)?.map(RawRow::Entry)),
    }
}
