//! A database or checkpoint as an input: opening it, and deciding what its rows are a snapshot of.
//!
//! `labels` reads what the directory claims, `resolve` combines that with the options, and `opened`
//! checks the result against the database.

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
