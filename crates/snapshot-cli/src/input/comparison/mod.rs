//! Compares snapshots and databases.
//!
//! `participant`, `polls` and `votes` find the majority among several inputs. `row_diff` finds the
//! rows in which two inputs differ, and `causes` explains these differences.

pub(super) mod causes;
pub(super) mod participant;
pub(super) mod polls;
pub(super) mod row_diff;
pub(super) mod votes;
