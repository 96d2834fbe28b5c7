//! Rows of all tables in one set of columns, for queries, spreadsheets and other programs.
//!
//! The set of columns is fixed. It covers only the first variant (layout) of each table's values.

use std::fmt;

use serde::Serialize;
use serde::ser::{SerializeMap as _, Serializer};
use snapshot_format::{BlobId, CommonFields, Epoch, ObjectId, Record, Table, TransactionDigest};

use crate::closed::Row;

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnKind {
    /// The name of a table, or an ID in the form that Walrus and Sui print.
    Text,
    /// A u32.
    Epoch,
    /// A u64.
    Number,
    /// A boolean.
    Flag,
}

/// The number of columns.
pub const COLUMNS: usize = 12;

/// The names and types of the columns. `docs/format.md`, "Values", describes the fields.
pub const NAMES: [(&str, ColumnKind); COLUMNS] = [
    ("table", ColumnKind::Text),
    ("key", ColumnKind::Text),
    ("blob_id", ColumnKind::Text),
    ("registered_epoch", ColumnKind::Epoch),
    ("certified_epoch", ColumnKind::Epoch),
    ("start_epoch", ColumnKind::Epoch),
    ("end_epoch", ColumnKind::Epoch),
    ("deletable", ColumnKind::Flag),
    ("deleted", ColumnKind::Flag),
    ("storage_pool_id", ColumnKind::Text),
    ("event_tx_digest", ColumnKind::Text),
    ("event_seq", ColumnKind::Number),
];

/// The value of a row in a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the types say what the values are")]
pub enum Cell {
    /// No value: the epoch of certification of an uncertified object, or a field that the table
    /// does not have.
    Null,
    Table(Table),
    Object(ObjectId),
    Blob(BlobId),
    Transaction(TransactionDigest),
    Epoch(Epoch),
    Number(u64),
    Flag(bool),
}

impl Cell {
    /// Whether the cell is [`Self::Null`].
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        matches!(self, Self::Null)
    }
}

/// Prints nothing for [`Cell::Null`].
impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => Ok(()),
            Self::Table(table) => table.fmt(f),
            Self::Object(id) => id.fmt(f),
            Self::Blob(id) => id.fmt(f),
            Self::Transaction(digest) => digest.fmt(f),
            Self::Epoch(epoch) => epoch.fmt(f),
            Self::Number(number) => number.fmt(f),
            Self::Flag(flag) => flag.fmt(f),
        }
    }
}

impl Serialize for Cell {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_none(),
            Self::Epoch(epoch) => serializer.serialize_u32(epoch.0),
            Self::Number(number) => serializer.serialize_u64(*number),
            Self::Flag(flag) => serializer.serialize_bool(*flag),
            text => serializer.collect_str(text),
        }
    }
}

/// A row in columns. Its JSON object always has all columns, even those without a value: some
/// programs take the names of the columns from the first rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Columns([Cell; COLUMNS]);

impl Columns {
    /// Puts a row into columns.
    #[must_use]
    pub fn new(key: ObjectId, record: &Record) -> Self {
        // The first cell keeps the table, and the others are overwritten.
        let mut cells = [Cell::Table(record.table()); COLUMNS];
        let [_, rest @ ..] = &mut cells;
        *rest = Row::Object(key, *record).cells();
        Self(cells)
    }

    /// The cells, in the order of [`NAMES`].
    #[must_use]
    pub const fn cells(&self) -> &[Cell; COLUMNS] {
        &self.0
    }
}

impl Row {
    /// The cells in the order of [`NAMES`], without the first column. For that column, use
    /// [`Self::table`].
    #[must_use]
    pub fn cells(&self) -> [Cell; COLUMNS - 1] {
        let fields: CommonFields = self.open().common();
        let epoch = |epoch: Option<Epoch>| epoch.map_or(Cell::Null, Cell::Epoch);
        let flag = |flag: Option<bool>| flag.map_or(Cell::Null, Cell::Flag);
        let tx_digest = fields.event.map(|event| event.tx_digest);
        let event_seq = fields.event.map(|event| event.event_seq);
        let key = match self {
            Self::Object(key, _) => Cell::Object(*key),
            Self::Mark(mark) => Cell::Blob(mark.blob_id),
        };

        [
            key,
            self.blob_id().map_or(Cell::Null, Cell::Blob),
            epoch(fields.registered_epoch),
            epoch(fields.certified_epoch),
            epoch(fields.start_epoch),
            epoch(fields.end_epoch),
            flag(fields.deletable),
            flag(fields.deleted),
            fields.storage_pool_id.map_or(Cell::Null, Cell::Object),
            tx_digest.map_or(Cell::Null, Cell::Transaction),
            event_seq.map_or(Cell::Null, Cell::Number),
        ]
    }
}

/// Serializes the same object as [`Columns`].
impl Serialize for Row {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let [(table_column, _), other_columns @ ..] = &NAMES;
        let mut map = serializer.serialize_map(Some(COLUMNS))?;
        map.serialize_entry(table_column, &self.table())?;
        for ((name, _), cell) in other_columns.iter().zip(self.cells()) {
            map.serialize_entry(name, &cell)?;
        }
        map.end()
    }
}

impl Serialize for Columns {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let cells = NAMES.iter().zip(&self.0);
        serializer.collect_map(cells.map(|((name, _), cell)| (name, cell)))
    }
}
