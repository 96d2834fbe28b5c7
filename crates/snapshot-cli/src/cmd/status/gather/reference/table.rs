//! Splits a line of the reference file into cells, and finds its cell in the column `epoch`.

use std::ops::Range;
use std::ptr;

use super::word::{around, is_cell_error, parse_epoch, values, words};

/// The characters that separate the columns of a table.
pub(super) const COLUMN_SEPARATORS: [char; 4] = [',', ';', '|', '\t'];

/// The column `epoch` of a heading, and the shape of the heading's table.
#[derive(Clone, Copy)]
pub(super) struct EpochColumn {
    position: usize,
    columns: usize,
    pub(super) has_separators: bool,
    /// The position and the number of columns among the [`aligned_cells`].
    aligned: Option<(usize, usize)>,
    /// The number of characters before the word `epoch`.
    indent: usize,
}

impl EpochColumn {
    pub(super) fn of(heading: &str) -> Option<Self> {
        let is_epoch = |cell: &str| cell.eq_ignore_ascii_case("epoch");
        let (position, name) = cells(heading)
            .enumerate()
            .find(|(_, cell)| is_epoch(cell))?;
        let aligned = aligned_cells(heading);
        let aligned_position = aligned.iter().position(|cell| cells(cell).any(is_epoch));
        Some(Self {
            position,
            columns: cells(heading).count(),
            has_separators: heading.contains(COLUMN_SEPARATORS),
            aligned: aligned_position.map(|position| (position, aligned.len())),
            indent: span(heading, name).start,
        })
    }

    /// The cell or word of `line` that has this column's position.
    pub(super) fn by_position(self, line: &str) -> Option<&str> {
        cells(line).nth(self.position)
    }

    /// This column's cell in `line`, if separators or the alignment show which one that is.
    pub(super) fn cell(self, line: &str) -> Option<&str> {
        if self.has_separators && line.contains(COLUMN_SEPARATORS) {
            return self.by_position(line);
        }

        let (position, columns) = self.aligned?;
        let row = aligned_cells(line);
        if row.len() == columns {
            let cell = row[position];
            if parse_epoch(cell).is_some() || is_placeholder(cell) || is_cell_error(cell) {
                return Some(cell);
            }
        }

        // A row with an empty cell has fewer cells than its heading.
        let word = self.by_position(line)?;
        let Range { start, end } = span(line, word);
        let is_below = start < self.indent + "epoch".len() && self.indent < end;
        let is_cell = row.iter().any(|cell| ptr::eq(*cell, word));
        (row.len() <= self.columns && is_below && is_cell).then_some(word)
    }

    /// The words in this column of `line`, if the line fills the table. No other column may then
    /// stand in for a cell such as `n/a`.
    pub(super) fn words_in_cell(self, line: &str) -> Option<Vec<&str>> {
        let is_missing = |cell: &&str| is_placeholder(cell) || is_cell_error(cell);
        if !self.has_separators && self.cell(line).as_ref().is_some_and(is_missing) {
            return Some(Vec::new());
        }

        let cell = self.by_position(line)?;
        let in_cell = words(cell);
        let fills_table = cells(line).count() == self.columns && values(&in_cell).is_empty();
        (fills_table && (self.has_separators || is_missing(&cell))).then_some(in_cell)
    }
}

/// The columns of a table that separates them with at least two spaces, as `column -t` does.
fn aligned_cells(line: &str) -> Vec<&str> {
    if line.contains(COLUMN_SEPARATORS) {
        return Vec::new();
    }
    let cells = line.split("  ").map(str::trim);
    cells.filter(|cell| !cell.is_empty()).collect()
}

/// The columns of a table. With separators, they can be empty or contain spaces, and between
/// quotation marks they can contain separators too.
fn cells(line: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let ends_cell = |c: char| {
        is_quoted ^= c == '"';
        !is_quoted && COLUMN_SEPARATORS.contains(&c)
    };
    // A single quotation mark is a part of its cell.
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
