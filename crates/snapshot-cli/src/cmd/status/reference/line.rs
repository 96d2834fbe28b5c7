//! Finds the epoch and the digests or blob IDs in one line of the reference file.
//!
//! The line has no fixed syntax. Its words are recognized by their shape, and all others are
//! skipped. Each of these lines gives a value for epoch 11:
//!
//! ```text
//! 11 BLOB_ID
//! CONTENT_DIGEST  FILE_DIGEST  11  snapshot.bin      from `blob-snapshot digest`
//! BLOB_ID  db/snapshot_epoch_11.bin                  from `blob-snapshot blob-id`
//! 12:00:05 INFO epoch=11 blob_id=BLOB_ID             from a log
//! node-b,7,11,BLOB_ID                                below a heading whose third column is `epoch`
//! ```
//!
//! A value under the wrong epoch would never be compared, so a line keeps every number that could
//! be its epoch, and `choice` decides between them.
//!
//! `#` starts a comment, but a spreadsheet also writes errors such as `#N/A` into cells, in the
//! user's language. A value after such an error must not be lost. So `#` directly before a word in
//! capital letters is treated with care:
//!
//! ```text
//! 11 BLOB_ID #Any text       a comment
//! 11 #NV BLOB_ID             an empty cell; the value counts
//! #N/A 11 BLOB_ID            an empty cell, because `/`, `!` or `?` show that it is an error
//! #OLD 10 BLOB_ID            a comment, because the line is complete without its first word
//! #NV BLOB_ID                invalid, because the first word may have replaced the epoch
//! ```

use std::ops::Range;

use snapshot_file::naming::ArtifactName;
use snapshot_format::{BlobId, ContentDigest, Digest, Epoch};

use super::choice::Epochs;
use crate::input::parse_pasted_blob_id;

/// The longest line in bytes: enough for the digests of 200 nodes. The time to find the epoch can
/// grow with the square of the length.
const MAX_LEN: usize = 16 << 10;
/// The characters other than white space that separate words.
const PUNCTUATION: &str = ",;:|\"'=()[]{}<>`";
/// The characters that separate the columns of a table.
const COLUMN_SEPARATORS: [char; 4] = [',', ';', '|', '\t'];
/// The words that name the epoch. Walrus's log uses the first one.
const EPOCH_LABELS: [&str; 2] = ["walrus.epoch", "epoch"];
/// The ends of the names of fields whose values only look like a digest or a blob ID.
const OTHER_IDS: [&str; 4] = ["object_id", "event", "tx_digest", "TransactionDigest"];
/// The words by which our commands say that the number after them is not an epoch.
const OTHER_LABELS: [&str; 4] = ["version", "line", "size", "rows"];
/// The words that say that the number before them is not an epoch.
const UNITS: [&str; 6] = ["rows", "bytes", "shards", "peers", "nodes", "votes"];
/// How our commands mark the digests and IDs of anything but a complete snapshot.
const OTHER_SUBJECTS: [&str; 6] = [
    "of invalid blobs",
    "the invalid blob",
    "found invalid in",
    ".invalid-blobs",
    " chunk ",
    ".chunk-",
];
/// The years 2020 to 2049, in microseconds since 1970.
const TIMES: Range<u64> = 1_577_836_800_000_000..2_524_608_000_000_000;

#[derive(Clone, Copy)]
pub(crate) enum Value {
    Blob(BlobId),
    Content(ContentDigest),
    File(Digest),
}

/// What one line has.
pub(super) enum Line {
    /// An empty line or a comment.
    Ignored,
    /// A title or the heading of a table, which may have a column `epoch`.
    Heading(Option<EpochColumn>),
    Values(Epochs, Vec<Value>),
    Invalid(Problem),
}

/// The column `epoch` of a heading, and the shape of the heading's table.
#[derive(Clone, Copy)]
pub(super) struct EpochColumn {
    position: usize,
    columns: usize,
    has_separators: bool,
}

impl EpochColumn {
    fn of(heading: &str) -> Option<Self> {
        Some(Self {
            position: cells(heading).position(|cell| cell.eq_ignore_ascii_case("epoch"))?,
            columns: cells(heading).count(),
            has_separators: heading.contains(COLUMN_SEPARATORS),
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Problem {
    NoEpochWithDigest,
    Mistyped,
    SeveralNumbers,
    OtherSubject,
    TooLong,
}

impl Problem {
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::NoEpochWithDigest => {
                "has no epoch with a digest: write the epoch and then a blob ID or the first \
                 digest from `blob-snapshot digest`"
            }
            Self::Mistyped => "has an invalid digest or blob ID: copy it again",
            Self::SeveralNumbers => {
                "has several numbers that could be the epoch: write `epoch N` directly before the \
                 value, start the file with a heading that names the column `epoch`"
            }
            Self::TooLong => "is longer than the limit of 16 KiB: split it",
            Self::OtherSubject => {
                "is about invalid blobs or a chunk, not about a complete snapshot: remove it"
            }
        }
    }
}

/// Classifies `line`. `epoch_column` comes from an earlier heading, and
/// `has_entries` says whether an earlier line had values.
pub(super) fn classify(line: &str, epoch_column: Option<EpochColumn>, has_entries: bool) -> Line {
    let words = without_other_ids(&words(line));
    let Some(first_word) = words.first() else {
        return Line::Ignored;
    };
    if line.len() > MAX_LEN {
        return Line::Invalid(Problem::TooLong);
    }
    let values = values(&words);
    let epochs = find_epochs(line, &words, epoch_column);

    if is_commented_out(first_word, &values, &epochs) {
        return Line::Ignored;
    }

    if words.iter().any(|word| is_mistyped(word)) {
        return Line::Invalid(Problem::Mistyped);
    }
    if values.is_empty() {
        return classify_without_values(line, &words, has_entries);
    }
    if has_other_subject(&words) {
        return Line::Invalid(Problem::OtherSubject);
    }
    // Commands print this placeholder for a database whose epoch is not given.
    let is_placeholder = epochs.possible.contains(&Epoch(0)) && line.contains("(epoch 0,");
    if epochs.possible.is_empty() || is_placeholder {
        return Line::Invalid(Problem::NoEpochWithDigest);
    }
    Line::Values(epochs, values)
}

fn has_other_subject(words: &[&str]) -> bool {
    // After `11 BLOB_ID`, the rest is somebody's remark.
    if let [epoch, value, ..] = words
        && parse_epoch(epoch).is_some()
        && parse_value(value).is_some()
    {
        return false;
    }
    let text = words.join(" ");
    OTHER_SUBJECTS.iter().any(|subject| text.contains(subject))
}

/// Whether a line whose `first_word` may be an error of a spreadsheet is a comment after all.
fn is_commented_out(first_word: &str, values: &[Value], epochs: &Epochs) -> bool {
    if !first_word.starts_with('#') {
        return false;
    }
    if values.is_empty() {
        return true;
    }

    let may_have_replaced_epoch = epochs.possible.is_empty();
    !is_cell_error(first_word) && !may_have_replaced_epoch
}

/// Whether `word` is certainly an error of a spreadsheet, such as `#N/A`, `#REF!` or `#NAME?`.
fn is_cell_error(word: &str) -> bool {
    word.starts_with('#') && word.contains(['/', '!', '?']) && word == word.to_uppercase()
}

/// A line without values must be a title or a heading, and must come before the first entry.
fn classify_without_values(line: &str, words: &[&str], has_entries: bool) -> Line {
    let column = EpochColumn::of(line);
    // "epoch 11" is an entry whose value is missing.
    let is_heading = column.is_some() && labeled_epochs(words).is_empty();
    let is_title = !line.contains(|c: char| c.is_ascii_digit());

    if !has_entries && (is_heading || is_title) {
        return Line::Heading(column);
    }
    Line::Invalid(Problem::NoEpochWithDigest)
}

/// The words before a comment. `#N/A` and the other errors of spreadsheets do not start one.
fn words(line: &str) -> Vec<&str> {
    let is_in_capitals = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_uppercase()) && !text.contains(char::is_lowercase)
    };
    let starts_comment = |word: &str| {
        word.strip_prefix('#')
            .is_some_and(|rest| !is_in_capitals(rest))
    };
    line.split(separates_words)
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| !word.is_empty())
        .take_while(|word| !starts_comment(word))
        .collect()
}

fn separates_words(c: char) -> bool {
    c.is_whitespace() || PUNCTUATION.contains(c)
}

/// Drops each word that follows the name of one of the [`OTHER_IDS`], if it could be a value.
fn without_other_ids<'a>(words: &[&'a str]) -> Vec<&'a str> {
    let mut kept = Vec::new();
    let mut previous = "";
    for &word in words {
        let follows_name = OTHER_IDS.iter().any(|name| previous.ends_with(name));
        let resembles_value = || parse_value(word).is_some() || is_mistyped(word);
        if !(follows_name && resembles_value()) {
            kept.push(word);
        }
        previous = word;
    }
    kept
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

fn values(words: &[&str]) -> Vec<Value> {
    // Any number of 16 digits looks like a file digest. It counts only if the line has no other
    // value.
    let is_long_number = |word: &str| word.len() == 16 && word.parse::<u64>().is_ok();
    let certain = words.iter().filter(|word| !is_long_number(word));
    let mut values: Vec<Value> = certain.filter_map(|word| parse_value(word)).collect();
    if values.is_empty() {
        values = words.iter().filter_map(|word| parse_value(word)).collect();
    }

    // `digest` prints the file digest too, which differs between the framings of the same rows.
    let is_content = |value: &Value| matches!(value, Value::Content(_));
    if values.iter().any(is_content) {
        values.retain(|value| !matches!(value, Value::File(_)));
    }
    values
}

/// The length of a word says which kind of value it is.
fn parse_value(word: &str) -> Option<Value> {
    let lower = word.to_ascii_lowercase();
    let hex = lower.strip_prefix("0x").unwrap_or(&lower);
    match hex.len() {
        16 if word.parse().is_ok_and(|number| TIMES.contains(&number)) => None,
        16 => hex.parse().ok().map(Value::File),
        64 => hex.parse().ok().map(Value::Content),
        // The chain shows a blob ID as a decimal number, and Walrus's tools show it in Base64.
        _ if matches!(word.chars().count(), 43 | 65..) => {
            parse_pasted_blob_id(word).ok().map(Value::Blob)
        }
        _ => None,
    }
}

/// Whether `word` is a digest or a blob ID with a few characters too many or too few.
fn is_mistyped(word: &str) -> bool {
    let hex = word.strip_prefix("0x").unwrap_or(word);
    let is_hex = hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    match hex.len() {
        // A file digest has 16 digits. A word of only decimal digits is more likely a time or size.
        14 | 15 | 17 | 18 => is_hex && hex.parse::<u64>().is_err(),
        // A blob ID has 43 characters.
        40..=44 => {
            let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            let has_both_cases = word != word.to_lowercase() && word != word.to_uppercase();
            has_both_cases && word.bytes().all(is_base64) && word.parse::<BlobId>().is_err()
        }
        // A content digest has 64 digits.
        48..=63 | 65..=69 => is_hex,
        _ => false,
    }
}

/// The cell in the `column` with the heading `epoch`, or else the numbers that could be the epoch.
fn find_epochs(line: &str, words: &[&str], column: Option<EpochColumn>) -> Epochs {
    let mut named = labeled_epochs(words);
    let cell = column.and_then(|column| cells(line).nth(column.position));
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
    if is_in_table && cells(line).count() == column.columns && values(&in_cell).is_empty() {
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

fn parse_epoch(word: &str) -> Option<Epoch> {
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
fn labeled_epochs(words: &[&str]) -> Vec<Epoch> {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Classifies `line`, with a blob ID in place of `@`.
    fn classified(line: &str) -> Line {
        let id = "CCY2Fy53ovbxPXTl9mFw3t6jDpG8YT6mJwTDyMVSU2w";
        classify(&line.replace('@', id), None, false)
    }

    fn assert_blob_id_of_epoch_11(line: &str) {
        let Line::Values(epochs, values) = classified(line) else {
            panic!("no values in {line}");
        };
        assert_eq!(epochs.certain(), Some(Epoch(11)), "{line}");
        assert!(matches!(values[..], [Value::Blob(_)]), "{line}");
    }

    #[test]
    fn reference_takes_no_other_number_of_a_log_for_the_epoch_or_a_digest() {
        for line in [
            "INFO blob_id=@ size=41207 epoch=11",
            "INFO rows=318 blob_id=@ walrus.epoch=11",
            "2026-12-26T09:00:01Z INFO blob_id=@ epoch=11",
            "INFO change{epoch=12}: encoded walrus.epoch=11 walrus.blob_id=@",
            "INFO event{walrus.epoch=10}: encoded walrus.epoch=11 walrus.blob_id=@",
            "tx=Some(TransactionDigest(ieAGkWat6FptnDaRqMFLnov712trAgWYHFNoBFPjp7A)) epoch=11 b=@",
            "new epoch began rows=318 blob_id=@ epoch=11",
            r#"rows=318 blob_id=@ epoch="11""#,
            "rows=318,blob_id=@,epoch=11",
            r#"{"rows": 318, "blob_id": "@", "epoch": 11}"#,
            "@ with 318 rows in epoch 11",
            "@, 318 rows, epoch 11",
            "node 3 has @ in epoch 11",
            "node 3: @ (epoch 11)",
            "epoch 11: blob ID @, format version 1, 1,234,567 rows",
            "11 blob ID @, format version 1, 318 rows",
            "@  copy 2 of/snapshot_epoch_11.bin",
            "@ *snapshot_epoch_11.bin",
            "11 @ 09:00",
            "node1:11:@",
            "@,node-b,11",
            "node-b,11,agreed,@",
            "11 @ 1799000000000000",
            "1799000000000000,11,@",
            &format!("epoch=11 blob_id=@ object_id=0x{}", "ab".repeat(32)),
            "sui.tx_digest=4QpVzX8m7CkYh2RtN5bWd3JfLs9GaEu6HyTqKcPxMnBv epoch=11 blob_id=@",
        ] {
            assert_blob_id_of_epoch_11(line);
        }
    }

    #[test]
    fn reference_ignores_the_epoch_of_a_remark() {
        for line in [
            "11 @ # epoch=10 differed",
            "11,@,# epoch=10 agreed",
            &format!("11 @ #Was {}", "ab".repeat(32)),
            "11,b=@,# epoch=10 agreed",
            "epoch 11: @ (the log had walrus.epoch=10)",
            "epoch 10 was fine, here is epoch=11 blob_id=@",
        ] {
            assert_blob_id_of_epoch_11(line);
        }
    }

    #[test]
    fn reference_reads_the_only_number_wherever_it_stands() {
        for line in [
            "11. @",
            "11) @",
            "Staking Node 11 @",
            "my node: 11 @",
            "11 for node-b @",
            "11 of node-b: @",
            "snapshot_epoch=11 blob_id=@",
            r#"{"blob_id": "@", "e": 11, "size_bytes": 4679}"#,
            r#"{"walrus.epoch":11,"format_version":2,"invalid_blob":"Some(2)","digest":"@"}"#,
            "2026-12-30 11 node-b @",
            "node-c: 11 -> @",
            "@ node-b 11",
            "node 3 11 @",
            "node 3 @ 11",
            "11 @ and the same list of invalid blobs",
        ] {
            assert_blob_id_of_epoch_11(line);
        }
    }

    #[test]
    fn reference_keeps_each_number_that_could_be_the_epoch() {
        for (line, likely, possible) in [
            ("11,@,4679", Some(11), [11, 4679]),
            ("11 @ 30 Dec 2026", Some(11), [11, 30]),
            ("epoch 11 node-b @ 4679", Some(11), [11, 4679]),
            ("4679 INFO epoch=11 rows=3 b=@", Some(11), [11, 4679]),
            ("@ 11 same as before epoch 12", Some(12), [11, 12]),
            ("3 @ in epoch 11", Some(3), [3, 11]),
            ("11 @ replaced at epoch=12", Some(11), [11, 12]),
            ("11 b=@ size=1234 until epoch 12", Some(11), [11, 12]),
            ("11 blob_id=@ (epoch=10 agreed)", Some(11), [10, 11]),
            ("11,node-b,b=@,since epoch=10", Some(11), [10, 11]),
            ("node-b,11,@,restored in epoch 5", Some(11), [5, 11]),
            ("- 11 @ until epoch 12", Some(11), [11, 12]),
            ("1. @ snapshot_epoch_11.bin", Some(1), [1, 11]),
            ("11 (was epoch 10) @", Some(10), [10, 11]),
            ("3,@,11", Some(3), [3, 11]),
            ("@ 3 11", Some(3), [3, 11]),
            ("unlike epoch 10, epoch 11 has @", Some(10), [10, 11]),
            ("epoch 10 @, epoch 11 @", None, [10, 11]),
            ("3 11 @", None, [3, 11]),
            ("3. @ 11", None, [3, 11]),
            ("Staking Node: 11 @ 4679", None, [11, 4679]),
        ] {
            let Line::Values(epochs, _) = classified(line) else {
                panic!("no values in {line}");
            };
            assert_eq!(epochs.likely, likely.map(Epoch), "{line}");
            assert_eq!(epochs.possible, possible.map(Epoch).into(), "{line}");
        }
    }

    #[test]
    fn reference_rejects_a_line_that_it_would_have_to_guess() {
        for (line, problem) in [
            ("@ (epoch 0, 36 rows)", Problem::NoEpochWithDigest),
            ("@ (3 peers)", Problem::NoEpochWithDigest),
            ("@ 3 of 5", Problem::NoEpochWithDigest),
            ("format_version=2 digest=@", Problem::NoEpochWithDigest),
            ("node=3 blob_id=@", Problem::NoEpochWithDigest),
            (
                "blob ID @, format version 1, 318 rows",
                Problem::NoEpochWithDigest,
            ),
            (
                "blob ID @, format version 2, 1,002,003 rows",
                Problem::NoEpochWithDigest,
            ),
            ("format version 1, @", Problem::NoEpochWithDigest),
            ("event          @:1", Problem::NoEpochWithDigest),
            ("     7 for @", Problem::NoEpochWithDigest),
            (
                "http://localhost:8 has the blob ID @",
                Problem::NoEpochWithDigest,
            ),
            (
                "reference, line 2 has the blob ID @",
                Problem::NoEpochWithDigest,
            ),
            (
                "blob ID @ (listed by 2 of 3 peers)",
                Problem::NoEpochWithDigest,
            ),
            (
                "--expect-blob-id=@ --n-shards 10",
                Problem::NoEpochWithDigest,
            ),
            ("2026-12-26T09:05 @", Problem::NoEpochWithDigest),
            ("11,,1799000000000001", Problem::NoEpochWithDigest),
            ("11 @x", Problem::Mistyped),
            (&"1,".repeat(MAX_LEN), Problem::TooLong),
        ] {
            let is_rejected = matches!(classified(line), Line::Invalid(it) if it == problem);
            assert!(is_rejected, "{line}");
        }
    }

    #[test]
    fn reference_neither_loses_nor_guesses_a_row_with_a_cell_error() {
        assert_blob_id_of_epoch_11("#N/A,11,@");
        assert_blob_id_of_epoch_11("#REF!;11;@");
        assert_blob_id_of_epoch_11("11 #NV @");
        for comment in ["#Old 11 @", "#OLD 11 @", "#Node-b @"] {
            assert!(matches!(classified(comment), Line::Ignored), "{comment}");
        }

        let comment = format!("#OLD 10 {}", "ab".repeat(32));
        assert!(matches!(
            classify(&comment, EpochColumn::of("epoch id size"), false),
            Line::Ignored
        ));

        for epoch in ["", "#N/A", "n/a", "-", "e11"] {
            let row = format!("node-b,7,{epoch},{}", "ab".repeat(32));
            let line = classify(&row, EpochColumn::of("name,size,epoch,id"), false);
            assert!(
                matches!(line, Line::Invalid(Problem::NoEpochWithDigest)),
                "{row}"
            );
        }
    }
}
