//! Rows as Apache Parquet, in row groups of bounded size.

use std::io::{self, Write};
use std::sync::Arc;

use parquet::basic::Compression;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, Int32Type, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{
    SerializedColumnWriter, SerializedFileWriter, SerializedRowGroupWriter,
};
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::Type;
use snapshot_tools::columns::{COLUMNS, Cell, ColumnKind, NAMES};
use snapshot_tools::row::Row;

/// The number of rows in a row group. A row's text takes about 250 bytes, so a group and its pages
/// stay below 24 MiB.
const GROUP_ROWS: usize = 32 * 1024;

/// The number of leading columns that every row has: table and key.
const REQUIRED_COLUMNS: usize = 2;

pub(crate) struct ParquetWriter<W: Write + Send> {
    file: SerializedFileWriter<W>,
    /// The first column of the current row group.
    tables: Vec<ByteArray>,
    /// Its other columns.
    group: Vec<[Cell; COLUMNS - 1]>,
}

impl<W: Write + Send> ParquetWriter<W> {
    pub(crate) fn new(sink: W) -> io::Result<Self> {
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_created_by(concat!("blob-snapshot ", env!("CARGO_PKG_VERSION")).to_owned())
            .build();
        let schema = Arc::new(schema().map_err(failed)?);
        let file = SerializedFileWriter::new(sink, schema, Arc::new(properties));
        Ok(Self {
            file: file.map_err(failed)?,
            tables: Vec::with_capacity(GROUP_ROWS),
            group: Vec::with_capacity(GROUP_ROWS),
        })
    }

    pub(crate) fn row(&mut self, row: &Row) -> io::Result<()> {
        self.tables.push(row.table().name().into());
        self.group.push(row.cells());
        if self.group.len() >= GROUP_ROWS {
            self.flush()?;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.flush()?;
        self.file.into_inner().map_err(failed)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.group.is_empty() {
            return Ok(());
        }

        let mut group = self.file.next_row_group().map_err(failed)?;
        if let Some(mut column) = group.next_column().map_err(failed)? {
            column
                .typed::<ByteArrayType>()
                .write_batch(&self.tables, None, None)
                .map_err(failed)?;
            column.close().map_err(failed)?;
        }
        for (index, (_, kind)) in NAMES.iter().enumerate().skip(1) {
            write_column(&mut group, *kind, &self.group, index).map_err(failed)?;
        }
        group.close().map_err(failed)?;

        self.tables.clear();
        self.group.clear();
        Ok(())
    }
}

/// Writes the column at `index` in [`NAMES`], which must not be the first column.
fn write_column<W: Write + Send>(
    group: &mut SerializedRowGroupWriter<'_, W>,
    kind: ColumnKind,
    rows: &[[Cell; COLUMNS - 1]],
    index: usize,
) -> Result<(), ParquetError> {
    // `rows` do not include the first column.
    let cells = || rows.iter().filter_map(|row| row.get(index - 1));

    // Only an optional column has definition levels: 1 for a value, and 0 for an empty cell.
    let has_value: Vec<i16> = cells().map(|cell| i16::from(!cell.is_empty())).collect();
    let is_optional = index >= REQUIRED_COLUMNS;
    let levels = is_optional.then_some(&has_value[..]);

    let Some(mut column) = group.next_column()? else {
        return Ok(());
    };
    // Unsigned integers are stored as the signed ones with the same bits.
    match kind {
        ColumnKind::Text => write::<ByteArrayType>(&mut column, levels, cells(), |cell| {
            (!cell.is_empty()).then(|| ByteArray::from(cell.to_string().into_bytes()))
        }),
        ColumnKind::Epoch => write::<Int32Type>(&mut column, levels, cells(), |cell| match cell {
            Cell::Epoch(epoch) => Some(epoch.0.cast_signed()),
            _ => None,
        }),
        ColumnKind::Number => write::<Int64Type>(&mut column, levels, cells(), |cell| match cell {
            Cell::Number(number) => Some(number.cast_signed()),
            _ => None,
        }),
        ColumnKind::Flag => write::<BoolType>(&mut column, levels, cells(), |cell| match cell {
            Cell::Flag(flag) => Some(*flag),
            _ => None,
        }),
    }?;
    column.close()
}

/// Writes the values of a column. `levels` tells which cells have one.
fn write<'a, T: DataType>(
    column: &mut SerializedColumnWriter<'_>,
    levels: Option<&[i16]>,
    cells: impl Iterator<Item = &'a Cell>,
    value: impl Fn(&Cell) -> Option<T::T>,
) -> Result<usize, ParquetError> {
    let values: Vec<T::T> = cells.filter_map(value).collect();
    column.typed::<T>().write_batch(&values, levels, None)
}

fn schema() -> Result<Type, ParquetError> {
    let mut message = "message rows {".to_owned();
    for (index, (name, kind)) in NAMES.iter().enumerate() {
        let repetition = if index < REQUIRED_COLUMNS {
            "REQUIRED"
        } else {
            "OPTIONAL"
        };
        let (physical, logical) = match kind {
            ColumnKind::Text => ("BYTE_ARRAY", "(STRING)"),
            ColumnKind::Epoch => ("INT32", "(INTEGER(32, false))"),
            ColumnKind::Number => ("INT64", "(INTEGER(64, false))"),
            ColumnKind::Flag => ("BOOLEAN", ""),
        };
        message.push_str(&format!("{repetition} {physical} {name} {logical};"));
    }
    parse_message_type(&(message + "}"))
}

/// Converts `error` to an I/O error. An error of the output itself is unwrapped.
fn failed(error: ParquetError) -> io::Error {
    match error {
        ParquetError::External(error) => match error.downcast::<io::Error>() {
            Ok(error) => *error,
            Err(error) => io::Error::other(error),
        },
        error => io::Error::other(error),
    }
}
