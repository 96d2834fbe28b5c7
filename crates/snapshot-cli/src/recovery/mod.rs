//! The recovery of a node, for `restore` and `bootstrap`. Nothing here knows the command line or prints.
//!
//! `driver` has the steps in order: lock and examine, find, build while verifying, check, switch. `fetch` shares
//! `mirrors` and `proof`.

#[cfg(feature = "database")]
mod checks;
#[cfg(all(feature = "database", feature = "transport"))]
mod download;
#[cfg(feature = "database")]
mod driver;
#[cfg(feature = "database")]
mod list;
#[cfg(feature = "transport")]
mod mirrors;
#[cfg(feature = "transport")]
mod proof;
#[cfg(feature = "database")]
mod request;
#[cfg(feature = "database")]
mod target;

use std::fmt::Display;

#[cfg(feature = "database")]
pub(crate) use self::driver::run;
#[cfg(feature = "transport")]
pub(crate) use self::mirrors::{Mirrors, require_resumable};
#[cfg(feature = "transport")]
pub(crate) use self::proof::{Authority, Peers};
#[cfg(feature = "database")]
pub(crate) use self::request::{ListRequest, Origin, Outcome, Request, Times};
#[cfg(all(feature = "database", feature = "transport"))]
pub(crate) use self::target::is_present;
use crate::output::Meter;

/// Something that the user should know before the recovery ends.
pub(crate) enum Notice {
    Note(String),
    Warning(String),
    /// A line of the result.
    Line(String),
}

/// How a recovery shows its progress and reports notices.
#[derive(Clone, Copy)]
pub(crate) struct Reporter<'a> {
    pub(crate) meter: Meter,
    pub(crate) on_notice: &'a dyn Fn(Notice),
}

impl Reporter<'_> {
    fn note(&self, text: impl Display) {
        self.meter.make_room();
        (self.on_notice)(Notice::Note(text.to_string()));
    }

    fn warn(&self, text: impl Display) {
        self.meter.make_room();
        (self.on_notice)(Notice::Warning(text.to_string()));
    }
}
