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
use crate::output::{Notice, Reporter};
