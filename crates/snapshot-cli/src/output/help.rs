//! Wraps clap's help and errors to the width of a terminal. clap's own wrapping is not enough: it
//! splits the example commands, and does not wrap the list of commands.

use textwrap::core::display_width;

use super::layout::{hanging_indent, wrap};

/// If fewer columns than this remain beside an option, its description starts on the next line.
const MIN_DESCRIPTION_WIDTH: usize = 40;
const INDENT_BELOW_OPTION: usize = 10;

/// In the "Examples" section, a line with this indent explains the command above it.
const EXPLANATION_INDENT: &str = "      ";

/// Wraps the lines of `help`, except for the commands of its examples.
pub(super) fn lay_out_help(help: &str, width: usize) -> String {
    let mut lines = Vec::new();
    let mut is_in_examples = false;
    let mut continues_command = false;

    for line in help.lines() {
        let starts_section = !line.starts_with(' ');
        if starts_section {
            is_in_examples = line.starts_with("Example");
        }
        let is_command =
            continues_command || (is_in_examples && !line.starts_with(EXPLANATION_INDENT));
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
    let Some((term, description)) = split_list_entry(line) else {
        return wrap(line, paragraph_indent(line), width);
    };

    let term_width = display_width(term);
    let fits_beside_term = term_width + MIN_DESCRIPTION_WIDTH <= width;
    let has_more_room_below = term_width > INDENT_BELOW_OPTION;
    if fits_beside_term || !has_more_room_below {
        return wrap(line, term_width, width);
    }

    let below = format!("{:INDENT_BELOW_OPTION$}{description}", "");
    format!(
        "{}\n{}",
        term.trim_end(),
        wrap(&below, INDENT_BELOW_OPTION, width)
    )
}

/// The indent of the continuation lines of a `line` that is not a list entry.
fn paragraph_indent(line: &str) -> usize {
    let unstyled = anstream::adapter::strip_str(line).to_string();
    let has_label = unstyled.starts_with("error: ") || unstyled.starts_with("Usage: ");
    if has_label {
        hanging_indent(line)
    } else {
        line.len() - line.trim_start().len()
    }
}

/// Splits a list entry into its term, such as an option or a command, and its description. At least
/// two spaces separate them. The term includes the spaces around it.
fn split_list_entry(line: &str) -> Option<(&str, &str)> {
    let (_, description) = line.trim().rsplit_once("  ")?;
    let column = line.trim_end().len() - description.len();
    Some(line.split_at(column))
}
