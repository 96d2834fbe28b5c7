//! Finds the epoch of a line of the reference file, from the text alone.
//!
//! A line has an epoch and a *value*, which is another node's digest or blob ID. A value with the
//! wrong epoch might never be compared, so nothing is guessed. The first form that fits decides:
//!
//! 1. A log line, in which the value is a *field*: `walrus.epoch=11 walrus.blob_id=BLOB_ID`.
//! 2. A row of a table, below the heading `epoch`.
//! 3. The output of `digest`, `blob-id` or `sha256sum`.
//! 4. Any other line, if it has only one number.

use snapshot_file::naming::ArtifactName;
use snapshot_format::Epoch;

use super::table::{EpochColumn, aligned_cells};
use super::word::{Value, around, parse_epoch, parse_value, separates_words, words};

/// In this program's output, a number after one of these words is not an epoch.
const OTHER_LABELS: [&str; 4] = ["version", "line", "size", "rows"];
/// A number before one of these words is not an epoch.
const UNITS: [&str; 7] = ["row", "rows", "bytes", "shards", "peers", "nodes", "votes"];

/// Returns the numbers that could be the epoch of `line`, without repetitions. `column` is the
/// column `epoch` of the file's heading, if there is one.
///
/// A form gives `None` if the line does not fit it, and an empty list if the line has no epoch.
pub(super) fn find_epochs(line: &str, words: &[&str], column: Option<EpochColumn>) -> Vec<Epoch> {
    let mut epochs = in_log(line, words)
        .or_else(|| in_table(line, column?))
        .or_else(|| in_output(line))
        .unwrap_or_else(|| in_text(line, words, column));
    epochs.sort_unstable();
    epochs.dedup();
    epochs
}

/// Form 1: the last field `epoch` before each value. A span in braces can have another epoch.
fn in_log(line: &str, words: &[&str]) -> Option<Vec<Epoch>> {
    let mut epochs = Vec::new();
    let mut last_field = None;
    for pair in words.windows(2).filter(|pair| is_field(line, pair[1])) {
        if pair[0].ends_with("epoch") {
            last_field = Some(pair);
        } else if parse_value(pair[1]).is_some() {
            let field = last_field?;
            let (between, _) = around(around(line, field[1]).1, pair[1]);
            if !is_label(field[0]) || between.contains(['{', '}']) {
                return None;
            }
            epochs.push(parse_epoch(field[1])?);
        }
    }

    let mut values = words.iter().filter(|word| parse_value(word).is_some());
    let is_log = !epochs.is_empty() && values.all(|value| is_field(line, value));
    is_log.then_some(epochs)
}

/// Form 2. Without a number in its own cell, the row has no epoch.
fn in_table(line: &str, column: EpochColumn) -> Option<Vec<Epoch>> {
    let cells = column.cells_of(line)?;
    let in_cell = |cell: &str| in_text(cell, &words(cell), None);
    if cells.first().is_none_or(|cell| in_cell(cell).is_empty()) {
        return Some(Vec::new());
    }
    Some(cells.into_iter().flat_map(in_cell).collect())
}

/// Form 3. Any number in a directory's name is irrelevant.
fn in_output(line: &str) -> Option<Vec<Epoch>> {
    // `sha256sum --binary` puts `*` before the path.
    let line = line.replacen(" *", "  ", 1);
    let is_content = |cell| matches!(parse_value(cell), Some(Value::ContentOrSha256(_)));
    let is_file = |cell| cell == "-" || matches!(parse_value(cell), Some(Value::File(_)));
    let epoch = match aligned_cells(&line)[..] {
        [content, "-", "-", path] if is_content(content) => epoch_in_path(path),
        [content, file, epoch, _, ..] if is_content(content) && is_file(file) => {
            Some(parse_epoch(epoch)?)
        }
        [value, path] if parse_value(value).is_some() => Some(epoch_in_path(path)?),
        _ => return None,
    };
    Some(epoch.into_iter().collect())
}

/// Form 4. `column` is the column `epoch` of a table that the line does not fit.
fn in_text(line: &str, words: &[&str], column: Option<EpochColumn>) -> Vec<Epoch> {
    // A number is `named` if it follows the label `epoch`, or is in a snapshot's name.
    let mut named = Vec::new();
    let mut plain = Vec::new();
    let mut embedded = Vec::new();
    let mut has_epoch_field = false;
    for (index, &word) in words.iter().enumerate() {
        let (before, after) = (&words[..index], &words[index + 1..]);
        let previous = before.last().copied().unwrap_or_default();
        let is_epoch_field = previous.ends_with("epoch") && is_field(line, word);
        match parse_epoch(word) {
            Some(epoch) if is_label(previous) || is_epoch_field => {
                has_epoch_field |= is_epoch_field;
                named.push(epoch);
                // In `Dec 2 alice: epoch 11 BLOB_ID`, the numbers before the label do not matter.
                let precedes_value = after.first().copied().and_then(parse_value).is_some();
                let is_first_value = !before.iter().any(|word| parse_value(word).is_some());
                if precedes_value && is_first_value && starts_clause(line, previous) {
                    plain.clear();
                }
            }
            Some(_) if is_other_number(line, before, word, after) => {}
            Some(epoch) => plain.push((epoch, word)),
            None => match epoch_in_path(word) {
                Some(epoch) => named.push(epoch),
                None => embedded.extend(epochs_inside(word, is_label(previous))),
            },
        }
    }

    // Beside `epoch=11`, a field with another name is not the epoch.
    plain.retain(|(_, word)| !(has_epoch_field && is_field(line, word)));
    let is_allowed = |word| column.is_none_or(|column| column.allows(line, word));
    if named.is_empty() && !plain.iter().any(|&(_, word)| is_allowed(word)) {
        return Vec::new();
    }
    let plain = plain.into_iter().map(|(epoch, _)| epoch);
    plain.chain(named).chain(embedded).collect()
}

/// Whether `label`, a slice of `line`, is not part of a remark, as in `11 after epoch 10 BLOB_ID`.
fn starts_clause(line: &str, label: &str) -> bool {
    let before = around(line, label).0.trim_end_matches([' ', '"']);
    before.ends_with(|c: char| c.is_ascii_digit() || ":,;|\t".contains(c))
}

/// The numbers inside a `word` such as `10/11` or `epoch-11`. They make another number doubtful.
fn epochs_inside(word: &str, follows_label: bool) -> Vec<Epoch> {
    let digits = word.split(|c: char| !c.is_ascii_digit());
    let epochs: Vec<Epoch> = digits.filter_map(parse_epoch).collect();
    let is_range = word.starts_with(|c: char| c.is_ascii_digit())
        && matches!(epochs[..], [first, second] if first.0.checked_add(1) == Some(second.0));
    let is_name = word.to_lowercase().contains("epoch");
    if parse_value(word).is_none() && (follows_label || is_range || is_name) {
        return epochs;
    }
    Vec::new()
}

/// Whether `number`, a slice of `line` between the words `before` and `after`, is clearly not an
/// epoch. This program prints such numbers beside a value. A pasted line without an epoch would
/// otherwise cause no error, and its value would never be compared.
fn is_other_number(line: &str, before: &[&str], number: &str, after: &[&str]) -> bool {
    let is_number = |word: &str| parse_epoch(word).is_some();
    let (text_before, text_after) = around(line, number);

    // `version 1`, `format_version=1` and `--n-shards 10`, but not the cells of `Blue Line,11`.
    let previous = before.last().copied().unwrap_or_default();
    let has_other_label = if is_field(line, number) || previous.starts_with("--") {
        let name = previous.rsplit(['_', '-', '.']).next().unwrap_or_default();
        name == "node" || OTHER_LABELS.contains(&name) || UNITS.contains(&name)
    } else {
        let label = text_before.strip_suffix(' ').unwrap_or_default();
        OTHER_LABELS.contains(&previous.to_lowercase().as_str())
            && label.trim_end_matches(':').ends_with(previous)
    };

    // `3 peers`, `1,234 rows`, `2 of 3`, and the weight of a vote: `667 for BLOB_ID`.
    let after_groups = text_after.trim_start_matches(|c: char| c == ',' || c.is_ascii_digit());
    let is_count = match (before, after) {
        ([.., part, "of"], _) if is_number(part) => true,
        (_, ["of", total, ..]) => is_number(total),
        (_, ["for", value, ..]) => parse_value(value).is_some(),
        (_, [unit, ..]) if text_after.starts_with(' ') => UNITS.contains(unit),
        _ => after_groups.starts_with(" rows"),
    };

    // `09:00:01`, `127.0.0.1:80` and `http://host:80`.
    let is_part = |word: &str| {
        let is_number = word.starts_with(|c: char| c.is_ascii_digit());
        word.starts_with("//") || (is_number && parse_value(word).is_none())
    };
    let left = text_before.strip_suffix(':');
    let right = text_after.strip_prefix(':');
    let left = left.and_then(|text| text.rsplit(separates_words).next());
    let right = right.and_then(|text| text.split(separates_words).next());
    // A browser numbers the copies of a download: `snapshot (1).bin`.
    let is_copy = text_after.starts_with(").bin");
    has_other_label
        || is_count
        || is_copy
        || left.is_some_and(is_part)
        || right.is_some_and(is_part)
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

/// Whether `words` have a number after the label `epoch`.
pub(super) fn has_labeled_epoch(words: &[&str]) -> bool {
    let mut pairs = words.windows(2);
    pairs.any(|pair| is_label(pair[0]) && parse_epoch(pair[1]).is_some())
}

fn is_label(word: &str) -> bool {
    word == "walrus.epoch" || word.eq_ignore_ascii_case("epoch")
}

/// Returns the epoch in a snapshot's or checkpoint's name.
fn epoch_in_path(path: &str) -> Option<Epoch> {
    let file_name = path.trim_end_matches('/').rsplit(['/', '*']).next()?;
    Some(ArtifactName::parse(file_name)?.epoch)
}
