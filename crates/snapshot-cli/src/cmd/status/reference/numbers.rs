//! Finds the numbers in a line of the reference file that could be its epoch.
//!
//! A value under the wrong epoch would never be compared, so a line keeps all of these numbers, and
//! `choice` decides between them.

use snapshot_file::naming::ArtifactName;
use snapshot_format::Epoch;

use super::choice::Epochs;
use super::word::{is_cell_error, parse_value, separates_words, values, words};

/// The characters that separate the columns of a table.
const COLUMN_SEPARATORS: [char; 4] = [',', ';', '|', '\t'];
/// The words that name the epoch. Walrus's log uses the first one.
const EPOCH_LABELS: [&str; 2] = ["walrus.epoch", "epoch"];
/// The words by which our commands say that the number after them is not an epoch.
const OTHER_LABELS: [&str; 4] = ["version", "line", "size", "rows"];
/// The words that say that the number before them is not an epoch.
const UNITS: [&str; 6] = ["rows", "bytes", "shards", "peers", "nodes", "votes"];

/// The column `epoch` of a heading, and the shape of the heading's table.
#[derive(Clone, Copy)]
pub(super) struct EpochColumn {
    position: usize,
    columns: usize,
    has_separators: bool,
    /// The position and the number of columns among the [`aligned_cells`].
    aligned: Option<(usize, usize)>,
}

impl EpochColumn {
    pub(super) fn of(heading: &str) -> Option<Self> {
        let is_epoch = |cell: &str| cell.eq_ignore_ascii_case("epoch");
        let aligned = aligned_cells(heading);
        let aligned_position = aligned.iter().position(|cell| cells(cell).any(is_epoch));
        Some(Self {
            position: cells(heading).position(is_epoch)?,
            columns: cells(heading).count(),
            has_separators: heading.contains(COLUMN_SEPARATORS),
            aligned: aligned_position.map(|position| (position, aligned.len())),
        })
    }

    /// This column's cell in `line`. Counting words would take the 54 of `Studio 54  11  BLOB_ID`.
    fn cell(self, line: &str) -> Option<&str> {
        self.aligned_cell(line)
            .or_else(|| cells(line).nth(self.position))
    }

    /// The cell of an aligned row, if it has an epoch or says that the epoch is missing.
    fn aligned_cell(self, line: &str) -> Option<&str> {
        let (position, columns) = self.aligned?;
        let row = aligned_cells(line);
        if row.len() != columns {
            return None;
        }
        let cell = row[position];
        let is_missing = is_placeholder(cell) || is_cell_error(cell);
        (parse_epoch(cell).is_some() || is_missing).then_some(cell)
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

/// The columns of a table. With separators, they can be empty or contain spaces.
fn cells(line: &str) -> impl Iterator<Item = &str> {
    let cells: Vec<&str> = if line.contains(COLUMN_SEPARATORS) {
        line.split(COLUMN_SEPARATORS).collect()
    } else {
        line.split(' ').filter(|cell| !cell.is_empty()).collect()
    };
    cells.into_iter().map(|cell| cell.trim_matches([' ', '"']))
}

/// The cell in the `column` with the heading `epoch`, or else the numbers that could be the epoch.
pub(super) fn find_epochs(line: &str, words: &[&str], column: Option<EpochColumn>) -> Epochs {
    let mut named = labeled_epochs(words);
    let cell = column.and_then(|column| column.cell(line));
    let in_column = cell
        .filter(|cell| could_be_epoch(line, cell) && is_plain(line, cell))
        .and_then(parse_epoch);

    // Any text has columns between its spaces, so there a label shows that it may not be a row.
    let has_separators = line.contains(COLUMN_SEPARATORS);
    let is_row = has_separators || named.is_empty();
    let is_missing = cell.is_some_and(|cell| cell.is_empty() || is_cell_error(cell));
    if is_row && (in_column.is_some() || is_missing) {
        return Epochs::likeliest_first(in_column);
    }

    let layout = Layout::new(line, words);
    if named.is_empty() {
        named.extend(words.iter().rev().find_map(|word| epoch_in_path(word)));
    }
    if !named.is_empty() {
        return Epochs {
            named: named.iter().copied().collect(),
            has_remark: layout.has_remark(),
            ..layout.epochs_with(named, in_column)
        };
    }

    // People also append lines in other layouts to a table, and comment out its rows.
    let is_comment = words
        .first()
        .is_some_and(|word| word.starts_with('#') && !is_cell_error(word));
    let Some(column) =
        column.filter(|column| column.has_separators == has_separators && !is_comment)
    else {
        return layout.epochs_without_label();
    };
    let in_cell = self::words(cell.unwrap_or_default());
    // Without separators, a title such as `Digests per epoch` looks like a heading.
    let is_in_table = has_separators || cell.is_some_and(is_placeholder);
    let lines_up = cells(line).count() == column.columns || column.aligned_cell(line).is_some();
    if is_in_table && lines_up && values(&in_cell).is_empty() {
        // No other column may stand in for a cell such as `n/a`.
        return Epochs::any_of(parse_epochs(&layout.numbers_in(&in_cell)));
    }
    Epochs {
        is_misaligned: true,
        ..layout.epochs_without_label()
    }
}

/// Whether `cell` stands for a missing value, as `-`, `?` and `n/a` do.
fn is_placeholder(cell: &str) -> bool {
    !cell.contains(char::is_alphanumeric) || cell.eq_ignore_ascii_case("n/a")
}

/// The words of a line, split at its first value.
struct Layout<'a> {
    line: &'a str,
    /// If that value is a field, as in a log, its name is left out.
    before: &'a [&'a str],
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
            before,
            from_values,
        }
    }

    /// The epochs of a line in which a label or a file's name has `named` some.
    fn epochs_with(&self, named: Vec<Epoch>, in_column: Option<Epoch>) -> Epochs {
        // `epoch 10 BLOB_ID, epoch 11 BLOB_ID`
        let has_label_after_value = !labeled_epochs(self.from_values).is_empty();
        if named.len() > 1 && has_label_after_value && values(self.from_values).len() > 1 {
            return Epochs::any_of(named);
        }

        // `epoch 11: BLOB_ID, unlike epoch 10`
        if let [.., label, number] = self.before
            && let Some(epoch) = labeled_epoch(label, number)
        {
            // `11 (previous epoch 10) BLOB_ID`, but also `operator 3 (epoch 11) BLOB_ID`
            if around(self.line, number).1.starts_with(')') {
                let others = parse_epochs(&self.plain_numbers_before());
                return Epochs::likeliest_first([vec![epoch], others].concat());
            }
            return Epochs::likeliest_first([epoch]);
        }

        let mut epochs = named;
        epochs.extend(in_column);
        epochs.extend(self.epochs_after());

        // `11 BLOB_ID until epoch 12` looks like `3 BLOB_ID in epoch 11`.
        if let [number] = self.numbers_before()[..]
            && let Some(epoch) = parse_epoch(number)
            && !is_field(self.line, number)
            && !starts_with_node(self.line, number)
        {
            let is_at_edge = [self.before.first(), self.before.last()].contains(&Some(&number));
            let is_alone = parse_epochs(self.before).len() == 1;
            if is_at_edge && is_alone && is_plain(self.line, number) {
                epochs.insert(0, epoch);
            } else if is_at_edge || self.is_cell(number) {
                epochs.push(epoch);
            }
        }
        Epochs::likeliest_first(epochs)
    }

    /// Whether a label after the value stands among other words, unlike in `BLOB_ID epoch 11`.
    fn has_remark(&self) -> bool {
        let words_after = self
            .from_values
            .iter()
            .filter(|word| parse_value(word).is_none());
        words_after.count() > 2 && !labeled_epochs(self.from_values).is_empty()
    }

    fn epochs_without_label(&self) -> Epochs {
        let before = self.numbers_before();
        let after = self.epochs_after();
        let all = [parse_epochs(&before), after.clone()].concat();
        match before[..] {
            // `BLOB_ID node-b 11`
            [] if after.is_empty() => {
                Epochs::likeliest_first(parse_epochs(&self.numbers_in(self.from_values)))
            }
            // `BLOB_ID 11 4679`
            [] => Epochs::likeliest_first(after),
            // `node 3: BLOB_ID 11`
            [only] if starts_with_node(self.line, only) && !after.is_empty() => {
                Epochs::likeliest_first(after)
            }
            // `11,BLOB_ID,4679`
            [only] if is_plain(self.line, only) && !is_item_number(self.line, only) => {
                Epochs::likeliest_first(all)
            }
            // `3 11 BLOB_ID`; and `11. BLOB_ID 4679` looks like `3. BLOB_ID 11`.
            _ => Epochs::any_of(all),
        }
    }

    fn numbers_in(&self, words: &[&'a str]) -> Vec<&'a str> {
        let mut numbers = words.to_vec();
        numbers.retain(|word| could_be_epoch(self.line, word));
        numbers
    }

    fn plain_numbers_before(&self) -> Vec<&'a str> {
        let mut numbers = self.numbers_in(self.before);
        numbers.retain(|word| is_plain(self.line, word));
        numbers
    }

    /// The numbers before the value. One with a name counts only if none is plain.
    fn numbers_before(&self) -> Vec<&'a str> {
        let plain = self.plain_numbers_before();
        if plain.is_empty() {
            return self.numbers_in(self.before);
        }
        plain
    }

    /// The numbers that stand as in `BLOB_ID 11` or `BLOB_ID,node-b,11`.
    fn epochs_after(&self) -> Vec<Epoch> {
        let mut epochs = Vec::new();
        let mut follows_value = false;
        for &word in self.from_values {
            let is_candidate = could_be_epoch(self.line, word) && is_plain(self.line, word);
            match parse_epoch(word) {
                Some(epoch) if is_candidate && (follows_value || self.is_cell(word)) => {
                    epochs.push(epoch);
                }
                // `digest` prints this in place of a database's file digest.
                None if word == "-" => {}
                _ => follows_value = parse_value(word).is_some(),
            }
        }
        epochs
    }

    fn is_cell(&self, word: &str) -> bool {
        self.line.contains(COLUMN_SEPARATORS) && cells(self.line).any(|cell| cell == word)
    }
}

/// Whether `number`, a slice of `line`, numbers an item of a list, as in `3. BLOB_ID`.
fn is_item_number(line: &str, number: &str) -> bool {
    let (before, after) = around(line, number);
    before.trim().is_empty() && after.starts_with(['.', ')'])
}

/// Whether `number`, a slice of `line`, stands as in `node 3 has BLOB_ID`.
fn starts_with_node(line: &str, number: &str) -> bool {
    around(line, number).0.trim().eq_ignore_ascii_case("node")
}

/// Whether `number`, a slice of `line`, has no name. Even with one it can be the epoch, as in
/// `snapshot_epoch=11` and `Staking Node 11 BLOB_ID`.
fn is_plain(line: &str, number: &str) -> bool {
    let previous = last_word(around(line, number).0);
    !is_field(line, number) && !previous.eq_ignore_ascii_case("node")
}

/// Whether `word`, a slice of `line`, is a number that the text around it does not explain. A line
/// without an epoch must be an error, or its value would never be compared.
fn could_be_epoch(line: &str, word: &str) -> bool {
    if parse_epoch(word).is_none() {
        return false;
    }
    let (before, after) = around(line, word);
    !has_other_label(line, word) && !is_count(before, after) && !is_part_of_number(before, after)
}

/// Whether `number` stands as in `version 1`, `format_version=1` or `--n-shards 10`.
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

pub(super) fn parse_epoch(word: &str) -> Option<Epoch> {
    // A spreadsheet may write 11 as 11.0.
    let digits = word.strip_suffix(".0").unwrap_or(word);
    // A longer word is a digest that happens to begin with zeros.
    if digits.len() > 10 {
        return None;
    }
    digits.parse().ok().map(Epoch)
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

/// The text before and after `word`, which is a slice of `line`.
fn around<'a>(line: &'a str, word: &str) -> (&'a str, &'a str) {
    let start = word.as_ptr().addr() - line.as_ptr().addr();
    (&line[..start], &line[start + word.len()..])
}

/// The numbers that follow one of the [`EPOCH_LABELS`].
pub(super) fn labeled_epochs(words: &[&str]) -> Vec<Epoch> {
    words
        .windows(2)
        .filter_map(|pair| labeled_epoch(pair[0], pair[1]))
        .collect()
}

fn labeled_epoch(label: &str, number: &str) -> Option<Epoch> {
    if !EPOCH_LABELS
        .iter()
        .any(|known| label.eq_ignore_ascii_case(known))
    {
        return None;
    }
    parse_epoch(number)
}

/// `blob-id` and `sha256sum` print the epoch only as a part of the path.
fn epoch_in_path(path: &str) -> Option<Epoch> {
    // `sha256sum --binary` puts `*` before the path.
    let file_name = path.trim_end_matches('/').rsplit(['/', '*']).next()?;
    Some(ArtifactName::parse(file_name)?.epoch)
}
