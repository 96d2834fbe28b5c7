//! The recovery of a node, for `restore` and `bootstrap`. Nothing here parses options or prints.
//!
//! `driver` has the steps in order: lock and examine, find, build while verifying, check, switch.
//! `fetch` shares `mirrors`, `proof` and `peer_lists`.

#[cfg(all(feature = "database", feature = "transport"))]
mod builder;
#[cfg(feature = "database")]
mod checks;
#[cfg(all(feature = "database", feature = "transport"))]
mod download;
#[cfg(feature = "database")]
mod driver;
#[cfg(feature = "database")]
mod keep;
#[cfg(feature = "database")]
mod list;
#[cfg(feature = "transport")]
mod mirrors;
#[cfg(feature = "transport")]
mod no_winner;
#[cfg(feature = "transport")]
mod peer_lists;
#[cfg(feature = "transport")]
mod proof;
#[cfg(feature = "database")]
mod request;
#[cfg(feature = "database")]
mod target;
#[cfg(feature = "transport")]
mod transfer;

#[cfg(feature = "database")]
pub(crate) use self::driver::run;
#[cfg(feature = "transport")]
pub(crate) use self::mirrors::{ChainSource, ListSearch, Mirrors, require_resumable};
#[cfg(feature = "transport")]
pub(crate) use self::proof::{Authority, ignore_future_epochs};
#[cfg(feature = "database")]
pub(crate) use self::request::{LIST_OPTIONS, ListRequest, Origin, Outcome, Request, Times, Wal};
#[cfg(all(feature = "database", feature = "transport"))]
pub(crate) use self::target::is_present;
use crate::output::{Notice, Reporter};
