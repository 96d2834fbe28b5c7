//! Splits a line of the reference file into cells, and finds its cell in the column `epoch`.
//!
//! The file may be a table below a heading line. The columns either have *separators*, as in CSV,
//! or are *aligned* with two or more spaces. Single spaces are ambiguous, because a cell can
//! contain them too.

use std::ops::Range;
use std::ptr;

use super::word::{around, is_cell_error, parse_epoch, values, words};

/// The characters that separate the columns of a table.
pub(super) const COLUMN_SEPARATORS: [char; 4] = [',', ';', '|', '\t'];

/// The column `epoch` of a heading, and the shape of the heading's table.
#[derive(Clone, Copy)]
pub(super) struct EpochColumn {
    /// The column's position among the heading's [`cells`].
    position: Position,
    /// Its position among the heading's [`aligned_cells`]. `None` if the heading has separators.
    aligned: Option<Position>,
    pub(super) has_separators: bool,
    /// The number of characters before the word `epoch`.
    indent: usize,
}

#[derive(Clone, Copy)]
struct Position {
    index: usize,
    column_count: usize,
}

impl EpochColumn {
    /// Finds the column `epoch` in `heading`.
    pub(super) fn of(heading: &str) -> Option<Self> {
        let is_epoch = |cell: &str| cell.eq_ignore_ascii_case("epoch");
        let (index, name) = cells(heading)
            .enumerate()
            .find(|(_, cell)| is_epoch(cell))?;
        let aligned = aligned_cells(heading);
        let aligned_index = aligned.iter().position(|cell| cells(cell).any(is_epoch));
        Some(Self {
            position: Position {
                index,
                column_count: cells(heading).count(),
            },
            has_separators: heading.contains(COLUMN_SEPARATORS),
            aligned: aligned_index.map(|index| Position {
                index,
                column_count: aligned.len(),
            }),
            indent: span(heading, name).start,
        })
    }

    /// Returns the cell of `line` at this column's index. Without separators, this is only a guess.
    pub(super) fn cell_by_position(self, line: &str) -> Option<&str> {
        cells(line).nth(self.position.index)
    }

    /// This column's cell in `line`, if separators or the alignment show which one that is.
    pub(super) fn cell(self, line: &str) -> Option<&str> {
        if self.has_separators && line.contains(COLUMN_SEPARATORS) {
            return self.cell_by_position(line);
        }

        let aligned = self.aligned?;
        let row = aligned_cells(line);
        if row.len() == aligned.column_count {
            let cell = row[aligned.index];
            if parse_epoch(cell).is_some() || is_placeholder(cell) || is_cell_error(cell) {
                return Some(cell);
            }
        }

        // An aligned row with an empty cell has fewer cells than its heading.
        self.word_below_heading(line, &row)
    }

    /// The word of `line` at this column's index, if it stands directly below the word `epoch`, and
    /// is an entire cell of `row`. `row` has the [`aligned_cells`] of `line`.
    fn word_below_heading<'a>(self, line: &'a str, row: &[&str]) -> Option<&'a str> {
        let word = self.cell_by_position(line)?;
        let Range { start, end } = span(line, word);
        let is_below = start < self.indent + "epoch".len() && self.indent < end;
        // Compare addresses, because another cell may have the same text.
        let is_whole_cell = row.iter().any(|cell| ptr::eq(*cell, word));
        let words_in_heading = self.position.column_count;
        if row.len() <= words_in_heading && is_below && is_whole_cell {
            return Some(word);
        }
        None
    }

    /// Returns the only words of `line` that can be its epoch. A row whose cell is `n/a` thus has
    /// no epoch, whatever numbers its other columns have.
    ///
    /// Returns `None` if the epoch may be anywhere in the line: either the line does not fit the
    /// table, or the table has no separators and the cell does not mark a missing value.
    pub(super) fn words_in_cell(self, line: &str) -> Option<Vec<&str>> {
        let is_missing = |cell: &str| is_placeholder(cell) || is_cell_error(cell);
        if !self.has_separators && self.cell(line).is_some_and(is_missing) {
            return Some(Vec::new());
        }

        let cell = self.cell_by_position(line)?;
        let in_cell = words(cell);
        let has_all_columns = cells(line).count() == self.position.column_count;
        // A digest or blob ID in this cell shows that the line has another layout.
        let fits_table = has_all_columns && values(&in_cell).is_empty();
        if fits_table && (self.has_separators || is_missing(cell)) {
            return Some(in_cell);
        }
        None
    }
}

/// Splits `line` at two or more spaces, as in the output of `column -t`. Returns no cells if the
/// line has separators.
fn aligned_cells(line: &str) -> Vec<&str> {
    if line.contains(COLUMN_SEPARATORS) {
        return Vec::new();
    }
    let cells = line.split("  ").map(str::trim);
    cells.filter(|cell| !cell.is_empty()).collect()
}

/// Splits `line` at its separators, except between quotation marks. If the line has no separators,
/// splits it at spaces.
fn cells(line: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let ends_cell = |c: char| {
        is_quoted ^= c == '"';
        !is_quoted && COLUMN_SEPARATORS.contains(&c)
    };
    // If the quotation marks are unbalanced, they do not quote anything.
    let has_quoted_cells = line.matches('"').count().is_multiple_of(2);

    let cells: Vec<&str> = if !line.contains(COLUMN_SEPARATORS) {
        line.split(' ').filter(|cell| !cell.is_empty()).collect()
    } else if has_quoted_cells {
        line.split(ends_cell).collect()
    } else {
        line.split(COLUMN_SEPARATORS).collect()
    };
    cells.into_iter().map(|cell| cell.trim_matches([' ', '"']))
}

/// Whether `cell` stands for a missing value, as `-`, `?` and `n/a` do.
fn is_placeholder(cell: &str) -> bool {
    !cell.contains(char::is_alphanumeric) || cell.eq_ignore_ascii_case("n/a")
}

/// The positions of the characters of `word`, which is a slice of `line`.
fn span(line: &str, word: &str) -> Range<usize> {
    let start = around(line, word).0.chars().count();
    start..start + word.chars().count()
}

/// Whether `word` is a cell of `line` on its own.
pub(super) fn is_cell(line: &str, word: &str) -> bool {
    if line.contains(COLUMN_SEPARATORS) {
        return cells(line).any(|cell| cell == word);
    }
    aligned_cells(line).contains(&word)
}
