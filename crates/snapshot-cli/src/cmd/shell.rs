//! `completions` and `man`: shell completions and manual pages, generated from the definition of
//! the command line.

use std::iter;
use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use snapshot_file::publish::{AtomicFile, Replace};

use crate::args::short_help::ShortHelp as _;
use crate::error::{Result, with_exit_codes};
use crate::interrupt;
use crate::output::{Escaped, Output};

pub(crate) const COMPLETIONS_HELP: &str = with_exit_codes!(
    "Examples:\n",
    "  blob-snapshot completions bash > /etc/bash_completion.d/blob-snapshot\n",
    "  blob-snapshot completions zsh > /usr/share/zsh/site-functions/_blob-snapshot\n",
    "  blob-snapshot completions fish > ~/.config/fish/completions/blob-snapshot.fish"
);

pub(crate) const MAN_HELP: &str = with_exit_codes!(
    "Writes one page per command, and overwrites existing pages.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot man --out /usr/local/share/man/man1\n",
    "  man blob-snapshot-create"
);

#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate completions for
    #[arg(value_name = "SHELL", in_short_help())]
    shell: Shell,
}

#[derive(Debug, Args)]
pub(crate) struct ManArgs {
    /// Output directory, which must exist
    #[arg(long, value_name = "DIR", short_help = "Output directory")]
    out: PathBuf,
}

pub(crate) fn completions(
    args: &CompletionsArgs,
    mut command: Command,
    out: &mut Output,
) -> Result<()> {
    let mut generated = Vec::new();
    clap_complete::generate(args.shell, &mut command, "blob-snapshot", &mut generated);
    let generated = String::from_utf8_lossy(&generated);
    let script = match args.shell {
        // The script's `case` labels encode the hyphen of `blob-snapshot` differently from the
        // values that they must match (clap-rs/clap#6421), so bash would complete nothing.
        Shell::Bash => generated.replace(
            "blob__subcmd__snapshot__subcmd__",
            "blob__snapshot__subcmd__",
        ),
        // Clap declares an argument that takes several files as `*::`. That form keeps zsh from
        // completing options after the first file.
        Shell::Zsh => generated.replace("'*::", "'*:"),
        _ => generated.into_owned(),
    };
    out.line(script.trim_end())
}

pub(crate) fn man(args: &ManArgs, command: Command, out: &mut Output) -> Result<()> {
    interrupt::clean_up_on_signals();
    let mut command = command.disable_help_subcommand(true);
    command.build();

    let commands = iter::once(&command).chain(command.get_subcommands());
    for command in commands.filter(|command| !command.is_hide_set()) {
        let source = concat!("blob-snapshot ", env!("CARGO_PKG_VERSION"));
        let man = Man::new(for_man(command.clone())).source(source);
        let path = args.out.join(man.get_filename());
        let mut page = Vec::new();
        man.render(&mut page)?;
        // `clap_mangen` puts all text that follows the options under the heading EXTRA. Give the
        // examples and the exit codes their usual headings.
        let page = String::from_utf8_lossy(&page)
            .replace(".SH EXTRA\nExamples:\n", ".SH EXAMPLES\n")
            .replace("\nExit codes:\n", ".SH \"EXIT STATUS\"\n");

        let mut file = AtomicFile::create(&path, Replace::Allow)?;
        file.append(page.as_bytes())?;
        file.commit()?;
        out.line(format_args!("wrote {}", Escaped(path.display())))?;
    }
    Ok(())
}

/// Gives `command` the usage line of `--help` as its synopsis, and moves the text before its
/// examples into the description.
fn for_man(mut command: Command) -> Command {
    let usage = command.render_usage().to_string();
    let help = command.get_after_long_help().or(command.get_after_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    let examples_start = help.find("Examples:\n").unwrap_or(0);
    let (details, examples) = help.split_at(examples_start);

    let about = command.get_long_about().or(command.get_about());
    let about = about.map(ToString::to_string).unwrap_or_default();
    command
        .override_usage(usage.trim_start_matches("Usage: ").to_owned())
        .long_about(format!("{about}\n\n{details}").trim_end().to_owned())
        .after_long_help(examples.to_owned())
}
