//! Makes the readable dump of a vector: its description, and its bytes with the names that the
//! second decoder gives them.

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

/// Rules about the inside of a header or a value. One decoder reports the offset of the whole, the
/// other that of the field in it, so these may differ by up to [`LONGEST`].
const INNER_RULES: [&str; 2] = ["SF-073", "SF-080"];

/// The longest header or value, in bytes.
const LONGEST: u64 = 1 << 10;

/// Returns what the second decoder prints about each file: every field up to the one for which it
/// rejects the file.
pub(super) fn annotate<'a>(files: impl IntoIterator<Item = &'a [u8]>) -> Result<Vec<String>> {
    let sh = repo::shell()?;
    let decoder = sh.current_dir().join(DECODER);
    let directory = sh.create_temp_dir()?;
    sh.change_dir(directory.path());
    let mut names = Vec::new();
    for bytes in files {
        let name = names.len().to_string();
        sh.write_file(&name, bytes)?;
        names.push(name);
    }
    let all = names.len();
    // The exit code is not 0, as some of the files are rejected.
    let printed = cmd!(sh, "python3 -B {decoder} --annotate {names...}").ignore_status();
    let printed = printed.quiet().read()?;
    let annotations = printed.split_inclusive(END);
    let annotations: Vec<String> = annotations
        .map(|text| text.trim_start_matches('\n').to_owned() + "\n")
        .collect();
    let annotated = annotations.len();
    ensure!(
        annotated == all,
        "{DECODER} annotated {annotated} of {all} files"
    );
    Ok(annotations)
}

/// The fields of an annotated file that is accepted, in order and without gaps.
pub(super) fn fields(annotation: &str) -> Vec<Field> {
    let mut starts: Vec<(String, usize, &str)> = Vec::new();
    let mut part = "";
    for line in annotation.lines() {
        if let Some(name) = line.strip_prefix(PART) {
            part = name;
            continue;
        }
        let offset = line.split_whitespace().next().map(str::parse);
        let words = line.get(NAME_COLUMN..).unwrap_or_default().trim();
        let (name, value) = words.split_once(' ').unwrap_or((words, ""));
        // A line without a name continues the field above it, except for the last line, which ends
        // it.
        if let (Some(Ok(start)), true) = (offset, !name.is_empty() || line.ends_with(END)) {
            starts.push((format!("{part}.{name}"), start, value.trim()));
        }
    }
    let fields = starts
        .array_windows()
        .map(|[(path, start, value), (_, end, _)]| Field {
            path: path.clone(),
            start: *start,
            end: *end,
            value: (*value).to_owned(),
        });
    fields.collect()
}

/// Makes the dump of each vector. Fails if the second decoder disagrees about a vector: then one of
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

/// Whether the second decoder accepts a file as well, or rejects it for the same rule at the same
/// place.
pub(super) fn agree(vector: &Vector, annotation: &str) -> bool {
    let verdict = annotation.split_once(REJECTED).map(|(_, verdict)| verdict);
    match (&vector.outcome, verdict) {
        (Outcome::Accepted { .. }, None) => true,
        (Outcome::Rejected { offset, .. }, Some(verdict)) => {
            let (rule, rest) = verdict.split_once(": ").unwrap_or_default();
            let (_, rest) = rest.split_once(" at byte ").unwrap_or_default();
            let place = rest.split(':').next().and_then(|place| place.parse().ok());
            let slack = if INNER_RULES.contains(&rule) {
                LONGEST
            } else {
                0
            };
            vector.requirements.contains(&rule)
                && place.is_some_and(|place: u64| (*offset..=offset + slack).contains(&place))
        }
        _ => false,
    }
}

fn description(vector: &Vector) -> String {
    let (len, hash) = (vector.bytes.len(), xxh64(&vector.bytes));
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
        "{}\n\nshows     {}\n{}\nfile      {len} bytes, xxh64 {hash:016x}\n{outcome}\nrules     \
         {}\n\n",
        vector.path,
        vector.about,
        vector.origin.join("\n"),
        vector.requirements.join(" ")
    )
}

/// Shortens an annotation to its first and last parts. A rejected file keeps only the last ones,
/// which show what is wrong.
fn abridged(annotation: &str, outcome: &Outcome) -> String {
    let (first, last) = match outcome {
        Outcome::Accepted { .. } => (16, 16),
        Outcome::Rejected { .. } => (0, 3),
    };
    let starts: Vec<usize> = annotation
        .match_indices(PART)
        .map(|(start, _)| start)
        .collect();
    let resumed = starts.len().saturating_sub(last);
    let hidden = starts.get(first..resumed).unwrap_or_default();
    let (Some(from), Some(to)) = (hidden.first(), starts.get(resumed)) else {
        return annotation.to_owned();
    };
    let (before, after) = (&annotation[..*from], &annotation[*to..]);
    format!("{before}          ... {} parts\n{after}", hidden.len())
}
