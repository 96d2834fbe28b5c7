//! Shared constants, a typed wrapper around the merge operators, and their expected errors.

use node_tables::ColumnFamily;
use node_tables::merge::{ApplyError, ChangeType, MergeError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use snapshot_format::ValueError;
pub(crate) use test_support::rows::{blob, event, object};

pub(crate) const DELETE: ChangeType = ChangeType::Delete {
    was_certified: false,
};
pub(crate) const DELETE_CERTIFIED: ChangeType = ChangeType::Delete {
    was_certified: true,
};

/// The bytes of `event(5)`: length byte, 32 bytes, sequence number.
pub(crate) const EVENT_5: [&[u8]; 3] = [&[0x20], &[5; 32], &[5, 0, 0, 0, 0, 0, 0, 0]];

/// The changes that can follow a registration.
pub(crate) const LATER_CHANGES: [ChangeType; 4] = [
    ChangeType::Certify,
    ChangeType::Extend,
    DELETE,
    DELETE_CERTIFIED,
];

/// Copies a row and sets the given fields: `with!(row, deleted = true)`.
macro_rules! with {
    ($row:expr, $($field:ident = $value:expr),+) => {{
        let before = $row;
        let mut row = before;
        $(row.$field = $value;)+
        row
    }};
}

pub(crate) use with;

/// Encodes `row` and `operands`, runs the merge operator of `family`, and decodes the result.
pub(crate) fn merge<Row: Serialize + DeserializeOwned>(
    family: ColumnFamily,
    row: Option<Row>,
    operands: &[impl Serialize],
) -> Result<Row, MergeError> {
    let row = row.map(|row| bcs::to_bytes(&row).expect("a row"));
    let operands = operands
        .iter()
        .map(|operand| bcs::to_bytes(operand).expect("an operand"));
    let operands: Vec<Vec<u8>> = operands.collect();
    let operands = operands.iter().map(Vec::as_slice);
    let merged = node_tables::merge::merge(family, row.as_deref(), operands)?;
    Ok(bcs::from_bytes(&merged).expect("a merge is canonical"))
}

/// The result of `merge` if its only operand cannot be applied to the row.
pub(crate) fn refused<T>(source: ApplyError) -> Result<T, MergeError> {
    Err(MergeError::Apply { index: 0, source })
}

/// The result of `merge` if an operand cannot be read.
pub(crate) fn bad_operand<T>(index: usize, source: ValueError) -> Result<T, MergeError> {
    Err(MergeError::Operand { index, source })
}

/// The result of `merge` if the row cannot be read.
pub(crate) fn bad_row<T>(source: ValueError) -> Result<T, MergeError> {
    Err(MergeError::StoredValue { source })
}

/// The error for a truncated value: `field` needs `needed` bytes at `offset`, but only `left`
/// bytes remain.
pub(crate) fn too_short(
    field: &'static str,
    offset: usize,
    needed: usize,
    left: usize,
) -> ValueError {
    ValueError::TooShort {
        field,
        offset,
        needed,
        left,
    }
}

/// The error for a value with `count` extra bytes after its last field, which ends at `offset`.
pub(crate) fn trailing(offset: usize, count: usize) -> ValueError {
    ValueError::TrailingBytes { offset, count }
}
