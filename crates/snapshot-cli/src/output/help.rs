//! Lays out clap's help and errors for a terminal. clap's own wrapping breaks the examples, and
//! skips the list of commands.

use textwrap::core::display_width;

use super::layout::{hanging_indent, wrap};

/// A description with fewer columns than this goes below its option.
const MIN_DESCRIPTION_WIDTH: usize = 40;
const INDENT_BELOW_OPTION: usize = 10;

/// The indent of the remark on an example.
const REMARK: &str = "      ";

/// Wraps the lines of `help`, except for the commands of its examples.
pub(super) fn lay_out_help(help: &str, width: usize) -> String {
    let mut lines = Vec::new();
    let mut is_in_examples = false;
    let mut continues_command = false;

    for line in help.lines() {
        if !line.starts_with(' ') {
            is_in_examples = line.starts_with("Example");
        }
        let is_command = continues_command || (is_in_examples && !line.starts_with(REMARK));
        continues_command = line.ends_with('\\');

        lines.push(if is_command {
            line.to_owned()
        } else {
            lay_out_line(line, width)
        });
    }
    lines.join("\n")
}

fn lay_out_line(line: &str, width: usize) -> String {
    let Some((term, description)) = split_columns(line) else {
        let plain = anstream::adapter::strip_str(line).to_string();
        let has_label = plain.starts_with("error: ") || plain.starts_with("Usage: ");
        let margin = line.len() - line.trim_start().len();
        let indent = if has_label {
            hanging_indent(line)
        } else {
            margin
        };
        return wrap(line, indent, width);
    };

    let column = display_width(term);
    if column <= INDENT_BELOW_OPTION || column + MIN_DESCRIPTION_WIDTH <= width {
        return wrap(line, column, width);
    }
    let below = format!("{:INDENT_BELOW_OPTION$}{description}", "");
    format!(
        "{}\n{}",
        term.trim_end(),
        wrap(&below, INDENT_BELOW_OPTION, width)
    )
}

/// Splits a line of a list into its term, with the spaces around it, and its description.
fn split_columns(line: &str) -> Option<(&str, &str)> {
    let (_, description) = line.trim().rsplit_once("  ")?;
    let column = line.trim_end().len() - description.len();
    Some(line.split_at(column))
}
