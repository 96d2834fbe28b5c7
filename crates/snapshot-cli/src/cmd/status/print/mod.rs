//! Presents the verdict to the operator and to monitoring.
//!
//! `textfile` writes the metrics, `report` prints the result as text or JSON, and `recovery` adds
//! notes on the progress of a recovery. `explain` then adds the rows that differ and the repair. It
//! runs last, because it may download a snapshot.

pub(super) mod explain;
pub(super) mod recovery;
pub(super) mod report;
pub(super) mod textfile;
