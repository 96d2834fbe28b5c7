//! Puts an option into the help of `-h`, which has one line for each common option. `--help` has
//! every option, with its whole doc comment.

use clap::Arg;

/// Settings for `#[arg(...)]`. The options that `-h` shows are those with a long help.
pub(crate) trait ShortHelp {
    /// Shows the option with `line`.
    fn short_help(self, line: &'static str) -> Self;

    /// Shows the option with its doc comment, which is short enough.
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
