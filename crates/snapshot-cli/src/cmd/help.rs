//! The list of commands in `--help`, and the short help of `-h`.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::{Arg, Command};

/// All commands by the job they are for, as `--help` lists them. A build without some features has
/// fewer.
#[rustfmt::skip]
pub(super) const GROUPS: [(&str, &str); 6] = [
    ("Everyday commands", "status bootstrap publish"),
    ("Checkpoints and databases", "create restore check invalid-blobs"),
    ("Compare snapshots", "verify digest diff compare fingerprint"),
    ("Inspect and convert files", "inspect report get dump convert split join"),
    ("Stores and certificates", "fetch prune blob-id attest certify"),
    ("Other", "bench completions man"),
];

/// The options that `-h` leaves out.
const UNCOMMON: &str = "allow-live allow-other-blobs chunk color event-seq event-tx-digest \
    expect-blob-id-decimal first-available-event invalid-blobs-certificate min-epoch min-speed \
    n-shards next-event-index no-fallback no-verify parallel prev-snapshot-blob-id progress \
    system-object threads threshold unproven-invalid-blobs wal-recovery without-cursor";

/// The characters that fit next to the longest option, in 100 columns.
const MAX_HELP: usize = 64;

/// Lists the commands of `cli` in groups, which clap cannot do.
pub(super) fn grouped(cli: Command) -> Command {
    let styles = cli.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut commands = String::new();
    // Writing to a string cannot fail.
    for (job, names) in GROUPS {
        let names = names.split(' ');
        let mut subcommands = names
            .filter_map(|name| cli.find_subcommand(name))
            .peekable();
        if subcommands.peek().is_none() {
            continue;
        }
        let _ = writeln!(commands, "{header}{job}:{header:#}");
        for subcommand in subcommands {
            let (name, about) = (subcommand.get_name(), subcommand.get_about());
            let about = about.map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(commands, "  {literal}{name:13}{literal:#}  {about}");
        }
        commands.push('\n');
    }
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
         {commands}{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    cli.help_template(template)
}

/// Whether the command line `args` asks for the short help.
pub(super) fn asks_for_short(args: impl Iterator<Item = OsString>) -> bool {
    let mut options = args.take_while(|arg| arg != "--");
    (options.find(|arg| arg == "-h" || arg == "--help")).is_some_and(|arg| arg == "-h")
}

/// Changes the help of `cli` to one line for each common option, and one line for each group of
/// other commands.
pub(super) fn shortened(cli: Command) -> Command {
    let mut commands = String::new();
    for (index, (job, names)) in GROUPS.into_iter().enumerate() {
        let found = names.split(' ').filter_map(|it| cli.find_subcommand(it));
        let describe = |it: &Command| match (index, it.get_about()) {
            (0, Some(about)) => format!("\n  {:10} {about}", it.get_name()),
            _ => format!(" {}", it.get_name()),
        };
        let _ = writeln!(
            commands,
            "{job}:{}",
            found.map(describe).collect::<String>()
        );
        commands.push_str(if index == 0 { "\n" } else { "" });
    }
    let commands = commands.trim_end();
    let template =
        format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{commands}{{after-help}}");
    let shorten = |command: Command| {
        let more = format!(
            "All options, examples and exit codes: blob-snapshot {} --help",
            command.get_name()
        );
        command.mut_args(one_line).after_help(more)
    };
    (cli.help_template(template).mut_args(one_line)).mut_subcommands(shorten)
}

/// Hides an uncommon option, and cuts the help of any other after its first clause.
fn one_line(arg: Arg) -> Arg {
    let is_uncommon = UNCOMMON.split(' ').any(|name| arg.get_long() == Some(name));
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let ends = [
        "; ", ": ", ". ", " [", " (", ", which ", ", as ", ", and ", ", to ", ", for ",
    ];
    let end = ends.iter().filter_map(|it| help.find(it)).min();
    let mut help = &help[..end.unwrap_or(help.len())];
    while let Some((start, _)) = help.rsplit_once(", ").filter(|_| help.len() > MAX_HELP) {
        help = start;
    }
    let (is_hidden, takes_value) = (
        is_uncommon || arg.is_hide_set(),
        arg.get_action().takes_values(),
    );
    (arg.hide(is_hidden).help_heading(None))
        .help(help.to_owned())
        .long_help(None)
        .hide_default_value(takes_value)
        .hide_possible_values(takes_value)
}
