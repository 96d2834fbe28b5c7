//! Works out what `bootstrap` would do for this node, without running it.
//!
//! `readiness` checks whether the node could recover from a lost disk. `repair` chooses the
//! commands for a node that differs. Both use the planner in `crate::recovery`, and download lists
//! of invalid blobs and snapshot headers through `lookups`. Through `objections`, they rule out a
//! snapshot that the chain or the reference file contradicts.

pub(super) mod lookups;
pub(super) mod objections;
pub(super) mod readiness;
pub(super) mod repair;
