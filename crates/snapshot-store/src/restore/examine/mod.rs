//! Examines the target of a restore, which is the database's directory, before its tables change.
//!
//! [`target`] runs the checks, and collects their results in a [`preflight`]. If the target holds a
//! database, [`previous`] reads its state and its [`blobs`], [`target_wal`] checks its WAL,
//! [`sample`] samples its blobs, and [`startup`] opens the SST files that a node needs in order to
//! start. [`stale`] finds the node's own snapshots that the restore makes stale.
//!
//! [`condition`], [`aggregate`] and [`diagnosis`] tell a caller whether a database needs a repair,
//! and which one.

mod aggregate;
pub(super) mod blobs;
pub(super) mod condition;
pub(super) mod diagnosis;
pub(super) mod preflight;
pub(super) mod previous;
pub(super) mod sample;
pub(super) mod stale;
mod startup;
mod subset;
pub(super) mod target;
mod target_wal;
