//! Makes the *dump* of a golden vector: the `.txt` file with its description and its annotation.
//!
//! The *annotation* is printed by the Python decoder, which is independent of `snapshot-format`.
//! It divides a file into *parts*, such as the header or a row, and shows the offset, bytes, name
//! and value of each field:
//!
//! ```text
//!           -- header
//!        8  0000005e                          header_len                  94
//!       12  19000000                          epoch                       25
//! ```
//!
//! This module also uses the annotation to check that both decoders agree about each vector.

use anyhow::{Context as _, Result, ensure};
use xshell::cmd;

use super::meaning;
use super::vector::{Field, Outcome, Vector, xxh64};
use crate::repo::{self, DECODER};

/// The text before the name of a part: the header, a table or an entry.
const PART: &str = "          -- ";

/// The text before the rule that a file breaks.
const REJECTED: &str = "<== rejected by ";

/// The end of a file's annotation.
const END: &str = "  end of file";

/// The column in which the name of a field begins.
const NAME_COLUMN: usize = 44;

/// The rules in `docs/format.md` about the content of a header or a value. If one is broken,
/// `snapshot-format` reports the offset of the header or value, and the Python decoder reports the
/// offset of the field within it.
const INNER_RULES: [&str; 2] = ["SF-073", "SF-080"];

const MAX_HEADER_OR_VALUE_LEN: u64 = 1 << 10;

/// Returns the annotation of each file. If the Python decoder rejects a file, it names only the
/// fields up to the error.
pub(super) fn annotate<'a>(files: impl IntoIterator<Item = &'a [u8]>) -> Result<Vec<String>> {
    let sh = repo::shell()?;
    let decoder = sh.current_dir().join(DECODER);
    let directory = sh.create_temp_dir()?;
    sh.change_dir(directory.path());
    let mut names = Vec::new();
    for (index, bytes) in files.into_iter().enumerate() {
        let name = index.to_string();
        sh.write_file(&name, bytes)?;
        names.push(name);
    }
    let file_count = names.len();

    // The exit code is not 0, as some of the files are rejected.
    let command = cmd!(sh, "python3 -B {decoder} --annotate {names...}").ignore_status();
    let printed = command.quiet().read()?;
    let annotations: Vec<String> = printed
        .split_inclusive(END)
        .map(|text| text.trim_start_matches('\n').to_owned() + "\n")
        .collect();

    let annotated = annotations.len();
    ensure!(
        annotated == file_count,
        "{DECODER} annotated {annotated} of {file_count} files"
    );
    Ok(annotations)
}

/// Parses the annotation of an accepted file. The fields are in order, and cover every byte.
pub(super) fn fields(annotation: &str) -> Vec<Field> {
    let mut fields: Vec<Field> = Vec::new();
    let mut part = "";
    for line in annotation.lines() {
        if let Some(name) = line.strip_prefix(PART) {
            part = name;
            continue;
        }
        let first_word = line.split_whitespace().next().unwrap_or_default();
        let Ok(offset) = first_word.parse() else {
            continue;
        };
        let words = line.get(NAME_COLUMN..).unwrap_or_default().trim();
        let (name, value) = words.split_once(' ').unwrap_or((words, ""));
        let continues_previous_field = name.is_empty() && !line.ends_with(END);
        if continues_previous_field {
            continue;
        }

        if let Some(previous) = fields.last_mut() {
            previous.end = offset;
        }
        fields.push(Field {
            path: format!("{part}.{name}"),
            start: offset,
            end: offset,
            value: value.trim().to_owned(),
        });
    }
    // The line `end of file` is not a field. It only ends the field before it.
    fields.pop();
    fields
}

/// Makes the dump of each vector. Fails if the Python decoder disagrees about a vector: then one of
/// the decoders or `docs/format.md` is wrong.
pub(super) fn dumps(vectors: &[Vector]) -> Result<Vec<String>> {
    let annotations = annotate(vectors.iter().map(|vector| vector.bytes.as_slice()))?;
    let dump = |(vector, annotation): (&Vector, &String)| {
        let path = format!("{}/{}", vector.format.directory(), vector.path);
        ensure!(
            agree(vector, annotation),
            "the decoders disagree about {path}:\n{annotation}"
        );
        if matches!(vector.outcome, Outcome::Accepted { .. }) {
            meaning::compare(&vector.bytes, &fields(annotation))
                .with_context(|| format!("the decoders disagree about the meaning of {path}"))?;
        }
        Ok(description(vector) + &abridged(annotation, &vector.outcome))
    };
    vectors.iter().zip(&annotations).map(dump).collect()
}

/// Whether the Python decoder accepts a file as well, or rejects it for the same rule at the same
/// place.
pub(super) fn agree(vector: &Vector, annotation: &str) -> bool {
    let rejection = annotation.split_once(REJECTED).map(|(_, text)| text);
    match (&vector.outcome, rejection) {
        (Outcome::Accepted { .. }, None) => true,
        (Outcome::Rejected { offset, .. }, Some(rejection)) => {
            let Some((rule, python_offset)) = parse_rule_and_offset(rejection) else {
                return false;
            };
            let tolerance = if INNER_RULES.contains(&rule) {
                MAX_HEADER_OR_VALUE_LEN
            } else {
                0
            };
            let expected_offsets = *offset..=offset + tolerance;
            vector.requirements.contains(&rule) && expected_offsets.contains(&python_offset)
        }
        _ => false,
    }
}

/// Parses `RULE: SECTION at byte OFFSET: MESSAGE`.
fn parse_rule_and_offset(rejection: &str) -> Option<(&str, u64)> {
    let (rule, rest) = rejection.split_once(": ")?;
    let (_section, rest) = rest.split_once(" at byte ")?;
    let offset = rest.split(':').next()?.parse().ok()?;
    Some((rule, offset))
}

fn description(vector: &Vector) -> String {
    let len = vector.bytes.len();
    let hash = xxh64(&vector.bytes);
    let outcome = match &vector.outcome {
        Outcome::Accepted { digest } => format!("accepted  digest {digest}"),
        Outcome::Rejected {
            error,
            section,
            offset,
            message,
        } => {
            format!("rejected  {error}, {section}, byte {offset}\nmessage   {message}")
        }
    };
    format!(
        "{}\n\n\
         shows     {}\n\
         {}\n\
         file      {len} bytes, xxh64 {hash:016x}\n\
         {outcome}\n\
         rules     {}\n\n",
        vector.path,
        vector.about,
        vector.origin.join("\n"),
        vector.requirements.join(" ")
    )
}

/// Shortens an annotation to its first and last parts. A rejected file keeps only the last ones,
/// which show what is wrong.
fn abridged(annotation: &str, outcome: &Outcome) -> String {
    let (head_parts, tail_parts) = match outcome {
        Outcome::Accepted { .. } => (16, 16),
        Outcome::Rejected { .. } => (0, 3),
    };
    let part_starts: Vec<usize> = annotation
        .match_indices(PART)
        .map(|(start, _)| start)
        .collect();
    let hidden_parts = part_starts.len().saturating_sub(head_parts + tail_parts);
    if hidden_parts == 0 {
        return annotation.to_owned();
    }

    let head = &annotation[..part_starts[head_parts]];
    let tail = &annotation[part_starts[head_parts + hidden_parts]..];
    format!("{head}          ... {hidden_parts} parts\n{tail}")
}
