//! Puts an option into the help of `-h`, which has one line for each common option. `--help` has
//! every option, with its whole doc comment.

use clap::Arg;

/// Settings for `#[arg(...)]` that include an option in `-h`.
///
/// clap stores two texts for an option: `help` and `long_help`. Both settings copy the doc comment
/// to `long_help`. That also serves as a marker: `cmd::help` hides an option from `-h` unless it
/// has a `long_help`.
pub(crate) trait ShortHelp {
    /// Shows the option in `-h`, with `line` as its description.
    fn short_help(self, line: &'static str) -> Self;

    /// Shows the option in `-h`, with its doc comment as its description.
    fn in_short_help(self) -> Self;
}

impl ShortHelp for Arg {
    fn short_help(self, line: &'static str) -> Self {
        self.in_short_help().help(line)
    }

    fn in_short_help(self) -> Self {
        let comment = self.get_help().cloned().unwrap_or_default();
        self.long_help(comment)
    }
}
