//! Finds the numbers in a line of the reference file that could be its epoch.
//!
//! A line has an epoch and a *value*, which is another node's digest or blob ID. A value that gets
//! the wrong epoch might never be compared. So this module returns every candidate, and the module
//! `choice` decides between them. There are three kinds of lines:
//!
//! - A *row* has cells: `node-b,11,BLOB_ID`. Single spaces do not make a row, because a cell can
//!   contain them too.
//! - A *log line* has *fields*: `rows=318 epoch=11 blob_id=BLOB_ID`.
//! - Any other line is *text*, where a number's position says little: `11 BLOB_ID 30 Dec`.
//!
//! An epoch is *named* if it follows the *label* `epoch`, or is part of a file name such as
//! `snapshot_epoch_11.bin`. A named epoch may still belong to a *remark*, as in
//! `11 BLOB_ID same as epoch 10`. A number is *plain* unless it is a field or follows `node`.

use snapshot_file::naming::ArtifactName;
use snapshot_format::Epoch;

use super::choice::Epochs;
use super::table::{COLUMN_SEPARATORS, EpochColumn, is_cell};
use super::word::{
    around, is_cell_error, parse_epoch, parse_value, separates_words, values, words,
};

/// The words that name the epoch. Walrus's log uses the first one.
const EPOCH_LABELS: [&str; 2] = ["walrus.epoch", "epoch"];
/// In this program's output, a number after one of these words is not an epoch.
const OTHER_LABELS: [&str; 4] = ["version", "line", "size", "rows"];
/// A number before one of these words is not an epoch.
const UNITS: [&str; 7] = ["row", "rows", "bytes", "shards", "peers", "nodes", "votes"];
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Returns the numbers that could be the epoch of `line`. `column` is the column `epoch` of the
/// file's heading, if there is one.
pub(super) fn find_epochs(line: &str, words: &[&str], column: Option<EpochColumn>) -> Epochs {
    let mut named = labeled_epochs(words);
    let has_separators = line.contains(COLUMN_SEPARATORS);
    let as_epoch = |cell: &str| {
        let epoch = parse_epoch(cell)?;
        if !could_be_epoch(line, cell) || !is_plain(line, cell) {
            return None;
        }
        Some(epoch)
    };

    // The cell below the heading decides, even if it is empty. But text can have runs of spaces
    // too, so a line with a label and without separators is not taken for a row of the table.
    if let Some(cell) = column.and_then(|column| column.cell(line))
        && (has_separators || named.is_empty())
        && (as_epoch(cell).is_some() || cell.is_empty() || is_cell_error(cell))
    {
        return Epochs::any_of(as_epoch(cell));
    }

    if named.is_empty() {
        named.extend(words.iter().rev().find_map(|word| epoch_in_path(word)));
    }

    // In a row of the table, only that cell can have the epoch. But operators also append lines in
    // other layouts to a table, and comment out its rows.
    let is_comment = words
        .first()
        .is_some_and(|word| word.starts_with('#') && !is_cell_error(word));
    let has_table_layout = column.is_some_and(|column| column.has_separators == has_separators);
    let belongs_to_table = has_table_layout && named.is_empty() && !is_comment;
    let layout = Layout::new(line, words);
    if belongs_to_table && let Some(in_cell) = column.and_then(|column| column.words_in_cell(line))
    {
        return Epochs::any_of(parse_epochs(&layout.numbers_in(&in_cell)));
    }

    // No heading has decided, so examine the whole line.
    let mut epochs = layout.epochs(&named);
    match column.and_then(|column| as_epoch(column.cell_by_position(line)?)) {
        // The number in the heading's column remains a candidate. If the line's own layout suggests
        // another number, that layout can no longer decide.
        Some(below_heading) if named.is_empty() || !epochs.is_row => {
            epochs.is_row &= epochs.likely == Some(below_heading);
            epochs.possible.insert(below_heading);
            epochs.prominent.insert(below_heading);
        }
        Some(_) => {}
        None => epochs.is_misaligned = belongs_to_table,
    }
    epochs
}

/// The words of a line, split at its first value.
struct Layout<'a> {
    line: &'a str,
    words: &'a [&'a str],
    /// The words before the first value. If that value is a field, the field's name is left out.
    before: &'a [&'a str],
    /// The first value, and all words after it.
    from_values: &'a [&'a str],
}

impl<'a> Layout<'a> {
    fn new(line: &'a str, words: &'a [&'a str]) -> Self {
        let first_value = words.iter().position(|word| parse_value(word).is_some());
        let (before, from_values) = words.split_at(first_value.unwrap_or(words.len()));
        let has_named_value = from_values
            .first()
            .is_some_and(|value| is_field(line, value));

        // In `11=BLOB_ID`, the name is the epoch, so it stays.
        let before = match before {
            [rest @ .., name] if has_named_value && parse_epoch(name).is_none() => rest,
            _ => before,
        };
        Self {
            line,
            words,
            before,
            from_values,
        }
    }

    /// Returns the numbers that could be the epoch, given the line's `named` epochs.
    fn epochs(&self, named: &[Epoch]) -> Epochs {
        let is_log = self.is_log();
        let is_row = self
            .from_values
            .first()
            .is_some_and(|value| is_cell(self.line, value));

        let mut epochs = if let Some(epoch) = self.stated_epoch() {
            Epochs::in_row([epoch], Some(epoch))
        } else if is_log || is_row {
            self.epochs_of_row(named)
        } else {
            self.epochs_of_text(named)
        };
        if epochs.possible.is_empty() {
            return self.epochs_of_text(named);
        }

        self.add_successors(&mut epochs, is_log || is_row);
        self.add_embedded_numbers(&mut epochs);
        epochs
    }

    /// Adds the numbers inside words such as `10/11`. In a row, such a word must follow a label.
    fn add_embedded_numbers(&self, epochs: &mut Epochs) {
        let mut previous = "";
        for &word in self.words {
            let follows_label = is_label(previous);
            if (follows_label || !epochs.is_row) && parse_epoch(word).is_none() {
                for epoch in epochs_inside(word, follows_label) {
                    epochs.add_candidate(epoch);
                }
            }
            previous = word;
        }
    }

    /// Adds the later epoch if the line gives the epochs on both sides of a boundary, as in
    /// `epoch 10 -> 11` or `epoch=10 next_epoch=11`. If the line `has_cells`, both numbers must be
    /// in the same cell.
    fn add_successors(&self, epochs: &mut Epochs, has_cells: bool) {
        let mut numbers = Vec::new();
        let mut previous = "";
        for &word in self.words {
            let may_be_epoch = is_plain(self.line, word) || previous.ends_with("epoch");
            if may_be_epoch && could_be_epoch(self.line, word) {
                numbers.push(word);
            }
            previous = word;
        }

        for pair in numbers.windows(2) {
            let (_, rest) = around(self.line, pair[0]);
            let (between, _) = around(rest, pair[1]);
            // Sentences have commas too, but with a space after them.
            let between = between.replace(", ", " ");
            let ends_cell = between.contains(COLUMN_SEPARATORS)
                || between.contains("  ")
                || !values(&words(&between)).is_empty();

            let are_in_different_cells = has_cells && ends_cell;
            let pair = parse_epochs(pair);
            if are_successive(&pair)
                && epochs.possible.contains(&pair[0])
                && !are_in_different_cells
            {
                epochs.add_candidate(pair[1]);
            }
        }
    }

    /// Returns the labeled epoch directly before the value, as in
    /// `09:00 node 3: epoch 11: BLOB_ID`.
    fn stated_epoch(&self) -> Option<Epoch> {
        let [earlier @ .., label, number] = self.before else {
            return None;
        };
        let epoch = labeled_epoch(label, number)?;

        // In `epoch 10 BLOB_ID, epoch 11 BLOB_ID`, the first label does not cover all values.
        if values(self.from_values).len() > 1 && !labeled_epochs(self.from_values).is_empty() {
            return None;
        }

        // In `11 after epoch 10 BLOB_ID`, the label belongs to a remark.
        let (text_before, _) = around(self.line, label);
        let starts_clause = text_before.ends_with("  ")
            || text_before
                .trim_end_matches([' ', '"'])
                .ends_with([':', ',', ';', '|', '\t']);
        let earlier_numbers = self.plain_numbers_in(earlier);
        let follows_only_dates = earlier_numbers
            .iter()
            .all(|word| is_in_date(self.line, word));
        if starts_clause || follows_only_dates || is_field(self.line, number) {
            return Some(epoch);
        }
        None
    }

    /// Returns the candidates in a row or a log line. Most numbers inside unrelated cells and
    /// fields are left out.
    fn epochs_of_row(&self, named: &[Epoch]) -> Epochs {
        let after = self.epochs_after();
        let mut before = self.numbers_before();
        // In `node 3,BLOB_ID,11`, the 3 identifies a node.
        before.retain(|number| !is_node_number(self.line, number));

        if named.is_empty() {
            // 11 is likely in `BLOB_ID,11,4679` and `11,BLOB_ID,4679`, but not in `3,11,BLOB_ID`.
            let likely = match before[..] {
                [] => after.first().copied(),
                _ => self.only_number_before(),
            };
            return Epochs::in_row([parse_epochs(&before), after].concat(), likely);
        }

        // In `epoch 10,BLOB_ID,epoch 11,BLOB_ID`, each value may have its own epoch.
        if values(self.from_values).len() > 1 && named.len() > 1 {
            return Epochs::any_of(named.to_vec()).with_named(named);
        }

        // A single number before the value competes with the named epoch if it starts the line,
        // directly precedes the value, or is a whole cell.
        let mut possible = [named, &after].concat();
        let at_edges = [self.before.first(), self.before.last()];
        if let [number] = before[..]
            && !is_field(self.line, number)
            && (at_edges.contains(&Some(&number)) || is_cell(self.line, number))
        {
            possible.extend(parse_epoch(number));
            // The label may belong to a remark, as in `11,BLOB_ID,until epoch 12`. It may also give
            // the epoch, as in `3,BLOB_ID,in epoch 11`, so both numbers stay possible.
            if self.has_remark() {
                return Epochs {
                    likely: parse_epoch(number),
                    ..Epochs::any_of(possible)
                };
            }
            return Epochs::any_of(possible).with_named(named);
        }

        Epochs::in_row(possible, named.first().copied()).with_named(named)
    }

    /// Returns the candidates in a line of text, where the epoch can stand anywhere.
    fn epochs_of_text(&self, named: &[Epoch]) -> Epochs {
        let mut before = self.numbers_in(self.before);
        // A leading `node 3` identifies a node if there is another candidate, as in
        // `node 3 has BLOB_ID in epoch 11` or `node 3: 11 BLOB_ID`.
        if !named.is_empty() || before.len() > 1 {
            before.retain(|number| !is_node_number(self.line, number));
        }
        let before = parse_epochs(&before);
        let after = parse_epochs(&self.numbers_in(self.from_values));
        let mut epochs = Epochs::any_of([named, &before, &after].concat()).with_named(named);

        if named.is_empty() {
            let final_number = self.words.last().and_then(|word| parse_epoch(word));
            epochs.prominent.extend(&before);
            epochs.prominent.extend(final_number);
            epochs.likely = match before[..] {
                [] => after.first().copied(),
                _ => self.only_number_before(),
            };
        } else if self.has_remark() {
            epochs.likely = self.only_number_before();
        }
        epochs
    }

    /// Whether the value and an epoch are both fields.
    fn is_log(&self) -> bool {
        let is_epoch_field = |pair: &[&str]| {
            labeled_epoch(pair[0], pair[1]).is_some() && is_field(self.line, pair[1])
        };
        let mut pairs = self.words.windows(2);
        let value = self.from_values.first();
        value.is_some_and(|value| is_field(self.line, value)) && pairs.any(is_epoch_field)
    }

    /// Whether the value is followed by a labeled epoch and other words, as in
    /// `BLOB_ID same as epoch 10`. The two words of `BLOB_ID epoch 11` are not a remark.
    fn has_remark(&self) -> bool {
        let words_after = self
            .from_values
            .iter()
            .filter(|word| parse_value(word).is_none());
        words_after.count() > 2 && !labeled_epochs(self.from_values).is_empty()
    }

    /// Returns the only plain number before the value, as in `11 BLOB_ID`. The number of a list
    /// item, as in `3. BLOB_ID`, does not count.
    fn only_number_before(&self) -> Option<Epoch> {
        match self.plain_numbers_in(self.before)[..] {
            [only] if !is_item_number(self.line, only) => parse_epoch(only),
            _ => None,
        }
    }

    fn numbers_in(&self, words: &[&'a str]) -> Vec<&'a str> {
        let mut numbers = words.to_vec();
        numbers.retain(|word| could_be_epoch(self.line, word));
        numbers
    }

    fn plain_numbers_in(&self, words: &[&'a str]) -> Vec<&'a str> {
        let mut numbers = self.numbers_in(words);
        numbers.retain(|word| is_plain(self.line, word));
        numbers
    }

    /// Returns the plain numbers before the value, or all numbers there if none is plain.
    fn numbers_before(&self) -> Vec<&'a str> {
        let plain = self.plain_numbers_in(self.before);
        if plain.is_empty() {
            return self.numbers_in(self.before);
        }
        plain
    }

    /// Returns the numbers after the value that directly follow it, as in `BLOB_ID 11`, or are
    /// whole cells, as in `BLOB_ID,node-b,11`.
    fn epochs_after(&self) -> Vec<Epoch> {
        let mut epochs = Vec::new();
        let mut follows_value = false;
        for &word in self.from_values {
            let is_candidate = could_be_epoch(self.line, word) && is_plain(self.line, word);
            match parse_epoch(word) {
                Some(epoch) if is_candidate && (follows_value || is_cell(self.line, word)) => {
                    epochs.push(epoch);
                }
                // `blob-snapshot digest` prints `-` in place of a database's file digest.
                None if word == "-" => {}
                _ => follows_value = parse_value(word).is_some(),
            }
        }
        epochs
    }
}

fn are_successive(epochs: &[Epoch]) -> bool {
    matches!(epochs, [first, second] if first.0.checked_add(1) == Some(second.0))
}

/// The numbers inside a `word` such as `10/11` or `epoch-11`, which may be epochs too.
fn epochs_inside(word: &str, follows_label: bool) -> Vec<Epoch> {
    let digits = word.split(|c: char| !c.is_ascii_digit());
    let epochs: Vec<Epoch> = digits.filter_map(parse_epoch).collect();
    let is_range = are_successive(&epochs) && word.starts_with(|c: char| c.is_ascii_digit());
    let is_name = word.to_lowercase().contains("epoch") && epoch_in_path(word).is_none();
    if parse_value(word).is_none() && (follows_label || is_range || is_name) {
        return epochs;
    }
    Vec::new()
}

/// Whether `number`, a slice of `line`, numbers an item of a list, as in `3. BLOB_ID`.
fn is_item_number(line: &str, number: &str) -> bool {
    let (before, after) = around(line, number);
    before.trim().is_empty() && after.starts_with(['.', ')'])
}

/// Whether `number`, a slice of `line`, is the day or the year in `2 Dec 2026` or `Dec 2, 2026`.
fn is_in_date(line: &str, number: &str) -> bool {
    let is_month = |word: &str| {
        let word = word.trim_end_matches([',', '.']).to_ascii_lowercase();
        word.len() >= 3 && MONTHS.iter().any(|month| month.starts_with(&word))
    };
    let (before, after) = around(line, number);
    let is_year = number.len() == 4;
    if is_year {
        return before.split_whitespace().any(is_month);
    }
    is_month(last_word(before)) || after.split_whitespace().next().is_some_and(is_month)
}

/// Whether only the word `node` precedes `number`, a slice of `line`, as in `node 3 has BLOB_ID`.
fn is_node_number(line: &str, number: &str) -> bool {
    around(line, number).0.trim().eq_ignore_ascii_case("node")
}

/// Whether `number`, a slice of `line`, neither is a field nor follows the word `node`. Other
/// numbers can still be the epoch, as in `snapshot_epoch=11` and `Staking Node 11 BLOB_ID`.
fn is_plain(line: &str, number: &str) -> bool {
    let previous = last_word(around(line, number).0);
    !is_field(line, number) && !previous.eq_ignore_ascii_case("node")
}

/// Whether `word`, a slice of `line`, is a number that is not clearly something else, such as a
/// count or a time. If those were accepted, a line that lacks its epoch would cause no error, and
/// its value would never be compared.
fn could_be_epoch(line: &str, word: &str) -> bool {
    if parse_epoch(word).is_none() {
        return false;
    }
    let (before, after) = around(line, word);
    !has_other_label(line, word) && !is_count(before, after) && !is_part_of_number(before, after)
}

/// Whether `number` is labeled as something other than an epoch, as in `version 1`,
/// `format_version=1` or `--n-shards 10`.
fn has_other_label(line: &str, number: &str) -> bool {
    let (before, _) = around(line, number);
    let previous = last_word(before).to_ascii_lowercase();
    let is_option = previous.starts_with("--");
    if !is_field(line, number) && !is_option {
        return OTHER_LABELS.contains(&previous.as_str());
    }

    let mut parts = before.rsplit(|c: char| !c.is_alphanumeric());
    let name = parts.find(|part| !part.is_empty()).unwrap_or_default();
    name == "node" || OTHER_LABELS.contains(&name) || UNITS.contains(&name)
}

fn last_word(text: &str) -> &str {
    let mut words = text.trim_end_matches([' ', ':']).rsplit([' ', '(']);
    words.next().unwrap_or_default()
}

/// Whether the number between `before` and `after` counts something, as in `3 peers` or `3 of 5`.
fn is_count(before: &str, after: &str) -> bool {
    if let Some(part) = before.strip_suffix(" of ")
        && parse_epoch(last_word(part)).is_some()
    {
        return true;
    }

    let mut words = after.trim_start_matches(' ').split([' ', ',', ')']);
    match (words.next(), words.next()) {
        (Some("of"), Some(total)) => parse_epoch(total).is_some(),
        // `status` prints the weight of a vote as `667 for BLOB_ID`.
        (Some("for"), Some(value)) => parse_value(value).is_some(),
        (unit, _) => unit.is_some_and(|unit| UNITS.contains(&unit)),
    }
}

/// Whether the digits between `before` and `after` belong to a word such as `09:00:01`,
/// `127.0.0.1:80`, `http://host:80`, or the count in `1,234,567 rows`.
fn is_part_of_number(before: &str, after: &str) -> bool {
    let is_number =
        |word: &str| word.starts_with(|c: char| c.is_ascii_digit()) && parse_value(word).is_none();
    let left = before
        .strip_suffix(':')
        .and_then(|text| text.rsplit(separates_words).next());
    let right = after
        .strip_prefix(':')
        .and_then(|text| text.split(separates_words).next());

    let after_groups = after.trim_start_matches(|c: char| c == ',' || c.is_ascii_digit());
    let is_port = left.is_some_and(|host| host.starts_with("//"));
    is_port
        || left.is_some_and(is_number)
        || right.is_some_and(is_number)
        || after_groups.starts_with(" rows")
}

fn parse_epochs(words: &[&str]) -> Vec<Epoch> {
    words.iter().filter_map(|word| parse_epoch(word)).collect()
}

/// Whether `word`, a slice of `line`, is the value of a named field, as in `name=word`,
/// `name=Some(word)` or `"name": "word"`.
fn is_field(line: &str, word: &str) -> bool {
    let (before, _) = around(line, word);
    let name = before
        .trim_end_matches("Some(")
        .trim_end_matches([' ', '"']);
    name.ends_with('=') || name.ends_with("\":")
}

/// The numbers that follow one of the [`EPOCH_LABELS`].
pub(super) fn labeled_epochs(words: &[&str]) -> Vec<Epoch> {
    words
        .windows(2)
        .filter_map(|pair| labeled_epoch(pair[0], pair[1]))
        .collect()
}

fn labeled_epoch(label: &str, number: &str) -> Option<Epoch> {
    if !is_label(label) {
        return None;
    }
    parse_epoch(number)
}

fn is_label(word: &str) -> bool {
    EPOCH_LABELS
        .iter()
        .any(|known| word.eq_ignore_ascii_case(known))
}

/// Returns the epoch in a snapshot's or checkpoint's name. The output of `blob-snapshot blob-id`
/// and `sha256sum` has the epoch only there.
fn epoch_in_path(path: &str) -> Option<Epoch> {
    // `sha256sum --binary` puts `*` before the path.
    let file_name = path.trim_end_matches('/').rsplit(['/', '*']).next()?;
    Some(ArtifactName::parse(file_name)?.epoch)
}
