//! Reads the reference file (`docs/operations.md`, "The reference file"). A line that cannot be understood is an error.

use std::fs::File;
use std::io::ErrorKind;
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

const NO_DIGEST: &str = "has no epoch with a digest: write the epoch and then a blob ID or the first digest from `blob-snapshot digest`";

#[derive(Clone, Copy)]
pub(crate) enum Id {
    Blob(BlobId),
    Content(ContentDigest),
    File(Digest),
}

/// An epoch, a value of its snapshot, and the name of the line that has them.
type Entry = (Epoch, Id, String);

/// The entries of the file at `path`, which `setting` names, and the errors of its other lines.
pub(crate) fn read(path: &Path, setting: &str) -> Result<(Vec<Entry>, Vec<CliError>)> {
    let (mut entries, mut errors, mut column) = (Vec::new(), Vec::new(), None);
    let bytes = bytes(path, setting)?;
    // UTF-16 may have no byte order mark, and files that were concatenated have several.
    let text =
        String::from_utf8_lossy(&plain_text(&bytes)).replace(['\0', '\u{feff}', '\u{fffd}'], "");
    for (line, number) in text.replace("\r\n", "\n").split(['\r', '\n']).zip(1_u32..) {
        let source = format!("{}, line {number}", Escaped(path.display()));
        let words = words(line);
        let ids = ids(&words);
        let epoch = epoch(line, &words, column);
        let heading = cells(line).position(|cell| cell.eq_ignore_ascii_case("epoch"));
        let is_heading = heading.is_some() && labeled(&words).is_none()
            || !line.contains(|c: char| c.is_ascii_digit());
        // A spreadsheet has an error such as #N/A in place of an epoch that it could not compute.
        let lacks_epoch = !ids.is_empty() && epoch == Err(NO_DIGEST);
        let problem = match (words.first(), epoch) {
            (None, _) => continue,
            (Some(first), _) if first.starts_with('#') && !lacks_epoch => continue,
            _ if ids.is_empty() && entries.is_empty() && is_heading => {
                column = heading.or(column);
                continue;
            }
            _ if ids.is_empty() => NO_DIGEST,
            _ if words.iter().any(is_mistyped) => "has an invalid digest or blob ID: copy it again",
            (_, Err(problem)) => problem,
            (_, Ok(epoch)) => {
                entries.extend(ids.into_iter().map(|id| (epoch, id, source.clone())));
                continue;
            }
        };
        if errors.len() < MAX_ERRORS {
            // A line is quoted only in what is known to be a reference file, because another file can hold secrets.
            let line = if entries.is_empty() {
                "this line".to_owned()
            } else {
                format!("\"{}\"", Escaped(format!("{line:.200}")))
            };
            let message = format!("{source}: {line} {problem}, or put # before it");
            errors.push(CliError::usage(message));
        }
    }
    let wrong = WrongKind::new(path, FileKind::of_bytes(&bytes), FileKind::Reference);
    match wrong.filter(|_| entries.is_empty()) {
        Some(wrong) => Err(CliError::usage("").or_wrong_kind(Some(wrong))),
        None => Ok((entries, errors)),
    }
}

fn bytes(path: &Path, setting: &str) -> Result<Vec<u8>> {
    let read = File::open(path).and_then(|file| read_limited(file, MAX_SIZE, FileKind::Reference));
    read.map_err(|error| {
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
            failure.expecting(path, FileKind::Reference)
        } else {
            failure
        }
    })
}

/// The words before a comment. `#N/A` and the other errors of spreadsheets do not start one.
fn words(line: &str) -> Vec<&str> {
    let is_comment = |word: &str| {
        word.strip_prefix('#')
            .is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_uppercase()))
    };
    let words = line.split(|c: char| c.is_whitespace() || ",;:|\"'=()[]{}<>`".contains(c));
    words
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| !word.is_empty())
        .take_while(|word| !is_comment(word))
        .collect()
}

/// The columns of a table, which can be empty or contain spaces.
fn cells(line: &str) -> impl Iterator<Item = &str> {
    let separators = [',', ';', '|', '\t'];
    let has_separator = line.contains(separators);
    let cells = line.split(move |c| separators.contains(&c) || c == ' ' && !has_separator);
    cells
        .filter(move |cell| has_separator || !cell.is_empty())
        .map(|cell| cell.trim_matches([' ', '"']))
}

fn id(word: &str) -> Option<Id> {
    let lower = word.to_ascii_lowercase();
    let hex = lower.strip_prefix("0x").unwrap_or(&lower);
    match hex.len() {
        16 => hex.parse().ok().map(Id::File),
        64 => hex.parse().ok().map(Id::Content),
        65.. => decimal::parse(word).ok().map(Id::Blob),
        _ => word.parse().ok().map(Id::Blob),
    }
}

/// Whether `word` is a digest or a blob ID with a few characters too many or too few.
fn is_mistyped(word: &&str) -> bool {
    let hex = word.strip_prefix("0x").unwrap_or(word);
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let has_both_cases = *word != word.to_lowercase() && *word != word.to_uppercase();
    match hex.len() {
        // A word of only digits is more likely a time or a size.
        14 | 15 | 17 | 18 => {
            hex.bytes().all(|byte| byte.is_ascii_hexdigit()) && hex.parse::<u64>().is_err()
        }
        40..=44 => has_both_cases && word.bytes().all(is_base64) && word.parse::<BlobId>().is_err(),
        48..=63 | 65..=69 => hex.bytes().all(|byte| byte.is_ascii_hexdigit()),
        _ => false,
    }
}

fn number(word: &str) -> Option<Epoch> {
    let digits = word.strip_suffix(".0").unwrap_or(word);
    (digits.parse().ok().map(Epoch)).filter(|_| digits.len() <= 10)
}

/// The number after the word `epoch`.
fn labeled(words: &[&str]) -> Option<Epoch> {
    let label = words.iter().position(|it| it.eq_ignore_ascii_case("epoch"));
    number(words.get(label? + 1)?)
}

fn ids(words: &[&str]) -> Vec<Id> {
    let mut ids: Vec<Id> = words.iter().filter_map(|word| id(word)).collect();
    // `digest` prints the file digest too, which differs between the framings of the same rows.
    if ids.iter().any(|id| matches!(id, Id::Content(_))) {
        ids.retain(|id| !matches!(id, Id::File(_)));
    }
    ids
}

/// The epoch of a line. `column` is the position of the heading `epoch`.
fn epoch(line: &str, words: &[&str], column: Option<usize>) -> Result<Epoch, &'static str> {
    let before = words.iter().take_while(|word| id(word).is_none());
    let before: Vec<Epoch> = before.filter_map(|word| number(word)).collect();
    // `blob-id` prints the epoch only as a part of the path.
    let named = || Some(ArtifactName::parse(words.last()?.rsplit('/').next()?)?.epoch);
    let found = match column.and_then(|column| number(cells(line).nth(column)?)) {
        None if before.is_empty() => words.iter().find_map(|word| number(word)).or_else(named),
        None if before.len() > 1 => {
            let problem = "has several numbers that could be the epoch: add the heading `epoch` above its column";
            return labeled(words).ok_or(problem);
        }
        found => found.or(before.first().copied()),
    };
    found.ok_or(NO_DIGEST)
}
