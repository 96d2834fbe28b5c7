//! Reads a database or checkpoint as if it were a snapshot.
//!
//! A database has no snapshot header, so a header must be built. `labels` reads a checkpoint's name
//! and `BOUNDARY` file, `resolve` combines their values with the options, and `opened` opens the
//! database and checks the result against it.

#[cfg(feature = "database")]
pub(super) mod files;
pub(super) mod header;
pub(crate) mod history;
pub(super) mod labels;
pub(super) mod moment;
#[cfg(feature = "database")]
pub(super) mod opened;
#[cfg(feature = "database")]
mod past_boundary;
pub(super) mod resolve;
