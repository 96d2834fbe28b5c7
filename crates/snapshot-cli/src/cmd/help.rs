//! The list of commands in `--help`, and the short help of `-h`.
//!
//! `-h` shows only the *common* options, which are declared with `args::short_help`. In clap, a
//! common option has two texts: one line as its `help`, and its doc comment as its `long_help`.
//! Any other option has only a `help`, which is its doc comment.

use std::ffi::OsString;

use clap::{Arg, Command};

/// Commands for one kind of job.
struct Group {
    title: &'static str,
    names: &'static [&'static str],
}

const EVERYDAY: Group = Group {
    title: "Everyday commands",
    names: &["status", "bootstrap", "publish"],
};

const OTHER_GROUPS: [Group; 5] = [
    Group {
        title: "Checkpoints and databases",
        names: &["create", "restore", "check", "invalid-blobs", "bench"],
    },
    Group {
        title: "Compare snapshots",
        names: &[
            "verify",
            "blob-id",
            "digest",
            "diff",
            "compare",
            "fingerprint",
        ],
    },
    Group {
        title: "Inspect and convert files",
        names: &[
            "inspect", "report", "get", "dump", "convert", "split", "join",
        ],
    },
    Group {
        title: "Stores and certificates",
        names: &["fetch", "prune", "attest", "certify"],
    },
    Group {
        title: "Other",
        names: &["completions", "man"],
    },
];

impl Group {
    /// The group's commands, except those that a disabled Cargo feature leaves out of `cli`.
    fn commands<'a>(&self, cli: &'a Command) -> Vec<&'a Command> {
        let names = self.names.iter();
        names.filter_map(|name| cli.find_subcommand(name)).collect()
    }
}

fn all_groups() -> impl Iterator<Item = &'static Group> {
    [&EVERYDAY].into_iter().chain(&OTHER_GROUPS)
}

/// The names of all commands, including the commands that this build lacks.
pub(super) fn command_names() -> impl Iterator<Item = &'static str> {
    all_groups().flat_map(|group| group.names).copied()
}

fn about(command: &Command) -> String {
    command
        .get_about()
        .map(ToString::to_string)
        .unwrap_or_default()
}

/// Lists the commands of `cli` in groups, which clap cannot do.
pub(super) fn grouped(cli: Command) -> Command {
    // `{style}` turns a style on, and `{style:#}` turns it off.
    let header = cli.get_styles().get_header();
    let literal = cli.get_styles().get_literal();

    let mut list = String::new();
    for group in all_groups() {
        let commands = group.commands(&cli);
        if commands.is_empty() {
            continue;
        }
        list += &format!("{header}{}:{header:#}\n", group.title);
        for command in commands {
            let name = command.get_name();
            list += &format!("  {literal}{name:13}{literal:#}  {}\n", about(command));
        }
        list.push('\n');
    }

    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
         {list}{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    in_full(cli.help_template(template))
}

/// Makes each option's whole doc comment its only help, in `command` and its subcommands. If
/// options had two texts, clap would put the help below each option instead of beside it.
pub(super) fn in_full(command: Command) -> Command {
    let whole_comment = |arg: Arg| match arg.get_long_help().cloned() {
        Some(comment) => arg.help(comment).long_help(None),
        None => arg,
    };
    command.mut_args(whole_comment).mut_subcommands(in_full)
}

/// Whether the command line `args` asks for the short help. If it has both `-h` and `--help`, the
/// first of them decides.
pub(super) fn asks_for_short(args: impl Iterator<Item = OsString>) -> bool {
    let mut options = args.take_while(|arg| arg != "--");
    let request = options.find(|arg| arg == "-h" || arg == "--help");
    request.is_some_and(|arg| arg == "-h")
}

/// Changes the help of `cli` and of its commands to the short help.
pub(super) fn shortened(cli: Command) -> Command {
    let list = short_list(&cli);
    let template =
        format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{{after-help}}");

    let shorten_command = |command: Command| {
        let name = command.get_name();
        let more = format!("All options, examples and exit codes: blob-snapshot {name} --help");
        shorten_options(command).after_help(more)
    };
    shorten_options(cli.help_template(template)).mut_subcommands(shorten_command)
}

/// One line for each everyday command, and one line for each other group.
fn short_list(cli: &Command) -> String {
    let mut list = format!("{}:\n", EVERYDAY.title);
    for command in EVERYDAY.commands(cli) {
        list += &format!("  {:10} {}\n", command.get_name(), about(command));
    }

    for group in &OTHER_GROUPS {
        list += &format!("\n{}:", group.title);
        for command in group.commands(cli) {
            list += &format!(" {}", command.get_name());
        }
    }
    list
}

/// Reduces the help of each common option of `command` to one line, and hides the other options.
fn shorten_options(command: Command) -> Command {
    command.mut_args(|arg| {
        let is_common = arg.get_long_help().is_some();
        let arg = arg.long_help(None).help_heading(None);
        if !is_common {
            return arg.hide(true);
        }

        // clap accepts these settings only for an option that takes a value.
        let takes_value = arg.get_action().takes_values();
        arg.hide_default_value(takes_value)
            .hide_possible_values(takes_value)
    })
}
