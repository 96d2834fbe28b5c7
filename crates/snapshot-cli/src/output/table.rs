//! Formats text tables in results.
//!
//! In a pipe, columns have fixed widths, on which scripts rely. On a terminal, each column is only
//! as wide as its content. A table that is still too wide is split into *blocks* of columns, which
//! are printed below each other.

use std::fmt::{self, Display, Formatter};
use std::io;

use textwrap::core::display_width;

use super::layout::terminal_width;

/// The text between two columns on a terminal.
const TERMINAL_SEPARATOR: &str = "  ";

/// A left-aligned or right-aligned column, with its heading and its minimum width in a pipe.
#[derive(Clone, Copy)]
pub(crate) enum Column {
    Left(&'static str, usize),
    Right(&'static str, usize),
}

pub(crate) struct TextTable {
    columns: Vec<Column>,
    /// The text between two columns in a pipe.
    piped_separator: &'static str,
    /// The headings, then the rows. The first cell names a row.
    rows: Vec<Vec<String>>,
}

impl Column {
    const fn heading(self) -> &'static str {
        match self {
            Self::Left(heading, _) | Self::Right(heading, _) => heading,
        }
    }

    const fn piped_width(self) -> usize {
        match self {
            Self::Left(_, width) | Self::Right(_, width) => width,
        }
    }

    fn pad(self, cell: &str, width: usize) -> String {
        let padding = " ".repeat(width.saturating_sub(display_width(cell)));
        match self {
            Self::Left(..) => format!("{cell}{padding}"),
            Self::Right(..) => format!("{padding}{cell}"),
        }
    }
}

impl TextTable {
    pub(crate) fn new(piped_separator: &'static str, columns: &[Column]) -> Self {
        let headings = columns.iter().map(|column| column.heading().to_owned());
        Self {
            columns: columns.to_vec(),
            piped_separator,
            rows: vec![headings.collect()],
        }
    }

    /// Adds a row. Cells that are missing at its end are empty.
    pub(crate) fn push(&mut self, cells: &[&dyn Display]) {
        let mut row: Vec<String> = cells.iter().map(ToString::to_string).collect();
        row.resize(self.columns.len(), String::new());
        self.rows.push(row);
    }

    fn for_pipe(&self) -> String {
        let widths: Vec<usize> = self
            .columns
            .iter()
            .map(|column| column.piped_width())
            .collect();
        let all_columns: Vec<usize> = (0..widths.len()).collect();
        self.format_block(&all_columns, &widths, self.piped_separator)
    }

    /// Whether the table is shown as one block.
    pub(crate) fn fits(&self) -> bool {
        let widths = self.content_widths();
        let separators = widths.len().saturating_sub(1);
        let needed = widths.iter().sum::<usize>() + separators * TERMINAL_SEPARATOR.len();
        terminal_width(io::stdout()).is_none_or(|width| needed <= width)
    }

    fn content_widths(&self) -> Vec<usize> {
        let widest_cell = |column: usize| {
            let cells = self.rows.iter().map(|row| display_width(&row[column]));
            cells.max().unwrap_or_default()
        };
        (0..self.columns.len()).map(widest_cell).collect()
    }

    fn for_terminal(&self, width: usize) -> String {
        let widths = self.content_widths();

        // Each block repeats column 0, which names the rows, and has at least one column of values.
        let mut blocks = Vec::new();
        let mut block_columns = vec![0];
        for (column, needed) in widths.iter().enumerate().skip(1) {
            let used: usize = block_columns
                .iter()
                .map(|column| widths[*column] + TERMINAL_SEPARATOR.len())
                .sum();
            let has_value_column = block_columns.len() > 1;
            if has_value_column && used + needed > width {
                blocks.push(self.format_block(&block_columns, &widths, TERMINAL_SEPARATOR));
                block_columns.truncate(1);
            }
            block_columns.push(column);
        }
        blocks.push(self.format_block(&block_columns, &widths, TERMINAL_SEPARATOR));
        blocks.join("\n")
    }

    /// Formats the columns whose indices are in `block_columns`. Skips rows that have only a name
    /// in these columns.
    fn format_block(&self, block_columns: &[usize], widths: &[usize], separator: &str) -> String {
        let mut text = String::new();
        for row in &self.rows {
            if block_columns[1..]
                .iter()
                .all(|column| row[*column].is_empty())
            {
                continue;
            }
            let pad = |&column: &usize| self.columns[column].pad(&row[column], widths[column]);
            let cells: Vec<String> = block_columns.iter().map(pad).collect();
            text += cells.join(separator).trim_end();
            text.push('\n');
        }
        text
    }
}

impl Display for TextTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&match terminal_width(io::stdout()) {
            Some(width) => self.for_terminal(width),
            None => self.for_pipe(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_table_fits_the_terminal_width_even_with_very_large_numbers() {
        let mut columns = vec![Column::Left("table", 27)];
        columns.extend([Column::Right("uncertified", 11); 7]);
        for count in [2_100_000, 261_000_000_000, u64::MAX] {
            let mut table = TextTable::new(" ", &columns);
            let mut cells: Vec<&dyn Display> = vec![&"per_object_pooled_blob_info"];
            cells.resize(columns.len(), &count);
            table.push(&cells);

            let shown = table.for_terminal(80);
            assert!(shown.lines().all(|line| line.len() <= 80), "{shown}");
            assert_eq!(shown.matches(&count.to_string()).count(), 7);
            assert_eq!(table.for_pipe().lines().count(), 2);
        }
    }
}
