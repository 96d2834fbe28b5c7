//! Makes a result stand out on a terminal. A pipe gets the same text without styles or blank lines.

use std::fmt::{self, Display, Formatter};

use anstyle::{AnsiColor, Style};

use super::layout::{Prose, is_command, stdout_is_terminal};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    /// The result is open, or a step has a risk.
    Caution,
    Bad,
    NextStep,
}

impl Tone {
    /// Styles each line of a laid-out `text` as a whole, so that a search in a recorded session
    /// still finds its phrases. A command stays plain: it must not outshine its condition.
    pub(super) fn paint(self, text: &str) -> String {
        let style = match self {
            Self::Good => AnsiColor::Green.on_default().bold(),
            Self::Caution => AnsiColor::Yellow.on_default().bold(),
            Self::Bad => AnsiColor::Red.on_default().bold(),
            Self::NextStep => Style::new().bold(),
        };
        let lines = text.split('\n').map(|line| {
            if line.is_empty() || is_command(line) {
                return line.to_owned();
            }
            format!("{style}{line}{style:#}")
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// [`Prose`] that the eye should find first.
pub(crate) struct Emphasized<T>(pub(crate) Tone, pub(crate) T);

impl<T: Display> Display for Emphasized<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(tone, text) = self;
        if !stdout_is_terminal() {
            return text.fmt(f);
        }
        f.write_str(&tone.paint(&Prose(text).to_string()))
    }
}

/// A line of a comparison, in the colors of `diff --color`.
pub(crate) struct DiffLine<T>(pub(crate) T);

impl<T: Display> Display for DiffLine<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let line = self.0.to_string();
        let style = match line.chars().next() {
            Some('-') if stdout_is_terminal() => AnsiColor::Red.on_default(),
            Some('+') if stdout_is_terminal() => AnsiColor::Green.on_default(),
            _ => Style::new(),
        };
        write!(f, "{style}{line}{style:#}")
    }
}

/// A blank line between the parts of a result. It is dropped at the top of the terminal, and after
/// another blank line.
pub(crate) struct BlankLine;

impl Display for BlankLine {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if stdout_is_terminal() {
            writeln!(f)?;
        }
        Ok(())
    }
}
