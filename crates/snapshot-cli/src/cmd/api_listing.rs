//! Tests that `api/blob-snapshot.txt` lists the interface of the command line, which scripts rely
//! on.
//!
//! Each line is a command's name, followed by a way to call it, a default or an exit code. Hidden
//! options and aliases are included.

use std::collections::BTreeSet;
use std::iter;

use clap::{Arg, ArgAction, Command};

use crate::cmd;

#[test]
fn commands_and_options_match_the_listing_of_the_public_api() {
    let mut cli = cmd::command(iter::empty());
    cli.build();
    let commands = iter::once(&cli).chain(cli.get_subcommands());
    let lines: BTreeSet<String> = commands.flat_map(lines_of).collect();
    let listing: String = lines.iter().map(|line| format!("{line}\n")).collect();

    // This panics if the listing differs from the file.
    test_support::released::hold("blob-snapshot", &listing);
}

/// The listing's lines for `command`. They are repeated for each alias of the command.
fn lines_of(command: &Command) -> Vec<String> {
    // The text after the command's name, for each line. Each text begins with its own separator.
    let mut endings = vec![required_arguments(command)];
    for arg in command.get_arguments() {
        // Options that every command has are listed once, for the binary itself.
        let is_everywhere =
            arg.is_global_set() || ["help", "version"].contains(&arg.get_id().as_str());
        if is_everywhere && command.get_name() != "blob-snapshot" {
            continue;
        }
        endings.extend(forms(arg));
        endings.extend(default_of(arg));
    }
    endings.extend(exit_codes(command));

    let mut lines = Vec::new();
    for name in iter::once(command.get_name()).chain(command.get_all_aliases()) {
        lines.extend(endings.iter().map(|ending| format!("{name}{ending}")));
    }
    lines
}

/// The arguments of the shortest valid call.
fn required_arguments(command: &Command) -> String {
    command
        .get_arguments()
        .filter(|arg| arg.is_required_set())
        .filter_map(|arg| forms(arg).into_iter().next())
        .collect()
}

fn default_of(arg: &Arg) -> Option<String> {
    if !arg.get_action().takes_values() {
        return None;
    }
    let name = arg.get_long()?;
    let [value] = arg.get_default_values() else {
        return None;
    };
    Some(format!(": --{name} {} is the default", value.display()))
}

/// The exit codes at the end of the command's help.
fn exit_codes(command: &Command) -> Vec<String> {
    let after_help = command.get_after_help().map(ToString::to_string);
    let after_help = after_help.unwrap_or_default();
    let (_, table) = after_help.split_once("Exit codes:\n").unwrap_or_default();
    table
        .lines()
        .filter_map(|line| line.trim().split(' ').next())
        // A code's description may continue on further lines.
        .filter(|word| word.parse::<u8>().is_ok())
        .map(|code| format!(": exits with {code}"))
        .collect()
}

/// The ways to write an argument, such as ` --output VALUE` and ` -o VALUE`, the plainest first.
fn forms(arg: &Arg) -> Vec<String> {
    let values = values_of(arg);
    let can_be_repeated = matches!(arg.get_action(), ArgAction::Append) && !arg.is_positional();

    let mut forms = Vec::new();
    for name in names_of(arg) {
        forms.extend(values.iter().map(|value| format!("{name}{value}")));
        if can_be_repeated {
            forms.push(format!("{name} VALUE{name} VALUE"));
        }
    }
    forms
}

/// The long and short names of an argument. The name of a positional argument is empty.
fn names_of(arg: &Arg) -> Vec<String> {
    let long_aliases = arg.get_all_aliases().unwrap_or_default();
    let short_aliases = arg.get_all_short_aliases().unwrap_or_default();

    let mut names = Vec::new();
    for long in arg.get_long().into_iter().chain(long_aliases) {
        names.push(format!(" --{long}"));
    }
    for short in arg.get_short().into_iter().chain(short_aliases) {
        names.push(format!(" -{short}"));
    }
    if arg.is_positional() {
        names.push(String::new());
    }
    names
}

/// The texts that may follow the name of an argument. For a flag, that is the empty text.
fn values_of(arg: &Arg) -> Vec<String> {
    if !arg.get_action().takes_values() {
        return vec![String::new()];
    }

    let mut values = Vec::new();
    for value in arg.get_possible_values() {
        values.extend(value.get_name_and_aliases().map(|name| format!(" {name}")));
    }
    if values.is_empty() {
        values.push(" VALUE".to_owned());
    }
    if arg
        .get_num_args()
        .is_some_and(|range| range.max_values() > 1)
    {
        values.push(" VALUE VALUE".to_owned());
    }
    if let Some(delimiter) = arg.get_value_delimiter() {
        values.push(format!(" VALUE{delimiter}VALUE"));
    }
    values
}
