//! Splits a line of the reference file into cells, and finds its cell in the column `epoch`.
//!
//! The file may be a table below a heading line. The columns either have a *separator*, as in CSV,
//! or are *aligned* with two or more spaces. Single spaces are ambiguous, because a cell can
//! contain them too.

use std::ops::Range;

use super::word::{around, is_cell_error, parse_value, values, words};

/// The characters that may separate the columns of a table.
const SEPARATORS: [char; 4] = ['\t', ';', '|', ','];

/// The column `epoch` of a heading, and the shape of the heading's table.
#[derive(Clone, Copy)]
pub(super) struct EpochColumn {
    layout: Layout,
    index: usize,
    column_count: usize,
    /// The number of characters before the word `epoch`.
    indent: usize,
}

#[derive(Clone, Copy)]
enum Layout {
    /// Only the heading's own separator counts, so `1,5` is one cell between semicolons.
    Separated(char),
    Aligned,
    /// The heading may be a mere title, so its column can only rule a number out.
    SingleSpaced,
}

impl Layout {
    fn cells(self, line: &str) -> Vec<&str> {
        match self {
            Self::Separated(separator) => separated_cells(line, separator),
            Self::Aligned => aligned_cells(line),
            Self::SingleSpaced => line.split_whitespace().collect(),
        }
    }
}

impl EpochColumn {
    /// Finds the column `epoch` in `heading`.
    pub(super) fn of(heading: &str) -> Option<Self> {
        let separated = SEPARATORS.into_iter().filter(|c| heading.contains(*c));
        let others = [Layout::Aligned, Layout::SingleSpaced];
        let mut layouts = separated.map(Layout::Separated).chain(others);
        layouts.find_map(|layout| {
            let cells = layout.cells(heading);
            let is_epoch = |cell: &&str| cell.eq_ignore_ascii_case("epoch");
            let index = cells.iter().position(is_epoch)?;
            Some(Self {
                layout,
                index,
                column_count: cells.len(),
                indent: span(heading, cells[index]).start,
            })
        })
    }

    /// Returns this column's cell in `line`, or `None` if the line is not a row of the table. In a
    /// row with too many cells, an earlier cell may have been split, so as many more cells follow.
    pub(super) fn cells_of(self, line: &str) -> Option<Vec<&str>> {
        let row = self.layout.cells(line);
        let has_value_cell = row.iter().any(|cell| parse_value(cell).is_some());
        let index = match self.layout {
            Layout::SingleSpaced => return None,
            _ if row.len() == self.column_count => self.index,
            Layout::Separated(_) if has_value_cell => self.index,
            // An aligned row with an empty cell has fewer cells than its heading.
            Layout::Aligned if has_value_cell && self.is_blank_in(line) => return Some(Vec::new()),
            Layout::Aligned if row.len() < self.column_count => {
                row.iter().position(|cell| self.is_above(line, cell))?
            }
            _ => return None,
        };

        // No cell before the first column can have been split.
        let excess = row.len().saturating_sub(self.column_count);
        let count = if index == 0 { 1 } else { 1 + excess };
        let has_value = |cell: &&str| !values(&words(cell)).is_empty();
        let follows_value = row.iter().take(index).any(has_value);
        let cells: Vec<&str> = row.into_iter().skip(index).take(count).collect();

        // A value in this column shows that the line has another layout. So does a remark such as
        // `3 Jan` after the value.
        let is_remark = |cell: &&str| {
            follows_value && cell.contains(' ') && cell.contains(|c: char| c.is_ascii_digit())
        };
        let is_row = !cells
            .first()
            .is_some_and(|cell| has_value(cell) || is_remark(cell));
        is_row.then_some(cells)
    }

    /// Whether `line` has only spaces below the word `epoch`.
    fn is_blank_in(self, line: &str) -> bool {
        let mut below_heading = line.chars().skip(self.indent).take("epoch".len());
        below_heading.all(|c| c == ' ')
    }

    /// Whether `cell`, a slice of `line`, is aligned with either end of the word `epoch`.
    fn is_above(self, line: &str, cell: &str) -> bool {
        let Range { start, end } = span(line, cell);
        start == self.indent || end == self.indent + "epoch".len()
    }

    /// Whether `number`, a slice of `line`, can be the epoch of a line that is not a row of the
    /// table. The line may be a row that lacks its epoch, and `number` may be its size.
    pub(super) fn allows(self, line: &str, number: &str) -> bool {
        let row = self.layout.cells(line);
        if matches!(self.layout, Layout::Separated(_)) && !row.contains(&number) {
            return true;
        }

        let cell = row.get(self.index).copied();
        let precedes_value = values(&words(around(line, number).0)).is_empty();
        !cell.is_some_and(is_placeholder) && (precedes_value || cell == Some(number))
    }
}

/// Splits `line` at two or more spaces, as in the output of `column -t`.
pub(super) fn aligned_cells(line: &str) -> Vec<&str> {
    let cells = line.split("  ").map(str::trim);
    cells.filter(|cell| !cell.is_empty()).collect()
}

/// Splits `line` at `separator`, except between quotation marks.
fn separated_cells(line: &str, separator: char) -> Vec<&str> {
    // If the quotation marks are unbalanced, they do not quote anything.
    let has_quoted_cells = line.matches('"').count().is_multiple_of(2);
    let mut is_quoted = false;
    let ends_cell = |c: char| {
        is_quoted ^= has_quoted_cells && c == '"';
        !is_quoted && c == separator
    };
    let is_padding = |c: char| c.is_whitespace() || c == '"';
    let cells = line.split(ends_cell);
    cells.map(|cell| cell.trim_matches(is_padding)).collect()
}

/// Whether `cell` stands for a missing value, as `-`, `?`, `n/a` and `#REF!` do.
fn is_placeholder(cell: &str) -> bool {
    !cell.contains(char::is_alphanumeric) || cell.eq_ignore_ascii_case("n/a") || is_cell_error(cell)
}

/// The positions of the characters of `word`, which is a slice of `line`.
fn span(line: &str, word: &str) -> Range<usize> {
    let start = around(line, word).0.chars().count();
    start..start + word.chars().count()
}
