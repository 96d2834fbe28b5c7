//! Lets long-running code, such as a download or a restore, report progress, notes and warnings
//! without access to `Output`. `Output::reporting` creates the [`Reporter`] and does the printing.

use std::fmt::Display;

use super::Meter;

/// Something that the user should know before the job ends.
pub(crate) enum Notice {
    Note(String),
    Warning(String),
    /// A line of the result.
    Line(String),
}

/// How a job shows its progress and reports notices.
#[derive(Clone, Copy)]
pub(crate) struct Reporter<'a> {
    pub(crate) meter: Meter,
    pub(crate) on_notice: &'a dyn Fn(Notice),
}

impl Reporter<'_> {
    pub(crate) fn note(&self, text: impl Display) {
        self.meter.erase_bar();
        (self.on_notice)(Notice::Note(text.to_string()));
    }

    pub(crate) fn warn(&self, text: impl Display) {
        self.meter.erase_bar();
        (self.on_notice)(Notice::Warning(text.to_string()));
    }
}
