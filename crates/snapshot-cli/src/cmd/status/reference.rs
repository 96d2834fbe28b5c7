//! Reads the reference file (`docs/operations.md`, "The reference file"). People paste it together
//! from logs, chats and spreadsheets. A line that cannot be understood is an error.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use snapshot_file::naming::ArtifactName;
use snapshot_format::{BlobId, ContentDigest, Digest, Epoch};
use snapshot_trust::plain_text;

use crate::decimal;
use crate::error::{CliError, Result};
use crate::file_kind::{FileKind, WrongKind, read_limited};
use crate::hint::advice_on_access;
use crate::output::Escaped;

/// The maximum size in bytes: enough for 100 nodes and 2,000 epochs.
const MAX_SIZE: usize = 16 << 20;
/// The maximum number of invalid lines that are reported.
const MAX_ERRORS: usize = 10;

/// The characters other than white space that separate words.
const PUNCTUATION: &str = ",;:|\"'=()[]{}<>`";
/// The characters that separate the columns of a table.
const COLUMN_SEPARATORS: [char; 4] = [',', ';', '|', '\t'];

#[derive(Clone, Copy)]
pub(super) enum Value {
    Blob(BlobId),
    Content(ContentDigest),
    File(Digest),
}

pub(super) struct Entry {
    pub(super) epoch: Epoch,
    pub(super) value: Value,
    /// The name of the file, and the number of the line.
    pub(super) line: String,
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) entries: Vec<Entry>,
    /// Why the file, or some of its lines, cannot be read.
    pub(super) errors: Vec<CliError>,
}

/// What one line has.
enum Line {
    Ignored,
    /// A title or the heading of a table, with the position of the column `epoch`.
    Heading(Option<usize>),
    Values(Epoch, Vec<Value>),
    Invalid(Problem),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Problem {
    NoEpochWithDigest,
    Mistyped,
    SeveralNumbers,
}

impl Problem {
    const fn text(self) -> &'static str {
        match self {
            Self::NoEpochWithDigest => {
                "has no epoch with a digest: write the epoch and then a blob ID or the first \
                 digest from `blob-snapshot digest`"
            }
            Self::Mistyped => "has an invalid digest or blob ID: copy it again",
            Self::SeveralNumbers => {
                "has several numbers that could be the epoch: add the heading `epoch` above its \
                 column"
            }
        }
    }
}

/// Reads the file at `path`, which the option or variable `setting` names.
pub(super) fn read(path: &Path, setting: &str) -> Contents {
    let failure = |error| Contents {
        entries: Vec::new(),
        errors: vec![error],
    };
    let read = File::open(path).and_then(|file| read_limited(file, MAX_SIZE, FileKind::Reference));
    let bytes = match read {
        Ok(bytes) => bytes,
        Err(error) => return failure(unreadable(path, setting, &error)),
    };

    let contents = parse(&bytes, path);
    let wrong_kind = WrongKind::new(path, FileKind::of_bytes(&bytes), FileKind::Reference);
    if contents.entries.is_empty() && wrong_kind.is_some() {
        return failure(CliError::usage("").or_wrong_kind(wrong_kind));
    }
    contents
}

fn unreadable(path: &Path, setting: &str, error: &io::Error) -> CliError {
    let name = path.display();
    let message = match error.kind() {
        ErrorKind::NotFound | ErrorKind::IsADirectory => {
            format!("there is no file {name}, so nothing is compared: check {setting}")
        }
        _ => format!("{name} cannot be read, so nothing is compared: {error}"),
    };
    let advice = match error.kind() {
        ErrorKind::FileTooLarge => "remove old epochs from it".to_owned(),
        kind => advice_on_access(path, kind),
    };

    let failure = CliError::new("trust", message).advise(advice);
    if path.is_file() {
        return failure.expecting(path, FileKind::Reference);
    }
    failure
}

fn parse(bytes: &[u8], path: &Path) -> Contents {
    // UTF-16 may have no byte order mark, and files that were concatenated have several.
    let text = String::from_utf8_lossy(&plain_text(bytes))
        .replace(['\0', '\u{feff}', '\u{fffd}'], "")
        .replace("\r\n", "\n");

    let mut contents = Contents::default();
    let mut epoch_column = None;
    for (line, number) in text.split(['\r', '\n']).zip(1_u32..) {
        let name = || format!("{}, line {number}", Escaped(path.display()));
        let has_entries = !contents.entries.is_empty();
        match classify(line, epoch_column, has_entries) {
            Line::Ignored => {}
            Line::Heading(column) => epoch_column = column.or(epoch_column),
            Line::Values(epoch, values) => {
                for value in values {
                    let line = name();
                    contents.entries.push(Entry { epoch, value, line });
                }
            }
            Line::Invalid(_) if contents.errors.len() >= MAX_ERRORS => {}
            Line::Invalid(problem) => {
                // Only a file with entries is known to be a reference. Another may hold secrets.
                let quote = if has_entries {
                    format!("\"{}\"", Escaped(format!("{line:.200}")))
                } else {
                    "this line".to_owned()
                };
                let message = format!("{}: {quote} {}, or put # before it", name(), problem.text());
                contents.errors.push(CliError::usage(message));
            }
        }
    }
    contents
}

/// Headings can come only before the first entry, so `has_entries` rules them out.
fn classify(line: &str, epoch_column: Option<usize>, has_entries: bool) -> Line {
    let words = words(line);
    let Some(first_word) = words.first() else {
        return Line::Ignored;
    };
    let values = values(&words);
    let epoch = find_epoch(line, &words, epoch_column);

    // A spreadsheet has an error such as #N/A in place of an epoch that it could not compute.
    let lacks_only_epoch = !values.is_empty() && epoch == Err(Problem::NoEpochWithDigest);
    if first_word.starts_with('#') && !lacks_only_epoch {
        return Line::Ignored;
    }

    if values.is_empty() {
        let column = cells(line).position(|cell| cell.eq_ignore_ascii_case("epoch"));
        let names_column = column.is_some() && labeled_epoch(&words).is_none();
        let is_title = !line.contains(|c: char| c.is_ascii_digit());
        if !has_entries && (names_column || is_title) {
            return Line::Heading(column);
        }
        return Line::Invalid(Problem::NoEpochWithDigest);
    }

    if words.iter().any(|word| is_mistyped(word)) {
        return Line::Invalid(Problem::Mistyped);
    }
    match epoch {
        Ok(epoch) => Line::Values(epoch, values),
        Err(problem) => Line::Invalid(problem),
    }
}

/// The words before a comment. `#N/A` and the other errors of spreadsheets do not start one.
fn words(line: &str) -> Vec<&str> {
    let starts_comment = |word: &str| {
        let rest = word.strip_prefix('#');
        rest.is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_uppercase()))
    };
    line.split(|c: char| c.is_whitespace() || PUNCTUATION.contains(c))
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| !word.is_empty())
        .take_while(|word| !starts_comment(word))
        .collect()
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
    let mut values: Vec<Value> = words.iter().filter_map(|word| parse_value(word)).collect();
    // `digest` prints the file digest too, which differs between the framings of the same rows.
    if values
        .iter()
        .any(|value| matches!(value, Value::Content(_)))
    {
        values.retain(|value| !matches!(value, Value::File(_)));
    }
    values
}

/// The length of a word says which kind of value it is.
fn parse_value(word: &str) -> Option<Value> {
    let lower = word.to_ascii_lowercase();
    let hex = lower.strip_prefix("0x").unwrap_or(&lower);
    match hex.len() {
        16 => hex.parse().ok().map(Value::File),
        64 => hex.parse().ok().map(Value::Content),
        65.. => decimal::parse(word).ok().map(Value::Blob),
        _ => word.parse().ok().map(Value::Blob),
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

/// The epoch of a line. `column` is the position of the heading `epoch`.
fn find_epoch(line: &str, words: &[&str], column: Option<usize>) -> Result<Epoch, Problem> {
    let cell = column.and_then(|column| cells(line).nth(column));
    if let Some(epoch) = cell.and_then(parse_epoch) {
        return Ok(epoch);
    }

    let before_values: Vec<Epoch> = words
        .iter()
        .take_while(|word| parse_value(word).is_none())
        .filter_map(|word| parse_epoch(word))
        .collect();
    match before_values[..] {
        [only] => Ok(only),
        [] => words
            .iter()
            .find_map(|word| parse_epoch(word))
            .or_else(|| epoch_in_path(words.last()?))
            .ok_or(Problem::NoEpochWithDigest),
        _ => labeled_epoch(words).ok_or(Problem::SeveralNumbers),
    }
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

/// The number after the word `epoch`.
fn labeled_epoch(words: &[&str]) -> Option<Epoch> {
    let label = words
        .iter()
        .position(|word| word.eq_ignore_ascii_case("epoch"))?;
    parse_epoch(words.get(label + 1)?)
}

/// `blob-id` prints the epoch only as a part of the path.
fn epoch_in_path(path: &str) -> Option<Epoch> {
    let file_name = path.rsplit('/').next()?;
    Some(ArtifactName::parse(file_name)?.epoch)
}
