//! Renders sentences and counts for the HTML report.

use std::ops::Range;

use maud::{Markup, html};

use super::findings::Findings;
use crate::output::{Plain, grouped};

/// Converts a finding that was written for a terminal to HTML. Its prose names the inputs by their
/// labels. Its code keeps their paths, because it may be a command to copy.
pub(super) fn sentence(text: &str, findings: &Findings) -> Markup {
    with_code(text, findings, |prose| findings.labels.shorten(prose))
}

/// Like [`sentence`], but keeps all paths, because an error may be about a wrong path.
pub(super) fn error_message(text: &str, findings: &Findings) -> Markup {
    with_code(text, findings, str::to_owned)
}

/// Renders the text between backticks as code, unless the backticks are part of an input's path.
/// The other text passes through `reword`.
fn with_code(text: &str, findings: &Findings, reword: impl Fn(&str) -> String) -> Markup {
    let readable = findings.inputs.iter().map(|input| &input.path);
    let unusable = findings.unusable.iter().map(|input| &input.path);
    let path_ranges: Vec<Range<usize>> = readable
        .chain(unusable)
        .flat_map(|path| text.match_indices(path.as_str()))
        .map(|(start, path)| start..start + path.len())
        .collect();
    let mut backticks = text
        .match_indices('`')
        .map(|(offset, _)| offset)
        .filter(|offset| !path_ranges.iter().any(|range| range.contains(offset)));

    let mut parts = Vec::new();
    let mut start = 0;
    while let (Some(open), Some(close)) = (backticks.next(), backticks.next()) {
        parts.push((&text[start..open], &text[open + 1..close]));
        start = close + 1;
    }
    html! {
        @for (prose, code) in parts { (Plain(&reword(prose))) code { (Plain(code)) } }
        (Plain(&reword(&text[start..])))
    }
}

/// A number with its noun, such as "1 pool" or "1,200 pools".
pub(super) fn quantity(number: u64, noun: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", grouped(number))
}
