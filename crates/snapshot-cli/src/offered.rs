//! The listing of what the command line offers, `api/blob-snapshot.txt`, which scripts rely on:
//! each line is a way to call a command, a default, or an exit code. Hidden options and earlier
//! names are among them.

use std::collections::BTreeSet;
use std::iter;

use clap::{Arg, ArgAction, Command};

use crate::cmd;

#[test]
fn the_listing_has_all_that_the_command_line_offers() {
    let mut cli = cmd::command(iter::empty());
    cli.build();
    let commands = iter::once(&cli).chain(cli.get_subcommands());
    let lines: BTreeSet<String> = commands.flat_map(lines).collect();
    let listing: String = lines.iter().map(|line| format!("{line}\n")).collect();
    test_support::released::hold("blob-snapshot", &listing);
}

/// What `command` offers, under each of its names.
fn lines(command: &Command) -> Vec<String> {
    let names = iter::once(command.get_name()).chain(command.get_all_aliases());
    let is_everywhere =
        |arg: &&Arg| arg.is_global_set() || ["help", "version"].contains(&arg.get_id().as_str());
    let own = |arg: &&Arg| command.get_name() == "blob-snapshot" || !is_everywhere(arg);
    let required_args = command.get_arguments().filter(|arg| arg.is_required_set());
    let required: String = required_args
        .flat_map(|arg| forms(arg).into_iter().next())
        .collect();
    let after_help = command.get_after_help().map(ToString::to_string);
    let after_help = after_help.unwrap_or_default();
    let (_, codes) = after_help.split_once("Exit codes:\n").unwrap_or_default();
    let codes = codes
        .lines()
        .filter_map(|line| line.trim().split(' ').next());

    let mut lines = vec![required];
    for arg in command.get_arguments().filter(own) {
        lines.extend(forms(arg));
        let has_values = arg.get_action().takes_values();
        if let (Some(name), [value], true) = (arg.get_long(), arg.get_default_values(), has_values)
        {
            lines.push(format!(": --{name} {} is the default", value.display()));
        }
    }
    lines.extend(codes.map(|code| format!(": exits with {code}")));
    names
        .flat_map(|name| lines.iter().map(move |line| format!("{name}{line}")))
        .collect()
}

/// The ways to write an argument, the plainest first.
fn forms(arg: &Arg) -> Vec<String> {
    let aliases = arg.get_all_aliases().unwrap_or_default();
    let long = arg.get_long().into_iter().chain(aliases);
    let letters = arg.get_all_short_aliases().unwrap_or_default();
    let short = arg.get_short().into_iter().chain(letters);
    let long = long.map(|name| format!(" --{name}"));
    let mut names: Vec<String> = long.chain(short.map(|name| format!(" -{name}"))).collect();
    if arg.is_positional() {
        names.push(String::new());
    }
    let mut values: Vec<String> = Vec::new();
    if arg.get_action().takes_values() {
        for value in arg.get_possible_values() {
            values.extend(value.get_name_and_aliases().map(|name| format!(" {name}")));
        }
        if values.is_empty() {
            values.push(" VALUE".to_owned());
        }
        if arg.get_num_args().is_some_and(|it| it.max_values() > 1) {
            values.push(" VALUE VALUE".to_owned());
        }
        if let Some(delimiter) = arg.get_value_delimiter() {
            values.push(format!(" VALUE{delimiter}VALUE"));
        }
    } else {
        values.push(String::new());
    }
    let mut forms = Vec::new();
    for name in &names {
        forms.extend(values.iter().map(|value| format!("{name}{value}")));
        if matches!(arg.get_action(), ArgAction::Append) && !arg.is_positional() {
            forms.push(format!("{name} VALUE{name} VALUE"));
        }
    }
    forms
}
