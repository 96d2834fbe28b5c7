//! Makes a result stand out on a terminal. A pipe gets the same text without styles or blank lines.

use std::fmt::{self, Display, Formatter};

use anstyle::{AnsiColor, Style};

use super::layout::{Prose, is_command, stdout_is_terminal};

/// The kind of an emphasized text, which determines its style.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    /// The result is inconclusive or has a caveat, or a suggested step is risky.
    Caution,
    Bad,
    /// Advice on what the operator should do next.
    NextStep,
}

impl Tone {
    /// Styles `text`, which is already wrapped.
    ///
    /// Escape sequences go only around whole lines, so that a search in a recorded terminal session
    /// still finds phrases. A suggested command stays plain, so that it does not distract from the
    /// text that says when to run it.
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

/// Sentences that a terminal shows wrapped, like [`Prose`], and in the style of a [`Tone`].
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

/// A blank line between the parts of a result on a terminal. `Output` omits it if it would be the
/// first line, or would follow another blank line.
pub(crate) struct BlankLine;

impl Display for BlankLine {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if stdout_is_terminal() {
            writeln!(f)?;
        }
        Ok(())
    }
}
