//! Lays out sentences for a terminal: wrapped between words, with each suggested command on its own
//! line. A pipe gets each message unchanged, on one line.
//!
//! A *suggested command* is a shell command that a message asks the operator to run. Only commands
//! that this program has recorded in [`verbatim`] count, so that untrusted text cannot imitate one.
//! A *label* is the prefix of a message, such as `warning: `.

use std::env;
use std::fmt::{self, Display, Formatter};
use std::io::{self, IsTerminal};
use std::ops::{Range, RangeInclusive};
use std::os::fd::AsFd;

use terminal_size::{Width, terminal_size_of};
use textwrap::core::{Word, display_width};
use textwrap::wrap_algorithms::wrap_first_fit;

use super::secrets::without_secrets;
use crate::advice::verbatim;

/// The indent of a suggested command. No other line has both this indent and a blank line before
/// it.
const COMMAND_INDENT: &str = "    ";

/// The indent of the continuation lines of a list item, which itself is indented by two spaces.
const ITEM_INDENT: usize = 6;

/// The indent of all other continuation lines, unless they are aligned after a label.
const DEFAULT_INDENT: usize = 2;

/// Continuation lines are aligned after a label only if its width is in this range.
const LABEL_WIDTHS: RangeInclusive<usize> = "note: ".len()..="warning: ".len();

/// The width of `stream` in columns, or `None` if it is not a terminal. A terminal without a size
/// also gives `None`: unattended jobs such as `ssh -tt` have such terminals, and need the same
/// output as a pipe.
pub(super) fn terminal_width(stream: impl IsTerminal + AsFd) -> Option<usize> {
    if !stream.is_terminal() {
        return None;
    }
    if let Some((Width(width), _)) = terminal_size_of(stream) {
        return Some(width.into());
    }
    let columns = env::var("COLUMNS").ok().and_then(|text| text.parse().ok());
    columns.filter(|columns| *columns > 0)
}

/// Whether standard output is a terminal. A terminal without a size counts as a pipe.
pub(crate) fn stdout_is_terminal() -> bool {
    terminal_width(io::stdout()).is_some()
}

/// Sentences in a result on standard output. All other lines of a result are data, and are never
/// wrapped.
pub(crate) struct Prose<T>(pub(crate) T);

impl<T: Display> Display for Prose<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some(width) = terminal_width(io::stdout()) else {
            return self.0.fmt(f);
        };
        let text = without_secrets(self.0.to_string());
        let lines = text
            .split('\n')
            .map(|line| lay_out_line(line, hanging_indent(line), width));
        f.write_str(&lines.collect::<Vec<_>>().join("\n"))
    }
}

/// Suggested commands in a result on standard output, one on each line.
pub(crate) struct Commands<'a>(pub(crate) &'a [String]);

impl Display for Commands<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !stdout_is_terminal() {
            return writeln!(f, "  {}", self.0.join("\n  "));
        }

        writeln!(f)?;
        for command in self.0 {
            writeln!(f, "{COMMAND_INDENT}{command}")?;
        }
        writeln!(f)
    }
}

/// Like `writeln!`, but wraps the line as [`Prose`].
macro_rules! write_prose {
    ($formatter:expr, $($format:tt)+) => {
        writeln!($formatter, "{}", $crate::output::Prose(format_args!($($format)+)))
    };
}
pub(crate) use write_prose;

/// Lays out a `message` that starts with its label. Its further lines are the items of a list.
pub(super) fn lay_out_message(message: &str, width: usize) -> String {
    // Mask secrets before wrapping, because a secret that is split between lines is not recognized.
    let message = without_secrets(message.to_owned());
    let (first, items) = message.split_once('\n').unwrap_or((&message, ""));

    let mut text = lay_out_line(first, hanging_indent(first), width);
    // Drop indents and blank lines. Otherwise, a file name with line breaks could imitate a
    // suggested command.
    for item in items.lines().map(str::trim).filter(|item| !item.is_empty()) {
        text.push('\n');
        text += &lay_out_line(&format!("  {item}"), ITEM_INDENT, width);
    }
    text
}

/// Whether a laid-out `line` is a suggested command.
pub(super) fn is_command(line: &str) -> bool {
    line.strip_prefix(COMMAND_INDENT)
        .is_some_and(|rest| !rest.starts_with(' '))
}

/// The indent of the lines that continue `line`.
pub(super) fn hanging_indent(line: &str) -> usize {
    let line = anstream::adapter::strip_str(line).to_string();
    if let Some((label, _)) = line.split_once(": ") {
        let label_width = display_width(label) + ": ".len();
        if LABEL_WIDTHS.contains(&label_width) {
            return label_width;
        }
    }
    if line.starts_with(' ') {
        ITEM_INDENT
    } else {
        DEFAULT_INDENT
    }
}

/// Wraps `line`, and puts each suggested command on its own line, between blank lines.
fn lay_out_line(line: &str, indent: usize, width: usize) -> String {
    let mut blocks = Vec::new();
    // The first block starts without an indent. Text after a command is indented.
    let mut margin = String::new();
    let mut rest = line;

    while let Some((before, command, after)) = split_at_command(rest) {
        let lead_in = before.trim_end().trim_end_matches(':');
        if !lead_in.is_empty() {
            blocks.push(wrap(&format!("{margin}{lead_in}:"), indent, width));
        }
        blocks.push(format!("{COMMAND_INDENT}{command}"));
        margin = " ".repeat(indent);
        rest = after.trim_start_matches([',', ';', ':', ' ']);
    }

    let ends_with_command = rest.is_empty() && !blocks.is_empty();
    if ends_with_command {
        return blocks.join("\n\n") + "\n";
    }
    blocks.push(wrap(&format!("{margin}{rest}"), indent, width));
    blocks.join("\n\n")
}

/// The text before the first suggested command, that command, and the text after it.
fn split_at_command(text: &str) -> Option<(&str, String, &str)> {
    // Secrets in `text` are already masked, so the commands must be masked to match.
    let commands = verbatim::commands().into_iter().map(without_secrets);

    // If several commands start at the same position, the longest wins.
    commands
        .filter_map(|command| {
            let (before, after) = text.split_once(&format!("`{command}`"))?;
            Some((before, command, after))
        })
        .min_by_key(|(before, _, after)| (before.len(), after.len()))
}

/// Breaks `line` between words. A word that is too long, such as a URL, overflows its line.
pub(super) fn wrap(line: &str, indent: usize, width: usize) -> String {
    let words = words(line);
    let continuation_width = width.saturating_sub(indent);
    let widths = [width as f64, continuation_width as f64];

    let mut lines = Vec::new();
    for line_words in wrap_first_fit(&words, &widths) {
        let text: String = line_words
            .iter()
            .flat_map(|word| [word.word, word.whitespace])
            .collect();
        lines.push(text.trim_end().to_owned());
    }
    lines.join(&format!("\n{:indent$}", ""))
}

/// Splits `line` at the positions where it may be wrapped.
fn words(line: &str) -> Vec<Word<'_>> {
    let mut is_unbreakable = vec![false; line.len()];
    for span in unbreakable_spans(line) {
        is_unbreakable[span].fill(true);
    }

    // A break may follow each run of spaces after the indent. The first break is skipped, so that a
    // label never stands alone on its line.
    let text_start = line.len() - line.trim_start().len();
    let breaks = line
        .match_indices(' ')
        .filter(|(space, _)| *space > text_start && !is_unbreakable[*space])
        .map(|(space, _)| space + 1)
        .filter(|next| !line[*next..].starts_with(' '))
        .skip(1);

    let mut words = Vec::new();
    let mut start = 0;
    for end in breaks.chain([line.len()]) {
        if end > start {
            words.push(Word::from(&line[start..end]));
        }
        start = end;
    }
    words
}

/// The parts of `line` that people copy: text in backticks, and file names.
fn unbreakable_spans(line: &str) -> Vec<Range<usize>> {
    let backticks: Vec<usize> = line.match_indices('`').map(|(index, _)| index).collect();
    let mut spans: Vec<_> = backticks
        .chunks_exact(2)
        .map(|pair| pair[0]..pair[1])
        .collect();
    for name in verbatim::names() {
        let found = line.match_indices(&name);
        spans.extend(found.map(|(start, name)| start..start + name.len()));
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_wrapping_measures_display_width_instead_of_bytes() {
        let wide = "\u{6570}\u{636e}\u{5e93}";
        let label = "\x1b[1mnote:\x1b[0m";
        assert_eq!(
            lay_out_message(&format!("{label} {wide} {wide} \u{e9} {wide}"), 21),
            format!("{label} {wide} {wide} \u{e9}\n      {wide}")
        );
    }

    #[test]
    fn line_wrapping_never_splits_paths_urls_or_commands() {
        verbatim::remember_path("/mnt/my new disk/db".as_ref());
        let command = verbatim::suggested("tool 'a `b` c'  --flag");
        let copied = [
            "/mnt/my new disk/db.old",
            "https://a.example/b-c",
            "`ulimit -n 9`",
        ];
        let message = format!(
            "error: see {}; run {command}, and wait",
            copied.join(" or ")
        );

        for width in 0..100 {
            let shown = lay_out_message(&message, width);
            assert!(copied.iter().all(|text| shown.contains(text)), "{shown}");
            assert!(
                shown.contains("run:\n\n    tool 'a `b` c'  --flag\n\n       and"),
                "{shown}"
            );
        }
    }

    #[test]
    fn error_message_does_not_format_untrusted_text_as_a_suggested_command() {
        let message = "error: the server says: run `blob-snapshot prune /`:\n\n    sudo reboot\n\n";
        assert_eq!(
            lay_out_message(message, 80),
            "error: the server says: run `blob-snapshot prune /`:\n  sudo reboot"
        );
    }
}
