//! Prints a task's own messages, which appear between the outputs of the programs that it runs.
//!
//! Colour appears only on a terminal, and never under `NO_COLOR`.

use std::io::{IsTerminal as _, Write as _};

pub(crate) fn line(text: &str) {
    // The reader may have closed the pipe, as `head` does: that must not stop the task.
    let _ignored = writeln!(std::io::stdout(), "{text}");
}

pub(crate) fn heading(text: &str) {
    let is_plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    if is_plain || is_dumb || !std::io::stdout().is_terminal() {
        line(&format!("==> {text}"));
    } else {
        line(&format!("\u{1b}[1m==> {text}\u{1b}[0m"));
    }
}

pub(crate) fn note(text: &str) {
    line(&format!("    {text}"));
}
