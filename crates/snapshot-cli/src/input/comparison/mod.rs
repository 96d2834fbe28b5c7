//! Comparing inputs: which of them vote together, how two differ row by row, and the likely causes.

pub(super) mod causes;
pub(super) mod participant;
pub(super) mod polls;
pub(super) mod row_diff;
pub(super) mod votes;
