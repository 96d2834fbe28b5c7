//! Compares two snapshots row by row, and names the likely causes of the differences.
//!
//! [`diff_any`] pairs the rows of both snapshots. `collector` counts the differences, in bounded
//! memory, and asks `class` for the kind of each; `history` keeps the ages of rows. `cause` draws
//! conclusions from the counts, and `sentences` describes them.

mod cause;
mod class;
mod closed;
mod collector;
mod history;
mod pair;
mod sentences;
mod summary;

pub use cause::{Cause, Reading};
pub use class::{AnyDifference, Step, Succession};
pub use closed::{Difference, RowDifference, diff_versioned};
pub use collector::Collector;
pub use pair::{DiffError, diff_any};
pub use summary::{
    AnyTableSummary, DiffSummary, Irregularities, KeyRun, Patterns, TableSummary, VersionedSummary,
};

#[doc(hidden)]
#[expect(deprecated, reason = "earlier programs use this name")]
pub use crate::compat::diff;
