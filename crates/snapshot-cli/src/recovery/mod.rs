//! The recovery of a node, for `restore` and `bootstrap`. The commands resolve their options into a
//! [`Request`], and print the [`Outcome`]. Warnings go to a [`Reporter`].
//!
//! | modules | job |
//! | --- | --- |
//! | `driver` | the steps in order; start here |
//! | `if_absent`, `target`, `storage_path` | the database's directory |
//! | `plan`, `advice` | which snapshots a download may take, or what to do; `status` asks too |
//! | `mirrors`, `transfer`, `partial` | the transfers, which `fetch` shares |
//! | `download`, `builder` | building the tables while the snapshot is downloaded |
//! | `list`, `peer_lists`, `missing_marks` | the invalid blobs, which format version 1 lacks |
//! | `checks`, `wording`, `warning` | what rejects a snapshot, and what deserves a warning |
//! | `keep` | the copy of the snapshot that the node publishes afterwards |

pub(crate) mod advice;
#[cfg(feature = "database")]
mod builder;
#[cfg(feature = "database")]
mod checks;
#[cfg(feature = "database")]
mod download;
#[cfg(feature = "database")]
mod driver;
#[cfg(feature = "database")]
mod if_absent;
#[cfg(feature = "database")]
mod keep;
#[cfg(feature = "database")]
mod list;
mod mirrors;
#[cfg(feature = "database")]
mod missing_marks;
mod partial;
pub(crate) mod peer_lists;
pub(crate) mod plan;
#[cfg(feature = "database")]
mod request;
#[cfg(feature = "database")]
mod storage_path;
#[cfg(feature = "database")]
mod target;
mod transfer;
#[cfg(feature = "database")]
mod warning;
#[cfg(feature = "database")]
mod wording;

#[cfg(feature = "database")]
pub(crate) use self::driver::run;
#[cfg(feature = "database")]
pub(crate) use self::if_absent::is_present;
pub(crate) use self::mirrors::list::ListSearch;
pub(crate) use self::mirrors::{ChainSource, Mirrors, read_version};
pub(crate) use self::partial::require_resumable;
#[cfg(feature = "database")]
pub(crate) use self::request::{ListRequest, Outcome, Request, RestoreInput, Times, Wal};
#[cfg(feature = "database")]
pub(crate) use self::storage_path::OtherStoragePath;
#[cfg(feature = "database")]
pub(crate) use self::target::reserve;
use crate::output::{Notice, Reporter};
